"""The data of the state, the queries on it, and the changes that several operations share."""

from collections.abc import Sequence

from tidings.core.blob_numbers import BlobNumbers, number_of
from tidings.core.collection import Collection
from tidings.core.entry import ANY_TOPIC
from tidings.core.extents import Extent
from tidings.core.groups import Group, Groups
from tidings.core.idle_producers import IdleProducers
from tidings.core.isolation import AbortedTransaction
from tidings.core.levels import EXACT_LEVEL, FENCED_LEVEL, FIRST_LEVEL
from tidings.core.pages import ENTRY_BYTES, IN_PLACE, Page, PageFormat
from tidings.core.partition import START, Partition
from tidings.core.results import Reason, Refused
from tidings.core.segments import SegmentMove
from tidings.core.shared_documents import SharedDocuments
from tidings.core.table import Snapshot
from tidings.core.topics import Topics
from tidings.core.transactions import TransactionalProducer, Transactions
from tidings.types import Offset, Slot, TopicPartition

PRODUCER_IDS_PER_MS = 1000
"""A new producer id is at least this factor times its allocation time in milliseconds.

So a new producer never gets the id of one that outlived an in-memory broker or a restore from
backup. The product fits a JavaScript number until the year 2255.
"""

JournalPosition = tuple[Slot, int, int]
"""The position of an operation in the journal: slot, submission and operation."""

UNKNOWN = Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION)
INVALID = Refused(Reason.INVALID)


class Contents:
    """Everything that the fold has computed. Only the fold and checkpoints change it."""

    # With more than 30 attributes in a dictionary, Python looks each one up the slow way.
    __slots__ = (
        "blob_numbers",
        "collection",
        "current_blob",
        "durable_pages",
        "durable_slot",
        "ends_early",
        "group_table",
        "groups",
        "history",
        "idle_producers",
        "index_size",
        "level",
        "next_producer_id",
        "next_slot",
        "now_ms",
        "open_batches",
        "open_blobs",
        "open_inline_bytes",
        "open_page",
        "open_slot",
        "open_stored_bytes",
        "origins",
        "page_format",
        "partitions",
        "prunable",
        "segment_moves",
        "shared",
        "topic_ids",
        "topic_table",
        "topics",
        "touched",
        "transactions",
        "unwritten",
    )

    def __init__(
        self,
        page_format: PageFormat = IN_PLACE,
        topics: Topics | None = None,
        groups: Groups | None = None,
        collection: Collection | None = None,
        blob_numbers: BlobNumbers | None = None,
        *,
        transactional_ids: dict[str, TransactionalProducer] | None = None,
        shared: SharedDocuments | None = None,
    ) -> None:
        self.page_format = page_format
        # The format level (Z1).
        self.level = FIRST_LEVEL
        # A hash over the entries so far, or empty; see `core.blob_names`.
        self.history = ""
        # The slot whose entry is applied next.
        self.next_slot = Slot(0)
        # The page that is sealed next: its number, its first slot, and its contents.
        self.open_page = 0
        self.open_slot = Slot(0)
        self.open_batches = 0
        self.open_inline_bytes = 0
        self.open_stored_bytes = 0
        self.open_blobs: dict[str, None] = {}
        # Whether the current slot ends the page early.
        self.ends_early = False
        self.topic_table = topics or Topics()
        self.topics = self.topic_table.by_name
        """All topics, by name."""
        self.topic_ids = self.topic_table.names
        """The name of each topic, by its id."""
        # The partitions that have ever had records. A topic's other partitions are empty.
        self.partitions: dict[TopicPartition, Partition] = {}
        self.group_table = groups or Groups()
        self.groups = self.group_table.by_name
        """All groups, by name."""
        self.next_producer_id = 0
        # When the entry that is being applied was published.
        self.now_ms = 0
        self.transactions = Transactions(transactional_ids, new_producer_id=self.new_producer_id)
        self.shared = shared or SharedDocuments()
        # These stay empty if pages have no segments, because then nothing is deleted.
        self.collection = collection or Collection()
        self.blob_numbers = blob_numbers or BlobNumbers()
        # The blob that the submission being applied may name, if any.
        self.current_blob = ""
        # The newest applied number and the highest last slot, by origin. `apply` adds origins, and
        # sealing a page removes them.
        self.origins: dict[str, tuple[int, Slot]] = {}
        # Pages sealed but not known to be durable, oldest first.
        self.unwritten: dict[int, Page] = {}
        # The stored forms of some of those pages; see `segment_move`.
        self.segment_moves: dict[int, SegmentMove] = {}
        # The number of durable pages, which include their segments, and the first slot after them.
        self.durable_pages = 0
        self.durable_slot = Slot(0)
        # Index entries in memory, all partitions together.
        self.index_size = 0
        # Partitions with records since the last seal, in order of appearance.
        self.touched: dict[TopicPartition, None] = {}
        # Partitions that may have durable entries in memory, for `prune`.
        self.prunable: dict[TopicPartition, None] = {}
        self.idle_producers = IdleProducers()

    # Queries --------------------------------------------------------------------------------------

    @property
    def is_at_page_boundary(self) -> bool:
        """Whether a page has just been sealed."""
        return self.next_slot == self.open_slot

    def is_settled(self, origin: str, number: int) -> bool:
        """Whether this submission, or a later submission from the same origin, has been applied."""
        newest = self.origins.get(origin)
        return newest is not None and newest[0] >= number

    def is_meant(self, topic: str, topic_id: bytes) -> bool:
        """Whether `topic_id` is a wildcard or matches the current topic with this name (F5)."""
        if topic_id == ANY_TOPIC or self.level < FENCED_LEVEL:
            return True
        known = self.topics.get(topic)
        return known is not None and known.topic_id == topic_id

    def are_meant(self, topic_ids: dict[str, bytes]) -> bool:
        """Whether `is_meant` holds for each of these topics."""
        return all(map(self.is_meant, topic_ids, topic_ids.values()))

    def page_as_stored(self, number: int) -> Page:
        """Return an unwritten page in its stored form."""
        if not self.page_format.has_segments:
            return self.unwritten[number]
        return self.segment_move(number).finish()

    def segment_move(self, number: int) -> SegmentMove:
        """Return the computation of an unwritten page's stored form.

        It is kept until the page is durable, because both the page writer and the fold need it.
        """
        move = self.segment_moves.get(number)
        if move is None:
            move = self.segment_moves[number] = SegmentMove(self.unwritten[number])
        return move

    def snapshot_groups(self) -> Snapshot[Group]:
        """See `Groups.snapshot`."""
        return self.group_table.snapshot()

    @property
    def deleted_group_version(self) -> int:
        """The highest document version of any deleted group."""
        return self.group_table.deleted_version

    def has_partition(self, name: TopicPartition) -> bool:
        """Whether the topic exists and has this partition."""
        return self.topic_table.has_partition(name)

    def log_start_offset(self, name: TopicPartition) -> Offset:
        """The first offset of a partition that may be read."""
        partition = self.partitions.get(name)
        return partition.log_start_offset if partition else START

    def aborted_between(
        self, name: TopicPartition, start: Offset, end: Offset
    ) -> Sequence[AbortedTransaction]:
        """Return the aborted transactions with records between two offsets of a partition."""
        partition = self.partitions.get(name)
        return partition.isolation.aborted_between(start, end) if partition else ()

    def stable_offset(self, name: TopicPartition) -> Offset:
        """A partition's last stable offset: no record below it belongs to an open transaction."""
        partition = self.partitions.get(name)
        return partition.stable_offset if partition else START

    def end_offset(self, name: TopicPartition) -> Offset:
        """The next offset of a partition; 0 for one without records."""
        partition = self.partitions.get(name)
        return partition.end_offset if partition else START

    def committed_offset(self, group: str, name: TopicPartition) -> Offset | None:
        """The next offset that the group wants to read, if it committed one.

        A negative offset is meaningful only to the group's clients.
        """
        known = self.groups.get(group)
        committed = known.committed.get(name) if known else None
        return committed.offset if committed and committed.offset >= START else None

    # Changes --------------------------------------------------------------------------------------

    def partition_of(self, name: TopicPartition) -> Partition:
        """Return the state of a partition, creating it if needed. The topic must exist."""
        partition = self.partitions.get(name)
        if partition is None:
            partition = self.partitions[name] = Partition()
        return partition

    def note_batches(
        self, names: Sequence[TopicPartition], size_bytes: int, inline_bytes: int
    ) -> None:
        """Count appended batches toward the open page. `names` has the partition of each."""
        touched, count = self.touched, len(names)
        for name in names:
            touched[name] = None
        self.index_size += count
        self.open_batches += count
        self.open_stored_bytes += size_bytes + count * ENTRY_BYTES
        self.open_inline_bytes += inline_bytes

    def follow_time(self) -> None:
        """Raise the next producer id to at least the value derived from the current time."""
        now = self.now_ms * PRODUCER_IDS_PER_MS
        self.next_producer_id = max(self.next_producer_id, now)

    def new_producer_id(self) -> int:
        """Allocate a producer id."""
        if self.next_producer_id == 0 and self.level >= EXACT_LEVEL:
            self.follow_time()
        self.next_producer_id += 1
        return self.next_producer_id - 1

    def let_go_of(self, extents: Sequence[Extent]) -> None:
        """Mark the blobs of extents as garbage."""
        self.blob_numbers.unneeded += [number_of(each.document.name) for each in extents]
