"""`User` and related types, shared by `lazy_server`, `guard` and the applications."""

from collections.abc import Awaitable, Callable
from typing import NamedTuple


class User(NamedTuple):
    """The sender of a request."""

    name: str
    password: str


IsUser = Callable[[User, str], Awaitable[bool]]
"""Checks a user name and password. The second argument is the client's address."""
