"""Decodes a typical Produce request into appends, and encodes its response.

A request is *usual* (typical) if it expects a response and all its batches are valid and stored
unchanged. `tidings.kafka.handlers.produce` handles all others. `_produce.c` does the work if a
compiler was available at install time. Otherwise the equivalent Python code in this module is used.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from typing import Final, NamedTuple

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.entry import Append, Inline, ProducerStamp
from tidings.core.partition import Partition
from tidings.crc import crc32c
from tidings.errors import InvalidRequest
from tidings.kafka.handlers.pending_append import BatchOutcome
from tidings.kafka.handlers.produce import ACKS, PARTITIONS_ON_LOOP_MAX
from tidings.kafka.partitions import partition_name
from tidings.protocol.batches.walk import WalkLimits, walk_records
from tidings.protocol.wire.codec import PRODUCE_KEY, decode, read_prefix, response_head
from tidings.protocol.wire.produce_response import (
    FLEXIBLE_FROM,
    TOPIC_IDS_FROM,
    ProducedPartition,
    ProducedTopic,
    encode,
)
from tidings.types import TopicPartition

VERSIONS: Final = range(3, 14)
"""The Produce versions that this module decodes. Must match `_produce.c`."""

_NATIVE_VERSION: Final = 2
"""The version of `_produce.c` that this module requires."""


class TopicPlan(NamedTuple):
    """The rules for one client's appends to a topic. `_produce.c` reads the fields by position."""

    name: str
    topic_id: bytes
    partition_count: int
    plain_bytes_max: int
    """The maximum size of an uncompressed batch that is stored unchanged.

    The C extension validates such batches itself. With 0, it passes all batches to `accept`.
    """
    limits: WalkLimits
    accept: Callable[[TopicPartition, bytes, str | None, int], Append | None]
    """Validates a batch, and returns None unless the batch can be stored unchanged.

    The arguments are the partition, the batch, the transactional id and the API version. The C
    extension validates plain batches without calling this function.
    """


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


def read_in_python(frame: bytes | memoryview, plans: Plans, /) -> ValidatedProduce | None:
    """Decode a usual Produce request, without its size prefix; return None for anything else.

    Raises:
        TooSlowForLoop: From `TopicPlan.accept`.
    """
    try:
        prefix = read_prefix(frame)
        version = prefix.api_version
        if prefix.api_key != PRODUCE_KEY or version not in VERSIONS:
            return None
        # Each batch may have a topic of its own, which counts as an item too.
        request = decode("produce", version, frame, 2 * PARTITIONS_ON_LOOP_MAX)
    except InvalidRequest:
        return None
    body = request.body
    if body.acks not in ACKS or not body.topic_data:
        return None
    appends: list[Append] = []
    for topic in body.topic_data:
        if version < TOPIC_IDS_FROM:
            plan = plans[topic.name]
        else:
            plan = plans[topic.topic_id.bytes] if topic.topic_id else None
        if plan is None or not 0 < len(topic.partition_data) <= PARTITIONS_ON_LOOP_MAX - len(
            appends
        ):
            return None
        for partition in topic.partition_data:
            name, records = TopicPartition(plan.name, partition.index), partition.records
            is_valid = records is not None and 0 <= partition.index < plan.partition_count
            append = is_valid and plan.accept(name, records, body.transactional_id, version)
            if not append:
                return None
            appends.append(append)
    timeout_ms = round(body.timeout.total_seconds() * 1000)
    has_producer = any(append.producer for append in appends)
    return ValidatedProduce(
        version,
        prefix.correlation_id,
        request.client_id,
        timeout_ms,
        has_producer,
        appends,
        body.acks != 0,
    )


def respond_in_python(
    request: ValidatedProduce,
    outcomes: Sequence[object],
    start: int,
    partitions: Mapping[TopicPartition, Partition],
    /,
) -> bytes | None:
    """Encode the complete response, including its size prefix.

    Returns None unless every batch was assigned an offset.

    The outcomes of the request's batches begin at `start`. `partitions` is from the folded state.
    """
    results = []
    for position, append in enumerate(request.appends, start):
        offset, partition = outcomes[position], partitions.get(append.partition)
        if not isinstance(offset, int) or partition is None:
            return None
        results.append(
            ProducedPartition(
                append.partition.partition,
                ErrorCode.none,
                offset,
                log_start_offset=partition.log_start_offset,
            )
        )
    return response_with(request, results)


def response_with(request: ValidatedProduce, results: Sequence[ProducedPartition]) -> bytes:
    """Encode the complete response, including its size prefix, from the per-batch results."""
    by_topic = groupby(
        zip(request.appends, results, strict=True),
        lambda pair: (pair[0].partition.topic, pair[0].topic_id),
    )
    topics = [ProducedTopic(*topic, [result for _, result in pairs]) for topic, pairs in by_topic]
    body = encode(request.version, topics)
    head = response_head(
        PRODUCE_KEY,
        flexible=request.version >= FLEXIBLE_FROM,
        correlation_id=request.correlation_id,
        body_bytes=len(body),
    )
    return head + body


RequestReader = Callable[[bytes | memoryview, Plans], ValidatedProduce | None]
Respond = Callable[
    [ValidatedProduce, list[BatchOutcome], int, dict[TopicPartition, Partition]], bytes | None
]


def _fastest() -> tuple[RequestReader, Respond]:
    try:
        from tidings.kafka.handlers import _produce  # noqa: PLC0415 -- not everywhere
    except ImportError:
        return read_in_python, respond_in_python
    if _produce.VERSION != _NATIVE_VERSION:
        return read_in_python, respond_in_python
    classes = Append, Inline, ProducerStamp, ValidatedProduce
    _produce.learn(*classes, partition_name, crc32c, walk_records, PARTITIONS_ON_LOOP_MAX)
    return _produce.read, _produce.respond


read, respond = _fastest()
"""The compiled functions, if available. The compiled `read` also returns None for requests with
tagged fields."""
