"""PLAIN (RFC 4616): the client sends its name and password in clear text."""

from collections.abc import Awaitable, Callable

from tidings.protocol.login.exchange import Accepted, LoginRefused

PLAIN = "PLAIN"

MESSAGE_BYTES_MAX = 4096
"""The maximum message size. Longer messages are rejected."""


class PlainExchange:
    """The broker's side of one PLAIN login."""

    def __init__(self, verify: Callable[[str, str], Awaitable[bool]]) -> None:
        """`verify` checks a name and a password."""
        self._verify = verify

    async def take(self, message: bytes) -> Accepted:
        """See `Exchange`."""
        try:
            authorization_id, name, password = message.decode().split("\0")
        except ValueError as error:
            raise LoginRefused("it sent an invalid PLAIN message") from error
        if not name or not password or len(message) > MESSAGE_BYTES_MAX:
            raise LoginRefused("its name or password is empty or too long")
        if authorization_id not in ("", name):
            raise LoginRefused("its authorization id names another user")
        if not await self._verify(name, password):
            raise LoginRefused.of_user(name)
        return Accepted(name)
