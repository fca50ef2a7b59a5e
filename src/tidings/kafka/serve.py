"""Assembles a broker from an order store and a blob store, and runs it until a stop signal."""

import asyncio
import logging
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from dataclasses import replace
from functools import cache, lru_cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

import msgspec

import tidings
from tidings.clock import SystemClock
from tidings.compiled import IS_COMPILED
from tidings.core.levels import NEWEST_LEVEL
from tidings.deployment.memory_budget import scaled_engine
from tidings.deployment.standalone import (
    ENGINE,
    FOLDER_ENGINE,
    Storage,
    Stores,
    in_folder,
    in_memory,
)
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.cluster.membership import ClusterMembership, JoinCluster, alone
from tidings.kafka.declared_topics import create_declared_topics
from tidings.kafka.metrics.stores import CountedBlobStore, StoreMetrics
from tidings.kafka.retention_defaults import RetentionDefaults
from tidings.kafka.server.connections import Connections
from tidings.kafka.server.guest import GUESTS_MAX
from tidings.kafka.server.listeners import Listening, open_listeners
from tidings.kafka.server.process import on_stop_signals, tune_garbage_collection
from tidings.kafka.server.request_handler import REQUEST_HANDLER, RequestHandler
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.server.server import Server
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.state.loop_holds import Holds
from tidings.kafka.table_retention import TableRetention
from tidings.kafka.web.exposure import warn_of_open_listeners
from tidings.kafka.web.guard import WebAddress
from tidings.kafka.web.parts import ListeningPart, WebPart, listen_for, serving_parts
from tidings.stores.folder_lock import is_wanted
from tidings.system.event_loop import loop_factory
from tidings.system.memory_limit import reuse_freed_buffers
from tidings.system.open_files import allow_open_files, open_files_max, reserve_of
from tidings.topics.compaction_keys import KeyedBatches
from tidings.topics.share_retention import first_unfinished
from tidings.web.limits import CONNECTIONS_MAX as PAGE_CONNECTIONS_MAX

if TYPE_CHECKING:
    from tidings.deployment.location import ClusterLocation
    from tidings.kafka.metrics.startup import StartupServer

logger = logging.getLogger(__name__)

_USUAL_CONNECTIONS_MAX = 5_000
"""Few brokers get more connections, so a higher limit is logged only when a client meets it."""

_OTHER_FILES = 1000 + GUESTS_MAX + 3 * PAGE_CONNECTIONS_MAX
"""The file descriptors reserved for uses other than client connections.

These are the stores, unauthenticated clients, the metrics, the console and the schema registry.
"""

HANDOVER_POLL_S = 0.5
"""How often a broker checks whether another process has requested its data folder."""

OnReady = Callable[[Sequence[Listening], WebAddress | None, Mapping[str, WebAddress]], None]
"""Called with the listeners, the metrics address (if any) and the address of each service."""

Listen = Callable[[], tuple[Sequence[Listening], Sequence[ListeningPart]]]
"""Opens the sockets of the listeners and the services when it is first called."""

type _Start = Callable[..., AbstractAsyncContextManager[Serving]]
"""`serving`, with some of its keyword arguments bound."""

SWITCH_INTERVAL_S = 0.0001
"""How long a busy event loop may keep the store's threads waiting (Python's default: 0.005).

The loop briefly releases the GIL in each iteration, which restarts a waiting thread's interval. The
value must therefore be shorter than most iterations.
"""


class Interceptor(Protocol):
    """Intercepts the traffic between clients and a broker."""

    def surround(self, handler: RequestHandler) -> RequestHandler:
        """Return a replacement request handler, which may delegate to `handler`."""

    def begin(
        self, broker: Broker, connections: Connections, listening: Sequence[Listening]
    ) -> Sequence[Listening]:
        """Prepare a broker before clients can connect, and return its listeners."""


class Ready(msgspec.Struct, frozen=True):
    """The addresses and storage of a broker that has started."""

    version: str
    listening: Sequence[Listening]
    """The listeners, with their advertised addresses."""
    metrics: WebAddress | None
    parts: Mapping[str, WebAddress]
    """The address of each service, by name."""
    place: Path | ClusterLocation | None
    """The data folder, the shared stores, or None for memory."""
    stop: Callable[[], None]
    """Stops the broker, as SIGTERM does. Call it from the broker's event loop."""


def run(
    settings: BrokerSettings,
    place: Path | ClusterLocation | None,
    *,
    on_ready: Callable[[Ready], None],
    parts: Sequence[WebPart] = (),
    between: Interceptor | None = None,
) -> None:
    """Run a broker until SIGTERM or SIGINT.

    The signal also ends the process while it is still opening, or waiting for, the stores.

    `place` is the data folder (created if missing), the stores shared with other brokers, or None
    to keep everything in memory.

    Raises:
        InvalidRequest: An address cannot be bound, or the folder holds unrelated data.
        Unavailable: The folder cannot be used; another process may have it open.
        Corrupt: Stored data is damaged. Once the broker runs, this is raised in an exception group.
    """
    tune_process(settings)
    if isinstance(place, Path):
        # A cluster would only need more memory.
        reuse_freed_buffers()
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(_open_and_serve(settings, place, parts, on_ready, between))


def tune_process(settings: BrokerSettings) -> None:
    """Adapt the process's limit of open files, thread switching and memory management."""
    allow_open_files(settings.connections_max + _OTHER_FILES)
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    tune_garbage_collection()


def _log_limitations(settings: BrokerSettings) -> None:
    if not IS_COMPILED:
        logger.info("this installation has no compiled code, and validates records in Python")
    limit = open_files_max()
    is_chosen = "connections_max" in settings.explicit_fields
    expected = settings.connections_max if is_chosen else _USUAL_CONNECTIONS_MAX
    if limit is not None and (clients := limit - reserve_of(limit)) < expected:
        logger.info("the limit of %d open files allows fewer than %d connections", limit, clients)


async def _open_and_serve(
    settings: BrokerSettings,
    place: Path | ClusterLocation | None,
    parts: Sequence[WebPart],
    on_ready: Callable[[Ready], None],
    between: Interceptor | None,
) -> None:
    stop = StopSignal()

    def say(
        listening: Sequence[Listening],
        metrics: WebAddress | None,
        addresses: Mapping[str, WebAddress],
    ) -> None:
        version = tidings.__version__
        on_ready(Ready(version, listening, metrics, addresses, place, stop.received.set))
        _log_limitations(settings)

    startup = None
    if settings.metrics_port is not None:
        from tidings.kafka.metrics.startup import StartupServer  # noqa: PLC0415 -- a faster start

        startup = StartupServer(settings)
    listen = cache(lambda: (open_listeners(settings), listen_for(parts)))
    going = partial(serve, on_ready=say, stop=stop, listen=listen, between=between, startup=startup)
    try:
        async with nullcontext() if startup is None else startup.running():
            await _serve_place(settings, place, going, stop, startup, listen=listen)
    except asyncio.CancelledError:
        if not stop.received.is_set():
            raise


async def _serve_place(
    settings: BrokerSettings,
    place: Path | ClusterLocation | None,
    going: Callable[..., Coroutine[Any, Any, None]],
    stop: StopSignal,
    startup: StartupServer | None,
    *,
    listen: Listen,
) -> None:
    """Open the stores at `place`, and run the callback `going` with them."""
    if settings.is_secure:
        # Imported lazily, so that a broker without security starts faster.
        from tidings.kafka.server.secure_listeners import check_security  # noqa: PLC0415

        check_security(settings)
    if place is None:
        async with in_memory() as storage:
            await going(storage, settings)
        return
    if isinstance(place, Path):
        async with (
            in_folder(place, owns_process=True) as folder,
            asyncio.TaskGroup() as tasks,
        ):
            watching = tasks.create_task(_stop_when_wanted(place, stop))
            await going(folder, settings, join_cluster=partial(alone, engine=FOLDER_ENGINE))
            watching.cancel()
        return
    # These imports are slow, and a single broker does not need them.
    from tidings.deployment.shared import open_shared  # noqa: PLC0415
    from tidings.kafka.cluster.joining import check_advertised, join, listen_for_brokers  # noqa: PLC0415

    check_advertised(settings)
    first = settings.every_listener[0]
    advertised = first.advertised_host or first.host, first.advertised_port or first.port
    on_wait = None if startup is None else startup.note_waiting

    def check_ports() -> None:
        listen()
        listen_for_brokers(Runtime(), first.host, place.gossip_port).close()

    async with open_shared(place.order, place.blobs, advertised, on_wait, check_ports) as stores:
        await going(stores, settings, join_cluster=partial(join, stores, place, on_wait=on_wait))


async def _stop_when_wanted(folder: Path, stop: StopSignal) -> None:
    """Stop the broker once `tidings copy` has copied nearly all of its data folder."""
    loop = asyncio.get_running_loop()
    is_requested = False
    while not is_requested:
        await asyncio.sleep(HANDOVER_POLL_S)
        is_requested = await loop.run_in_executor(None, is_wanted, folder)
    logger.info("`tidings copy` is moving the data to other stores: stopping")
    stop.received.set()


async def serve(
    storage: Storage,
    settings: BrokerSettings,
    *,
    on_ready: OnReady,
    stop: StopSignal,
    listen: Listen,
    join_cluster: JoinCluster = alone,
    between: Interceptor | None = None,
    startup: StartupServer | None = None,
) -> None:
    """Serve until the stop signal, then give in-flight requests a short time to finish.

    With `startup`, the broker serves metrics on its port.

    Raises:
        InvalidRequest: An address cannot be bound.
        Corrupt: Stored data is damaged (raised in an exception group).
    """
    listening, opened = listen()
    start = partial(
        serving, join_cluster=join_cluster, between=between, on_accepting=stop.end_startup
    )
    make_serving = _serving_logged if startup is None else partial(_serving_counted, startup)
    async with (
        make_serving(start, storage, settings, listening) as running,
        serving_parts(opened, running.broker, running.listening) as addresses,
    ):
        on_ready(running.listening, running.metrics, addresses)
        warn_of_open_listeners(settings, running.listening)
        await stop.received.wait()


def _serving_logged(
    start: _Start, storage: Storage, settings: BrokerSettings, listening: Sequence[Listening]
) -> AbstractAsyncContextManager[Serving]:
    """Like `serving`, but log failures of the blob store."""
    blobs = CountedBlobStore(storage.blobs, StoreMetrics(time.perf_counter, SystemClock().now_ms))
    logged = Stores(storage.order, blobs, storage.cluster_id)
    return start(logged, settings, listening)


@asynccontextmanager
async def _serving_counted(
    startup: StartupServer,
    start: _Start,
    storage: Storage,
    settings: BrokerSettings,
    listening: Sequence[Listening],
) -> AsyncIterator[Serving]:
    """Like `serving`, but with metrics."""
    from tidings.kafka.metrics.service import Metrics  # noqa: PLC0415 -- for a faster start

    metrics_listening = startup.listen()
    metrics = Metrics()
    settings = replace(settings, metrics_port=int(metrics_listening.getsockname()[1]))
    counted = metrics.stores.around(storage)
    handler = metrics.requests.request_handler
    async with start(counted, settings, listening, handler) as running:
        await startup.hand_over()
        async with metrics.serve(
            metrics_listening, running.broker, running.connections, running.around
        ) as address:
            yield running._replace(metrics=address)


class Serving(NamedTuple):
    """A running broker."""

    broker: Broker
    listening: Sequence[Listening]
    connections: Connections
    around: ClusterMembership
    metrics: WebAddress | None = None


@asynccontextmanager
async def serving(
    storage: Storage,
    settings: BrokerSettings,
    listening: Sequence[Listening],
    request_handler: RequestHandler = REQUEST_HANDLER,
    join_cluster: JoinCluster = alone,
    *,
    runtime: Runtime | None = None,
    between: Interceptor | None = None,
    on_accepting: Callable[[], None] = lambda: None,
) -> AsyncIterator[Serving]:
    """Serve until the block ends, then close the listeners.

    In-flight requests get `shutdown_patience_s` to finish. `join_cluster` joins the cluster, if
    there is one. `on_accepting` is called just before the first client can be served. An error
    or a cancellation closes all connections at once.

    Raises:
        InvalidRequest, AccessDenied: The broker could not join the cluster.
        Corrupt: Stored data is damaged (raised in an exception group).
    """
    runtime = runtime or Runtime()
    settings = replace(
        settings,
        listeners=tuple(listener.settings for listener in listening if listener.settings.name),
    )
    membership = await join_cluster(settings, [listener.advertised for listener in listening])
    async with working(storage, membership, runtime) as broker, asyncio.TaskGroup() as requests:
        if between is not None:
            request_handler = between.surround(request_handler)
        listening = [listener._replace(request_handler=request_handler) for listener in listening]
        server = Server(broker, requests, request_handler)
        if membership.known is not None:
            membership.known.drop_observers.append(server.connections.end_all)
        all_listeners: Sequence[Listening] = listening
        if between is not None:
            all_listeners = between.begin(broker, server.connections, listening)
        await create_declared_topics(broker)
        await membership.introduce()
        on_accepting()
        try:
            await server.start(all_listeners)
            yield Serving(broker, listening, server.connections, membership)
            await server.store_lingering()
            await membership.leave()
            await server.stop(membership.drain_slack_s)
        except BaseException:
            # When uvloop closes, it waits for open listeners. And `requests` takes no more tasks.
            server.abort()
            raise
        await broker.sharing.partitions.save_all()


@asynccontextmanager
async def working(
    storage: Storage, around: ClusterMembership, runtime: Runtime
) -> AsyncIterator[Broker]:
    """Run a broker without listeners until the block ends.

    Raises:
        Corrupt: Stored data is damaged (raised in an exception group).
    """
    log = Log(
        storage.order,
        around.blob_probe.watch(storage.blobs) if around.blob_probe else storage.blobs,
        peers=around.peers,
        clock=runtime.clock,
        rng=runtime.rng,
        settings=engine_settings(around.settings, around.engine),
        page_format=runtime.page_format,
        known_level=around.known_level,
        batch_format=KeyedBatches(),
    )
    log.hold_records(TableRetention(log, asyncio.get_running_loop().time).first)
    log.hold_records(partial(first_unfinished, log))
    broker = Broker(
        log,
        runtime.clock,
        around.settings,
        storage.cluster_id,
        around.known,
        runtime.secret_rng,
        workers=runtime.make_workers(),
        holds=Holds(runtime.now_s),
        real_clock=runtime.real_clock,
        order=storage.order,
        blobs=log.blobs,
        store_kinds=around.store_kinds,
    )
    # Retention must not run on defaults that the cluster has overridden.
    await broker.configs.load()
    retention = RetentionDefaults(broker, around.known)
    await retention.load()
    async with asyncio.TaskGroup() as tasks:
        running = [
            tasks.create_task(log.run(), name="log"),
            tasks.create_task(broker.run(), name="broker"),
            tasks.create_task(retention.run(), name="retention defaults"),
            tasks.create_task(_check_recovery(log, around.settings), name="recovery"),
        ]
        running += [tasks.create_task(coroutine) for coroutine in around.running(log, broker)]
        try:
            yield broker
        finally:
            broker.workers.close()
        for task in running:
            task.cancel()


async def _check_recovery(log: Log, settings: BrokerSettings) -> None:
    await log.wait_until_recovered()
    state = log.state
    if state.level > (settings.hold_format_level or NEWEST_LEVEL):
        raise InvalidRequest(
            f"the data already has format level {state.level}, which cannot be lowered. Raise or "
            "remove --hold-format-level, or restore a backup"
        )
    counts = {"slots": int(state.next_slot), "topics": len(state.topics)}
    logger.info(
        "read the journal: %d slots, %d topics",
        *counts.values(),
        extra={"fields": counts, "is_detail": True},
    )
    versions = {
        "version": tidings.__version__,
        "format_level_max": NEWEST_LEVEL,
        "format_level": state.level,
    }
    is_older_data = state.next_slot > 0 and state.level < NEWEST_LEVEL
    logger.info(
        "Tidings %s supports format levels up to %d; the journal has level %d",
        *versions.values(),
        extra={"fields": versions, "is_detail": not is_older_data},
    )


def engine_settings(settings: BrokerSettings, engine: Settings = ENGINE) -> Settings:
    """Derive the engine's settings from the broker's."""
    page_cache_bytes = settings.cache_bytes_max // 9
    linger_ms = settings.journal_linger_ms
    return _changed_engine(
        engine,
        settings.memory_scale,
        linger_s=engine.linger_s if linger_ms is None else linger_ms / 1000,
        entry_cache_bytes=4 * page_cache_bytes,
        blob_cache_bytes=3 * page_cache_bytes,
        fresh_blob_bytes=page_cache_bytes,
        page_cache_bytes=page_cache_bytes,
        retention_ms=settings.retention_ms,
        retention_bytes=settings.retention_bytes,
        retention_interval_s=settings.retention_check_interval_ms / 1000,
        compaction_interval_s=max(settings.compaction_interval_ms, 1) / 1000,
    )


@lru_cache(maxsize=1)
def _changed_engine(engine: Settings, memory_scale: float, **changes: Any) -> Settings:  # noqa: ANN401 -- as `replace`
    """Cached, because a test broker needs the same settings after every reset."""
    return replace(scaled_engine(engine, memory_scale), **changes)


class StopSignal:
    """Handles SIGTERM and SIGINT by cancelling a broker's startup or stopping a running broker.

    Must be created in the task that starts the broker.
    """

    def __init__(self) -> None:
        self.received = asyncio.Event()
        self._starting = asyncio.current_task()
        on_stop_signals(self._receive)

    def end_startup(self) -> None:
        """Let a signal only set `received`, because a cancellation would lose clients' records."""
        self._starting = None

    def _receive(self, number: signal.Signals) -> None:
        logger.info("%s received: stopping", number.name, extra={"fields": {"signal": number.name}})
        self.received.set()
        if self._starting is not None:
            self._starting.cancel()
