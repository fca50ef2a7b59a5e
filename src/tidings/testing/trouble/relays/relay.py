"""A TCP relay between the application and a dependency, whose requests are moments for trouble.

The relay works with any protocol: a request is whatever the client sends after the server has
responded. `request_shapes` tells requests apart.
"""

import asyncio
import re
import zlib
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from string import Template
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import read_address
from tidings.testing.trouble.cluster.model import Cluster
from tidings.testing.trouble.injection.moments import At, Moment
from tidings.testing.trouble.injection.outages import RequestsOf
from tidings.testing.trouble.relays.request_shapes import RequestShape, ShapeReader

HOST = "127.0.0.1"

CHUNK_BYTES = 64 * 1024

CONNECTIONS_MAX = 1000

RESPONSE_TIMEOUT_S = 2.0
"""How long trouble waits for a response that it withholds. Some requests have none."""

REPEATS_MAX = 3
"""After this many consecutive requests that were seen before, the application is only polling."""

FINGERPRINTS_MAX = 100_000

_TARGET = re.compile(
    r"(?P<prefix>[^/]*://(?:[^/?#]*@)?)?(?P<address>[^/?#@;]*?[0-9]+)(?P<suffix>[/?#;].*)?",
    re.DOTALL,
)


class Dependency(NamedTuple):
    """A server that the application uses, and the variable from which it reads the address."""

    variable: str
    host: str
    port: int
    prefix: str
    suffix: str
    """The variable's value has the relay's port between `prefix` and `suffix`."""

    direct_address: str
    """What precedes `suffix` in the address that the user gave."""

    def value(self, port: int | None, variables: Mapping[str, str]) -> str:
        """Return the variable's value for a relay at `port`, or with None for the server itself.

        A URL's path may use `variables`.
        """
        address = self.direct_address if port is None else f"{self.prefix}{port}"
        return address + Template(self.suffix).safe_substitute(variables)


def read_dependency(variable: str, target: str) -> Dependency:
    """Parse a port on this machine, `HOST:PORT`, or a URL that contains both.

    Raises:
        InvalidRequest: The variable or the target is invalid.
    """
    if not variable.isidentifier():
        raise InvalidRequest("a relay needs the name of a variable, as in DATABASE=localhost:5432")
    if match := _TARGET.fullmatch(target):
        is_port = target.isdecimal()
        with suppress(InvalidRequest):
            host, port = read_address(f"{HOST}:{target}" if is_port else match["address"])
            prefix = "" if is_port else f"{match['prefix'] or ''}{HOST}:"
            suffix = match["suffix"] or ""
            return Dependency(variable, host, port, prefix, suffix, target.removesuffix(suffix))
    # The target is not quoted, since it may contain a password.
    raise InvalidRequest(
        f"{variable} needs the dependency's address with its port, such as 5432, localhost:5432 "
        "or postgresql://localhost:5432/shop"
    )


class RelayedRequest:
    """A request to a dependency, which has not been forwarded yet."""

    def __init__(self, relay: "Relay", instance: int, link: "_Link", data: bytes) -> None:
        self.cluster = relay.cluster
        self.variable = relay.dependency.variable
        self.instance = instance
        self._link = link
        self._data = data

    async def execute(self) -> None:
        """Forward the request, and wait for the response, which the application never gets."""
        self._link.is_withholding = True
        self._link.server.write(self._data)
        with suppress(TimeoutError):
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                await self._link.responded.wait()


class _Link:
    """A relayed connection."""

    def __init__(self, client: asyncio.StreamWriter, server: asyncio.StreamWriter) -> None:
        self.client = client
        self.server = server
        self.is_withholding = False
        self.responded = asyncio.Event()
        self.responded.set()

    async def forward_responses(self, reader: asyncio.StreamReader) -> None:
        while data := await reader.read(CHUNK_BYTES):
            self.responded.set()
            if not self.is_withholding:
                self.client.write(data)
                await self.client.drain()
        raise ConnectionAbortedError


class Relay:
    """Forwards connections to one dependency. Use it in the broker's thread only."""

    def __init__(
        self,
        cluster: Cluster,
        dependency: Dependency,
        inject: Callable[[RelayedRequest, Moment], Awaitable[None]],
        *,
        follows_delivery: bool,
    ) -> None:
        """With `follows_delivery`, trouble spares a process until it has received records."""
        self.cluster = cluster
        self.dependency = dependency
        self.connection_count = 0
        self.error = ""
        """Why the latest attempt to reach the dependency failed; empty if it succeeded."""
        self._inject = inject
        self._follows_delivery = follows_delivery
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[object]] = set()
        self._fingerprints: set[int] = set()
        # A process connects while it starts, so these include what sets up a connection.
        self._startup_shapes = {""}
        self._repeats = 0
        self._position = 0
        self._links: list[_Link] = []
        self.concurrent_requests = 0
        """The most requests that were in progress at once, while the application was at work."""

    async def listen(self, instance: int) -> int:
        """Accept an instance's connections on a free port, and return that port."""
        server = await asyncio.start_server(lambda *pair: self._serve(instance, *pair), HOST, 0)
        self._servers.append(server)
        return int(server.sockets[0].getsockname()[1])

    def close(self) -> None:
        """Stop listening, and close all connections."""
        for server in self._servers:
            server.close()
        for task in self._tasks:
            task.cancel()

    async def _serve(
        self, instance: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        task = asyncio.current_task()
        assert task is not None
        self.connection_count += 1
        if not self._follows_delivery:
            self.cluster.instances.connected.add(instance)
        self._tasks.add(task)
        try:
            if len(self._tasks) <= CONNECTIONS_MAX and not self._is_down:
                await self._connect(instance, reader, writer)
        except* (OSError, asyncio.CancelledError):
            pass  # One side, trouble or `close` has ended the connection.
        finally:
            self._tasks.discard(task)
            writer.close()

    async def _connect(
        self, instance: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        host, port = self.dependency.host, self.dependency.port
        try:
            responses, server = await asyncio.open_connection(host, port)
        except OSError as error:
            self.error = f"cannot connect to {host}:{port}: {error.strerror or error}"
            raise
        self.error = ""
        link = _Link(writer, server)
        self._links.append(link)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(link.forward_responses(responses))
                await self._forward_requests(instance, reader, link)
        finally:
            self._links.remove(link)
            server.close()

    async def _forward_requests(
        self, instance: int, reader: asyncio.StreamReader, link: _Link
    ) -> None:
        shapes = ShapeReader()
        while data := await reader.read(CHUNK_BYTES):
            if self._is_down:
                raise ConnectionResetError
            shape = shapes.read(data)
            if self._refuses(instance, shape):
                raise ConnectionResetError
            if link.responded.is_set():
                link.responded.clear()
                if moment := self._moment_of(instance, data, shape):
                    await self._inject(RelayedRequest(self, instance, link, data), moment)
            link.server.write(data)
            await link.server.drain()
        if not link.server.is_closing():
            link.server.write_eof()

    @property
    def _is_down(self) -> bool:
        return self.cluster.outages.error_of(self.dependency.variable) is not None

    def _refuses(self, instance: int, shape: RequestShape) -> bool:
        """Whether a request falls into an outage that spares new connections."""
        if self.cluster.outages.error_of(RequestsOf(self.dependency.variable)) is not None:
            return shape.key not in self._startup_shapes
        is_startup = instance not in self.cluster.instances.working
        if is_startup and len(self._startup_shapes) < FINGERPRINTS_MAX:
            self._startup_shapes.add(shape.key)
        return False

    def _moment_of(self, instance: int, request: bytes, shape: RequestShape) -> Moment | None:
        """Return a moment if a request is new, or closely follows a new one, as a COMMIT does."""
        fingerprint = zlib.crc32(request)
        self._repeats = self._repeats + 1 if fingerprint in self._fingerprints else 0
        if len(self._fingerprints) < FINGERPRINTS_MAX:
            self._fingerprints.add(fingerprint)
        is_startup = instance not in self.cluster.instances.working
        if (is_startup and self._follows_delivery) or self._repeats > REPEATS_MAX:
            return None
        if shape.key and not is_startup:
            waiting_count = sum(not link.responded.is_set() for link in self._links)
            self.concurrent_requests = max(self.concurrent_requests, waiting_count)
        position = self._position = self._position + 1
        variable = self.dependency.variable
        return Moment(
            At.DEPENDENCY, variable, position, position, shape=shape, is_startup=is_startup
        )
