"""Runs a broker in its own thread. It can restart at the same address, with or without its data.

The time from one start to the next is called an incarnation. A request passes the `quarantine`, the
`faults` and the `extension`, in that order.
"""

import asyncio
import logging
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from concurrent.futures import Future
from contextlib import (
    AbstractAsyncContextManager,
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    closing,
    suppress,
)
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import Any, NamedTuple

from tidings.deployment.standalone import Storage, in_folder, new_memory
from tidings.embedded import EmbeddedLog
from tidings.embedded.lifetime import Lifetime
from tidings.engine.calls.base import ban_of
from tidings.errors import Unavailable
from tidings.inputs.addresses import reachable_host
from tidings.inputs.file_permissions import make_private
from tidings.kafka.broker import Broker, Turn
from tidings.kafka.cluster.membership import StandaloneMembership
from tidings.kafka.declared_topics import create_declared_topics
from tidings.kafka.serve import working
from tidings.kafka.server.listeners import Listening, open_listeners
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.server.server import Server
from tidings.kafka.server.socket_shutdown import shut_down
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.guard import WebAddress
from tidings.kafka.web.parts import ListeningPart, WebPart, listen_for, serving_parts
from tidings.stores.folder import clear_folder
from tidings.system.event_loop import loop_factory
from tidings.system.local_ports import own_client_ports
from tidings.system.loopback import ServerSocket, sockets_of
from tidings.system.real_time import RealClock
from tidings.testing.extension import Extension
from tidings.testing.faults import Faults
from tidings.testing.full_disk import Disk, on_disk
from tidings.testing.patches import THREAD_NAME
from tidings.testing.quarantine import Quarantine
from tidings.testing.reset_endpoint import ResetEndpoint
from tidings.testing.schema_registry import RegistryAddress, SchemaRegistry

TIMEOUT_S = 30.0
"""How long a caller waits for the broker before the call fails."""


logger = logging.getLogger(__name__)


class Hosting(NamedTuple):
    """What a command configures besides the broker's settings."""

    parts: Callable[[], Sequence[WebPart]] = lambda: ()
    """Returns the HTTP services for an incarnation. They keep the addresses of the first."""
    registry: RegistryAddress | None = None
    """Where `registry_port` listens. Default: a free port of the broker's host."""
    port_option: str = "port="
    """How the user sets the port, for error messages."""


class BrokerThread:
    """Runs a broker. Other threads may call its methods, except for `disconnect`."""

    def __init__(
        self,
        settings: BrokerSettings,
        data: Path | None,
        extension: Extension,
        hosting: Hosting | None = None,
    ) -> None:
        """Configure a broker. `data` is its data folder; with None, data is kept in memory."""
        self._settings = settings
        self._hosting = hosting or Hosting()
        self._data = data
        self._memory = new_memory()
        self.port = 0
        self.host = reachable_host(settings.every_listener[0].host)
        """The address at which this machine reaches `port`."""
        self.listening: Sequence[Listening] = ()
        self.parts: Mapping[str, WebAddress] = {}
        """The addresses of the HTTP services, by name."""
        self.ended: Future[None] = Future()
        """Completes when the broker has stopped or crashed."""
        self.disk = Disk()
        self.faults = Faults()
        self.extension = extension
        self.faults.inner = extension.request_handler
        self._is_stopping = False
        self._failure: BaseException | None = None
        # Completes when clients can connect.
        self._started: Future[None] = Future()
        self._clears_data = False
        # Whether the next restart is a client's reset, and whether any client came before that.
        self._is_client_reset = self._had_clients = False
        self._refused_replicas = 0
        # Whether the current clients are quarantined at the next restart.
        self._quarantines_clients = False
        self._quarantine = Quarantine(self.faults.request_handler)
        # The broker that serves quarantined clients.
        self._substitute: Broker | None = None
        # The current server, and earlier ones that still have connections.
        self._servers: list[Server] = []
        self._registry: SchemaRegistry | None = None
        self._reset_endpoint: ResetEndpoint | None = None
        # Set before `_started` is done.
        self._loop: asyncio.AbstractEventLoop
        self._shutdown: asyncio.Event
        self._log: EmbeddedLog
        self._broker: Broker
        self._server: Server
        self._requests: asyncio.TaskGroup
        self._thread = threading.Thread(target=self._run, name=THREAD_NAME, daemon=True)

    def start(self) -> None:
        """Start the broker; return when clients can connect.

        Raises:
            Unavailable: The data folder is unusable, or open in another process.
        """
        self._thread.start()
        self._started.result(TIMEOUT_S)

    def restart(self, *, clear_data: bool, quarantine_clients: bool) -> None:
        """Stop the broker abruptly, and start it again.

        Open connections are closed, unless their clients are quarantined.
        """
        self._raise_if_crashed()
        if clear_data:
            ban_of(self._broker.log).check()
        self._started = Future()
        self._clears_data = clear_data
        self._quarantines_clients = quarantine_clients
        self._loop.call_soon_threadsafe(self._shutdown.set)
        self._started.result(TIMEOUT_S)

    def stop(self) -> None:
        """Stop the broker; raise Unavailable if it had crashed."""
        if self._thread.is_alive():
            self._is_stopping = True
            self._quarantines_clients = False
            # A broker that fails closes its loop a moment before its thread ends.
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._shutdown.set)
            self._thread.join(TIMEOUT_S)
        self._raise_if_crashed()

    def with_log[T](self, work: Callable[[EmbeddedLog], Coroutine[Any, Any, T]]) -> T:
        """Run a coroutine function with the log, in the broker's thread; return its result."""
        self._raise_if_crashed()
        return asyncio.run_coroutine_threadsafe(work(self._log), self._loop).result(TIMEOUT_S)

    def with_broker[T](self, work: Callable[[Broker], Coroutine[Any, Any, T]]) -> T:
        """Run a coroutine function with the broker, in its thread; return its result."""
        self._raise_if_crashed()
        return asyncio.run_coroutine_threadsafe(work(self._broker), self._loop).result(TIMEOUT_S)

    def call(self, function: Callable[[], None]) -> None:
        """Call a function in the broker's thread, and wait until it returns."""

        async def call(_log: EmbeddedLog) -> None:
            function()

        self.with_log(call)

    def has_clients(self, ports: Sequence[int] | None = None) -> bool:
        """Whether a client that is not quarantined is connected, to `ports` if given."""
        return bool(self._server.connections.count if ports is None else self.turns_at(ports))

    def turns_at(self, ports: Sequence[int]) -> set[Turn]:
        """Return the open connections to some ports, each identified by its `Turn`."""
        connections = self._server.connections
        return {entry.peer.turn for port in ports for entry in connections.open_at(port)}

    def own_turns_at(self, ports: Sequence[int]) -> set[Turn]:
        """Return the connections of `turns_at` that are known to come from this process."""
        turns: set[Turn] = set()
        for port in ports:
            peers = [entry.peer for entry in self._server.connections.open_at(port)]
            own_ports = own_client_ports(port)
            turns.update(peer.turn for peer in peers if peer.client_port in own_ports)
        return turns

    def has_had_clients(self) -> bool:
        """Whether any client has connected since the broker was last started.

        A reset that a client requests does not count as a start.
        """
        return self._had_clients or self._server.connections.arrivals > 0

    def refused_replicas(self) -> int:
        """Return the latest replication factor that was too high, in any incarnation, or 0."""
        return self._broker.refused_replicas or self._refused_replicas

    def disconnect(self, port: int) -> None:
        """Close all connections to a port. Call this only from the broker's thread."""
        self._server.connections.end_at(port)

    def renew_certificate(self) -> None:
        """Make the broker reload its certificate now."""
        self.call(self._server.renew_certificate)

    def registry_port(self) -> int:
        """Return the port of the schema registry. The first call starts the registry.

        Raises:
            InvalidRequest: The `registry` extra is not installed.
        """

        async def start(_log: EmbeddedLog) -> int:
            if self._registry is None:
                host, advertised = self._settings.host, self._settings.advertised_host
                names = [] if advertised is None else [advertised]
                address = self._hosting.registry or RegistryAddress(host, 0, names)
                self._registry = SchemaRegistry(
                    address,
                    lambda: self._broker,
                    self._requests,
                    self.extension.rejects_registry_request,
                )
            return self._registry.port

        return self.with_log(start)

    def reset_url(self) -> str:
        """Return the URL at which a test suite resets the broker. The first call starts serving."""
        assert self._data is None, "no request may delete a data folder"

        async def start(_log: EmbeddedLog) -> str:
            if self._reset_endpoint is None:
                self._reset_endpoint = ResetEndpoint(self._reset_for_client, self._requests)
            return self._reset_endpoint.url

        return self.with_log(start)

    def _reset_for_client(self, *, keep_clients: bool) -> None:
        self.extension.check_client_reset()
        self._is_client_reset = True
        self.restart(clear_data=True, quarantine_clients=not keep_clients)

    def _raise_if_crashed(self) -> None:
        if self._failure is not None:
            raise Unavailable(f"the test broker has crashed: {self._failure!r}") from self._failure

    # In the thread ------------------------------------------------------------------------------

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=loop_factory()) as runner:
                runner.run(self._serve())
        except BaseException as error:  # noqa: BLE001 -- re-raised in the test's thread
            self._failure = error
            if not self._started.done():
                self._started.set_exception(error)
        finally:
            self.ended.set_result(None)

    async def _serve(self) -> None:
        self._loop = asyncio.get_running_loop()
        failure: Exception | None = None
        # The sockets stay open across restarts, so that no other process gets the ports.
        with ExitStack() as sockets:
            self.listening = open_listeners(self._settings, self._hosting.port_option)
            for bound in chain(*(sockets_of(listener.socket) for listener in self.listening)):
                sockets.enter_context(bound)
                # A forked worker process has a copy of the socket, on which clients would wait.
                sockets.callback(shut_down, bound.fileno())
            self.port = self.listening[0].address.port
            named = [listener.settings for listener in self.listening if listener.settings.name]
            self._settings = replace(self._settings, listeners=tuple(named))
            parts = listen_for(self._hosting.parts())
            web = [sockets.enter_context(closing(part.socket)) for part in parts]
            async with asyncio.TaskGroup() as requests, AsyncExitStack() as stack:
                self._requests = requests
                try:
                    while not self._is_stopping:
                        await self._serve_incarnation(web, requests, stack)
                except Exception as error:  # noqa: BLE001 -- raised below, outside the task group
                    failure = error
                for server in self._servers:
                    await server.stop()
                for service in (self._registry, self._reset_endpoint):
                    if service is not None:
                        service.stop()
        if failure is not None:
            raise failure

    async def _serve_incarnation(
        self, web: Sequence[ServerSocket], requests: asyncio.TaskGroup, stack: AsyncExitStack
    ) -> None:
        """Serve until a restart or stop. `stack` holds the resources that outlast a restart."""
        self._shutdown = asyncio.Event()
        self._had_clients = self._is_client_reset and self.has_had_clients()
        parts = map(ListeningPart, self._hosting.parts(), [original.dup() for original in web])
        async with (
            self._storage() as storage,
            self._working(on_disk(storage, self.disk), self._settings) as broker,
            serving_parts(list(parts), broker, self.listening) as self.parts,
        ):
            await broker.log.barrier()
            await create_declared_topics(broker)
            for group_id, configs in broker.settings.declared_group_configs:
                await broker.log.wait_until_recovered()
                await broker.group_configs.set(group_id, configs)
            first, *others = [item._replace(socket=item.socket.dup()) for item in self.listening]
            listeners = [*self.extension.attach(broker, first), *others]
            server = self._server = Server(broker, requests, self._quarantine.request_handler)
            self._servers.append(server)
            self._quarantine.attach(broker)
            await server.start(listeners)
            self._log, self._broker = EmbeddedLog(broker.log, broker.clock, Lifetime()), broker
            self._started.set_result(None)
            await self._shutdown.wait()
            self._refused_replicas = self.refused_replicas()
            self.extension.detach()
            server.stop_accepting()
            await asyncio.sleep(0)
            server.stop_listening()
            if self._quarantines_clients:
                await self._quarantine_clients(server, stack)
            else:
                await server.stop()
            for idle in [old for old in self._servers if not old.connections.count]:
                await idle.stop()
                self._servers.remove(idle)

    async def _quarantine_clients(self, server: Server, stack: AsyncExitStack) -> None:
        """Hand the connected clients over to the substitute broker."""
        if self._substitute is None:
            stores = new_memory(self._memory.cluster_id)
            self._substitute = await stack.enter_async_context(
                self._working(stores, self._substitute_settings())
            )
        self._quarantine.detach(self._substitute)
        if server.connections.count:
            logger.warning(
                "%d client connections from before the reset were isolated from the broker; "
                "close the clients, or let them reconnect with reset(keep_clients=True)",
                server.connections.count,
            )

    def _substitute_settings(self) -> BrokerSettings:
        """Return the settings of the broker that serves quarantined clients.

        It has the same identity as the real one. It creates missing topics, because some clients
        would request them in a busy loop, and it retains few records.
        """
        return replace(
            self._settings,
            auto_create_topics=True,
            retention_bytes=1024 * 1024,
            retention_check_interval_ms=10_000,
        )

    @staticmethod
    def _working(storage: Storage, settings: BrokerSettings) -> AbstractAsyncContextManager[Broker]:
        # Loop blocking is not measured, because the test's threads block the loop too.
        runtime = Runtime(now_s=lambda: 0.0, real_clock=RealClock())
        return working(storage, StandaloneMembership(settings), runtime)

    @asynccontextmanager
    async def _storage(self) -> AsyncIterator[Storage]:
        if self._clears_data:
            await self._clear_data()
        if self._data is None:
            yield self._memory
            return
        async with in_folder(self._data) as folder:
            make_private(self._data)
            yield folder

    async def _clear_data(self) -> None:
        self._clears_data = False
        self.disk.is_full = False
        self.faults.clear()
        self.extension.reset(is_by_client=self._is_client_reset)
        self._is_client_reset = False
        if self._data is None:
            self._memory = new_memory(self._memory.cluster_id)
        else:
            await clear_folder(self._data)
