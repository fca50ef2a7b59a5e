"""Identifies the sender of an HTTP request (the visitor), and keeps per-visitor state."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import NamedTuple

from starlette.types import Scope

from tidings.web.guard import user_of
from tidings.web.users import User

VISITORS_MAX = 50
"""The maximum number of visitors with cached state. The least recently seen is evicted."""


class Visitor(NamedTuple):
    """The identity that determines a visitor's permissions."""

    host: str = ""
    """The IP address, or empty if all addresses have the same permissions."""
    user: User | None = None
    """The logged-in user, or None if the service does not require logins."""


_ANONYMOUS = Visitor()

visitor: ContextVar[Visitor] = ContextVar("visitor", default=_ANONYMOUS)
"""The sender of the current request."""


def visitor_of(scope: Scope) -> Visitor:
    """Return the sender of an HTTP request."""
    return Visitor(scope["client"][0] if scope["client"] else "", user_of(scope))


class PerVisitor[T]:
    """Holds a separate value for each visitor."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values: dict[Visitor, T] = {}

    def own(self) -> T:
        """Return the value of the current visitor, creating it if needed."""
        current = visitor.get()
        value = self._values.pop(current, None)
        if value is None:
            value = self._make()
            if len(self._values) >= VISITORS_MAX:
                del self._values[next(iter(self._values))]
        self._values[current] = value
        return value

    def clear(self) -> None:
        """Forget all values."""
        self._values.clear()
