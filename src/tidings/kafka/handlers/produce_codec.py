"""Decodes a typical Produce request into appends, and encodes its response.

A request is *usual* (typical) if all its batches are valid and are stored unchanged. This module
only decides that a request is usual. `tidings.kafka.handlers.produce` handles all others, and finds
out what is wrong with them.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import groupby

import msgspec

from tidings.compiled import memory
from tidings.core.entry import Append, Inline, InTransaction, ProducerStamp
from tidings.core.partition import Partition
from tidings.crc import crc32c
from tidings.errors import InvalidRequest
from tidings.kafka.handlers.produce import JOINS_FROM, PARTITIONS_ON_LOOP_MAX
from tidings.kafka.partitions import partition_name
from tidings.protocol.batches.record_batch import COMPRESSION_MASK, HEADER_BYTES, TRANSACTIONAL
from tidings.protocol.batches.walk import RecordCursor
from tidings.protocol.wire.produce_response import (
    FLEXIBLE_FROM,
    TOPIC_IDS_FROM,
    VERSIONS,
    ProducedPartition,
    ProducedTopic,
    ResponseWriter,
)
from tidings.topics.append_rules import AppendRules, DecompressionBudget
from tidings.types import TopicPartition

_LOWEST, _HIGHEST = min(VERSIONS), max(VERSIONS)
_FLEXIBLE_FROM, _TOPIC_IDS_FROM = FLEXIBLE_FROM, TOPIC_IDS_FROM
_HEADER_BYTES, _BATCHES_MAX = HEADER_BYTES, PARTITIONS_ON_LOOP_MAX
_COMPRESSION_MASK, _TRANSACTIONAL = COMPRESSION_MASK, TRANSACTIONAL
"""The compiled module keeps these as C integers."""

_ZSTD, _ZSTD_FROM = 4, 7
"""The highest codec, and the first Produce version that allows it."""

_COPIED_BYTES_MAX = 1024
"""Up to this size, a copy is cheaper than a memoryview."""

Bind = Callable[[InTransaction], InTransaction | None]
"""Returns the transaction to store with a batch, or None if the request is not usual."""


class TopicPlan:
    """The rules for one client's appends to a topic."""

    def __init__(
        self,
        name: str,
        topic_id: bytes,
        partition_count: int,
        rules: AppendRules,
        now_ms: int,
        budget: DecompressionBudget,
        bind: Bind,
    ) -> None:
        """The topic must keep the timestamps of its producers."""
        self.name, self.topic_id, self.partition_count = name, topic_id, partition_count
        self.rules, self.budget, self.bind = rules, budget, bind
        self.size_bytes_max = rules.max_message_bytes
        self.compression = -1 if rules.compression is None else rules.compression
        self.oldest_ms, self.newest_ms, self.needs_key = rules.limits(now_ms)


Plans = Mapping[str | bytes, TopicPlan | None]
"""Plans by topic name or id; None if the topic is missing or the client may not write to it."""


class ValidatedProduce(msgspec.Struct, frozen=True, gc=False):
    """A decoded Produce request in which every batch passed validation."""

    version: int
    correlation_id: int
    client_id: str | None
    timeout_ms: int
    has_producer: bool
    """Whether any batch is from an idempotent producer."""
    appends: list[Append]
    wants_response: bool = True
    """False with `acks=0`."""


class _Unusual(Exception):
    """The request is for the general handler."""


def read(frame: bytes | memoryview, plans: Plans) -> ValidatedProduce | None:
    """Decode a usual Produce request, without its size prefix; return None for anything else.

    A request with tagged fields is not usual.

    Raises:
        TooSlowForLoop: A compressed batch exceeds the plan's budget.
    """
    reader = _Reader.__new__(_Reader)
    try:
        return reader.read(frame, plans)
    except (_Unusual, InvalidRequest, UnicodeDecodeError):
        return None


class _Reader:
    """Reads one request. Each method raises _Unusual if it meets something else."""

    def read(self, frame: bytes | memoryview, plans: Plans) -> ValidatedProduce:
        self._cursor = RecordCursor.__new__(RecordCursor)  # Compiled, this is no Python call.
        self._cursor.open(frame)
        self._position, self._has_producer = 0, False
        api_key, self._version = self._number(2), self._number(2)
        if api_key != 0 or not _LOWEST <= self._version <= _HIGHEST:
            raise _Unusual
        correlation_id = self._number(4)
        client_id = self._text(self._number(2))
        self._pass_tags()
        self._transactional_id = self._text(self._length(2))
        acks, timeout_ms, topic_count = self._number(2), self._number(4), self._length(4)
        if not -1 <= acks <= 1 or topic_count < 1:
            raise _Unusual
        appends: list[Append] = []
        for _ in range(topic_count):
            plan = self._plan(plans)
            batch_count = self._length(4)
            if not 1 <= batch_count <= _BATCHES_MAX - len(appends):
                raise _Unusual
            for _batch in range(batch_count):
                appends.append(self._append(plan))  # noqa: PERF401 -- no generator in C
            self._pass_tags()
        self._pass_tags()
        return ValidatedProduce(
            self._version,
            correlation_id,
            client_id,
            timeout_ms,
            self._has_producer,
            appends,
            acks != 0,
        )

    def _plan(self, plans: Plans) -> TopicPlan:
        key: str | bytes | None
        if self._version < _TOPIC_IDS_FROM:
            key = self._text(self._length(2))
        else:
            start = self._take(16)
            key = memory.part(self._cursor.data, start, self._position)
        plan = None if key is None else plans[key]
        if plan is None:
            raise _Unusual
        return plan

    def _append(self, plan: TopicPlan) -> Append:
        """Read a partition and its batch. `record_batch` describes the header's fields."""
        index, size = self._number(4), self._length(4)
        start = self._take(size)
        end, self._position = self._position, start
        if not (0 <= index < plan.partition_count and _HEADER_BYTES <= size <= plan.size_bytes_max):
            raise _Unusual
        base_offset, length, _epoch = self._number(8), self._number(4), self._take(4)
        magic, crc, attributes = self._number(1), self._number(4) & 0xFFFFFFFF, self._number(2)
        last_delta, base_ms, max_ms = self._number(4), self._number(8), self._number(8)
        producer_id, epoch, sequence = self._number(8), self._number(2), self._number(4)
        count, code = self._number(4), attributes & _COMPRESSION_MASK
        is_transactional = self._transactional_id is not None
        if (
            (base_offset != 0 or length != size - 12 or magic != 2)
            or attributes != code | (_TRANSACTIONAL if is_transactional else 0)
            or (code > _ZSTD or (code == _ZSTD and self._version < _ZSTD_FROM))
            or (plan.compression >= 0 and code != plan.compression)
            or (count < 1 or last_delta != count - 1)
            or (is_transactional if producer_id < 0 else epoch < 0 or sequence < 0)
        ):
            raise _Unusual
        self._position = end
        self._pass_tags()
        cursor = self._cursor
        data = memory.part(cursor.data, start, end)
        is_small = size <= _COPIED_BYTES_MAX
        if crc32c(memory.piece(data, 21, size) if is_small else memoryview(data)[21:]) != crc:
            raise _Unusual
        if code:
            cursor = RecordCursor(plan.budget.decompress(code, data, count), 0, base_ms)
            if len(cursor.data) > plan.rules.decompressed_record_bytes_max:
                raise _Unusual
        else:
            cursor.seek(start + _HEADER_BYTES, end, base_ms)
        faults = cursor.validate(count, plan.oldest_ms, plan.newest_ms, plan.needs_key)
        if faults is not None or not cursor.is_consecutive or cursor.max_timestamp_ms != max_ms:
            raise _Unusual
        stamp = claim = None
        if producer_id >= 0:
            self._has_producer = True
            stamp = ProducerStamp(producer_id, epoch, sequence)
        if self._transactional_id is not None:
            joins = self._version >= JOINS_FROM
            claim = plan.bind(InTransaction(self._transactional_id, producer_id, epoch, joins))
            if claim is None:
                raise _Unusual
        name = partition_name(plan.name, index)
        return Append(name, count, Inline(data), stamp, max_ms, plan.topic_id, claim)

    def _take(self, size: int) -> int:
        """Move past some bytes, and return their position."""
        start = self._position
        if not 0 <= size <= len(self._cursor.data) - start:
            raise _Unusual
        self._position = start + size
        return start

    def _number(self, size: int) -> int:
        start = self._take(size)
        return memory.number(self._cursor.data, start, size)

    def _length(self, size: int) -> int:
        """Read a length of `size` bytes, which is a varint in flexible versions. -1 is null."""
        if self._version < _FLEXIBLE_FROM:
            return self._number(size)
        value = 0
        for shift in range(0, 28, 7):
            byte = self._number(1)
            value |= (byte & 0x7F) << shift
            if byte >= 0:
                return value - 1
        raise _Unusual

    def _text(self, size: int) -> str | None:
        if size == -1:
            return None
        if size > 0x7FFF:
            raise _Unusual
        start = self._take(size)
        return memory.part(self._cursor.data, start, self._position).decode()

    def _pass_tags(self) -> None:
        if self._version >= _FLEXIBLE_FROM and self._number(1) != 0:
            raise _Unusual


def respond(
    writer: ResponseWriter,
    request: ValidatedProduce,
    outcomes: Sequence[object],
    start: int,
    partitions: dict[TopicPartition, Partition],
) -> bytes | None:
    """Encode the complete response, including its size prefix.

    Returns None unless every batch was assigned an offset.

    The outcomes of the request's batches begin at `start`. `partitions` is from the folded state.
    """
    appends = request.appends
    topic_count = position = 0
    while position < len(appends):
        topic_count, position = topic_count + 1, _topic_end(appends, position)
    writer.begin_frame(request.version, request.correlation_id)
    writer.begin_topics(topic_count)
    position = 0
    while position < len(appends):
        end = len(appends) if topic_count == 1 else _topic_end(appends, position)
        first = appends[position]
        writer.begin_topic(first.partition[0], first.topic_id, end - position)
        for place in range(position, end):
            name, offset = appends[place].partition, outcomes[start + place]
            partition = partitions.get(name)
            if not isinstance(offset, int) or partition is None:
                return None
            writer.add_partition(name[1], 0, offset, -1, partition.log_start_offset, None, ())
        writer.end_topic()
        position = end
    writer.end_topics()
    return writer.take_frame()


def _topic_end(appends: list[Append], start: int) -> int:
    """Return the end of the run of appends for one topic."""
    if start + 1 < len(appends):
        topic_id = appends[start].topic_id
        for position in range(start + 1, len(appends)):
            if appends[position].topic_id != topic_id:
                return position
    return len(appends)


def response_with(request: ValidatedProduce, results: Sequence[ProducedPartition]) -> bytes:
    """Encode the complete response, including its size prefix, from the per-batch results."""
    pairs = zip(request.appends, results, strict=True)
    topics = [
        ProducedTopic(*topic, [result for _, result in of_topic])
        for topic, of_topic in groupby(pairs, _topic_of)
    ]
    writer = ResponseWriter()
    writer.begin_frame(request.version, request.correlation_id)
    writer.add_topics(topics)
    return writer.take_frame()


def _topic_of(pair: tuple[Append, ProducedPartition]) -> tuple[str, bytes]:
    return pair[0].partition.topic, pair[0].topic_id
