"""The interface of SASL mechanisms: an exchange of messages."""

import asyncio
from typing import NamedTuple, Protocol

FAILURE_DELAY_S = 0.1
"""Failure responses are delayed to a multiple of this interval, to hide how long the check took."""


class LoginRefused(Exception):
    """Authentication failed. The message is for the log and is not sent to the client."""

    @classmethod
    def of_user(cls, name: str) -> LoginRefused:
        """Return the error for wrong credentials, whether or not the user exists."""
        return cls(f"invalid user name or password for {name[:100]!r}")


class RefusedWithChallenge(LoginRefused):
    """A failure that the client first learns from a message, and must acknowledge."""

    def __init__(self, reason: str, challenge: bytes) -> None:
        super().__init__(reason)
        self.challenge = challenge


class Accepted(NamedTuple):
    """The result of a successful login."""

    user: str
    message: bytes = b""
    """The last message to the client."""
    lifetime_s: float | None = None
    """How long the credentials are valid; None for no limit."""


async def delay_rejection(began_s: float) -> None:
    """Delay a rejection to hide its timing. `began_s` is the request's start in loop time."""
    elapsed_s = asyncio.get_running_loop().time() - began_s
    await asyncio.sleep(FAILURE_DELAY_S - elapsed_s % FAILURE_DELAY_S)


class Exchange(Protocol):
    """The broker's side of one SASL authentication exchange."""

    async def take(self, message: bytes) -> bytes | Accepted:
        """Process the client's next message; return the reply, or `Accepted` at the end.

        Raises:
            LoginRefused: The credentials are wrong.
        """
