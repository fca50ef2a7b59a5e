"""Runs a broker's HTTP services (*parts*), such as the console, each on its own port."""

import errno
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing
from functools import partial
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.server.listeners import (
    Listening,
    listen_for_clients,
    listen_or_explain,
    plain_address,
)
from tidings.kafka.web.guard import AnonymousAccess, WebAddress, protection_like
from tidings.system.loopback import ServerSocket
from tidings.web.lazy_server import MakeApplication, serving
from tidings.web.limits import BODY_BYTES_MAX
from tidings.web.supervision import supervised


class WebPart(NamedTuple):
    """An HTTP service that a broker hosts."""

    name: str
    """The service name, which the broker prints with its address."""
    host: str
    port: int
    """The port to listen on; 0 selects a free port."""
    option: str
    """The option that sets the port."""
    application: Callable[[Broker, Sequence[Listening]], MakeApplication]
    """Returns the application factory, given the running broker and its listeners."""
    takes_any_port: bool = False
    """Whether to fall back to a free port if `port` is in use, instead of failing to start."""
    body_bytes_max: int = BODY_BYTES_MAX
    names: Sequence[str] = ()
    """Allowed host names, besides localhost and the broker's advertised hosts."""
    beside: Callable[[Broker, WebAddress], Coroutine[None, None, None]] | None = None
    """An optional background task, called with the service's address and restarted if it fails."""
    knows_logins: bool = False
    """Whether the application enforces authentication itself; see `tidings.web.guard.Guard`."""
    anonymous: AnonymousAccess = AnonymousAccess.ON_LOOPBACK


class ListeningPart(NamedTuple):
    """An HTTP service with its listening socket."""

    part: WebPart
    socket: ServerSocket


def listen_for(parts: Sequence[WebPart]) -> Sequence[ListeningPart]:
    """Open a listening socket for each HTTP service.

    Raises:
        InvalidRequest: An address cannot be bound. The message says what to do.
    """
    with ExitStack() as stack:
        listening = [
            ListeningPart(part, stack.enter_context(closing(_listen(part)))) for part in parts
        ]
        stack.pop_all()
        return listening


def _listen(part: WebPart) -> ServerSocket:
    try:
        return listen_or_explain(part.host, part.port, part.option)
    except InvalidRequest as error:
        in_use = isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.EADDRINUSE
        if not (in_use and part.takes_any_port):
            raise
        return listen_for_clients(part.host, 0)


@asynccontextmanager
async def serving_parts(
    parts: Sequence[ListeningPart], broker: Broker, listeners: Sequence[Listening]
) -> AsyncIterator[Mapping[str, WebAddress]]:
    """Run the HTTP services until the block ends, and yield their addresses by name.

    Web users have the same permissions that they would have as Kafka clients.
    """
    addresses: dict[str, WebAddress] = {}
    advertised_hosts = [listener.advertised.host for listener in listeners]
    async with AsyncExitStack() as stack:
        for part, listening in parts:
            host, port = plain_address(listening.getsockname())
            make = part.application(broker, listeners)
            guard = protection_like(broker, listeners, host, part.name, part.anonymous)
            guard = guard._replace(names=[*advertised_hosts, *part.names])
            await stack.enter_async_context(
                serving(
                    listening,
                    make,
                    body_bytes_max=part.body_bytes_max,
                    knows_logins=part.knows_logins,
                    **guard._asdict(),
                )
            )
            address = WebAddress(host, port, guard.tls is not None)
            if part.beside is not None:
                background = partial(part.beside, broker, address)
                await stack.enter_async_context(supervised(f"the {part.name}", background))
            addresses[part.name] = address
        yield addresses
