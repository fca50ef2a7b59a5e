"""A producer that stores each record at most once and reports the outcome per record."""

import asyncio
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from random import Random
from typing import TYPE_CHECKING, NamedTuple, Protocol

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client.cluster import RETRY_PAUSE_S, Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.idempotence import Sequences
from tidings.client.topics import all_configs
from tidings.compiled import IS_COMPILED
from tidings.errors import Indeterminate, TidingsError, Unavailable, UnknownTopicOrPartition
from tidings.protocol.batches.columns import RecordColumns, content_bytes, cut, sizes_of
from tidings.protocol.batches.headers import Headers
from tidings.protocol.batches.partitioning import JAVA, group_by_partition, partition_by
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import NO_PRODUCER, encode_columns

if TYPE_CHECKING:
    from tidings.client.messages import (
        ProduceRequestPartitionData,
        ProduceResponsePartitionResponse,
    )

TIMEOUT_MS = 30_000

BATCH_BYTES = 1_000_000
BATCH_RECORDS = 10_000 if IS_COMPILED else 2000
"""The size limits of a batch, as in librdkafka. An oversized record gets a batch of its own.

Each request waits for the one before it, so larger batches save time.
"""

REQUEST_BYTES = BATCH_BYTES
"""The size limit of a request with several batches. Some services accept no more."""

CHECKED_FROM_BYTES = 2 * 1024 * 1024
"""A larger record is compared with the topic's limit first, because encoding it holds the loop."""

_ALL_REPLICAS = -1
_OVERHEAD_BYTES = 16
_RECORDS_PER_TURN = 10_000 if IS_COMPILED else 500
"""Other tasks run in between: the REST proxy and the console share the broker's event loop."""
_TOO_LARGE = (ErrorCode.message_too_large, ErrorCode.record_list_too_large)
_MAY_BE_STORED = (
    ErrorCode.request_timed_out,
    ErrorCode.not_enough_replicas_after_append,
    # Kafka also returns this if the leader changes while it waits for the replicas.
    ErrorCode.not_leader_or_follower,
)
_TEMPORARY = (*_MAY_BE_STORED, ErrorCode.leader_not_available, ErrorCode.not_enough_replicas)
_FORGOTTEN = (ErrorCode.unknown_producer_id, ErrorCode.out_of_order_sequence_number)
_OUT_OF_SEQUENCE = (*_FORGOTTEN, ErrorCode.duplicate_sequence_number)
_INVALID = (*_TOO_LARGE, ErrorCode.invalid_record, ErrorCode.invalid_timestamp)

ProduceError = BrokerRefused | TidingsError


class SendOutcome(msgspec.Struct, frozen=True):
    """The result of sending a record."""

    partition: int
    offset: int | None = None
    error: ProduceError | None = None
    """`Indeterminate` if the record may have been stored. Any other error means that the record was
    not stored.
    """
    is_skipped: bool = False
    """Whether the record was rejected, and sending went on without it."""


class SendResults(msgspec.Struct):
    """The results of sending some records. Each batch is a list of record indexes."""

    stored: list[tuple[list[int], SendOutcome]] = []
    """Each outcome has the offset of the batch's first record."""
    failed: deque[tuple[list[int], SendOutcome]] = msgspec.field(default_factory=deque)
    """A later entry for a record replaces an earlier one, and so does an entry in `stored`."""

    def failures(self) -> dict[int, SendOutcome]:
        """Return the outcomes of the records that are not known to be stored, in their order."""
        failures = {index: outcome for batch, outcome in self.failed for index in batch}
        for batch, _ in self.stored if failures else ():
            for index in batch:
                failures.pop(index, None)
        return {index: failures[index] for index in sorted(failures)}


class Retries(NamedTuple):
    """How a producer gets through a broker restart."""

    timeout_s: float
    """The longest time for which one call of `send` retries."""
    notify: Callable[[str], None]


class NotSent(Unavailable):
    """A record was not sent because an earlier record failed."""


class Producer:
    """Sends records to one topic."""

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        leaders: Mapping[int, int],
        compression: Compression,
        retries: Retries | None = None,
        *,
        partitioner: str = JAVA,
        sequences: Sequences | None = None,
        compresses_to_fit: bool = False,
    ) -> None:
        """Create a producer for the partitions in `leaders`.

        With `retries`, it is idempotent, and nothing else may use `cluster` during `send`. With
        `sequences`, it continues an idempotent producer. With `compresses_to_fit`, a record that
        the topic refuses as too large is sent again with compression.
        """
        self._cluster = cluster
        self._topic = topic
        self._leaders = dict(leaders)
        # Every client can read gzip, so zstd is the last resort.
        fallbacks = (Compression.GZIP, Compression.ZSTD) if compresses_to_fit else ()
        self._codecs = list(dict.fromkeys((compression, *fallbacks)))
        self._retries = retries
        self.partitioner = partitioner
        self._sequences = sequences or (Sequences() if retries else None)
        self._partitions = list(leaders)
        # Many producers send only once, so each starts at another partition.
        self._calls = Random().randrange(len(leaders))

    def partition_of(self, key: bytes | None) -> int | None:
        """Return the partition of a key, or None if the partitioner may choose any."""
        index = partition_by(self.partitioner, key, len(self._partitions))
        return None if index is None else self._partitions[index]

    async def send(
        self,
        records: RecordColumns,
        partitions: list[int | None] | None = None,
        *,
        skipped_max: int = 0,
        isolates_invalid: bool = False,
    ) -> SendResults:
        """Send records in as many batches as needed.

        A record whose entry in `partitions` is None is partitioned by key. Records without a key
        share a partition, which changes with each call.

        After a failure, the later records of that partition are not sent. But sending continues
        after up to `skipped_max` records whose batch the broker rejected for its content. With
        `isolates_invalid`, such a batch is split until only the invalid records are rejected.

        Raises:
            UnknownTopicOrPartition: One of `partitions` does not exist. Nothing was sent.
        """
        groups, sizes = await self._group(records, partitions)
        delivery = _Delivery(records, sizes, skipped_max, isolates_invalid)
        if skipped_max and max(sizes, default=0) > CHECKED_FROM_BYTES:
            await self._skip_oversized(groups, sizes, delivery)
        queues = {
            number: _Queue(cut(indexes, sizes, BATCH_BYTES, BATCH_RECORDS))
            for number, indexes in groups.items()
        }
        await self._deliver(queues, delivery)
        for number, queue in queues.items():
            delivery.hold_back(number, queue)
        return delivery.results

    async def _group(
        self, records: RecordColumns, requested: list[int | None] | None
    ) -> tuple[dict[int, list[int]], list[int]]:
        """Return the indexes of the records by partition, and the size of each record."""
        keyless = self._partitions[self._calls % len(self._partitions)]
        self._calls += 1
        groups: dict[int, list[int]] = {}
        sizes: list[int] = []
        keys, count = records.keys, len(records.keys)
        for start in range(0, count, _RECORDS_PER_TURN):
            if start:
                await asyncio.sleep(0)
            end = min(start + _RECORDS_PER_TURN, count)
            sizes += record_sizes(
                keys[start:end], records.values[start:end], records.headers[start:end]
            )
            for number, indexes in group_by_partition(
                keys, range(start, end), self.partitioner, self._partitions, keyless, requested
            ).items():
                if number not in self._leaders:
                    raise UnknownTopicOrPartition(f"{self._topic} has no partition {number}")
                groups.setdefault(number, []).extend(indexes)
        return groups, sizes

    async def _skip_oversized(
        self, groups: Mapping[int, list[int]], sizes: Sequence[int], delivery: _Delivery
    ) -> None:
        large = [
            (index, number)
            for number, indexes in groups.items()
            for index in indexes
            if sizes[index] > CHECKED_FROM_BYTES
        ]
        for index, number in sorted(large):
            if delivery.skips_left and (error := await self._refusal(number, sizes[index])):
                delivery.fail(number, [index], error)
                groups[number].remove(index)

    async def _refusal(self, partition: int, size: int) -> BrokerRefused | None:
        """Return the error for an uncompressed record that is surely over the topic's limit."""
        if self._codecs != [Compression.NONE]:
            return None
        with suppress(TidingsError, BrokerRefused):
            for config in await all_configs(self._cluster, self._topic) or ():
                if config.name == "max.message.bytes" and size > int(config.value or size):
                    text = f"the record has about {size} bytes; max.message.bytes is {config.value}"
                    place = f"partition {partition} of {self._topic}"
                    return BrokerRefused(place, ErrorCode.message_too_large, text)
        return None

    async def _deliver(self, queues: Mapping[int, _Queue], delivery: _Delivery) -> None:
        """Send the queues, and retry the ones that a temporary error interrupted."""
        loop = asyncio.get_running_loop()
        until_s = None
        while True:
            by_leader: dict[int, dict[int, _Queue]] = {}
            for number, queue in queues.items():
                queue.interruption = None
                by_leader.setdefault(self._leaders[number], {})[number] = queue
            async with asyncio.TaskGroup() as tasks:
                for leader, of_leader in by_leader.items():
                    tasks.create_task(self._drain(leader, of_leader, delivery))
            errors = [queue.interruption for queue in queues.values() if queue.interruption]
            if not errors or self._retries is None or not self._retries.timeout_s:
                return
            if until_s is None:
                until_s = loop.time() + self._retries.timeout_s
                self._retries.notify(f"{errors[0]}. Retrying for {self._retries.timeout_s:g} s.")
            if not await self._reconnect(until_s):
                return

    async def _reconnect(self, until_s: float) -> bool:
        """Find the current leaders. Return False if that does not succeed by the deadline."""
        with suppress(TimeoutError):
            async with asyncio.timeout_at(until_s):
                while True:
                    await asyncio.sleep(RETRY_PAUSE_S)
                    with suppress(TidingsError, BrokerRefused):
                        await self._cluster.reconnect()
                        self._leaders |= await self._cluster.leaders(self._topic)
                        return True
        return False

    async def _drain(self, leader: int, queues: dict[int, _Queue], delivery: _Delivery) -> None:
        """Send requests until no queue can continue."""
        while batches := _next_request(queues, delivery.sizes):
            try:
                responses = await self._produce(leader, batches, delivery)
            except (TidingsError, BrokerRefused) as error:
                for number, batch in batches.items():
                    self._fail(number, batch, queues[number], delivery, error)
                return
            for response in responses:
                self._settle(response, batches[response.index], queues[response.index], delivery)

    async def _produce(
        self, leader: int, batches: Mapping[int, list[int]], delivery: _Delivery
    ) -> Sequence[ProduceResponsePartitionResponse]:
        connection = await self._cluster.broker(leader)
        if not connection.is_open:
            raise Unavailable(f"the connection to {connection.address} was lost")
        partition_data: list[ProduceRequestPartitionData] = []
        work = 0
        for number, batch in batches.items():
            sequences = self._sequences
            stamp = await sequences.stamp(connection, number) if sequences else NO_PRODUCER
            codec = self._codecs[delivery.too_large.get(batch[0], 0)]
            encoded = encode_columns(delivery.records, batch, codec, stamp)
            partition_data.append({"index": number, "records": encoded})
            # Without compression, a batch takes about as long as ten records.
            work += _RECORDS_PER_TURN if codec else len(batch) + 10
            if work >= _RECORDS_PER_TURN:
                work = 0
                await asyncio.sleep(0)
        try:
            response = await connection.ask(
                "produce",
                acks=_ALL_REPLICAS,
                timeout=TIMEOUT_MS,
                topic_data=[{"name": self._topic, "partition_data": partition_data}],
            )
        except Unavailable as error:
            connection.close()  # Do not mistake a late response for the next request's.
            raise _in_doubt(error) from error
        return list(response.responses[0].partition_responses)

    def _settle(
        self,
        response: ProduceResponsePartitionResponse,
        batch: list[int],
        queue: _Queue,
        delivery: _Delivery,
    ) -> None:
        number, code = response.index, response.error_code
        if code == ErrorCode.none:
            delivery.results.stored.append((batch, SendOutcome(number, response.base_offset)))
            queue.is_in_doubt = False
            if self._sequences:
                self._sequences.advance(number, len(batch))
        elif len(batch) > 1 and code in (_INVALID if delivery.isolates_invalid else _TOO_LARGE):
            # A rejected batch is not stored, so splitting it cannot create duplicates.
            half = len(batch) // 2
            queue.batches.extendleft([batch[half:], batch[:half]])
        elif code in _TOO_LARGE and (count := delivery.too_large.get(batch[0], 0) + 1) < len(
            self._codecs
        ):
            delivery.too_large[batch[0]] = count
            queue.batches.appendleft(batch)
        else:
            message = getattr(response, "error_message", None)
            if message and delivery.isolates_invalid:
                message = message.removeprefix("record 0 of the batch: ")
            refusal = BrokerRefused(f"partition {number} of {self._topic}", code, message)
            self._fail(number, batch, queue, delivery, refusal)

    def _fail(
        self,
        number: int,
        batch: list[int],
        queue: _Queue,
        delivery: _Delivery,
        error: ProduceError,
    ) -> None:
        """Record a batch's error, and put the batch back if sending it again is safe."""
        code = error.code if isinstance(error, BrokerRefused) else None
        queue.is_in_doubt |= isinstance(error, Indeterminate) or code in _MAY_BE_STORED
        if self._sequences and self._sequences.is_continued:
            queue.is_in_doubt |= code in _OUT_OF_SEQUENCE
        is_temporary = isinstance(error, Unavailable | Indeterminate) or code in _TEMPORARY
        if self._sequences and code in _FORGOTTEN and not queue.is_in_doubt:
            self._sequences.restart(number)
            is_temporary = True
        if queue.is_in_doubt and not isinstance(error, Indeterminate):
            error = _in_doubt(error)
        is_skipped = delivery.fail(number, batch, error)
        if (
            is_temporary
            and self._sequences
            and (self._sequences.is_idempotent(number) or not queue.is_in_doubt)
        ):
            queue.batches.appendleft(batch)
            queue.interruption = error.__cause__ or error
        elif not is_skipped:
            delivery.hold_back(number, queue)


def is_invalid(error: ProduceError | None) -> bool:
    """Return whether the broker rejected a record for its content, and did not store it."""
    return isinstance(error, BrokerRefused) and error.code in _INVALID


def is_too_large(error: ProduceError) -> bool:
    """Return whether the broker rejected a record for its size."""
    return isinstance(error, BrokerRefused) and error.code in _TOO_LARGE


def _in_doubt(cause: ProduceError) -> Indeterminate:
    error = Indeterminate(f"{cause}; the record may or may not be stored")
    error.__cause__ = cause
    return error


class _Queue:
    """The unsent batches for a partition. Each batch is a list of record indexes."""

    def __init__(self, batches: list[list[int]]) -> None:
        self.batches = deque(batches)
        self.interruption: BaseException | None = None
        """The temporary error after which the first batch waits for a retry."""
        self.is_in_doubt = False
        """Whether an earlier attempt may have stored the first batch."""


def _next_request(queues: Mapping[int, _Queue], sizes: Sequence[int]) -> dict[int, list[int]]:
    """Take the next batch of as many partitions as fit into one request."""
    batches: dict[int, list[int]] = {}
    total_bytes = 0
    for number, queue in queues.items():
        if queue.batches and queue.interruption is None:
            if len(queues) > 1:
                total_bytes += sum(map(sizes.__getitem__, queue.batches[0]))
            if batches and total_bytes > REQUEST_BYTES:
                break
            batches[number] = queue.batches.popleft()
    return batches


class _Delivery(msgspec.Struct):
    """The state of one call of `Producer.send`."""

    records: RecordColumns
    sizes: list[int]
    skips_left: int
    isolates_invalid: bool
    results: SendResults = msgspec.field(default_factory=SendResults)
    too_large: dict[int, int] = {}
    """How often a record was refused for its size, by index."""

    def hold_back(self, partition: int, queue: _Queue) -> None:
        """Give up on the batches that are left in a queue. They keep any earlier error."""
        while queue.batches:
            outcome = SendOutcome(
                partition, error=NotSent("not sent, because an earlier record failed")
            )
            self.results.failed.appendleft((queue.batches.popleft(), outcome))

    def fail(self, partition: int, batch: list[int], error: ProduceError) -> bool:
        """Record the error of a batch, and return whether the batch is skipped."""
        is_skipped = is_invalid(error) and len(batch) <= self.skips_left
        if is_skipped:
            self.skips_left -= len(batch)
        outcome = SendOutcome(partition, error=error, is_skipped=is_skipped)
        self.results.failed.append((batch, outcome))
        return is_skipped


class _Contents(Protocol):
    @property
    def key(self) -> bytes | None: ...
    @property
    def value(self) -> bytes | None: ...
    @property
    def headers(self) -> Headers: ...


def record_bytes(record: _Contents) -> int:
    """Return the approximate size of a record in an uncompressed batch."""
    return _OVERHEAD_BYTES + content_bytes(record.key, record.value, record.headers)


def record_sizes(
    keys: list[bytes | None], values: list[bytes | None], headers: list[Headers]
) -> list[int]:
    """Return the `record_bytes` of many records."""
    return sizes_of(keys, values, headers, _OVERHEAD_BYTES)
