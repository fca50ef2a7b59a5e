"""Runs a broker in its own thread. It can restart at the same address, with or without its data.

The time from one start to the next is called a life.
"""

import asyncio
import logging
import random
import shutil
import socket
import threading
from collections.abc import AsyncIterator, Callable, Coroutine
from concurrent.futures import Future
from contextlib import (
    AbstractAsyncContextManager,
    AsyncExitStack,
    asynccontextmanager,
    suppress,
)
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from tidings.embedded import EmbeddedLog
from tidings.embedded.lifetime import Lifetime
from tidings.errors import Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.cluster.membership import Nobody
from tidings.kafka.serve import loop_factory, working
from tidings.kafka.server.listeners import Listening, listen_or_explain
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.server.server import Server
from tidings.kafka.server.socket_shutdown import shut_down
from tidings.kafka.settings import BrokerSettings
from tidings.storage.standalone import Storage, new_memory
from tidings.stores.folder import BLOBS_FOLDER, IDENTITY_FILE, JOURNAL_FILE, open_folder
from tidings.testing.faults import Faults
from tidings.testing.full_disk import Disk, on_disk
from tidings.testing.quarantine import Quarantine
from tidings.testing.schema_registry import SchemaRegistry
from tidings.testing.trouble.history import Event, Recorder, stored_events
from tidings.testing.trouble.injector import Trouble

if TYPE_CHECKING:
    from tidings.testing.trouble.promises import Promise

TIMEOUT_S = 30.0
"""How long a test waits for its broker before it fails."""

T = TypeVar("T")

logger = logging.getLogger(__name__)


class BrokerThread:
    """Runs a broker. Its methods may be called from any other thread."""

    def __init__(self, settings: BrokerSettings, data: Path | None) -> None:
        """Prepare a broker; `data` is its data folder, None for memory."""
        self._settings = settings
        self._data = data
        self._memory = new_memory()
        self.port = 0
        self.disk = Disk()
        self.faults = Faults()
        self.trouble = Trouble(self._disconnect_node)
        self.faults.inner = self.trouble.request_handler
        self.recorder: Recorder | None = None
        """Records what clients do, from the first call of `record` to the next reset."""
        self.idle_timeout_s: float | None = None
        self.promises: list[Promise] = []
        """The promises made since the last reset."""
        self._is_ended = False
        self._failure: BaseException | None = None
        # Done when clients can connect.
        self._begun: Future[None] = Future()
        self._forgets = False
        # Whether the clients of this life are kept away from the next.
        self._shuts_out = False
        self._quarantine = Quarantine(self.faults.request_handler)
        # The broker that answers them instead.
        self._substitute: Broker | None = None
        # The current server, and earlier ones that still have connections.
        self._servers: list[Server] = []
        self._registry: SchemaRegistry | None = None
        # Set before `_begun` is done.
        self._loop: asyncio.AbstractEventLoop
        self._life_ends: asyncio.Event
        self._log: EmbeddedLog
        self._broker: Broker
        self._requests: asyncio.TaskGroup
        self._thread = threading.Thread(target=self._run, name="tidings broker", daemon=True)

    def start(self) -> None:
        """Start the broker; return when clients can connect.

        Raises:
            Unavailable: Another process has the data folder open, or it cannot be used.
        """
        self._thread.start()
        self._begun.result(TIMEOUT_S)

    def begin_again(self, *, forgets: bool, shuts_out: bool) -> None:
        """End this life at once and begin the next, with or without the stored data.

        The connections of this life are cut, or kept away from the next life.
        """
        self._check()
        self._begun = Future()
        self._forgets = forgets
        self._shuts_out = shuts_out
        self._loop.call_soon_threadsafe(self._life_ends.set)
        self._begun.result(TIMEOUT_S)

    def stop(self) -> None:
        """Stop the broker; raise Unavailable if it has failed before."""
        if self._thread.is_alive():
            self._is_ended = True
            self._shuts_out = False
            # A broker that fails closes its loop a moment before its thread ends.
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._life_ends.set)
            self._thread.join(TIMEOUT_S)
        self._check()

    def call(self, ask: Callable[[EmbeddedLog], Coroutine[Any, Any, T]]) -> T:
        """Call the broker's log in its thread, and wait for the result."""
        self._check()
        return asyncio.run_coroutine_threadsafe(ask(self._log), self._loop).result(TIMEOUT_S)

    def ask(self, ask: Callable[[Broker], Coroutine[Any, Any, T]]) -> T:
        """Call the broker in its thread, and wait for the result."""
        self._check()
        return asyncio.run_coroutine_threadsafe(ask(self._broker), self._loop).result(TIMEOUT_S)

    def record(self) -> Recorder:
        """Start recording what clients do, unless that has begun; return the recorder."""
        if self.recorder is None:
            recorder = Recorder(self._loop.time)

            def begin() -> None:
                self.trouble.record(recorder)

            self.do(begin)
            self.recorder = recorder
            recorder.note(*self.call(lambda log: stored_events(log, ())))
        return self.recorder

    def history(self) -> list[Event]:
        """Return what clients did since the first call of `record`, and the records before that."""
        recorder = self.record()
        return self.call(lambda log: recorder.complete(log, lambda: self._broker.log.state))

    def has_clients(self) -> bool:
        """Whether any client is connected to this life of the broker."""
        return self._servers[-1].connections.count > 0

    def has_had_clients(self) -> bool:
        """Whether any client has connected to this life of the broker."""
        return self._servers[-1].connections.arrivals > 0

    def _disconnect_node(self, port: int) -> None:
        self._servers[-1].connections.end_at(port)

    def renew_certificate(self) -> None:
        """Have the broker read its certificate again at once."""
        self.do(self._servers[-1].renew_certificate)

    def do(self, act: Callable[[], None]) -> None:
        """Call a function in the broker's thread, and wait until it returns."""

        async def doing(_log: EmbeddedLog) -> None:
            act()

        self.call(doing)

    def registry_port(self) -> int:
        """Return the port of the schema registry, which listens from the first call on.

        Raises:
            InvalidRequest: It is not installed.
        """

        async def begin(_log: EmbeddedLog) -> int:
            if self._registry is None:
                host, advertised = self._settings.host, self._settings.advertised_host
                names = [] if advertised is None else [advertised]
                self._registry = SchemaRegistry(host, names, lambda: self._broker, self._requests)
            return self._registry.port

        return self.call(begin)

    def _check(self) -> None:
        if self._failure is not None:
            raise Unavailable("the broker of this test has ended") from self._failure

    # In the thread ------------------------------------------------------------------------------

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=loop_factory()) as runner:
                runner.run(self._live())
        except BaseException as error:  # noqa: BLE001 -- raised in the thread of the test
            self._failure = error
            if not self._begun.done():
                self._begun.set_exception(error)

    async def _live(self) -> None:
        self._loop = asyncio.get_running_loop()
        failure: Exception | None = None
        # It stays open between lives, so that no other process gets the port.
        with listen_or_explain(self._settings.host, self._settings.port, "port=") as listening:
            self.port = listening.getsockname()[1]
            async with asyncio.TaskGroup() as requests, AsyncExitStack() as stack:
                self._requests = requests
                try:
                    while not self._is_ended:
                        await self._live_once(listening, requests, stack)
                except Exception as error:  # noqa: BLE001 -- it is raised below, but not in a group
                    failure = error
                for server in self._servers:
                    await server.stop()
                if self._registry is not None:
                    self._registry.stop()
            # A forked worker process has a copy of the socket, on which clients would wait.
            shut_down(listening.fileno())
        if failure is not None:
            raise failure

    async def _live_once(
        self, listening: socket.socket, requests: asyncio.TaskGroup, stack: AsyncExitStack
    ) -> None:
        """Serve until this life ends. `stack` holds resources that later lives use too."""
        self._life_ends = asyncio.Event()
        async with (
            self._storage() as storage,
            self._working(on_disk(storage, self.disk), self._settings) as broker,
        ):
            await broker.log.barrier()
            first = Listening(self._settings.every_listener[0], listening.dup())
            every = self.trouble.attach(broker, first)
            if self.trouble.is_recorded:
                self.recorder = Recorder(self._loop.time)
                self.trouble.record(self.recorder)
            server = Server(broker, requests, self._quarantine.request_handler)
            self._servers.append(server)
            self._quarantine.begin_life(broker)
            await server.start(every)
            self._log, self._broker = EmbeddedLog(broker.log, broker.clock, Lifetime()), broker
            self._begun.set_result(None)
            await self._life_ends.wait()
            self.trouble.detach()
            server.stop_accepting()
            await asyncio.sleep(0)
            server.stop_listening()
            if self._shuts_out:
                await self._shut_out(server, stack)
            else:
                await server.stop()
            for idle in [old for old in self._servers if not old.connections.count]:
                await idle.stop()
                self._servers.remove(idle)

    async def _shut_out(self, server: Server, stack: AsyncExitStack) -> None:
        """Keep the clients of this life away from the next ones."""
        if self._substitute is None:
            stores = new_memory(self._memory.cluster_id)
            self._substitute = await stack.enter_async_context(
                self._working(stores, self._for_substitute())
            )
        self._quarantine.end_life(self._substitute)
        if server.connections.count:
            logger.warning(
                "%d client connections from before the reset were isolated from the broker; "
                "close the clients, or let them reconnect with reset(keep_clients=True)",
                server.connections.count,
            )

    def _for_substitute(self) -> BrokerSettings:
        """Return the settings of the broker that answers clients of earlier tests.

        To them it looks like their own. It creates missing topics, because some clients request
        those again without a pause, and it retains few records.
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
        return working(storage, Nobody(settings), Runtime(now_s=lambda: 0.0))

    @asynccontextmanager
    async def _storage(self) -> AsyncIterator[Storage]:
        if self._forgets:
            self._forget()
        if self._data is None:
            yield self._memory
            return
        async with open_folder(self._data, random.Random()) as folder:
            yield folder

    def _forget(self) -> None:
        self._forgets = False
        self.disk.is_full = False
        self.faults.clear()
        self.trouble.reset()
        self.recorder = None
        self.promises.clear()
        self.idle_timeout_s = None
        if self._data is None:
            self._memory = new_memory(self._memory.cluster_id)
            return
        shutil.rmtree(self._data / BLOBS_FOLDER, ignore_errors=True)
        for name in (IDENTITY_FILE, *(f"{JOURNAL_FILE}{end}" for end in ("", "-wal", "-shm"))):
            (self._data / name).unlink(missing_ok=True)
