"""All limits and intervals of the engine, with their units."""

from dataclasses import dataclass
from random import Random

from tidings.core.limits import RESERVED_BLOBS_MAX, SUBMISSION_SLOTS_MAX
from tidings.errors import InvalidRequest
from tidings.system.backoff import Backoff

KIB = 1024
MIB = 1024 * KIB

BLOCK_BYTES_MAX = 4 * MIB
"""The largest part of a blob that is read from a remote store for several partitions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Trade-offs between latency, message count and memory. The defaults suit Maelstrom."""

    # Group commit
    linger_s: float = 0.004
    """The minimum interval between the starts of consecutive publishes. An idle node publishes
    immediately.
    """
    gather_operations: int = 1
    """The number of operations that a node waits for before publishing. It waits no longer than the
    greater of `gather_s` and `gather_appends`.
    """
    gather_s: float = 0.0
    """How long to wait for more operations, in seconds."""
    gather_appends: float = 0.0
    """How long to wait for more operations, as a multiple of the order store's append latency."""
    lanes: int = 1
    """The number of submissions that a node may have in flight. With more than one, concurrent
    operations may be applied in any order."""
    courtesy: float = 0.25
    """After filling a slot, a publisher pauses for a random time of up to this many round trips, so
    that other nodes can win slots too.
    """
    submission_operations_max: int = 4096
    """The maximum number of operations in a submission."""
    submission_bytes_max: int = 256 * KIB
    """The maximum size of the inline records in a submission. The last batch may exceed the
    limit.
    """
    submission_blob_bytes_max: int = 64 * MIB
    """The maximum size of the records in an upload. A single request may exceed the limit."""
    spill_bytes_max: int = 0
    """The maximum size of a spill blob. Spilling keeps record data out of the order store. If more
    than `submission_bytes_max` of records are waiting, they all move to one blob of up to this
    size. A single request may exceed the limit. 0 disables spilling, so the remaining records wait
    for the next submission.
    """
    spill_batch_bytes_min: int = 0
    """A request does not spill if its batches are smaller than this on average. They then reach a
    segment, in which each partition's batches can be read in one piece.
    """
    queued_operations_max: int = 16_384
    """The maximum number of queued operations. Further requests fail as unavailable."""
    queued_bytes_max: int = 64 * MIB
    """The maximum total size of the records in queued operations."""
    submission_window_slots: int = 256
    """The lifetime of a submission in slots, counted from the end of the journal at the time the
    submission is numbered.
    """

    # Uploads
    uploads_max: int = 1
    """The number of uploads that may be pending at once. Each reserves its own blob numbers."""
    uploading_bytes_max: int = 64 * MIB
    """No upload begins while the pending ones have this size."""
    upload_interval_s: float = 0.025
    """While an upload is pending, the next one begins after this time (twice as long if puts are
    quick), or when its blob is full.
    """
    hedges_uploads: bool = False
    """Whether overdue puts are repeated, and time out. That helps only if the store is remote."""
    blob_timeout_s: float = 3.0
    """How long a failed call to the blob store is retried."""
    blobs_reserved: int = 64
    """The number of blob numbers that a lane reserves at a time, if the stores support deletion."""

    # Gossip
    gossip: bool = True
    """Whether nodes send each other entries. If not, all entries are read from the order store."""
    gossip_interval_s: float = 0.1
    """The maximum delay before new entries are sent to nodes that are not waiting for them."""
    gossip_waiting_s: float = 0.0
    """The interval at which a node with waiting readers asks for new entries without delay. 0
    disables asking.
    """
    gossip_bytes_max: int = 256 * KIB
    """The maximum total size of the entries in one message."""
    gossip_blob_bytes_max: int = 0
    """The maximum size of a blob that a node also sends to its peers, so that they need not read it
    from the blob store. 0 disables sending blobs.
    """
    forward_timeout_min_s: float = 0.1
    forward_timeout_max_s: float = 1.0
    """The minimum and maximum time that a node waits for the preferred publisher before publishing
    a submission itself.
    """
    spreads_submissions: bool = False
    """Whether a submission that is slow to win a slot is forwarded to all nodes. That costs
    messages, and keeps a node from starving on a slow order store.
    """
    ping_interval_s: float = 0.5
    """The interval between pings to a node that failed to publish in time."""

    # Learning
    anti_entropy_s: float = 1.0
    """How long a node goes without new entries before it polls the order store. The interval
    doubles while the journal is idle.
    """
    anti_entropy_idle_s: float = 2.0
    """The maximum to which `anti_entropy_s` grows while the journal is idle."""
    gap_timeout_s: float = 0.05
    """How long a node waits for an entry missing from gossip before reading it from the store."""
    ahead_slots_max: int = 4096
    """The maximum number of buffered entries that arrived out of order."""
    ahead_bytes_max: int = 64 * MIB
    """The maximum total size of buffered out-of-order entries."""
    read_slots_max: int = 64
    """The maximum number of slots read from the order store in one call."""
    look_ahead_slots: int = 4
    """The number of slots that a node reads past the known end of the journal when it repeatedly
    loses the race for a slot.
    """
    hedges_barriers: bool = False
    """Whether the overdue read of a barrier is repeated while it is still in flight."""
    retry_min_s: float = 0.05
    retry_max_s: float = 1.0
    """The initial and maximum backoff before retrying an unresponsive store. The backoff doubles
    with each attempt.
    """

    # Memory. The sizes of caches include the overhead of Python objects.
    entry_cache_bytes: int = 64 * MIB
    page_cache_bytes: int = 16 * MIB
    blob_cache_bytes: int = 64 * MIB
    read_ahead_share: float = 0.0
    """The share of the blob cache that holds the batches which sequential readers need next.

    If the store is remote, their verified copies briefly take as much memory again.
    """
    is_read_only: bool = False
    """Whether the node only reads. It then runs no upkeep, and a write would wait forever."""

    has_remote_blobs: bool = False
    """Whether each read of a blob is slow and costs money. Partitions then share blocks, and slow
    reads continue in the background.
    """
    fresh_blob_bytes: int = 16 * MIB
    """The additional size of the blob cache for blobs that were just stored."""
    index_entries_max: int = 200_000
    """The maximum number of index entries in memory.

    Beyond this limit, durable entries are evicted even if consumers need them.
    """
    fetch_batches_max: int = 1000
    """The maximum number of record batches per fetch. 16 KiB of joined batches count as one."""
    concurrent_reads_max: int = 64
    """The maximum number of concurrent reads of each kind: entries, pages, new and old records."""

    # Upkeep
    checkpoint_pages: int = 4
    """The number of index pages between checkpoints."""
    retention_ms: int = -1
    """The maximum record age for topics without `retention.ms`; -1 for no limit."""
    retention_bytes: int = -1
    """The maximum partition size for topics without `retention.bytes`; -1 for no limit."""
    retention_interval_s: float = 10.0
    """The interval between scans for expired records."""
    retention_partitions_max: int = 1000
    """The maximum number of partitions from which a single submission deletes expired records."""
    compaction_interval_s: float = 15.0
    """The interval between scans for partitions to compact."""
    compaction_keys_max: int = 250_000
    """The maximum number of keys in memory per compaction (about 50 MB). Another compaction for the
    remaining keys follows at once."""
    extent_bytes_max: int = 16 * MIB
    """The maximum size of the records in an extent. Two extents are held in memory at a time."""
    extent_batches_max: int = 8192
    """The maximum number of batches in an extent."""
    gather_pages_min: int = 64
    """The number of sparse pages that a partition must keep alive before its records are gathered
    into an extent.
    """
    gather_live_bytes_max: int = 64 * 1024
    """A page is sparse if it has at most this many live bytes."""
    collect_interval_s: float = 5.0
    """The interval between garbage collections, if the stores support deletion. Collection runs
    continuously while garbage remains.
    """
    collect_partitions_max: int = 10_000
    """The maximum number of partitions whose dead sections one job releases."""
    collect_sections_max: int = 50_000
    """The maximum number of sections that one job releases, but at least one per partition."""
    collect_pages_max: int = 200
    """Three times this many pages and groups of blobs are deleted per garbage collection round."""
    collect_blobs_max: int = 1000
    """The maximum number of reservations of blob numbers that one round dooms."""
    rewrite_live_share: float = 0.5
    """A page is rewritten only if at most this fraction of it is live."""
    rewrite_dead_bytes_min: int = 32 * KIB
    """A page is rewritten only if that frees this many bytes of records and index entries."""
    rewrite_small_blob_bytes: int = 0
    """A rewrite copies the blobs up to this size even if all their records are live."""
    rewrite_pages_max: int = 50
    """The maximum number of pages rewritten per garbage collection round."""
    rewrite_copied_bytes_max: int = 64 * MIB
    """The maximum size of the records held in memory to rewrite a page. Remaining records are
    copied in the next round.
    """
    collect_orphans_after_s: float = 3600.0
    """The grace period for an unreferenced blob. After it has passed, no entry may refer to the
    blob.

    The blob is deleted after a second period of this length. The period must be longer than the
    slowest put.
    """

    @property
    def read_ahead_bytes(self) -> int:
        """The part of the blob cache that `read_ahead_share` describes."""
        return int(self.read_ahead_share * self.blob_cache_bytes)

    def backoff(self, rng: Random | None = None) -> Backoff:
        """Return the backoff for one loop that retries a store. `rng` adds jitter."""
        return Backoff(self.retry_min_s, self.retry_max_s, rng)

    def __post_init__(self) -> None:
        """Validate settings whose invalid values would otherwise go unnoticed.

        Raises:
            InvalidRequest: A setting is out of range.
        """
        if not 1 <= self.submission_window_slots <= SUBMISSION_SLOTS_MAX:
            raise InvalidRequest(
                f"submission_window_slots is {self.submission_window_slots}; it must be from 1 to "
                f"{SUBMISSION_SLOTS_MAX}"
            )
        if not 1 <= self.blobs_reserved <= RESERVED_BLOBS_MAX:
            raise InvalidRequest(
                f"blobs_reserved is {self.blobs_reserved}; it must be from 1 to "
                f"{RESERVED_BLOBS_MAX}"
            )
