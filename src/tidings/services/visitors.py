"""Who asks, and what is kept for each visitor: rights differ, and so does what the cluster says."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Generic, NamedTuple, TypeVar

from starlette.types import Scope

from tidings.web.guard import user_of
from tidings.web.users import User

VISITORS_MAX = 50
"""The most visitors for whom something is kept; the least recent one is forgotten."""

T = TypeVar("T")


class Visitor(NamedTuple):
    """What the rights of a visitor depend on."""

    host: str = ""
    """The IP address; empty if it makes no difference."""
    user: User | None = None
    """None: the console has no logins."""


_ANYBODY = Visitor()

visitor: ContextVar[Visitor] = ContextVar("visitor", default=_ANYBODY)
"""The sender of the current request."""


def visitor_of(scope: Scope) -> Visitor:
    """Return the sender of an HTTP request."""
    return Visitor(scope["client"][0] if scope["client"] else "", user_of(scope))


class ForEach(Generic[T]):
    """A value for each visitor."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values: dict[Visitor, T] = {}

    def own(self) -> T:
        """Return the value of the current visitor, a new one at first."""
        who = visitor.get()
        found = self._values.pop(who, None)
        if found is None:
            found = self._make()
            if len(self._values) >= VISITORS_MAX:
                del self._values[next(iter(self._values))]
        self._values[who] = found
        return found

    def clear(self) -> None:
        """Forget all values."""
        self._values.clear()
