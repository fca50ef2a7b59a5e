"""Sends records to a topic again, such as dead letters to their original topic.

The server keeps nothing. `preview` divides the matches of a search into steps, which are sets of
source offsets. The page posts one step at a time, and keeps the account.

A step carries the sequence numbers of an idempotent producer. So the broker stores its records
once, however often the request arrives, and at whichever console.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Sequence
from itertools import chain
from typing import Annotated, NamedTuple

import msgspec
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client.cluster import Cluster
from tidings.client.consumer import ConsumedRecord
from tidings.client.errors import BrokerRefused
from tidings.client.idempotence import Sequences, new_producer
from tidings.client.loading.dead_letters import (
    failure_of,
    original_partition,
    outgoing_of,
    placed,
    resent,
)
from tidings.client.loading.guard import Choices, Guard
from tidings.client.loading.letters import letters_of
from tidings.client.loading.loader import Loader
from tidings.client.loading.outgoing import RESEND_RECORDS, STEP_BYTES, Outgoing
from tidings.client.loading.source_offsets import IN_DOUBT, NOT_SENT
from tidings.client.loading.target import Target
from tidings.client.producer import record_bytes
from tidings.client.topic_search import records_at
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest, TidingsError
from tidings.protocol.batches.partitioning import PARTITIONER_NAMES
from tidings.protocol.batches.records import NO_PRODUCER
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.guarding import choices_of
from tidings.services.console.producer import ConsoleRecord, Part, content_of
from tidings.services.console.record_views import Line
from tidings.services.console.responses import JsonResponse, body_of, failure
from tidings.services.console.schema_decoding import Schemas
from tidings.services.console.topics import check_id

NAMES_MAX = 40
"""The maximum number of original topics, and of header names, that a preview lists."""

RANGES_MAX = 100_000
"""The maximum number of offset ranges in all steps. They must fit into the browser's storage."""

DELETED = "deleted before sending"

_Int32 = Annotated[int, msgspec.Meta(ge=0, lt=2**31)]
_Offset = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]

Range = tuple[_Int32, _Offset, _Offset]
"""A partition, with the first and the last of some consecutive offsets."""


class StepProducer(msgspec.Struct, forbid_unknown_fields=True):
    """An idempotent producer between two steps."""

    id: _Offset
    epoch: Annotated[int, msgspec.Meta(ge=0, lt=2**15)]
    sequences: list[_Int32]
    """The next sequence number of each partition."""


class Step(msgspec.Struct, forbid_unknown_fields=True):
    """The records that one request sends."""

    ranges: Annotated[list[Range], msgspec.Meta(min_length=1, max_length=RESEND_RECORDS)]
    producer: StepProducer | None
    """None if the cluster has no idempotent producers."""
    removes_headers: bool = False
    skips_refused: bool = False
    edited: ConsoleRecord | None = None
    """What takes the place of the step's only record."""
    copies: tuple[Part, ...] = ()
    """The parts of that record that were not edited."""


class Letter(NamedTuple):
    """What a preview needs to know of a matching record."""

    partition: int
    offset: int
    size_bytes: int
    topics: list[str]
    failure_headers: list[str]


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module. The route of the preview is among the searches."""
    schemas = Schemas()

    async def partitioning(request: Request) -> Response:
        """Return the partitioner that fits a topic's keys, and what speaks against each one."""
        topic = request.path_params["topic"]
        async with pool.cluster() as cluster:
            target = Target(cluster, topic, await cluster.leaders(topic))
            advice: Line = {"partitions": target.partition_count}
            try:
                placement = await target.placement()
            except (TidingsError, BrokerRefused) as error:
                cluster.close()  # A response may still arrive.
                return JsonResponse(
                    advice | {"best": None, "objections": {}, "failure": str(error)}
                )
        objections = {name: placement.objection(name) for name in PARTITIONER_NAMES}
        return JsonResponse(advice | {"best": placement.best, "objections": objections})

    async def create_producer(request: Request) -> Response:
        """Return a new `StepProducer` for a topic, or null."""
        async with pool.cluster() as cluster:
            leaders = await cluster.leaders(request.path_params["topic"])
            stamp = await new_producer(await cluster.broker(leaders[0]))
        producer = StepProducer(*stamp[:2], [0] * len(leaders))
        return JsonResponse(None if stamp == NO_PRODUCER else producer)

    async def resend(request: Request) -> Response:
        """Send a `Step` to the topic `to`. An error status means that nothing was sent."""
        if not request.query_params.get("to"):
            raise HTTPException(400, "Name the topic to send the records to.")
        step = await body_of(request, Step)
        choices = choices_of(request)
        async with pool.cluster() as cluster:
            await check_id(cluster, request)
            return JsonResponse(await _send(cluster, schemas, request, step, choices))

    return [
        Route("/api/topics/{topic}/partitioning", partitioning),
        Route("/api/topics/{topic}/producer", create_producer, methods=["POST"]),
        Route("/api/topics/{topic}/resend", resend, methods=["POST"]),
    ]


def letter_of(record: ConsumedRecord) -> Letter:
    """Read the headers of a matching record."""
    headers = record.fields.headers
    found = failure_of(headers)
    names = [str(headers[index][0]) for index in found.indexes[:NAMES_MAX]]
    size = record_bytes(record.fields)
    return Letter(record.partition, record.offset, size, found.topics[:NAMES_MAX], names)


async def preview(letters: AsyncIterator[Sequence[Letter]]) -> AsyncIterator[Line]:
    """Yield each step, with the number of matches so far, and what their headers say.

    Raises:
        InvalidRequest: The offsets of the matches are too scattered.
    """
    count = range_count = 0
    topics: Counter[str] = Counter()
    names: Counter[str] = Counter()
    async for step in _steps(letters):
        count += len(step)
        for counter, found in (
            (topics, chain.from_iterable(letter.topics for letter in step)),
            (names, chain.from_iterable(letter.failure_headers for letter in step)),
        ):
            counter.update(name for name in found if name in counter or len(counter) < NAMES_MAX)
        ranges = _ranges_of((letter.partition, letter.offset) for letter in step)
        range_count += len(ranges)
        if range_count > RANGES_MAX:
            raise InvalidRequest(
                f"The records are in more than {RANGES_MAX:,} separate ranges of offsets. Narrow "
                "the search, or use `tidings produce --json --resend`."
            )
        yield {"step": ranges, "count": count, "topics": topics.most_common(), "headers": [*names]}
        await asyncio.sleep(0)
    yield {"is_complete": True}


async def _steps(letters: AsyncIterator[Sequence[Letter]]) -> AsyncIterator[list[Letter]]:
    step: list[Letter] = []
    size = 0
    async for some in letters:
        for letter in some:
            step.append(letter)
            size += letter.size_bytes
            if len(step) == RESEND_RECORDS or size >= STEP_BYTES:
                yield step
                step, size = [], 0
    if step:
        yield step


def _ranges_of(places: Iterable[tuple[int, int]]) -> list[Range]:
    ranges: list[Range] = []
    for partition, offset in sorted(places):
        is_next = ranges and (ranges[-1][0], ranges[-1][2]) == (partition, offset - 1)
        ranges.append((partition, ranges.pop()[1] if is_next else offset, offset))
    return ranges


async def _send(
    cluster: Cluster, schemas: Schemas, request: Request, step: Step, choices: Choices
) -> Line:
    """Return the outcomes of a step as `runs`, and the producer for the next step."""
    source, topic = request.path_params["topic"], request.query_params["to"]
    leaders = await cluster.leaders(topic)
    sequences = _sequences_of(step.producer, topic, len(leaders))
    places = _places_of(step)
    offsets: dict[int, list[int]] = {}
    for partition, offset in places:
        offsets.setdefault(partition, []).append(offset)
    records = await records_at(cluster, source, offsets)
    if deleted := places - {(record.partition, record.offset) for record in records}:
        # The other records would take the sequence numbers that these had in an earlier request.
        runs = [(*each, DELETED) for each in _ranges_of(deleted)]
        runs += [(*each, NOT_SENT) for each in _ranges_of(places - deleted)]
        return {"runs": runs, "producer": step.producer}
    visible = await schemas.visible(cluster)
    if step.edited is not None:
        chunk = [await _edited(cluster, visible, request, step, records[0], len(leaders))]
    elif any(record.transaction for record in records):
        raise HTTPException(400, "The records of aborted and open transactions are not sent.")
    else:
        records = await _completed(cluster, records)
        chunk = await run_in_threadpool(_unedited, records, topic, len(leaders), step)
    guard = Guard(Target(cluster, topic, leaders, catalog=visible.catalog), choices)
    await guard.check(chunk)
    refusals: list[str] = []
    loader = Loader(
        cluster,
        topic,
        leaders,
        SystemClock().now_ms,
        unit=None,
        sequences=sequences,
        compresses_to_fit=True,
        on_refusal=refusals.append if step.skips_refused else None,
    )
    result: Line = {}
    try:
        await loader.send(await run_in_threadpool(placed, chunk, guard.partitioner, len(leaders)))
    except (TidingsError, BrokerRefused) as error:
        result["status"], result["error"] = failure(error)
    outcomes = [(p, run.first, run.last, run.outcome) for p, run in loader.account.runs()]
    producer = None
    if step.producer and sequences and not any(run[-1] == IN_DOUBT for run in outcomes):
        next_sequences = [stamp[2] for stamp in sequences.stamps().values()]
        producer = msgspec.structs.replace(step.producer, sequences=next_sequences)
    return result | {"runs": outcomes, "producer": producer, "refusals": refusals[:1]}


def _places_of(step: Step) -> set[tuple[int, int]]:
    counts = [last - first + 1 for _, first, last in step.ranges]
    limit = RESEND_RECORDS if step.edited is None else 1
    if min(counts) < 1 or sum(counts) > limit:
        raise HTTPException(400, f"The ranges must have between 1 and {limit} offsets.")
    return {(p, offset) for p, first, last in step.ranges for offset in range(first, last + 1)}


def _sequences_of(producer: StepProducer | None, topic: str, partitions: int) -> Sequences | None:
    if producer is None:
        return None
    if len(producer.sequences) != partitions:
        raise HTTPException(409, f"The number of partitions of {topic} has changed.")
    return Sequences(
        {n: (producer.id, producer.epoch, first) for n, first in enumerate(producer.sequences)}
    )


async def _completed(cluster: Cluster, letters: Sequence[ConsumedRecord]) -> list[ConsumedRecord]:
    completed = await letters_of(cluster, letters)
    for letter in completed:
        if why := letter.missing or letter.doubt:
            partition, offset, *_ = letter.record
            raise HTTPException(
                400, f"Partition {partition}, offset {offset} cannot be sent: {why}."
            )
    return [letter.record for letter in completed]


def _unedited(
    records: Sequence[ConsumedRecord], topic: str, partitions: int, step: Step
) -> list[Outgoing]:
    return [
        resent(outgoing_of(record), topic, partitions, removes_headers=step.removes_headers)
        for record in records
    ]


async def _edited(
    cluster: Cluster,
    schemas: Schemas,
    request: Request,
    step: Step,
    record: ConsumedRecord,
    partitions: int,
) -> Outgoing:
    """Return the edited record. It returns to its original partition only with its original key."""
    assert step.edited is not None, "the caller has checked that"
    source, topic = request.path_params["topic"], request.query_params["to"]
    old, partition = record.fields, step.edited.partition
    key, value, headers = await content_of(cluster, schemas, source, step.edited, old, step.copies)
    if partition is not None and not 0 <= partition < partitions:
        raise HTTPException(404, f"{topic} has no partition {partition}.")
    if partition is None and key == old.key:
        partition = original_partition(failure_of(old.headers), topic, partitions)
    return msgspec.structs.replace(
        outgoing_of(record), key=key, value=value, headers=headers, partition=partition
    )
