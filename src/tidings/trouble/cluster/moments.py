"""Identifies moments: the requests that make progress, and into which trouble can be injected.

Trouble is tied to records rather than to time. A moment covers a range of positions, and an event
that was drawn for position 3 hits the request that reaches it. The same event therefore hits the
same record however the client batches, and a retried write, fetch or commit is not a new moment.
"""

from collections.abc import Callable, Iterator
from enum import Enum
from itertools import cycle, groupby
from typing import TYPE_CHECKING, NamedTuple

from tidings.core.membership.messages import JOINS
from tidings.core.sharing import AcknowledgeType
from tidings.core.state import State
from tidings.protocol.batches.record_batch import HEADER_BYTES, read_header
from tidings.trouble.wire import fetches
from tidings.trouble.wire.messages import ClientRequest, Layout, partitions_of, requested
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        ShareAcknowledgeRequestAcknowledgementBatch,
        ShareFetchRequestAcknowledgementBatch,
    )

SUBJECTS_MAX = 10_000
"""The most topics, groups and transactional ids that are tracked. Beyond that, trouble stops."""

RECENT_MAX = 1000
"""The number of recent batches and group generations that are kept, to recognize repeats."""

STEP_MAX = 100_000
"""The maximum number of positions per request, since clients can commit any offset."""

_MEMBER_ID_REQUIRED_VERSION = 4
"""From this version of JoinGroup on, a new member's first request only obtains a member id."""

Filter = Callable[[TopicPartition], bool]


class RequestShape(NamedTuple):
    """The shape of a request to a dependency: the request without its values."""

    key: str
    """Equal for requests that differ only in their values. Empty if the request has no effect."""
    text: str = ""
    """The text that a report may show for the request."""


class At(Enum):
    """The client's action at a moment. Positions count requests, unless stated otherwise."""

    INPUT = "input"
    """No client is involved: the runner writes the application's input."""
    LAST_INPUT = "last input"
    """The runner writes the last records of the input."""
    ARRIVAL = "arrival"
    """The runner decides how the input is partitioned, batched and paced."""
    BACKLOG = "backlog"
    """The runner decides whether most of the input arrives only after a recovery."""
    IDLE = "idle"
    """No request: the runner has noticed for the first time that the application is idle."""
    RECOVERED = "recovered"
    """No request: the application is idle after all other trouble, before its last input."""
    FIRST_FETCH = "first fetch"
    """The first fetch of a run that has records to return."""
    PRODUCE = "produce"
    """A write to a topic. Positions count records."""
    FETCH = "fetch"
    """A fetch of records that no client has read yet. Positions count records."""
    DELIVERY = "delivery"
    """The same fetch, as the start of the application's work on these records."""
    DEPENDENCY = "dependency"
    """A request to a dependency, such as a database, through a relay."""
    SQLITE = "sqlite"
    """The first write of a transaction on SQLite, which has no requests to relay."""
    REGISTRY = "registry"
    """A request to the schema registry, once the application has received or written records."""
    FIND_COORDINATOR = "find coordinator"
    JOIN = "join"
    SYNC = "sync"
    HEARTBEAT = "heartbeat"
    """A member's first heartbeat in a generation."""
    OFFSET_FETCH = "offset fetch"
    COMMIT = "commit"
    """A commit of higher offsets than before. Positions count the records passed."""
    ACKNOWLEDGE = "acknowledge"
    """A share consumer's first acknowledgement that finishes records. Positions count records."""
    TRANSACTION = "transaction"
    """InitProducerId, AddPartitionsToTxn or AddOffsetsToTxn of a transactional producer."""
    END = "end"
    """The commit of a transaction."""


LAYOUT_MOMENTS = (At.INPUT, At.LAST_INPUT, At.ARRIVAL, At.BACKLOG, At.FIRST_FETCH)
"""The moments whose trouble is a condition of the whole run, rather than a fault at one point."""

NO_PARTITION = TopicPartition("", 0)
NO_REQUEST = ClientRequest("", 0, "", None)


class Moment(NamedTuple):
    """A point at which trouble can be injected, usually a request that makes progress."""

    at: At
    subject: str
    """The topic, partition, group or transactional id."""
    first: int
    last: int
    """The range of positions that the request covers. The first position is 1."""
    request: ClientRequest = NO_REQUEST
    partition: TopicPartition = NO_PARTITION
    """The partition that is written, read or committed; the first, if there are several."""
    offset: int = 0
    """The offset of the first record concerned."""
    end: int = 0
    """The offset after the last record concerned."""
    shape: RequestShape = RequestShape("")
    """The shape of a request to a dependency."""
    is_startup: bool = False
    """Whether that request comes from a process that has neither received nor written records."""
    is_http: bool = False
    """Whether the moment is a complete HTTP request, to which trouble can respond."""
    database_error: str = ""
    """The error with which another transaction could make the request fail, if any."""

    @property
    def records(self) -> str:
        """The records concerned, as a phrase."""
        if self.is_single:
            return self.first_record
        return f"records {self.offset} to {self.end - 1} of {self.partition_name}"

    @property
    def first_record(self) -> str:
        """The first record concerned, as a phrase."""
        return f"record {self.offset} of {self.partition_name}"

    @property
    def partition_name(self) -> str:
        """The topic, with the partition number unless that is 0."""
        topic, number = self.partition
        return f"{topic}-{number}" if number else topic

    @property
    def is_single(self) -> bool:
        """Whether the moment covers a single record."""
        return self.end - self.offset <= 1

    @property
    def was(self) -> str:
        """The verb that agrees with `records`."""
        return "was" if self.is_single else "were"

    def batch(self, state: State) -> bytes:
        """Return the record batch that a Produce request has for `partition`."""
        return dict(batches(state, self.request))[self.partition]


class Moments:
    """Identifies the injection points (moments) in the requests of one run."""

    def __init__(self) -> None:
        self.small_fetches = False
        """Whether a fetch returns one batch only, so that it is a moment for few records."""
        self._positions: dict[tuple[At, str], int] = {}
        # The highest offset of each partition that was fetched (group ""), or committed by a group.
        self._highest: dict[tuple[str, TopicPartition], int] = {}
        self._first_fetched: dict[TopicPartition, int] = {}
        self._recent: dict[object, None] = {}

    def find(self, state: State, request: ClientRequest, is_open: Filter) -> Iterator[Moment]:
        """Yield the moments of a request, ignoring partitions for which `is_open` is false.

        The iterator is lazy, so each moment is computed after the trouble at earlier moments has
        taken effect.
        """
        if len(self._positions) + len(self._highest) > SUBJECTS_MAX:
            return
        match request.module:
            case "produce":
                yield from self._produce(state, request, is_open)
            case "fetch":
                yield from self._fetch(state, request, is_open)
            case "offset_commit" | "txn_offset_commit":
                yield from self._commit(state, request, is_open)
            case "share_fetch" | "share_acknowledge":
                yield from self._acknowledge(state, request, is_open)
            case _:
                at, subject = self._classify(request)
                if at is not None and subject:
                    yield Moment(at, subject, *self._step(at, subject, 1), request)

    @property
    def has_delivered(self) -> bool:
        """Whether any client has received records."""
        return (At.FIRST_FETCH, "") in self._positions

    @property
    def has_committed(self) -> bool:
        """Whether any group has committed records."""
        return any(at is At.COMMIT for at, _ in self._positions)

    def _classify(self, request: ClientRequest) -> tuple[At | None, str]:
        """Return the action and subject of a request that concerns no partition."""
        body = request.body
        at = None
        match request.module:
            case "find_coordinator":
                return At.FIND_COORDINATOR, coordinator_key(request)
            case "init_producer_id" | "add_offsets_to_txn":
                return At.TRANSACTION, body.transactional_id or ""
            case "add_partitions_to_txn":
                return At.TRANSACTION, body.v3_and_below_transactional_id
            case "end_txn" if body.committed:
                return At.END, body.transactional_id
            case "offset_fetch" if (At.JOIN, group_of(request)) in self._positions:
                at = At.OFFSET_FETCH
            case "join_group" if (
                body.member_id
                or getattr(body, "group_instance_id", None)
                or request.version < _MEMBER_ID_REQUIRED_VERSION
            ):
                at = At.JOIN
            case "sync_group":
                at = At.SYNC
            case "heartbeat" if self._is_new((body.member_id, body.generation_id)):
                at = At.HEARTBEAT
            case "consumer_group_heartbeat" if body.member_epoch == JOINS:
                at = At.JOIN
            case "consumer_group_heartbeat" if body.member_epoch > JOINS:
                at = At.HEARTBEAT if self._is_new((body.member_id, body.member_epoch)) else None
        return at, group_of(request)

    def _step(self, at: At, subject: str, count: int) -> tuple[int, int]:
        """Advance a subject's counter by `count`; return the first and last positions covered."""
        first = self._positions.get((at, subject), 0) + 1
        last = self._positions[at, subject] = first + min(count, STEP_MAX) - 1
        return first, last

    def _advance(self, group_id: str, partition: TopicPartition, offset: int) -> int:
        """Update the highest offset seen for a partition; return how much it increased."""
        highest = self._highest.get((group_id, partition), 0)
        self._highest[group_id, partition] = max(highest, offset)
        return max(0, offset - highest)

    def _is_new(self, key: object) -> bool:
        """Add a key to the recently seen keys; return whether it is new."""
        if key in self._recent:
            return False
        if len(self._recent) >= RECENT_MAX:
            del self._recent[next(iter(self._recent))]
        self._recent[key] = None
        return True

    def _produce(self, state: State, request: ClientRequest, is_open: Filter) -> Iterator[Moment]:
        headers = [
            (partition, read_header(batch))
            for partition, batch in batches(state, request)
            if is_open(partition)
        ]
        new = [
            (partition, header.record_count)
            for partition, header in headers
            if header.record_count > 0 and self._is_new((partition, header.crc))
        ]
        for topic, group in groupby(new, lambda pair: pair[0].topic):
            counts = list(group)
            partition, count = counts[0]
            end = state.end_offset(partition)
            positions = self._step(At.PRODUCE, topic, sum(count for _, count in counts))
            yield Moment(At.PRODUCE, topic, *positions, request, partition, end, end + count)

    def _fetch(self, state: State, request: ClientRequest, is_open: Filter) -> Iterator[Moment]:
        for partition, offset in fetches.fetch_offsets(state, request.body):
            if not is_open(partition):
                continue
            self._first_fetched.setdefault(partition, offset)
            end = fetches.readable_end(state, request.body, partition)
            if end <= offset:
                continue
            if not self.has_delivered:
                positions = self._step(At.FIRST_FETCH, "", 1)
                yield Moment(At.FIRST_FETCH, "", *positions, request, partition, offset, end)
            end_read = offset + 1 if self.small_fetches else end
            count = self._advance("", partition, end_read)
            if count:
                subject = f"{partition.topic}-{partition.partition}"
                positions = self._step(At.FETCH, subject, count)
                yield Moment(At.FETCH, subject, *positions, request, partition, offset, end_read)
                subject = partition.topic
                positions = self._step(At.DELIVERY, subject, count)
                yield Moment(At.DELIVERY, subject, *positions, request, partition, offset, end_read)

    def _commit(self, state: State, request: ClientRequest, is_open: Filter) -> Iterator[Moment]:
        group_id = request.body.group_id
        spans: list[tuple[TopicPartition, int, int]] = []
        for partition, entry in requested(state, request):
            if is_open(partition):
                start = self._first_fetched.get(partition, 0)
                self._highest.setdefault((group_id, partition), start)
                offset = entry.committed_offset
                passed = self._advance(group_id, partition, offset)
                if passed:
                    spans.append((partition, offset - passed, offset))
        if spans:
            positions = self._step(At.COMMIT, group_id, sum(end - start for _, start, end in spans))
            partition, start, end = spans[0]
            yield Moment(At.COMMIT, group_id, *positions, request, partition, start, end)

    def _acknowledge(
        self, state: State, request: ClientRequest, is_open: Filter
    ) -> Iterator[Moment]:
        group_id = request.body.group_id
        finished = [
            (partition, offset)
            for partition, entry in partitions_of(state, request.body, Layout())
            if group_id and state.has_partition(partition) and is_open(partition)
            for batch in entry.acknowledgement_batches
            for offset in _finished_offsets(batch)
            if self._is_new((group_id, partition, offset))
        ]
        if finished:
            positions = self._step(At.ACKNOWLEDGE, group_id, len(finished))
            partition, first = finished[0]
            end = 1 + max(offset for name, offset in finished if name == partition)
            yield Moment(At.ACKNOWLEDGE, group_id, *positions, request, partition, first, end)


def _finished_offsets(
    batch: ShareFetchRequestAcknowledgementBatch | ShareAcknowledgeRequestAcknowledgementBatch,
) -> Iterator[int]:
    """Yield the offsets that a batch of acknowledgements accepts or rejects."""
    offsets = range(batch.first_offset, batch.last_offset + 1)[:STEP_MAX]
    for offset, verdict in zip(offsets, cycle(batch.acknowledge_types)):
        if verdict in (AcknowledgeType.ACCEPT, AcknowledgeType.REJECT):
            yield offset


def batches(state: State, request: ClientRequest) -> Iterator[tuple[TopicPartition, bytes]]:
    """Yield the record batches of a Produce request, each with its partition."""
    for partition, entry in requested(state, request):
        if entry.records and len(entry.records) >= HEADER_BYTES:
            yield partition, bytes(entry.records)


def coordinator_key(request: ClientRequest) -> str:
    """Return the key of a FindCoordinator request; empty unless it has exactly one key."""
    body = request.body
    keys: tuple[str, ...] = body.coordinator_keys if not hasattr(body, "key") else (body.key,)
    return keys[0] if len(keys) == 1 else ""


def group_of(request: ClientRequest) -> str:
    """Return the consumer group of a request; empty unless it has exactly one group."""
    body = request.body
    if request.module == "find_coordinator":
        return "" if getattr(body, "key_type", 0) else coordinator_key(request)
    groups = getattr(body, "groups", (body,))
    return getattr(groups[0], "group_id", "") if len(groups) == 1 else ""
