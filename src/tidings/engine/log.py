"""A node's interface to the cluster's log, used by the front ends."""

import asyncio
import random
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from tidings.core.entry import SaveDocuments
from tidings.core.levels import NEWEST_LEVEL
from tidings.core.pages import IN_PLACE, IN_SEGMENTS, PageFormat, covers
from tidings.core.results import DocumentsSaved
from tidings.core.space import Space
from tidings.core.topics import Topic
from tidings.engine.calls.groups import GroupCalls
from tidings.engine.calls.outcomes import taken
from tidings.engine.calls.reads import ReadCalls
from tidings.engine.calls.records import NewBatch, RecordCalls
from tidings.engine.calls.topics import TopicCalls
from tidings.engine.calls.transactions import TransactionCalls
from tidings.engine.parts import Parts
from tidings.engine.retries import Retries
from tidings.engine.settings import Settings
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.engine.upkeep.delete_delay import ConfirmingBlobStore
from tidings.engine.upkeep.planner import Event
from tidings.errors import Unavailable
from tidings.inputs.topic_configs import TopicConfig
from tidings.ports import BlobStore, Clock, OrderStore, Peers
from tidings.types import Offset, TopicPartition

__all__ = ["Log", "NewBatch"]


class Log(TopicCalls, RecordCalls, GroupCalls, TransactionCalls, ReadCalls):
    """One node's interface to the log. All data is in the stores, so nodes are interchangeable.

    Call its methods only while `run` is running. Calls wait until the node has recovered. Writes
    have no timeout: they return once their outcome is known. A cancelled write may or may not take
    effect. Every write can also raise `Unavailable` (definitely not done) and `Indeterminate` (may
    or may not be done).

    Pass `topic_id` if you have awaited since looking up a topic, so that the call cannot affect a
    recreated topic. By default, a call applies to the topic that currently has the name.
    """

    def __init__(
        self,
        store: OrderStore,
        blobs: BlobStore,
        *,
        peers: Peers,
        clock: Clock,
        rng: random.Random,
        settings: Settings | None = None,
        journal: str = "journal",
        page_format: PageFormat | None = None,
        known_level: Callable[[], int] = lambda: NEWEST_LEVEL,
        batch_format: BatchFormat | None = None,
    ) -> None:
        """Create a node. Must be called in the event loop that will run the node.

        `journal` is the name of the journal that the stores and peers serve.

        `page_format` is derived from the stores by default, and must never change for a journal.

        `known_level` returns the highest format level that every node of the cluster knows, which
        is at least `BASE_LEVEL`. By default, all nodes run this version of Tidings.

        `batch_format` extracts record keys from batches. If it is omitted, no topic is compacted.
        """
        has_segments = store.can_trim and blobs.can_delete
        settings = settings or Settings()
        retries = Retries(settings, random.Random(peers.node_id))
        self.blobs = ConfirmingBlobStore(blobs, retries, self.barrier)
        """The blob store with retries, also for blobs that are not part of the log."""
        parts = Parts(
            store,
            self.blobs,
            peers=peers,
            clock=clock,
            rng=rng,
            settings=settings,
            journal_name=journal,
            page_format=page_format or (IN_SEGMENTS if has_segments else IN_PLACE),
            known_level=known_level,
            batch_format=batch_format,
        )
        super().__init__(parts, rng)

    async def run(self) -> None:
        """Recover from the stores, then serve until cancelled.

        Raises:
            Corrupt: Stored data is damaged or lost (in an exception group).
        """
        async with asyncio.TaskGroup() as tasks:
            for name, run in self._parts.tasks.items():
                tasks.create_task(run(), name=name)

    async def tidied(self) -> None:
        """Wait until this node has attempted its first round of upkeep.

        Short-lived programs should call this. Otherwise garbage accumulates with each run.
        """
        await self._parts.executor.tidied()

    @property
    def is_exclusive(self) -> bool:
        """Whether this node is the only one that writes to the order store."""
        return self.journal.store.is_exclusive

    @property
    def preferred_publisher(self) -> str:
        """The node that this node currently considers the preferred publisher."""
        return self._parts.preference.preferred()

    def handle_message(self, source: str, message: bytes) -> None:
        """Handle a message that a peer sent with `Peers.send`."""
        self._parts.gossip.handle(source, message, self._parts.publisher)

    def set_zone(self, node_ids: Sequence[str]) -> None:
        """Name the nodes in this node's zone, including itself. By default, all nodes are."""
        self._parts.blob_gossip.zone = sorted(node_ids)

    def set_topic_defaults(self, configs: Mapping[str, str]) -> None:
        """Set the configs of topics that do not override them, on this node."""
        self._parts.topic_defaults.update(configs)
        self._parts.executor.wake(Event.CONFIGS_CHANGED)

    def config_of(self, topic: Topic) -> TopicConfig:
        """Return the effective config of a topic."""
        return self._parts.topic_defaults.resolve(topic.configs)

    def set_producer_expiration(self, expiration_ms: int) -> None:
        """Set how long partitions remember an idle producer, if this node expires them."""
        self._parts.producer_expiry.set_expiration(expiration_ms)

    def set_compaction_interval(self, interval_s: float | None) -> None:
        """Set how often this node looks for partitions to compact. None restores the setting."""
        self._parts.executor.set_compaction_interval(interval_s)

    @property
    def delete_delay_s(self) -> float:
        """How long this node keeps a blob after it has become garbage."""
        return self._parts.executor.delay.current_s

    def set_delete_delay(self, delay_s: float) -> None:
        """Set how long this node keeps garbage in shared stores. The default is 0."""
        self._parts.executor.delay.configured_s = delay_s

    def hold_records(self, hold: Callable[[TopicPartition], Offset | None]) -> None:
        """Protect records that are still needed from retention and compaction on this node.

        `hold` returns the lowest offset that must be retained in a partition, or None for no limit.
        The holds of earlier calls still apply.
        """
        workers = self._parts.executor.workers
        earlier = workers.retention.hold

        def lowest(name: TopicPartition) -> Offset | None:
            offsets = (offset for offset in (earlier(name), hold(name)) if offset is not None)
            return min(offsets, default=None)

        workers.retention.hold = workers.compactor.hold = lowest

    async def first_retained_offset(self, name: TopicPartition) -> Offset:
        """Return the offset to which retention would move a partition's start now, without holds.

        Raises:
            Unavailable, Corrupt: The index cannot be read.
        """
        deletion = await self._parts.executor.workers.retention.find_expired(name)
        return deletion.before_offset if deletion else self.state.log_start_offset(name)

    async def remove_empty_batches(
        self, name: TopicPartition, offset: Offset, batch_format: BatchFormat
    ) -> None:
        """Turn the empty batches before the batch at `offset` into gaps.

        This copies all earlier records that are not compacted. They must be stable.

        Raises:
            OffsetOutOfRange, Corrupt: The records were deleted meanwhile, or cannot be read.
        """
        (last,) = await self._reader.find(name, covers(offset))
        await self._parts.executor.workers.compactor.gather(name, last, batch_format)

    async def check_space(self, size_bytes: int) -> None:
        """Check that storing `size_bytes` more in blobs leaves enough disk space for deletions.

        Raises:
            Unavailable: Disk space is low, or the store did not respond.
        """
        await self._parts.reserve.check(size_bytes)

    @property
    def is_short_of_space(self) -> bool:
        """Whether the disk is so full that new records are rejected."""
        return self._parts.reserve.is_short

    async def has_space_for(self, space: Space) -> bool:
        """Whether the disk has room for a kind of operation. It is measured about once a second."""
        reserve = self._parts.reserve
        if reserve.has_room_for(0):
            return True
        with suppress(Unavailable):
            await reserve.measure()
        return reserve.refusal_of([space]) is None

    async def save_documents(
        self,
        documents: Mapping[str, bytes | None],
        *,
        versions: Mapping[str, int] | None = None,
        batches: Sequence[NewBatch] = (),
        space: Space | None = None,
    ) -> int:
        """Atomically save shared documents, and return their new version.

        Each document is added or replaced. A value of None removes the document.

        `versions` maps document names to their expected versions, where 0 means that the document
        must not exist. Read documents from `state.shared`.

        `batches` are appended in the same atomic step (F8), which needs format level 11. `space`
        decides when a nearly full disk refuses the step.

        Raises:
            Conflict: One of `versions` is outdated.
            InvalidRequest: A name or a document is too long, or there are too many. Or a batch has
                a producer or an expected offset.
            UnknownTopicOrPartition: The partition of a batch does not exist.
        """
        save = SaveDocuments(dict(documents), dict(versions or {}), len(batches))
        results = await self._submitter.submit([save, *map(self._append_of, batches)], space)
        return taken(results[0], DocumentsSaved).version

    async def wait_until_recovered(self) -> None:
        """Wait until this node has caught up with the journal after startup."""
        await self.journal.recovered.wait()

    async def barrier(self) -> None:
        """Wait until this node has folded all entries that were stored when the call began.

        Raises:
            Unavailable: The order store did not respond.
        """
        await self.journal.barrier()
