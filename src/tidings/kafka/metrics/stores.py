"""Wrappers that count and time the calls to the stores, and log failures of the blob store."""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from tidings.deployment.standalone import Storage, Stores
from tidings.engine.journal import CHECKPOINT_CELL, checkpoint_slot
from tidings.errors import TidingsError
from tidings.kafka.metrics.requests import DURATIONS_S
from tidings.ports import (
    BlobSpan,
    BlobStore,
    CellSwap,
    OrderStore,
    Room,
    Trimmed,
    Unsettled,
)
from tidings.store_wrappers import (
    HUNG_PUT_S,
    AnyAppendOutcome,
    BlobStoreWrapper,
    Call,
    OrderStoreWrapper,
    Send,
)
from tidings.stores.space import StoreFull
from tidings.system.log_throttle import LogThrottle
from tidings.types import Slot
from tidings.web.prometheus import Family, Histogram, Sample

logger = logging.getLogger(__name__)

_ENTRY_BYTES = tuple(256.0 * 4**power for power in range(8))
"""The bucket bounds for entry sizes, from 256 bytes to 4 MiB."""

_Key = tuple[str, str]
"""The names of a store and of a call."""

_APPEND = "order", "append"


_ALERTED = (_APPEND, ("blob", "put"), ("blob", "get"), ("blob", "get_range"))
"""The calls whose failure counters start at 0, so that Prometheus sees the first increase."""


class StoreMetrics:
    """Metrics about calls to both stores, and about the latest checkpoint."""

    def __init__(self, now_s: Callable[[], float], wall_ms: Callable[[], int]) -> None:
        """`now_s` is a monotonic clock, and `wall_ms` is the wall clock."""
        self.now_s = now_s
        self._wall_ms = wall_ms
        # These three are keyed by store and call.
        self.durations = defaultdict[_Key, Histogram](partial(Histogram, DURATIONS_S))
        self.failures = defaultdict[_Key, int](int, dict.fromkeys(_ALERTED, 0))
        self.transferred_bytes = defaultdict[_Key, int](int)
        self.full_errors = {"order": 0, "blob": 0}
        """The number of writes that each store has refused for lack of space."""
        self.publishes = defaultdict[str, int](int)
        """The number of conditional appends, by outcome."""
        self.entry_bytes = Histogram(_ENTRY_BYTES)
        self.append_begun_s: float | None = None
        """When the entry that is not confirmed yet was first sent."""
        self.room: Room | None = None
        """The latest measurement of the disk, if the store has one."""
        self.checkpoint_slot = 0
        # None until this process writes a checkpoint.
        self._checkpoint_ms: int | None = None

    def around(self, storage: Storage) -> Storage:
        """Wrap a storage so that calls to its stores are counted."""
        return Stores(
            CountedOrderStore(storage.order, self),
            CountedBlobStore(storage.blobs, self),
            storage.cluster_id,
        )

    @contextmanager
    def call(self, store: str, name: str) -> Iterator[None]:
        """Count a call to a store."""
        begun_s = self.now_s()
        try:
            yield
        except Exception as error:
            self.failed((store, name), error)
            raise
        finally:
            self.durations[store, name].observe(self.now_s() - begun_s)

    def failed(self, key: _Key, error: Exception) -> None:
        """Count a call that has failed."""
        self.failures[key] += 1
        if isinstance(error, StoreFull):
            self.full_errors[key[0]] += 1

    def carried(self, store: str, name: str, size_bytes: int) -> None:
        """Count the bytes that a call transferred."""
        self.transferred_bytes[store, name] += size_bytes

    def checkpointed(self, cell: bytes) -> None:
        """Record that a checkpoint was committed to its cell."""
        self.checkpoint_slot = checkpoint_slot(cell)
        self._checkpoint_ms = self._wall_ms()

    def families(self) -> Iterator[Family]:
        """Yield the metrics."""
        yield Family(
            "tidings_store_call_duration_seconds",
            "histogram",
            "Duration of store calls. An append to the order store includes a disk sync.",
            [
                sample
                for (store, call), durations in sorted(self.durations.items())
                for sample in durations.samples({"store": store, "call": call})
            ],
        )
        yield Family(
            "tidings_store_call_failures_total",
            "counter",
            "Failed store calls, for example because of a full disk.",
            [
                Sample(count, {"store": store, "call": call})
                for (store, call), count in sorted(self.failures.items())
            ],
        )
        yield Family(
            "tidings_store_full_errors_total",
            "counter",
            "Writes that PostgreSQL refused because its disk is full.",
            [Sample(count, {"store": store}) for store, count in self.full_errors.items()],
        )
        yield Family(
            "tidings_store_call_bytes_total",
            "counter",
            "Bytes written to or read from the stores.",
            [
                Sample(count, {"store": store, "call": call})
                for (store, call), count in sorted(self.transferred_bytes.items())
            ],
        )
        yield Family(
            "tidings_publishes_total",
            "counter",
            "Conditional appends to the journal by outcome; all but 'appended' are retried.",
            [Sample(count, {"outcome": name}) for name, count in sorted(self.publishes.items())],
        )
        begun_s = self.append_begun_s
        yield Family(
            "tidings_append_wait_seconds",
            "gauge",
            "How long the current append to the journal has been unconfirmed; 0 if there is none.",
            [Sample(0 if begun_s is None else self.now_s() - begun_s)],
        )
        if self.room is not None:
            free, total = [Sample(self.room.free_bytes)], [Sample(self.room.total_bytes)]
            yield Family("tidings_disk_free_bytes", "gauge", "Free space for the data.", free)
            yield Family("tidings_disk_size_bytes", "gauge", "Size of the data's disk.", total)
        yield Family(
            "tidings_publish_bytes",
            "histogram",
            "Size of published entries.",
            self.entry_bytes.samples({}),
        )
        yield Family(
            "tidings_checkpoint_slot",
            "gauge",
            "The first slot that the latest checkpoint does not cover.",
            [Sample(self.checkpoint_slot)],
        )
        if self._checkpoint_ms is not None:
            yield Family(
                "tidings_checkpoint_timestamp_seconds",
                "gauge",
                "When this process last committed a checkpoint, as a Unix timestamp.",
                [Sample(self._checkpoint_ms / 1000)],
            )


class CountedOrderStore(OrderStoreWrapper):
    """An order store whose calls are counted. A swap with a trim counts as both calls."""

    def __init__(self, store: OrderStore, metrics: StoreMetrics) -> None:
        super().__init__(store)
        self._metrics = metrics

    async def around_append(
        self, slot: Slot, entry: bytes, send: Send[AnyAppendOutcome]
    ) -> AnyAppendOutcome:
        """See `OrderStoreWrapper`."""
        del slot
        metrics, now_s = self._metrics, self._metrics.now_s
        outcome_name, begun_s = "refused", now_s()
        unsettled_s = metrics.append_begun_s
        if unsettled_s is None:
            metrics.append_begun_s = begun_s
        # This runs for every entry, so it avoids the overhead of the context manager `call`.
        try:
            outcome = await send()
            outcome_name = type(outcome).__name__.lower()
            if type(outcome) is not Unsettled:
                metrics.append_begun_s = None
        except Exception as error:
            # A refusal does not settle an earlier attempt.
            metrics.append_begun_s = unsettled_s
            metrics.failed(_APPEND, error)
            raise
        finally:
            metrics.durations[_APPEND].observe(now_s() - begun_s)
            metrics.transferred_bytes[_APPEND] += len(entry)
            metrics.entry_bytes.observe(len(entry))
            metrics.publishes[outcome_name] += 1
        return outcome

    async def _room(self) -> Room:
        self._metrics.room = await super()._room()
        return self._metrics.room

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`."""
        with self._metrics.call("order", "read"):
            entries = await super().read(start, count_max)
        if not isinstance(entries, Trimmed):
            self._metrics.carried("order", "read", sum(map(len, entries)))
        return entries

    async def around_trim[T](self, below: Slot, send: Send[T]) -> T:
        """See `OrderStoreWrapper`."""
        del below
        with self._metrics.call("order", "trim"):
            return await send()

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        with self._metrics.call("order", "read_cell"):
            value = await super().read_cell(name)
        self._metrics.carried("order", "read_cell", len(value or b""))
        if name == CHECKPOINT_CELL:
            self._metrics.checkpoint_slot = checkpoint_slot(value)
        return value

    async def around_swap(self, swap: CellSwap, send: Send[bool]) -> bool:
        """See `OrderStoreWrapper`."""
        self._metrics.carried("order", "swap_cell", len(swap.new))
        with self._metrics.call("order", "swap_cell"):
            is_set = await send()
        if is_set and swap.name == CHECKPOINT_CELL:
            self._metrics.checkpointed(swap.new)
        return is_set


class CountedBlobStore(BlobStoreWrapper):
    """A blob store whose calls are counted, and whose failures are logged."""

    def __init__(self, store: BlobStore, metrics: StoreMetrics) -> None:
        super().__init__(store, self._count)
        self._metrics = metrics
        self._throttle = LogThrottle()

    async def _count[T](self, call: Call, send: Send[T]) -> T:
        try:
            with self._metrics.call("blob", call.value):
                return await send()
        except TidingsError as error:
            problem = call, type(error).__name__
            if (since := self._throttle.suffix(problem, self._metrics.now_s())) is not None:
                logger.warning("a %s in the blob store failed: %s%s", call, error, since)
            raise

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        self._metrics.carried("blob", "put", len(data))
        begun_s = self._metrics.now_s()
        try:
            await super().put(name, data)
        except asyncio.CancelledError:
            if self._metrics.now_s() - begun_s >= HUNG_PUT_S:
                self._metrics.failures["blob", "put"] += 1
            raise

    async def around_get(
        self, name: str, span: slice | None, send: Send[bytes | None]
    ) -> bytes | None:
        """See `BlobStoreWrapper`."""
        del name
        data = await send()
        self._metrics.carried("blob", "get" if span is None else "get_range", len(data or b""))
        return data

    async def _get_ranges(self, spans: Sequence[BlobSpan]) -> bytes | None:
        data = await super()._get_ranges(spans)
        self._metrics.carried("blob", "get_range", len(data or b""))
        return data
