"""A producer that stores each record at most once and reports the outcome per record.

Several requests are in flight. These rules keep the records of a partition in order:

1. A batch follows an unanswered batch only if the broker has just stored a batch of this idempotent
   producer in the partition. The broker then refuses a batch whose predecessor is missing. It would
   accept any sequence number from a producer that it does not know.
2. After a failure, the partition waits for its other responses. It then continues at the failed
   batch. A later batch that may be stored is sent again too, and the broker recognizes it.
"""

import asyncio
import math
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from random import Random
from typing import TYPE_CHECKING, NamedTuple, Protocol

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client.cluster import RETRY_PAUSE_S, Cluster
from tidings.client.connection import InFlight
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
        ProduceResponse,
    )

TIMEOUT_MS = 30_000

BATCH_BYTES = 1_000_000
BATCH_RECORDS = 10_000 if IS_COMPILED else 2000
"""The size limits of a batch, as in librdkafka. An oversized record gets a batch of its own."""

REQUEST_BYTES = BATCH_BYTES
"""The size limit of a request with several batches. Some services accept no more."""

BATCHES_IN_FLIGHT_MAX = 5
"""The limit for each partition. A broker recognizes only the last five batches of a producer."""

REQUESTS_IN_FLIGHT_MAX = 16
"""The limit for each broker."""

KNOWN_S = 10.0
"""How long after an acknowledgement a partition is trusted to know the producer."""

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
    failed: list[tuple[list[int], SendOutcome]] = []

    def failures(self) -> dict[int, SendOutcome]:
        """Return the outcomes of the records that are not known to be stored, in their order."""
        failures = {index: outcome for batch, outcome in self.failed for index in batch}
        return {index: failures[index] for index in sorted(failures)}


class Delivery(msgspec.Struct):
    """The records of one call of `Producer.add`."""

    number: int
    records: RecordColumns
    sizes: list[int]
    size_bytes: int = 0
    open_count: int = 0
    """The number of records without an outcome."""
    results: SendResults = msgspec.field(default_factory=SendResults)


class Retries(NamedTuple):
    """How a producer gets through a broker restart."""

    timeout_s: float
    """The longest time for which one call of `finish` retries."""
    notify: Callable[[str], None]


class NotSent(Unavailable):
    """A record was not sent because an earlier record or request failed."""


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
        skipped_max: int = 0,
        isolates_invalid: bool = False,
    ) -> None:
        """Create a producer for the partitions in `leaders`.

        With `retries`, it is idempotent, and no other task may use `cluster`. With `sequences`, it
        continues an idempotent producer. With `compresses_to_fit`, a record that the topic refuses
        as too large is sent again with compression.

        Sending continues after up to `skipped_max` records whose batch the broker rejected for its
        content. With `isolates_invalid`, such a batch is split until only the invalid records are
        rejected.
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
        self.skips_left = skipped_max
        self._isolates_invalid = isolates_invalid
        self._queues: dict[int, _Queue] = {}
        self._requests: deque[_Request] = deque()
        """The requests in flight, oldest first."""
        self._unreachable: dict[int, ProduceError] = {}
        """The leaders that get no requests until the producer has reconnected, and the reasons."""
        self._first_failed = math.inf
        """The number of the first delivery that has failed."""

    def partition_of(self, key: bytes | None) -> int | None:
        """Return the partition of a key, or None if the partitioner may choose any."""
        index = partition_by(self.partitioner, key, len(self._partitions))
        return None if index is None else self._partitions[index]

    async def send(
        self, records: RecordColumns, partitions: list[int | None] | None = None
    ) -> SendResults:
        """Send records and wait for their outcomes; see `add`."""
        return await self.finish(await self.add(records, partitions))

    async def add(
        self, records: RecordColumns, partitions: list[int | None] | None = None
    ) -> Delivery:
        """Queue records in as many batches as needed. The caller limits the unfinished deliveries.

        A record whose entry in `partitions` is None is partitioned by key. Records without a key
        share a partition, which changes with each call.

        After a failure, the later records of that partition are not sent, and neither is the rest
        of any later delivery.

        Raises:
            UnknownTopicOrPartition: One of `partitions` does not exist. Nothing was queued.
        """
        groups, sizes = await self._group(records, partitions)
        delivery = Delivery(self._calls, records, sizes, open_count=len(sizes))
        if self.skips_left and max(sizes, default=0) > CHECKED_FROM_BYTES:
            await self._skip_oversized(groups, delivery)
        for number, indexes in groups.items():
            queue = self._queues.setdefault(number, _Queue(number))
            for run, size_bytes in cut(indexes, sizes, BATCH_BYTES, BATCH_RECORDS):
                queue.batches.append(_Batch(delivery, run, size_bytes))
                delivery.size_bytes += size_bytes
        return delivery

    async def transmit(self) -> None:
        """Send the queued batches that need not wait for a response."""
        counts = Counter(request.leader for request in self._requests)
        while requests := self._next_requests(counts):
            for leader, queues in requests:
                if leader not in self._unreachable:
                    await self._produce(leader, queues)

    async def finish(self, delivery: Delivery) -> SendResults:
        """Wait for the outcomes of the oldest unfinished delivery, and keep sending meanwhile."""
        loop = asyncio.get_running_loop()
        until_s = None
        while True:
            await self.transmit()
            if not delivery.open_count:
                return delivery.results
            if self._requests:
                await self._receive(self._requests.popleft())
                continue
            errors = [queue.interruption for queue in self._queues.values() if queue.interruption]
            errors += [e for e in self._unreachable.values() if isinstance(e, Unavailable)]
            if errors and until_s is None and self._retries and self._retries.timeout_s:
                until_s = loop.time() + self._retries.timeout_s
                self._retries.notify(f"{errors[0]}. Retrying for {self._retries.timeout_s:g} s.")
            if not (errors and until_s and await self._reconnect(until_s)):
                for queue in self._queues.values():
                    self._hold_back(queue)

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

    async def _skip_oversized(self, groups: Mapping[int, list[int]], delivery: Delivery) -> None:
        sizes = delivery.sizes
        large = [
            (index, number)
            for number, indexes in groups.items()
            for index in indexes
            if sizes[index] > CHECKED_FROM_BYTES
        ]
        for index, number in sorted(large):
            if self.skips_left and (error := await self._refusal(number, sizes[index])):
                self.skips_left -= 1
                _conclude(delivery, [index], SendOutcome(number, error=error, is_skipped=True))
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

    async def _reconnect(self, until_s: float) -> bool:
        """Find the current leaders. Return False if that does not succeed by the deadline."""
        with suppress(TimeoutError):
            async with asyncio.timeout_at(until_s):
                while True:
                    await asyncio.sleep(RETRY_PAUSE_S)
                    with suppress(TidingsError, BrokerRefused):
                        await self._cluster.reconnect()
                        self._leaders |= await self._cluster.leaders(self._topic)
                        self._unreachable.clear()
                        for queue in self._queues.values():
                            queue.interruption = None
                        return True
        return False

    def _next_requests(self, counts: Counter[int]) -> list[tuple[int, list[_Queue]]]:
        """Put the next batch of each partition into requests, and count them for their leaders."""
        requests: list[tuple[int, list[_Queue]]] = []
        latest: dict[int, tuple[list[_Queue], int]] = {}
        known_since_s = asyncio.get_running_loop().time() - KNOWN_S
        for queue in self._queues.values():
            if queue.in_flight >= min(queue.in_flight_max, len(queue.batches)) or (
                queue.in_flight and queue.stored_s < known_since_s
            ):
                continue
            batch, leader = queue.batches[queue.in_flight], self._leaders[queue.partition]
            if batch.delivery.number > self._first_failed:
                if not queue.in_flight:
                    self._hold_back(queue)
            elif not (queue.interruption or leader in self._unreachable):
                queues, size_bytes = latest.get(leader, ([], 0))
                if not queues or size_bytes + batch.size_bytes > REQUEST_BYTES:
                    if counts[leader] == REQUESTS_IN_FLIGHT_MAX:
                        continue
                    counts[leader] += 1
                    queues, size_bytes = [], 0
                    requests.append((leader, queues))
                queues.append(queue)
                latest[leader] = queues, size_bytes + batch.size_bytes
        return requests

    async def _produce(self, leader: int, queues: Sequence[_Queue]) -> None:
        """Send a request with the next batch of each queue."""
        batches = {queue.partition: queue.batches[queue.in_flight] for queue in queues}
        sent: InFlight[ProduceResponse] | ProduceError
        try:
            sent = await self._ask(leader, batches)
        except (TidingsError, BrokerRefused) as error:
            self._unreachable[leader] = error
            sent = error
        for queue in queues:
            queue.in_flight += 1
        self._requests.append(_Request(leader, batches, sent))
        await asyncio.sleep(0)  # The transport writes what the socket could not take at once.

    async def _ask(self, leader: int, batches: Mapping[int, _Batch]) -> InFlight[ProduceResponse]:
        connection = await self._cluster.broker(leader)
        if not connection.is_open:
            raise Unavailable(f"the connection to {connection.address} was lost")
        partition_data: list[ProduceRequestPartitionData] = []
        work = 0
        for number, batch in batches.items():
            if work >= _RECORDS_PER_TURN:
                work = 0
                await asyncio.sleep(0)
            stamp, codec = NO_PRODUCER, self._codecs[batch.size_refusals]
            if self._sequences:
                ahead = self._queues[number].records_in_flight
                stamp = await self._sequences.stamp(connection, number, ahead)
            encoded = encode_columns(batch.delivery.records, batch.indexes, codec, stamp)
            partition_data.append({"index": number, "records": encoded})
            # Without compression, a batch takes about as long as ten records.
            work += _RECORDS_PER_TURN if codec else len(batch.indexes) + 10
        return connection.ask_ahead(
            "produce",
            acks=_ALL_REPLICAS,
            timeout=TIMEOUT_MS,
            topic_data=[{"name": self._topic, "partition_data": partition_data}],
        )

    async def _receive(self, request: _Request) -> None:
        outcomes: dict[int, int | ProduceError] = {}
        if isinstance(request.sent, InFlight):
            missing: ProduceError = _in_doubt(Unavailable("the response omits the partition"))
            try:
                outcomes = self._outcomes(await request.sent.response())
            except TidingsError as error:
                self._unreachable.setdefault(request.leader, error)
                missing = _in_doubt(error) if isinstance(error, Unavailable) else error
        else:
            missing = request.sent
        for number, batch in request.batches.items():
            self._settle(self._queues[number], batch, outcomes.get(number, missing))

    def _outcomes(self, response: ProduceResponse) -> dict[int, int | ProduceError]:
        """Return the base offset or the error of each partition."""
        outcomes: dict[int, int | ProduceError] = {}
        for row in response.responses[0].partition_responses:
            if row.error_code == ErrorCode.none:
                outcomes[row.index] = row.base_offset
                continue
            message = getattr(row, "error_message", None)
            if message and self._isolates_invalid:
                message = message.removeprefix("record 0 of the batch: ")
            place = f"partition {row.index} of {self._topic}"
            outcomes[row.index] = BrokerRefused(place, row.error_code, message)
        return outcomes

    def _settle(self, queue: _Queue, batch: _Batch, outcome: int | ProduceError) -> None:
        """Take the base offset or the error of a partition's oldest batch in flight."""
        queue.in_flight -= 1
        if isinstance(outcome, int) and queue.failure is None:
            self._note_stored(queue, outcome)
            return
        if isinstance(outcome, int):
            batch.doubt = queue.failure
        else:
            queue.failure = queue.failure or outcome
            if self._may_be_stored(outcome) and not queue.has_gap:
                batch.doubt = outcome
        queue.has_gap = batch.doubt is None
        queue.in_flight_max = 0 if queue.in_flight else 1
        if queue.failure and not queue.in_flight:
            error, queue.failure, queue.has_gap = queue.failure, None, False
            self._recover(queue, error)

    def _note_stored(self, queue: _Queue, offset: int) -> None:
        batch = queue.batches.popleft()
        _conclude(batch.delivery, batch.indexes, SendOutcome(queue.partition, offset))
        if self._sequences is None:
            return
        self._sequences.advance(queue.partition, len(batch.indexes))
        if not self._sequences.is_idempotent(queue.partition):
            return
        if not batch.is_part:
            queue.in_flight_max = BATCHES_IN_FLIGHT_MAX
            queue.stored_s = asyncio.get_running_loop().time()
        elif batch.doubt:
            # The part had the next sequence number, so no earlier attempt stored what follows it.
            for later in queue.batches:
                later.doubt = None

    def _may_be_stored(self, error: ProduceError) -> bool:
        if not isinstance(error, BrokerRefused):
            return isinstance(error, Indeterminate)
        is_continued = self._sequences is not None and self._sequences.is_continued
        return error.code in _MAY_BE_STORED or (is_continued and error.code in _OUT_OF_SEQUENCE)

    def _recover(self, queue: _Queue, error: ProduceError) -> None:
        """Decide what follows the failure of a queue's first batch, now that none is in flight."""
        batch, sequences = queue.batches[0], self._sequences
        code = error.code if isinstance(error, BrokerRefused) else None
        if len(batch.indexes) > 1 and code in (_INVALID if self._isolates_invalid else _TOO_LARGE):
            # A rejected batch is not stored, so splitting it cannot create duplicates.
            queue.batches.extendleft(reversed(queue.batches.popleft().halves()))
            return
        if code in _TOO_LARGE and batch.size_refusals + 1 < len(self._codecs):
            batch.size_refusals += 1
            return
        batch.error = error
        is_in_doubt = any(queued.doubt for queued in queue.batches)
        is_temporary = isinstance(error, Unavailable | Indeterminate) or code in _TEMPORARY
        if sequences and code in _FORGOTTEN and not is_in_doubt:
            sequences.restart(queue.partition)
            is_temporary = True
        if (
            is_temporary
            and sequences
            and (sequences.is_idempotent(queue.partition) or not is_in_doubt)
        ):
            queue.interruption = error.__cause__ or error
        elif is_invalid(error) and not batch.doubt and len(batch.indexes) <= self.skips_left:
            self.skips_left -= len(batch.indexes)
            outcome = SendOutcome(queue.partition, error=error, is_skipped=True)
            _conclude(batch.delivery, queue.batches.popleft().indexes, outcome)
        else:
            self._hold_back(queue)

    def _hold_back(self, queue: _Queue) -> None:
        """Give up on the batches that are left in a queue, and on all later deliveries."""
        reason = self._unreachable.get(self._leaders[queue.partition], "an earlier record failed")
        while queue.batches:
            batch = queue.batches.popleft()
            self._first_failed = min(self._first_failed, batch.delivery.number)
            error = batch.error or batch.doubt
            if error is None:
                error = NotSent(f"not sent, because {reason}")
            elif batch.doubt and not isinstance(error, Indeterminate):
                error = _in_doubt(error)
            _conclude(batch.delivery, batch.indexes, SendOutcome(queue.partition, error=error))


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


def _conclude(delivery: Delivery, indexes: list[int], outcome: SendOutcome) -> None:
    results = delivery.results
    (results.stored if outcome.error is None else results.failed).append((indexes, outcome))
    delivery.open_count -= len(indexes)


class _Batch(msgspec.Struct):
    """Records of one delivery for one partition."""

    delivery: Delivery
    indexes: list[int]
    size_bytes: int
    doubt: ProduceError | None = None
    """The error of an attempt that may have stored the batch."""
    is_part: bool = False
    """Whether it is from a refused batch. The next part may be refused too, so none follows it."""
    error: ProduceError | None = None
    """The error of the latest attempt, unless an earlier batch was the cause."""
    size_refusals: int = 0

    def halves(self) -> list[_Batch]:
        half, sizes = len(self.indexes) // 2, self.delivery.sizes
        return [
            _Batch(self.delivery, part, sum(map(sizes.__getitem__, part)), self.doubt, is_part=True)
            for part in (self.indexes[:half], self.indexes[half:])
        ]


class _Queue(msgspec.Struct):
    """The batches of a partition that have no outcome yet. The first ones may be in flight."""

    partition: int
    batches: deque[_Batch] = msgspec.field(default_factory=deque)
    in_flight: int = 0
    in_flight_max: int = 1
    failure: ProduceError | None = None
    """The error of the first batch, while later ones are still in flight."""
    has_gap: bool = False
    """Whether the batch before those in flight is surely not stored, so that they are refused."""
    stored_s: float = 0.0
    """The loop's time at the latest acknowledgement."""
    interruption: BaseException | None = None
    """The temporary error after which the first batch waits for a retry."""

    @property
    def records_in_flight(self) -> int:
        return sum(len(batch.indexes) for batch in islice(self.batches, self.in_flight))


class _Request(NamedTuple):
    leader: int
    batches: Mapping[int, _Batch]
    """By partition."""
    sent: InFlight[ProduceResponse] | ProduceError
    """An error means that the request could not be sent."""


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
