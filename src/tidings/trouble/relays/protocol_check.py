"""Recognizes a database or a Kafka broker by the first message of a connection.

A port number says little: a container's server may be published at any port, and behind a proxy.
Nothing is sent to the server to find out what it is. The check only reads what the two sides say.
"""

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress

from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.relays.channel import Channel
from tidings.trouble.relays.forwarder import Forwarder
from tidings.trouble.relays.gate import Session
from tidings.trouble.server_types import FENCED

HEADER_BYTES = 16
HEADER_WAIT_S = 0.2
"""How long a client may take for the rest of its first `HEADER_BYTES`."""


class ProtocolCheck(Forwarder):
    """Forwards connections to a server, except those to a store that `allows` rejects."""

    def __init__(self, host: str, port: int, allows: Callable[[str], bool]) -> None:
        """`allows` gets the name of each connection's store, or "" for any other server."""
        super().__init__(Dependency("", host, port, ()))
        self._allows = allows

    async def _log_in(
        self, client: Channel, server: Channel, *, is_adopted: bool
    ) -> Session | None:
        del is_adopted
        await _await_first_byte(client, server)
        if client.has_more:
            with suppress(TimeoutError):
                async with asyncio.timeout(HEADER_WAIT_S):
                    await client.peek(HEADER_BYTES)
        if not self._allows(store_of(client.received, server.received)):
            raise ConnectionResetError
        return None


def store_of(request: bytes, greeting: bytes) -> str:
    """Return the store whose protocol begins with a client's or a server's bytes; else ""."""
    for server in FENCED:
        data = greeting if server.greeting else request
        if re.match(server.greeting or server.first_request, data, re.DOTALL):
            return server.name
    return ""


async def _await_first_byte(*channels: Channel) -> None:
    """Wait until any of the channels has received data, or has ended."""
    has_spoken = asyncio.Event()

    async def listen(channel: Channel) -> None:
        await channel.peek(1)
        has_spoken.set()

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(listen(channel)) for channel in channels]
        await has_spoken.wait()
        for task in tasks:
            task.cancel()
