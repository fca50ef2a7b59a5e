"""The errors by which a read tells a batch that has moved from one that is lost."""

from collections.abc import Hashable, Iterator
from contextlib import contextmanager

from tidings.engine.journal import Missing
from tidings.errors import Corrupt


class Outdated(Missing):
    """A read must be repeated after a barrier. That is no sign of a loss, however often it is."""


class Unreadable(Missing):
    """A batch or an index page cannot be read from a location.

    It has moved if the state names another location after a barrier. Otherwise it is lost.
    """

    def __init__(self, text: str, location: Hashable) -> None:
        super().__init__(text)
        self.location = location


@contextmanager
def reading(location: Hashable) -> Iterator[None]:
    """Turn a `Corrupt` error into `Unreadable` at this location."""
    try:
        yield
    except Corrupt as error:
        raise Unreadable(str(error), location) from error
