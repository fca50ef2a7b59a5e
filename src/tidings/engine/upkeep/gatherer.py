"""The gatherer: moves the records of low-traffic topics out of sparse pages.

A page cannot be deleted while any of its records is retained. A low-traffic topic with years of
retention would pin thousands of pages, each with a blob and an item in every checkpoint. So once
many of a partition's sections are in sparse pages, their records are moved into one extent. Then
the pages are released, as after a compaction.

All records are kept, with their offsets, except those of aborted transactions (P7). Empty batches
become gaps. Gathered extents are identified by the lane that wrote them (`core.extents.GATHERED`),
so that if compaction is enabled later, it starts at the beginning of the topic.
"""

from itertools import takewhile

from tidings.core.extents import Extent, end_of
from tidings.core.pages import IndexEnd, SectionRef
from tidings.core.partition import Partition
from tidings.engine.journal import Journal
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep.chore import Chore
from tidings.engine.upkeep.compaction import BatchFormat, Compaction, CompactionPlan
from tidings.engine.upkeep.schedule import Schedule
from tidings.engine.upkeep.workspace import Workspace
from tidings.engine.write.lane import Lane
from tidings.engine.write.preference import Preference
from tidings.types import Offset, TopicPartition


class Gatherer:
    """Moves records out of sparse pages on one node, in rounds timed by a `Schedule`."""

    def __init__(
        self,
        journal: Journal,
        reader: Reader,
        lane: Lane,
        workspace: Workspace,
        *,
        batch_format: BatchFormat | None,
        preference: Preference,
        settings: Settings,
    ) -> None:
        """`lane` must not be shared. If `batch_format` is None, gathering is disabled."""
        self._journal = journal
        self._reader = reader
        self._lane = lane
        self._workspace = workspace
        self._format = batch_format
        self._preference = preference
        self._settings = settings
        self._chore: Chore[TopicPartition] = Chore("gathering records of idle topics")

    async def run(self) -> None:
        """Gather records periodically until cancelled."""
        await self._journal.recovered.wait()
        if self._format is None or not self._journal.state.page_format.has_segments:
            return
        schedule = Schedule(self._preference, self._settings.compaction_interval_s, is_alone=False)
        schedule.skip_first_if_new(self._journal)
        while True:
            await schedule.next()
            await self._chore.do(self._scattered(), self._gather)

    def _scattered(self) -> list[TopicPartition]:
        """Return the partitions with many sections in sparse pages."""
        state = self._journal.state
        return [
            name for name, partition in state.partitions.items() if self._sparse_tree(partition)
        ]

    def _sparse_tree(self, partition: Partition) -> SectionRef | None:
        """Return the newest section tree to gather, or None if too few pages would be freed."""
        pages_min = self._settings.gather_pages_min
        if sum(tree.weight for tree in partition.spine) < pages_min:
            return None
        if partition.collected_offset < partition.dead_offset:
            # The pages of the last round are not released yet.
            return None
        trees = list(takewhile(self._is_sparse, reversed(partition.spine)))
        if sum(tree.weight for tree in trees) < pages_min:
            return None
        is_new = partition.compacted_offset <= trees[-1].last_offset < partition.stable_offset
        return trees[-1] if is_new else None

    def _is_sparse(self, tree: SectionRef) -> bool:
        """Whether the newest page of a tree is durable and has few live bytes."""
        state = self._journal.state
        size = state.collection.sizes.get(tree.page)
        return (
            size is not None
            and tree.page < state.durable_pages
            and min(size.live, size.stored) <= self._settings.gather_live_bytes_max
        )

    async def _gather(self, name: TopicPartition) -> None:
        await self._workspace.measure()
        state = self._journal.state
        partition = state.partitions.get(name)
        tree = self._sparse_tree(partition) if partition else None
        if name.topic not in state.topics or partition is None or tree is None:
            return
        size_bytes = tree.end_bytes - _end_bytes(partition)
        size_bytes += sum(extent.size_bytes for extent in _joined(partition.extents, size_bytes))
        # The originals stay until the collector releases them, and deletions need the reserve.
        if not self._workspace.is_tight(size_bytes):
            assert self._format is not None, "gathering requires a batch format"
            await self.gather(name, tree, self._format)

    async def gather(self, name: TopicPartition, last: IndexEnd, batch_format: BatchFormat) -> None:
        """Move a partition's records into extents, up to and including those of `last`.

        Raises:
            Unavailable, OffsetOutOfRange, Corrupt: See `Compaction.run`.
        """
        state = self._journal.state
        topic, partition = state.topics[name.topic], state.partitions[name]
        joined = _joined(partition.extents, last.end_bytes - _end_bytes(partition))
        before = partition.extents[: len(partition.extents) - len(joined)]
        plan = CompactionPlan(
            name,
            topic.topic_id,
            joined,
            start_offset=max(partition.log_start_offset, end_of(before)),
            dirty_offset=partition.compacted_offset,
            end_offset=Offset(last.last_offset + 1),
            aborted=list(partition.isolation.aborted),
            expiry=None,
            before=before,
        )
        await Compaction(
            plan,
            self._reader,
            self._lane,
            self._workspace,
            batch_format=batch_format,
            settings=self._settings,
        ).run()


def _end_bytes(partition: Partition) -> int:
    return partition.extents[-1].end_bytes if partition.extents else partition.start_bytes


def _joined(extents: tuple[Extent, ...], size_bytes: int) -> tuple[Extent, ...]:
    """Return the trailing extents to merge with new records of this size.

    An extent is merged only if it is no larger than all later data combined, so records are rarely
    copied and there are few extents.
    """
    count = 0
    for extent in reversed(extents):
        if extent.is_compacted or extent.size_bytes > size_bytes:
            break
        size_bytes += extent.size_bytes
        count += 1
    return extents[len(extents) - count :]
