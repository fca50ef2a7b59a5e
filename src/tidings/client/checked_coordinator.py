"""Sends group and transaction requests from inside a broker.

The local broker authorizes each request, because only it knows the client's address. A request is
forwarded to the coordinator only if the local broker allows it but cannot serve it.
"""

from collections.abc import Awaitable, Callable, Iterator
from typing import Protocol

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client.errors import check
from tidings.protocol.wire.schema import Entity


class Coordinator(Protocol):
    """Handles requests for a group or a transactional id, like a `Connection`."""

    async def ask(self, module: str, **values: object) -> Entity:
        """Send a request and return the response."""

    def serves(self, module: str) -> bool:
        """Return whether the coordinator supports an API."""


class CheckedCoordinator:
    """A coordinator on another broker."""

    def __init__(
        self, own: Coordinator, connect: Callable[[], Awaitable[Coordinator]], called: str
    ) -> None:
        """Send requests to the local broker `own` first.

        `called` is the group's name in error messages.
        """
        self._own = own
        self._connect = connect
        self._called = called

    async def ask(self, module: str, **values: object) -> Entity:
        """Send a request to the local broker, then to the coordinator on NOT_COORDINATOR.

        Raises:
            BrokerRefused: The local broker refused part of the request. Nothing was done.
            Unavailable, InvalidRequest: See `Connection.ask`.
        """
        response = await self._own.ask(module, **values)
        codes = [code for code in _error_codes(response) if code != ErrorCode.none]
        if ErrorCode.not_coordinator not in codes:
            return response
        for code in codes:
            if code != ErrorCode.not_coordinator:
                check(self._called, code)
        return await (await self._connect()).ask(module, **values)

    def serves(self, module: str) -> bool:
        """Whether the local broker supports an API."""
        return self._own.serves(module)


def _error_codes(response: object) -> Iterator[int]:
    """Return all error codes in a response, at any depth."""
    if isinstance(response, tuple):
        for item in response:
            yield from _error_codes(item)
    elif isinstance(response, msgspec.Struct):
        for name in response.__struct_fields__:
            value = getattr(response, name)
            if name == "error_code":
                yield value
            else:
                yield from _error_codes(value)


_checked_coordinator: type[Coordinator] = CheckedCoordinator
