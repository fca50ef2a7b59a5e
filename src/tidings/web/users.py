"""`User` and related types, shared by `lazy_server`, `guard` and the applications."""

from collections.abc import Awaitable, Callable
from typing import NamedTuple


class User(NamedTuple):
    """The sender of a request."""

    name: str
    password: str


class Grant(NamedTuple):
    """The user to whom a token or key was issued."""

    name: str
    password_version: int
    """The version of the password that the user logged in with. No password has version 0."""


Login = User | Grant

IsUser = Callable[[Login, str], Awaitable[bool]]
"""Checks a login. The second argument is the client's address."""
