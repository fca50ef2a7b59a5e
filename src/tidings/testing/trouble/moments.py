"""The moments at which trouble can happen: requests by which an application makes progress.

Trouble is tied to records, not to time nor to the number of requests: a moment covers a range of
positions, and an event that was drawn for position 3 happens to the request that reaches it. So the
same event meets the same record, however many records a client puts into one request, and a request
that is sent again is no new moment.
"""

from collections.abc import Iterator
from enum import Enum
from itertools import groupby
from typing import Any, NamedTuple

from tidings.core.state import State
from tidings.kafka.partitions import named_topic
from tidings.kafka.server.request_handler import Pending
from tidings.protocol.batches.record_batch import HEADER_BYTES, read_header
from tidings.protocol.wire.codec import decode, field
from tidings.testing.trouble import fetches
from tidings.types import TopicPartition

SUBJECTS_MAX = 10_000
"""Topics, groups and transactional ids whose progress is remembered. With more, nothing happens."""

BATCHES_MAX = 1000
"""The last batches that are remembered, to know those that are sent again."""

STEP_MAX = 100_000
"""The most positions that one request covers: clients may commit any offset."""

_MODULES = (
    "produce",
    "fetch",
    "join_group",
    "offset_commit",
    "txn_offset_commit",
    "end_txn",
)
"""The APIs with moments."""


class At(Enum):
    """What a client does at a moment. The comment says what is counted."""

    PRODUCE = "produce"
    """It writes to a topic: the records written."""
    FETCH = "fetch"
    """It reads from a partition, for the first time: the records there."""
    JOIN = "join"
    """It joins a group: the requests."""
    COMMIT = "commit"
    """It commits offsets of a group, for the first time: the records passed."""
    END = "end"
    """It commits a transaction: the requests."""


class Asked(NamedTuple):
    """A request that can be a moment."""

    module: str
    """kio's name of the API."""
    client_id: str
    request: Any


def read_request(pending: Pending) -> Asked | None:
    """Return a request; None if its API is never a moment.

    Raises:
        InvalidRequest: The bytes are no such request.
    """
    module = pending.api.module
    if module not in _MODULES or not pending.api.serves(pending.prefix.api_version):
        return None
    found = decode(module, pending.prefix.api_version, pending.frame)
    return Asked(module, found.client_id or "", found.body)


class Moment(NamedTuple):
    """A request that makes progress."""

    at: At
    subject: str
    """The topic, group or transactional id."""
    first: int
    last: int
    """The positions that the request covers, from 1 on."""
    asked: Asked
    partition: TopicPartition = TopicPartition("", 0)
    """The partition that is written, read or committed; the first one of several."""
    offset: int = 0
    """The offset of the first record there that the request is about …"""
    end: int = 0
    """… and the offset after the last one."""

    @property
    def records(self) -> str:
        """The records that the request is about, for people."""
        if self.is_one:
            return self.record_from
        return f"records {self.offset} to {self.end - 1} of {self.place}"

    @property
    def record_from(self) -> str:
        """The first of them."""
        return f"record {self.offset} of {self.place}"

    @property
    def place(self) -> str:
        """The partition, for people: the first one is not named."""
        name = self.partition
        return f"{name.topic}-{name.partition}" if name.partition else name.topic

    @property
    def is_one(self) -> bool:
        """Whether it is about one record."""
        return self.end - self.offset <= 1

    @property
    def was(self) -> str:
        """The verb behind `records`."""
        return "was" if self.is_one else "were"


class Moments:
    """Finds the moments of one run."""

    def __init__(self) -> None:
        # How far each subject has come.
        self._reached: dict[tuple[At, str], int] = {}
        # The furthest offset of each partition that was fetched, or committed by a group.
        self._furthest: dict[tuple[str, TopicPartition], int] = {}
        # Where each partition was read first.
        self._begun: dict[TopicPartition, int] = {}
        # The checksums of batches that producers have sent.
        self._sent: dict[tuple[TopicPartition, int], None] = {}

    def find(self, state: State, asked: Asked) -> Iterator[Moment]:
        """Yield the moments that a request is: one for each topic, partition or group."""
        if len(self._reached) + len(self._furthest) > SUBJECTS_MAX:
            return iter(())
        match asked.module:
            case "produce":
                return self._produce(state, asked)
            case "fetch":
                return self._fetch(state, asked)
            case "join_group":
                return self._join(asked)
            case "end_txn":
                return self._end(asked)
            case _:
                return self._commit(state, asked)

    def _step(self, at: At, subject: str, count: int) -> tuple[int, int]:
        """Let a subject advance; return the positions that this covers."""
        first = self._reached.get((at, subject), 0) + 1
        last = self._reached[at, subject] = first + min(count, STEP_MAX) - 1
        return first, last

    def _advance(self, subject: str, name: TopicPartition, offset: int) -> int:
        """Return how much further than ever before an offset is."""
        former = self._furthest.get((subject, name), 0)
        self._furthest[subject, name] = max(former, offset)
        return max(0, offset - former)

    def _produce(self, state: State, asked: Asked) -> Iterator[Moment]:
        found = ((name, self._new_records(name, batch)) for name, batch in sent(state, asked))
        new = (each for each in found if each[1])
        for topic, group in groupby(new, lambda each: each[0].topic):
            counts = list(group)
            name, count = counts[0]
            end = state.end_offset(name)
            steps = self._step(At.PRODUCE, topic, sum(count for _, count in counts))
            yield Moment(At.PRODUCE, topic, *steps, asked, name, end, end + count)

    def _new_records(self, name: TopicPartition, batch: bytes) -> int:
        """Return how many records a batch has; none if it was sent before."""
        header = read_header(batch)
        if (name, header.crc) in self._sent:
            return 0
        if len(self._sent) >= BATCHES_MAX:
            del self._sent[next(iter(self._sent))]
        self._sent[name, header.crc] = None
        return max(0, header.record_count)

    def _fetch(self, state: State, asked: Asked) -> Iterator[Moment]:
        for name, offset in fetches.places(state, asked.request):
            end = fetches.end_of(state, asked.request, name)
            self._begun.setdefault(name, offset)
            count = self._advance("", name, end) if end > offset else 0
            if count:
                subject = f"{name.topic}-{name.partition}"
                steps = self._step(At.FETCH, subject, count)
                yield Moment(At.FETCH, subject, *steps, asked, name, offset, end)

    def _join(self, asked: Asked) -> Iterator[Moment]:
        request = asked.request
        if request.group_id and request.member_id:  # else it only asks for a member id
            steps = self._step(At.JOIN, request.group_id, 1)
            yield Moment(At.JOIN, request.group_id, *steps, asked)

    def _commit(self, state: State, asked: Asked) -> Iterator[Moment]:
        request, count = asked.request, 0
        first: tuple[TopicPartition, int, int] | None = None
        for topic in request.topics:
            known = named_topic(state, topic, "name").name
            for data in topic.partitions:
                name, offset = TopicPartition(known, data.partition_index), data.committed_offset
                group = f"group {request.group_id}"
                self._furthest.setdefault((group, name), self._begun.get(name, 0))
                passed = self._advance(group, name, offset)
                count += passed
                if passed and first is None:
                    first = name, offset - passed, offset
        if first is not None:
            name, begin, end = first
            steps = self._step(At.COMMIT, request.group_id, count)
            yield Moment(At.COMMIT, request.group_id, *steps, asked, name, begin, end)

    def _end(self, asked: Asked) -> Iterator[Moment]:
        request = asked.request
        if field(request, "committed", default=True):
            steps = self._step(At.END, request.transactional_id, 1)
            yield Moment(At.END, request.transactional_id, *steps, asked)


def sent(state: State, asked: Asked) -> Iterator[tuple[TopicPartition, bytes]]:
    """Yield the batches in a Produce request, with where they belong."""
    for topic in asked.request.topic_data:
        known = named_topic(state, topic, "name").name
        for data in topic.partition_data:
            if data.records and len(data.records) >= HEADER_BYTES:
                yield TopicPartition(known, data.index), bytes(data.records)
