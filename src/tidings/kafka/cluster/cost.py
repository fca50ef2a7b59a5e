"""Estimates a cluster's store request rates from its traffic and settings.

Cost depends on time more than on traffic: while one publish is in progress, batches accumulate for
the next, so a cluster publishes at most once in `Limits.publish_s`, however many batches arrive.
The model assumes that stores and network always take the same time. Tests compare it with the real
calls of the engine.
"""

import math
from dataclasses import dataclass

from tidings.core.pages import IN_SEGMENTS
from tidings.deployment.shared import engine_on
from tidings.deployment.stored_configs import ERASURE_LAG_MS
from tidings.engine.settings import BLOCK_BYTES_MAX, KIB, MIB, Settings
from tidings.engine.write.uploader import upload_interval_s
from tidings.kafka.cluster.settings import PresenceSettings

INLINE_BYTES_MAX_ON_ETCD = 16 * KIB
INLINE_BYTES_MAX_ON_POSTGRES = 64 * KIB
"""Duplicated from the stores' settings, because the store drivers may not be installed."""

ZONES = 3

GETS_PER_BLOCK = 2
"""In a replay, one partition may read its own batches before the next reads the whole block."""

PAGE_READS_PER_MERGE = 4
"""A page is read to learn its age, to choose its blobs, to rewrite it, and to delete them."""

PART_BYTES = 8 * MIB
"""The multipart upload part size. An upload takes one request per part, plus two."""


@dataclass(frozen=True, slots=True)
class Traffic:
    """The load that clients put on a cluster."""

    bytes_per_s: float
    batch_bytes: int = 16 * KIB
    """The size of a record batch on the wire. Defaults to the Java client's default limit."""
    behind: float = 0.0
    """How many times each record is read after it has left the brokers' caches."""
    linger_s: float = 0.0
    """The `blob.linger.ms` of the topics. If it is set, clients use the brokers of their zone."""


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits and latencies of brokers and stores."""

    engine: Settings
    inline_bytes_max: int
    """The maximum size of a record batch that is stored inline in a journal entry."""
    append_s: float
    """The latency of an append to the order store."""
    put_s: float
    """How long the blob store takes to store a blob."""
    brokers: int = 3

    @property
    def publish_s(self) -> float:
        """The minimum interval between two publishes."""
        courtesy_s = self.append_s * self.engine.courtesy / 2
        return max(self.engine.linger_s, self.append_s + courtesy_s)

    @property
    def blob_s(self) -> float:
        """The latency of a submission with a blob: the blob write followed by the entry write."""
        return self.put_s + self.append_s


@dataclass(frozen=True, slots=True)
class CallRates:
    """Store calls per second, summed over all brokers."""

    order_writes: float
    order_reads: float
    order_bytes: float
    """Record bytes that go through the order store."""
    objects: float
    """Blobs written. Each blob is later deleted along with its records."""
    puts: float
    """Blob write requests. A multipart upload makes several per blob."""
    gets: float
    """Blob read requests; at most one per batch."""
    sent_blob_bytes: float
    """Blob bytes that brokers send to each other, to avoid reads from the blob store."""
    publishes: float
    """Journal entries."""


def etcd_limits(brokers: int, *, append_s: float = 0.004, put_s: float = 0.03) -> Limits:
    """Return the limits and latencies of a cluster on etcd and S3."""
    return Limits(engine_on("etcd://"), INLINE_BYTES_MAX_ON_ETCD, append_s, put_s, brokers)


def postgres_limits(brokers: int, *, append_s: float = 0.002, put_s: float = 0.01) -> Limits:
    """Return the limits and latencies of a cluster on PostgreSQL."""
    engine = engine_on("postgres://")
    return Limits(engine, INLINE_BYTES_MAX_ON_POSTGRES, append_s, put_s, brokers)


def calls(traffic: Traffic, limits: Limits) -> CallRates:
    """Return the cluster's store request rates."""
    batches = traffic.bytes_per_s / traffic.batch_bytes
    blobs = _blobs(traffic, limits, batches)
    # Brokers that write blobs take turns to publish.
    publishes = min(blobs, 1 / limits.publish_s) or _repeats(batches, limits.publish_s)
    inline_bytes = 0.0 if blobs else traffic.bytes_per_s
    pages = max(inline_bytes / IN_SEGMENTS.inline_bytes_max, _pages(traffic, publishes))
    segments = pages if inline_bytes else 0.0
    checkpoints = pages / limits.engine.checkpoint_pages
    beats = limits.brokers / PresenceSettings().beat_interval_s
    return CallRates(
        # Each checkpoint updates a cell and trims slots.
        order_writes=publishes + blobs / limits.engine.blobs_reserved + 2 * checkpoints + beats,
        order_reads=checkpoints + beats,
        order_bytes=inline_bytes,
        objects=blobs + segments + pages + checkpoints,
        puts=blobs + segments * _requests(inline_bytes / pages) + pages + checkpoints,
        gets=batches * traffic.behind + _zone_reads(traffic, limits, blobs),
        sent_blob_bytes=traffic.bytes_per_s if _is_sent(traffic, limits, blobs) else 0.0,
        publishes=publishes,
    )


def merge_calls(traffic: Traffic, limits: Limits) -> tuple[float, float]:
    """Return the puts and gets per second that merging adds to a lingering topic."""
    blobs = _blobs(traffic, limits, traffic.bytes_per_s / traffic.batch_bytes)
    merges = _merges(traffic, limits)
    return merges * _requests(traffic.bytes_per_s / merges), blobs + PAGE_READS_PER_MERGE * merges


def erasure_calls(traffic: Traffic, limits: Limits, retention_s: float) -> tuple[float, float]:
    """Return the writes to the order store and the gets per second of the default erasure passes.

    Each pass pads a page, reads every page, and reads beyond the end of each new blob.
    """
    rates, period_s = calls(traffic, limits), ERASURE_LAG_MS / 1000 / 2
    blobs = _blobs(traffic, limits, traffic.bytes_per_s / traffic.batch_bytes)
    pages = max(rates.order_bytes / IN_SEGMENTS.inline_bytes_max, _pages(traffic, rates.publishes))
    gets = (pages * retention_s + blobs * min(retention_s, period_s)) / period_s
    return IN_SEGMENTS.slots_max / period_s, gets


def erasure_copy_calls(traffic: Traffic, limits: Limits) -> tuple[float, float]:
    """Return the puts and gets per second that passes add if every blob has a deleted batch."""
    rates = calls(traffic, limits)
    copies = _merges(traffic, limits)
    return copies * _requests(traffic.bytes_per_s / copies), rates.objects + copies


def replay_gets(traffic: Traffic, limits: Limits, *, is_merged: bool) -> float:
    """Return the gets per second of a group that reads all of a lingering topic from the store.

    Its members use all brokers, and each broker reads every block and page.
    """
    blobs = _blobs(traffic, limits, traffic.bytes_per_s / traffic.batch_bytes)
    objects = _merges(traffic, limits) if is_merged else blobs
    blocks = objects * math.ceil(traffic.bytes_per_s / objects / BLOCK_BYTES_MAX)
    return limits.brokers * (
        GETS_PER_BLOCK * blocks + _pages(traffic, calls(traffic, limits).publishes)
    )


def _merges(traffic: Traffic, limits: Limits) -> float:
    pages = _pages(traffic, calls(traffic, limits).publishes)
    return pages * math.ceil(traffic.bytes_per_s / pages / limits.engine.rewrite_copied_bytes_max)


def _pages(traffic: Traffic, publishes: float) -> float:
    """Return the index pages per second, if all records are in blobs."""
    return max(
        traffic.bytes_per_s / traffic.batch_bytes / IN_SEGMENTS.batches_max,
        publishes / IN_SEGMENTS.slots_max,
        traffic.bytes_per_s / IN_SEGMENTS.stored_bytes_max,
    )


def _blobs(traffic: Traffic, limits: Limits, batches: float) -> float:
    """Return the number of record blobs stored per second; 0 if all records are inline."""
    engine, brokers = limits.engine, limits.brokers
    if traffic.linger_s:
        # A blob begins with the next batch, and is stored when that batch is due or it is full.
        due = brokers / (traffic.linger_s + brokers / batches)
        return max(
            due, traffic.bytes_per_s / max(engine.submission_blob_bytes_max, traffic.batch_bytes)
        )
    # An upload begins when the previous one is settled, when it is due, or when its blob is full.
    due_s = max(upload_interval_s(engine, limits.put_s), limits.publish_s)
    # More records accumulate until then, so the next submission needs a blob too.
    gathered_bytes = traffic.bytes_per_s / brokers * min(limits.blob_s, due_s)
    is_large = traffic.batch_bytes > limits.inline_bytes_max
    if not is_large and gathered_bytes <= engine.submission_bytes_max:
        return 0.0
    single_rate = _repeats(batches / brokers, limits.blob_s)
    # If all brokers store blobs, each waits for the publishes of the others.
    turn_s = limits.publish_s * (brokers - 1) / brokers
    waits_s = turn_s * min(1.0, single_rate * brokers * limits.publish_s)
    blobs = brokers * _repeats(batches / brokers, min(limits.blob_s + waits_s, due_s))
    blob_bytes_max = max(engine.submission_blob_bytes_max, traffic.batch_bytes)
    return max(blobs, traffic.bytes_per_s / blob_bytes_max)


def _is_sent(traffic: Traffic, limits: Limits, blobs: float) -> bool:
    """Whether blobs are sent to all other brokers."""
    return not traffic.linger_s and _fits_message(traffic, limits, blobs)


def _fits_message(traffic: Traffic, limits: Limits, blobs: float) -> bool:
    return blobs > 0 and traffic.bytes_per_s / blobs <= limits.engine.gossip_blob_bytes_max


def _zone_reads(traffic: Traffic, limits: Limits, blobs: float) -> float:
    """Return the reads per second of blobs that stay in their zone, if all brokers have readers."""
    if not traffic.linger_s:
        return 0.0
    shares_reads = _fits_message(traffic, limits, blobs)
    return blobs * ((min(ZONES, limits.brokers) if shares_reads else limits.brokers) - 1)


def _repeats(arrivals: float, taken_s: float) -> float:
    """Return the runs per second of a task that processes all pending arrivals in each run.

    A run takes `taken_s`. Arrivals during a run wait for the next one; others start a run
    immediately. Arrivals are independent (a Poisson process).
    """
    return 1 / (taken_s + math.exp(-arrivals * taken_s) / arrivals)


def _requests(size_bytes: float) -> int:
    """Return the number of requests needed to upload an object."""
    if size_bytes <= PART_BYTES:
        return 1
    return 2 + math.ceil(size_bytes / PART_BYTES)
