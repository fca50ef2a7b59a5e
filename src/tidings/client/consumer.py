"""Consumes a topic, either up to its end or indefinitely.

Only offsets end a scan. A response without records proves nothing: the broker may be throttling the
client, loading a remote segment, or catching up as a new leader. A reader that knows its end
offsets therefore passes `must_advance`, and gets either records or an error.
"""

import asyncio
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterator,
    Mapping,
    Sequence,
)
from itertools import repeat
from typing import TYPE_CHECKING, NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client.cluster import RETRY_PAUSE_S, Cluster
from tidings.client.errors import BrokerRefused, check
from tidings.errors import InvalidRequest, Unavailable
from tidings.protocol.batches.columns import Finder, RecordColumns, add_batch
from tidings.protocol.batches.fetched import OldFormat, batches_of, end_of, naming_partition
from tidings.protocol.batches.record_batch import read_header
from tidings.protocol.batches.records import RecordFields, columns_of, decode_batch, fields_of
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.client.messages import FetchRequestPartition, FetchResponsePartition

MAX_WAIT_MS = 500
FETCH_BYTES_MAX = 8 * 1024 * 1024
PARTITION_BYTES_MAX = 1024 * 1024

RUN_BYTES = 128 * 1024
"""A run of decoded records ends with the batch that reaches this size."""

EMPTY_FETCHES_MAX = 50
"""How many consecutive fetches may return none of the records that must exist.

Throttled fetches do not count.
"""


class ConsumedRecord(NamedTuple):
    """A record with its partition and offset."""

    partition: int
    offset: int
    fields: RecordFields
    transaction: str = ""
    """`ABORTED` or `OPEN` for an uncommitted record, if the reader requested transaction states."""
    has_log_append_time: bool = False
    """Whether the broker set the timestamp."""


ABORTED, OPEN = "aborted", "open"


async def consume(
    cluster: Cluster,
    topic: str,
    leaders: Mapping[int, int],
    positions: dict[int, int],
    ends: Mapping[int, int] | None,
    *,
    committed: bool = False,
) -> AsyncIterator[ConsumedRecord]:
    """Yield records from `positions` up to `ends`, or indefinitely if `ends` is None.

    `positions` is updated: it moves past a record when the caller requests the next one. With
    `committed`, records of open or aborted transactions are omitted, and `ends` must not be beyond
    the first open transaction.

    Raises:
        BrokerRefused: For example, an offset is out of range.
        Unavailable: A broker did not respond.
    """
    while True:
        remaining = {
            number: offset
            for number, offset in positions.items()
            if ends is None or offset < ends[number]
        }
        if not remaining:
            return
        for number, data, aborted in await fetch(
            cluster, topic, leaders, remaining, committed=committed, must_advance=ends is not None
        ):
            for record in records_of(number, data, aborted):
                is_wanted = ends is None or record.offset < ends[number]
                if record.offset >= positions[number] and is_wanted:
                    yield record
                    positions[number] = record.offset + 1
            # Skip control records, such as markers of transactions.
            positions[number] = max(positions[number], end_of(data))


class Fetched(NamedTuple):
    """The fetch response for one partition."""

    partition: int
    data: bytes
    aborted: Collection[int]
    """The base offsets of aborted batches. Set only when reading committed records."""


async def fetch(
    cluster: Cluster,
    topic: str,
    leaders: Mapping[int, int],
    positions: Mapping[int, int],
    *,
    committed: bool = False,
    partition_bytes: int = PARTITION_BYTES_MAX,
    max_wait_ms: int = MAX_WAIT_MS,
    must_advance: bool = False,
) -> list[Fetched]:
    """Fetch from all leaders concurrently.

    With `must_advance`, every position must be below its partition's end, and the result has a
    complete batch for at least one of them.

    Raises:
        BrokerRefused: For example, an offset is out of range. It may be in an exception group.
        Unavailable: A broker did not respond, or did not return records that must exist.
    """

    async def fetch_once() -> list[Fetched]:
        responses = await request_partitions(
            cluster,
            topic,
            leaders,
            positions,
            partition_bytes,
            isolation_level=int(committed),
            max_wait=max_wait_ms,
        )
        return [*map(fetched_of, responses)]

    return await (until_advanced(fetch_once, topic, positions) if must_advance else fetch_once())


async def until_advanced(
    fetch_once: Callable[[], Awaitable[list[Fetched]]], topic: str, positions: Mapping[int, int]
) -> list[Fetched]:
    """Repeat a fetch until it has a complete batch; raise Unavailable if it never does."""
    for _ in range(EMPTY_FETCHES_MAX):
        results = await fetch_once()
        if any(_advances(result.data, positions[result.partition]) for result in results):
            return results
        await asyncio.sleep(RETRY_PAUSE_S)
    number, offset = next(iter(positions.items()))
    raise Unavailable(
        f"{_no_records(topic, number, offset)}. Try again, or read up to that offset."
    )


def _no_records(topic: str, number: int, offset: int) -> str:
    return (
        f"the broker returns no records at offset {offset} in partition {number} of {topic}, "
        "although the partition ends later"
    )


def _advances(data: bytes, position: int) -> bool:
    return any(
        base_offset + read_header(batch).last_offset_delta >= position
        for base_offset, batch in batches_of(data)
    )


async def request_partitions(
    cluster: Cluster,
    topic: str,
    leaders: Mapping[int, int],
    positions: Mapping[int, int],
    partition_bytes: int,
    *,
    isolation_level: int,
    max_wait: int,
) -> list[FetchResponsePartition]:
    """Return the leaders' responses for the partitions."""

    async def request(leaders: Mapping[int, int]) -> list[FetchResponsePartition]:
        by_leader: dict[int, dict[TopicPartition, tuple[int, int]]] = {}
        for number, offset in positions.items():
            requests = by_leader.setdefault(leaders[number], {})
            requests[TopicPartition(topic, number)] = offset, partition_bytes
        responses: dict[int, dict[TopicPartition, FetchResponsePartition]] = {}
        errors: list[Exception] = []

        async def request_from(leader: int) -> None:
            # An exception would cancel the other requests, and leave their responses unread.
            try:
                responses[leader] = await _fetch_from(
                    cluster,
                    leader,
                    by_leader[leader],
                    max_bytes=FETCH_BYTES_MAX,
                    isolation_level=isolation_level,
                    max_wait=max_wait,
                )
            except (BrokerRefused, Unavailable) as error:
                errors.append(error)

        async with asyncio.TaskGroup() as tasks:
            for leader in by_leader:
                tasks.create_task(request_from(leader))
        if errors:
            raise ExceptionGroup(f"fetching from {topic} failed", errors)
        return [response for leader in by_leader for response in responses[leader].values()]

    return await cluster.on_leaders(topic, {n: leaders[n] for n in positions}, request)


async def fetch_partitions(
    cluster: Cluster,
    leader: int,
    requests: Mapping[TopicPartition, tuple[int, int]],
    size_bytes_max: int,
    *,
    committed: bool,
) -> tuple[dict[TopicPartition, Fetched], list[TopicPartition]]:
    """Fetch partitions of any topics from one leader, each with its offset and size limit.

    Return those that got a complete batch, and those whose offset is out of range. Nothing is
    retried.

    Raises:
        BrokerRefused: For example, the leader has changed.
        Unavailable: The broker did not respond, or returned no records at all.
    """
    responses = await _fetch_from(
        cluster,
        leader,
        requests,
        [ErrorCode.offset_out_of_range],
        max_bytes=size_bytes_max,
        isolation_level=int(committed),
        max_wait=MAX_WAIT_MS,
    )
    results, out_of_range = {}, []
    for name, response in responses.items():
        if response.error_code:
            out_of_range.append(name)
            continue
        with naming_partition(name):
            fetched = fetched_of(response)
            if _advances(fetched.data, requests[name][0]):
                results[name] = fetched
    if not results and not out_of_range:
        name, (offset, _) = next(iter(requests.items()))
        raise Unavailable(_no_records(*name, offset))
    return results, out_of_range


async def _fetch_from(
    cluster: Cluster,
    leader: int,
    requests: Mapping[TopicPartition, tuple[int, int]],
    expected_errors: Sequence[ErrorCode] = (),
    *,
    max_bytes: int,
    isolation_level: int,
    max_wait: int,
) -> dict[TopicPartition, FetchResponsePartition]:
    """Return the leader's responses, in the order of `requests`."""
    by_topic: dict[str, list[FetchRequestPartition]] = {}
    for name in cluster.fetch_order.sorted(requests):
        offset, size_bytes_max = requests[name]
        by_topic.setdefault(name.topic, []).append(
            {
                "partition": name.partition,
                "current_leader_epoch": -1,
                "fetch_offset": offset,
                "partition_max_bytes": size_bytes_max,
            }
        )
    connection = await cluster.broker(leader)
    while True:
        reply = await connection.ask(
            "fetch",
            replica_id=-1,
            min_bytes=1,
            session_epoch=-1,
            topics=[{"topic": topic, "partitions": rows} for topic, rows in by_topic.items()],
            max_bytes=max_bytes,
            isolation_level=isolation_level,
            max_wait=max_wait,
        )
        check("Fetch", getattr(reply, "error_code", 0))
        responses = {
            TopicPartition(entry.topic, partition.partition_index): partition
            for entry in reply.responses
            for partition in entry.partitions
        }
        for (topic, number), response in responses.items():
            if response.error_code not in expected_errors:
                check(f"partition {number} of {topic}", response.error_code)
        if responses or not reply.throttle_time:
            cluster.fetch_order.move_to_end(name for name in responses if responses[name].records)
            return {name: responses[name] for name in requests if name in responses}
        # The fetch exceeded a quota, and the broker expects it again after this time (KIP-219).
        await asyncio.sleep(reply.throttle_time.total_seconds())


def fetched_of(response: FetchResponsePartition) -> Fetched:
    """Return the batches in the response for one partition."""
    data = response.records or b""
    transactions = [
        (transaction.first_offset, transaction.producer_id)
        for transaction in response.aborted_transactions or ()
    ]
    aborted = aborted_batches(data, transactions) if transactions else ()
    return Fetched(response.partition_index, data, aborted)


def aborted_batches(data: bytes, transactions: Sequence[tuple[int, int]]) -> dict[int, None]:
    """Return the base offsets of the batches that belong to aborted transactions.

    Kafka sends the producer id and first offset of each transaction. The transaction ends at that
    producer's next marker.
    """
    offsets: dict[int, None] = {}
    to_come = sorted(transactions, reverse=True)
    open_ones: dict[int, None] = {}
    for base_offset, batch in batches_of(data):
        header = read_header(batch)
        while to_come and to_come[-1][0] <= base_offset + header.last_offset_delta:
            open_ones[to_come.pop()[1]] = None
        if header.is_control:
            open_ones.pop(header.producer_id, None)
        elif header.is_transactional and header.producer_id in open_ones:
            offsets[base_offset] = None
    return offsets


def records_of(number: int, data: bytes, aborted: Collection[int] = ()) -> Iterator[ConsumedRecord]:
    """Yield the records in fetched data, skipping control records and aborted batches."""
    for base_offset, batch in batches_of(data):
        header = read_header(batch)
        if header.is_control or base_offset in aborted:
            continue
        has_log_append_time = header.has_log_append_time
        for delta, fields in decode_batch(batch):
            yield ConsumedRecord(number, base_offset + delta, fields, "", has_log_append_time)


def decoded_runs(
    fetched: Fetched, span: range, find: Finder | None = None
) -> Iterator[RecordColumns]:
    """Like `records_of`, but yield the records in `span` as columns. For `find`, see `add_batch`.

    Raises:
        InvalidRequest: A batch is malformed. The records before the fault have been yielded.
    """
    columns, size_bytes, aborted = RecordColumns(), 0, fetched.aborted
    try:
        for base_offset, batch in batches_of(fetched.data):
            if base_offset not in aborted and base_offset < span.stop:
                size_bytes += add_batch(columns, batch, base_offset, span, find)
            if size_bytes >= RUN_BYTES and columns.offsets:
                yield columns
                columns, size_bytes = RecordColumns(), 0
    except InvalidRequest, OldFormat:
        if columns.offsets:
            yield columns
        raise
    if columns.offsets:
        yield columns


def records_in(partition: int, columns: RecordColumns) -> Iterator[ConsumedRecord]:
    """Yield the records of some columns."""
    return map(ConsumedRecord, repeat(partition), columns.offsets, fields_of(columns))


def columns_with(records: Sequence[ConsumedRecord]) -> RecordColumns:
    """Return the columns of some records, with their offsets."""
    columns = columns_of([record.fields for record in records])
    columns.offsets = [record.offset for record in records]
    return columns
