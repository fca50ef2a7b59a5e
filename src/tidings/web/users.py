"""The user types that `serving`, `guard` and applications share."""

from collections.abc import Awaitable, Callable
from typing import NamedTuple


class User(NamedTuple):
    """The sender of a request."""

    name: str
    password: str


IsUser = Callable[[User, str], Awaitable[bool]]
"""Returns whether a name and password are valid. The string is the visitor's address."""
