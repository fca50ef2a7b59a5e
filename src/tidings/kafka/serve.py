"""Builds a broker on two stores, and runs it until a signal stops it."""

import asyncio
import logging
import random
import signal
import sys
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

import tidings
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.kafka.broker import Broker
from tidings.kafka.cluster.membership import ClusterMembership, Surround, alone
from tidings.kafka.kept_for_tables import KeptForTables
from tidings.kafka.metrics.service import Metrics
from tidings.kafka.server.connections import Connections
from tidings.kafka.server.guest import GUESTS_MAX
from tidings.kafka.server.listening import Listening, listen_as_told, listen_or_advise
from tidings.kafka.server.process import allow_open_files, on_stop_signals, spare_garbage_collection
from tidings.kafka.server.request_handler import REQUEST_HANDLER, RequestHandler
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.server.server import Server
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.state.loop_holds import Holds
from tidings.kafka.web.exposure import warn_of_open_listeners
from tidings.kafka.web.guard import WebAddress
from tidings.kafka.web.parts import WebPart, listen_for, serving_parts
from tidings.storage.standalone import ENGINE, Storage, in_memory
from tidings.stores.folder import open_folder
from tidings.stores.folder_lock import is_wanted
from tidings.topics.compaction_keys import KeyedBatches
from tidings.web.limits import CONNECTIONS_MAX as PAGE_CONNECTIONS_MAX

if TYPE_CHECKING:
    from tidings.storage.location import ClusterPlace

logger = logging.getLogger(__name__)

LOOPBACK = "127.0.0.1"
"""Where metrics are, unless somebody says otherwise, if clients have to show who they are."""

_OTHER_FILES = 1000 + GUESTS_MAX + 3 * PAGE_CONNECTIONS_MAX
"""Open files beside those of connected clients: of the stores, of guests, and of the metrics, the
console and the schema registry."""

WANTED_LOOK_S = 0.5
"""How often a broker looks whether another process wants its data folder."""

SayReady = Callable[[Sequence[Listening], WebAddress | None, Mapping[str, WebAddress]], None]
"""Told where clients can connect, where metrics are, if anywhere, and where each web part is."""

SWITCH_INTERVAL_S = 0.0001
"""How long a busy event loop may keep the store's threads waiting (Python's default: 0.005).

In each turn the loop frees the interpreter for a moment and takes it again, and a waiting thread
counts from then on anew. So this is less than most turns take.
"""


class Between(Protocol):
    """Stands between the clients and a broker."""

    def surround(self, handler: RequestHandler) -> RequestHandler:
        """Return what answers requests instead; it may leave them to `handler`."""

    def begin(
        self, broker: Broker, connections: Connections, listening: Sequence[Listening]
    ) -> Sequence[Listening]:
        """Prepare a broker before clients can connect; return where it listens."""


@dataclass(frozen=True, slots=True)
class Ready:
    """How to reach a broker, for whoever started it."""

    version: str
    listening: Sequence[Listening]
    """The listeners, with the addresses that clients get."""
    metrics: WebAddress | None
    parts: Mapping[str, WebAddress]
    """Where each web part is, by its name."""
    place: "Path | ClusterPlace | None"
    """The folder that keeps everything, or the stores that do; None: memory."""


def run(
    settings: BrokerSettings,
    place: "Path | ClusterPlace | None",
    *,
    say_ready: Callable[[Ready], None],
    parts: Sequence[WebPart] = (),
    between: Between | None = None,
) -> None:
    """Be a broker until SIGTERM or SIGINT; on uvloop where that is installed.

    A signal that comes while the stores are being opened, or waited for, ends the process as well.

    `place` is the data folder, which is made if it is not there, or the stores that this broker
    shares with others; None: keep everything in memory.

    Raises:
        InvalidRequest: The address cannot be listened on, or the folder is of something else.
        Unavailable: The folder cannot be used; another process may have it open.
        Corrupt: A store holds something else than what was put there. While the broker runs, this
            comes in an exception group.
    """

    def say(
        listening: Sequence[Listening],
        metrics: WebAddress | None,
        addresses: Mapping[str, WebAddress],
    ) -> None:
        say_ready(Ready(tidings.__version__, listening, metrics, addresses, place))

    allow_open_files(settings.connections_max + _OTHER_FILES)
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    spare_garbage_collection()
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(_open_and_serve(settings, place, parts, say, between))


async def _open_and_serve(
    settings: BrokerSettings,
    place: "Path | ClusterPlace | None",
    parts: Sequence[WebPart],
    say_ready: SayReady,
    between: Between | None,
) -> None:
    stop = StopSignal()
    going = partial(serve, say_ready=say_ready, stop=stop, parts=parts, between=between)
    try:
        await _serve_place(settings, place, going, stop)
    except asyncio.CancelledError:
        if not stop.received.is_set():
            raise


async def _serve_place(
    settings: BrokerSettings,
    place: "Path | ClusterPlace | None",
    going: Callable[..., Coroutine[Any, Any, None]],
    stop: "StopSignal",
) -> None:
    """Open the stores, and have `going` serve them."""
    if settings.is_secure:
        # Imported late: a broker without security starts faster without it.
        from tidings.kafka.server.secure_listeners import check_security  # noqa: PLC0415

        check_security(settings)
    if place is None:
        async with in_memory() as storage:
            await going(storage, settings)
        return
    if isinstance(place, Path):
        async with open_folder(place, random.Random()) as folder, asyncio.TaskGroup() as tasks:
            watching = tasks.create_task(_stop_when_wanted(place, stop))
            await going(folder, settings)
            watching.cancel()
        return
    # These imports take a while, and a broker that serves alone does not need them.
    from tidings.kafka.cluster.joining import check_advertised, join  # noqa: PLC0415
    from tidings.storage.shared import open_shared  # noqa: PLC0415

    check_advertised(settings)
    async with open_shared(place.order, place.blobs) as stores:
        await going(stores, settings, surround=partial(join, stores, place))


async def _stop_when_wanted(folder: Path, stop: "StopSignal") -> None:
    """Stop the broker once `tidings copy` has copied nearly all of its data folder."""
    loop = asyncio.get_running_loop()
    is_asked = False
    while not is_asked:
        await asyncio.sleep(WANTED_LOOK_S)
        is_asked = await loop.run_in_executor(None, is_wanted, folder)
    logger.info("`tidings copy` moves the data to other stores: stopping")
    stop.received.set()


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """Return what makes event loops here; None for asyncio's own."""
    try:
        import uvloop  # noqa: PLC0415 -- not everywhere
    except ImportError:
        return None
    return uvloop.new_event_loop


async def serve(
    storage: Storage,
    settings: BrokerSettings,
    *,
    say_ready: SayReady,
    stop: "StopSignal",
    surround: Surround = alone,
    parts: Sequence[WebPart] = (),
    between: Between | None = None,
) -> None:
    """Serve until the signal to stop; the broker then answers what is in flight, if that is quick.

    Raises:
        InvalidRequest: The address cannot be listened on.
        Corrupt: A store holds something else than what was put there (in an exception group).
    """
    listening, opened = listen_as_told(settings), listen_for(parts)
    make_serving = serving if settings.metrics_port is None else _serving_counted
    async with (
        make_serving(storage, settings, listening, surround=surround, between=between) as at_work,
        serving_parts(opened, at_work.broker, at_work.listening) as addresses,
    ):
        say_ready(at_work.listening, at_work.metrics, addresses)
        warn_of_open_listeners(settings, at_work.listening)
        await stop.wait()


@asynccontextmanager
async def _serving_counted(
    storage: Storage,
    settings: BrokerSettings,
    listening: Sequence[Listening],
    surround: Surround,
    between: Between | None,
) -> AsyncIterator["Serving"]:
    """Serve as `serving` does, and count what is done for the metrics."""
    assert settings.metrics_port is not None, "else nothing is counted"
    host = settings.metrics_host or (LOOPBACK if settings.is_secure else settings.host)
    metrics_listening = listen_or_advise(host, settings.metrics_port, "--metrics-port")
    metrics = Metrics()
    settings = replace(settings, metrics_port=int(metrics_listening.getsockname()[1]))
    counted = metrics.stores.around(storage)
    async with (
        serving(
            counted,
            settings,
            listening,
            metrics.requests.request_handler,
            surround,
            between=between,
        ) as at_work,
        metrics.serve(
            metrics_listening,
            at_work.broker,
            at_work.connections,
            at_work.around,
            storage.blobs,
        ) as address,
    ):
        yield at_work._replace(metrics=address)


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
    surround: Surround = alone,
    *,
    runtime: Runtime | None = None,
    between: Between | None = None,
) -> AsyncIterator[Serving]:
    """Serve until the block ends, and close what listens.

    What is in flight in the end is answered, if it takes no longer than `shutdown_patience_s`.
    `surround` is what takes the broker up where it is one of several.

    Raises:
        InvalidRequest, Unavailable: It was not taken up.
        Corrupt: A store holds something else than what was put there (in an exception group).
    """
    runtime = runtime or Runtime()
    settings = replace(
        settings, listeners=tuple(each.settings for each in listening if each.settings.name)
    )
    around = await surround(settings, [each.told for each in listening])
    async with working(storage, around, runtime) as broker, asyncio.TaskGroup() as requests:
        if between is not None:
            request_handler = between.surround(request_handler)
        listening = [listener._replace(request_handler=request_handler) for listener in listening]
        server = Server(broker, requests, request_handler)
        everywhere: Sequence[Listening] = listening
        if between is not None:
            everywhere = between.begin(broker, server.connections, listening)
        await around.introduce()
        await server.start(everywhere)
        try:
            yield Serving(broker, listening, server.connections, around)
        except BaseException:
            # uvloop waits for what still listens when it is closed.
            server.stop_listening()
            raise
        await around.leave()
        await server.stop()


@asynccontextmanager
async def working(
    storage: Storage, around: ClusterMembership, runtime: Runtime
) -> AsyncIterator[Broker]:
    """Run a broker until the block ends. It answers requests, and does not listen for them.

    Raises:
        Corrupt: A store holds something else than what was put there (in an exception group).
    """
    log = Log(
        storage.order,
        storage.blobs,
        peers=around.peers,
        clock=runtime.clock,
        rng=runtime.rng,
        settings=engine_settings(around.settings, around.engine),
        page_format=runtime.page_format,
        known_level=around.known_level,
        batch_format=KeyedBatches(),
    )
    log.hold_records(KeptForTables(log, asyncio.get_running_loop().time).first)
    broker = Broker(
        log,
        runtime.clock,
        around.settings,
        storage.cluster_id,
        around.known,
        runtime.secret_rng,
        workers=runtime.make_workers(),
        holds=Holds(runtime.now_s),
        order=storage.order,
        blobs=storage.blobs,
    )
    async with asyncio.TaskGroup() as tasks:
        at_work = [
            tasks.create_task(log.run(), name="log"),
            tasks.create_task(broker.run(), name="broker"),
            tasks.create_task(_tell_when_recovered(log), name="recovery"),
        ]
        at_work += [tasks.create_task(going) for going in around.running(log, broker)]
        await broker.configs.load()
        try:
            yield broker
        finally:
            broker.workers.close()
        for task in at_work:
            task.cancel()


async def _tell_when_recovered(log: Log) -> None:
    await log.wait_until_recovered()
    state = log.state
    counts = {"slots": int(state.next_slot), "topics": len(state.topics)}
    logger.info("read the journal: %d slots, %d topics", *counts.values(), extra={"fields": counts})


def engine_settings(settings: BrokerSettings, engine: Settings = ENGINE) -> Settings:
    """Return the settings of the engine."""
    page_cache_bytes = settings.cache_bytes_max // 9
    return replace(
        engine,
        entry_cache_bytes=4 * page_cache_bytes,
        blob_cache_bytes=3 * page_cache_bytes,
        fresh_blob_bytes=page_cache_bytes,
        page_cache_bytes=page_cache_bytes,
        retention_ms=settings.retention_ms,
        retention_bytes=settings.retention_bytes,
        retention_interval_s=settings.retention_check_interval_ms / 1000,
        compaction_interval_s=settings.compaction_interval_ms / 1000,
    )


class StopSignal:
    """SIGTERM or SIGINT: cancels the task that starts a broker, and ends the wait of one that runs.

    Made by the task that starts the broker.
    """

    def __init__(self) -> None:
        self.received = asyncio.Event()
        self._starting = asyncio.current_task()
        on_stop_signals(self._receive)

    async def wait(self) -> None:
        """Wait for the signal, which no longer cancels anything."""
        self._starting = None
        await self.received.wait()

    def _receive(self, number: signal.Signals) -> None:
        logger.info("%s received: stopping", number.name, extra={"fields": {"signal": number.name}})
        self.received.set()
        if self._starting is not None:
            self._starting.cancel()
