"""Transaction protocols v1 and v2 (KIP-890), through the request handlers on a real log."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call, request_frame, response_bytes
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.broker import Broker
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression, read_header
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.schema import response_class
from tidings.stores.memory import MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.testing.loop import run
from tidings.topics.transactions.transaction_coordinator import CHECK_INTERVAL_S
from tidings.types import TopicPartition

A = TopicPartition("a", 0)
RETRIABLE = (
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.coordinator_not_available,
    ErrorCode.concurrent_transactions,
    ErrorCode.kafka_storage_error,
)
"""Errors that every client retries."""
TIMEOUT_MS = 60_000
RESPONSE_HEADER_BYTES = 9
"""The length of the size prefix, the correlation id and the tagged field count."""


def with_broker(scenario: Callable[[Broker], Awaitable[None]], **settings: Any) -> None:
    """Run a scenario on a broker with the topics `a` and `b`."""

    async def main() -> None:
        async with single_broker(**settings) as broker:
            await broker.log.create_topic("a")
            await broker.log.create_topic("b")
            async with asyncio.TaskGroup() as tasks:
                upkeep = tasks.create_task(broker.run())
                await scenario(broker)
                upkeep.cancel()

    run(main())


class TransactionalProducer:
    """A producer with the transactional id `t` that speaks transaction protocol v1 or v2."""

    def __init__(self, broker: Broker, *, uses_v2: bool = True) -> None:
        self.broker = broker
        self.uses_v2 = uses_v2
        self.producer = (-1, -1)
        # The next sequence number of each topic.
        self.sequences: dict[str, int] = {}

    async def request(self, module: str, version: int, **values: Any) -> Any:
        producer_id, epoch = self.producer
        identity = {"transactional_id": "t", "producer_id": producer_id, "producer_epoch": epoch}
        return await call(self.broker, module, version, **{**identity, **values})

    async def init(self, version: int = 5, **values: Any) -> ErrorCode:
        fields = {"transaction_timeout": TIMEOUT_MS, **values}
        response = await self.request("init_producer_id", version, **fields)
        if response.error_code is ErrorCode.none:
            self.producer, self.sequences = (response.producer_id, response.producer_epoch), {}
        return response.error_code

    async def add(self, *topics: str, version: int = 3) -> list[ErrorCode]:
        producer_id, epoch = self.producer
        response = await call(
            self.broker,
            "add_partitions_to_txn",
            version,
            v3_and_below_transactional_id="t",
            v3_and_below_producer_id=producer_id,
            v3_and_below_producer_epoch=epoch,
            v3_and_below_topics=[{"name": topic, "partitions": [0]} for topic in topics],
        )
        results = response.results_by_topic_v3_and_below
        return [topic.results_by_partition[0].partition_error_code for topic in results]

    async def produce(self, value: bytes = b"x", topic: str = "a", **changes: Any) -> ErrorCode:
        if not self.uses_v2 and "version" not in changes:
            await self.add(topic)
        record = RecordFields(1, None, value, ())
        stamp = (*self.producer, self.sequences.get(topic, 0))
        data = encode_batch([record], Compression.NONE, stamp, TRANSACTIONAL)
        response = await call(
            self.broker,
            "produce",
            changes.get("version", 12 if self.uses_v2 else 9),
            transactional_id=changes.get("transactional_id", "t"),
            acks=-1,
            timeout=5000,
            topic_data=[{"name": topic, "partition_data": [{"index": 0, "records": data}]}],
        )
        code = response.responses[0].partition_responses[0].error_code
        if code is ErrorCode.none:
            self.sequences[topic] = self.sequences.get(topic, 0) + 1
        return code

    async def produce_error_message(self, values: dict[str, bytes]) -> str:
        """Produce one value per topic, expecting a rejection; return the first error message."""
        stamp = (*self.producer, 1)
        data = {
            topic: encode_batch(
                [RecordFields(1, None, value, ())], Compression.NONE, stamp, TRANSACTIONAL
            )
            for topic, value in values.items()
        }
        response = await call(
            self.broker,
            "produce",
            12,
            transactional_id="t",
            acks=-1,
            timeout=5000,
            topic_data=[
                {"name": topic, "partition_data": [{"index": 0, "records": records}]}
                for topic, records in data.items()
            ],
        )
        message = response.responses[0].partition_responses[0].error_message
        assert isinstance(message, str)
        return message

    async def commit_offset(self, offset: int, version: int = 5, **values: Any) -> ErrorCode:
        partition = {"partition_index": 0, "committed_offset": offset}
        fields = {"group_id": "g", "topics": [{"name": "a", "partitions": [partition]}], **values}
        response = await self.request("txn_offset_commit", version, **fields)
        return response.topics[0].partitions[0].error_code

    async def end(self, *, commit: bool = True, version: int = 0) -> ErrorCode:
        version = version or (5 if self.uses_v2 else 3)
        response = await self.request("end_txn", version, committed=commit)
        if response.error_code is ErrorCode.none and version >= 5:
            self.producer, self.sequences = (response.producer_id, response.producer_epoch), {}
        return response.error_code


async def fetch(broker: Broker, offset: int = 0, *, committed: bool = True, **fields: Any) -> Any:
    partition = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1 << 20}
    values = {
        "replica_id": -1,
        "max_wait": 0,
        "min_bytes": 1,
        "session_epoch": -1,
        "isolation_level": int(committed),
        "topics": [{"topic": "a", "partitions": [partition]}],
        **fields,
    }
    response = await call(broker, "fetch", 12, **values)
    return response.responses[0].partitions[0]


def base_offsets(records: bytes | None) -> list[int]:
    offsets = []
    data = bytes(records or b"")
    while data:
        header = read_header(data)
        offsets.append(header.base_offset)
        data = data[12 + header.length_bytes :]
    return offsets


async def offset_of(broker: Broker, *, stable: bool) -> tuple[ErrorCode, int]:
    groups = [{"group_id": "g", "topics": [{"name": "a", "partition_indexes": [0]}]}]
    response = await call(broker, "offset_fetch", 8, groups=groups, require_stable=stable)
    (partition,) = response.groups[0].topics[0].partitions
    return partition.error_code, partition.committed_offset


@pytest.mark.guarantee(name="atomic-transactions")
@pytest.mark.parametrize("uses_v2", [True, False])
def test_records_and_offsets_become_visible_together_on_commit(uses_v2: bool) -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker, uses_v2=uses_v2)
        assert await client.init() is ErrorCode.none
        assert await client.produce() is ErrorCode.none
        assert await client.produce(topic="b") is ErrorCode.none
        assert await client.commit_offset(7) is ErrorCode.none
        before = await fetch(broker)
        assert (before.high_watermark, before.last_stable_offset) == (1, 0)
        assert not before.records
        assert base_offsets((await fetch(broker, committed=False)).records) == [0]
        assert await offset_of(broker, stable=True) == (ErrorCode.unstable_offset_commit, -1)
        assert await offset_of(broker, stable=False) == (ErrorCode.none, -1)
        assert await client.end() is ErrorCode.none
        after = await fetch(broker)
        assert (after.high_watermark, after.last_stable_offset) == (2, 2)
        assert base_offsets(after.records) == [0, 1]
        assert after.aborted_transactions == ()
        assert await offset_of(broker, stable=True) == (ErrorCode.none, 7)

    with_broker(scenario)


@pytest.mark.parametrize("uses_v2", [True, False])
def test_read_committed_fetch_lists_aborted_transactions(uses_v2: bool) -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker, uses_v2=uses_v2)
        await client.init()
        producer_id, _ = client.producer
        for commit in (False, True, False):
            assert await client.produce() is ErrorCode.none
            assert await client.commit_offset(5) is ErrorCode.none
            assert await client.end(commit=commit) is ErrorCode.none
        partition = await fetch(broker)
        assert base_offsets(partition.records) == [0, 1, 2, 3, 4, 5]
        aborted = [
            (transaction.producer_id, transaction.first_offset)
            for transaction in partition.aborted_transactions
        ]
        assert aborted == [(producer_id, 0), (producer_id, 4)]
        assert (await fetch(broker, committed=False)).aborted_transactions is None
        assert len((await fetch(broker, 2)).aborted_transactions) == 1

    with_broker(scenario)


def test_waiting_read_committed_fetch_returns_on_commit() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init()
        await client.produce()
        async with asyncio.TaskGroup() as tasks:
            waiting = tasks.create_task(fetch(broker, max_wait=30_000))
            await asyncio.sleep(1)
            assert not waiting.done()
            await client.end()
            start_s = asyncio.get_running_loop().time()
            partition = await waiting
        assert base_offsets(partition.records) == [0, 1]
        assert asyncio.get_running_loop().time() - start_s < 1

    with_broker(scenario)


def test_read_committed_list_offsets_ends_at_the_last_stable_offset() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init()
        await client.produce()
        offsets = []
        for isolation_level in (0, 1):
            for timestamp in (-1, 0, -2, -4):
                partition = {"partition_index": 0, "timestamp": timestamp}
                response = await call(
                    broker,
                    "list_offsets",
                    9,
                    replica_id=-1,
                    isolation_level=isolation_level,
                    topics=[{"name": "a", "partitions": [partition]}],
                )
                offsets.append(response.topics[0].partitions[0].offset)
        assert offsets == [1, 0, 0, 0, 0, -1, 0, 0]

    with_broker(scenario)


def test_new_producer_fences_the_old_one_and_aborts_its_transaction() -> None:
    async def scenario(broker: Broker) -> None:
        first, second = TransactionalProducer(broker), TransactionalProducer(broker)
        await first.init()
        await first.produce()
        await first.commit_offset(3)
        assert await second.init() is ErrorCode.none
        assert await first.produce() is ErrorCode.invalid_producer_epoch
        assert await first.commit_offset(4) is ErrorCode.invalid_producer_epoch
        assert await first.end() is ErrorCode.producer_fenced
        assert await first.end(version=1) is ErrorCode.invalid_producer_epoch
        producer_id, epoch = first.producer
        identity = {"producer_id": producer_id, "producer_epoch": epoch}
        assert await first.init(**identity) is ErrorCode.producer_fenced
        assert await first.init(3, **identity) is ErrorCode.invalid_producer_epoch
        assert (await fetch(broker)).last_stable_offset == 2
        assert await offset_of(broker, stable=True) == (ErrorCode.none, -1)

    with_broker(scenario)


def test_duration_filter_measures_from_the_last_transaction_start() -> None:
    async def scenario(broker: Broker) -> None:
        async def listed(duration_ms: int) -> list[str]:
            response = await call(broker, "list_transactions", 1, duration_filter=duration_ms)
            return [item.transaction_state for item in response.transaction_states]

        client = TransactionalProducer(broker)
        await client.init()
        await client.produce()
        await asyncio.sleep(2)
        assert (await listed(1000), await listed(3000)) == (["Ongoing"], [])
        await client.end()
        assert (await listed(1000), await listed(3000)) == (["CompleteCommit"], [])

    with_broker(scenario)


def test_timed_out_transaction_is_aborted_within_the_check_interval() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init(transaction_timeout=300)
        await client.produce()
        await asyncio.sleep(0.6)
        assert (await fetch(broker)).last_stable_offset == 2

    with_broker(scenario, transaction_check_interval_ms=200)


@pytest.mark.guarantee(name="transaction-timeout")
def test_producer_can_continue_after_a_transaction_timeout() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init(transaction_timeout=10_000)
        await client.produce()
        await asyncio.sleep(9)
        assert (await fetch(broker)).last_stable_offset == 0
        await asyncio.sleep(1 + 2 * CHECK_INTERVAL_S)
        assert (await fetch(broker)).last_stable_offset == 2
        for others in ({}, {"b": b"y"}):
            assert "timeout of 10000 ms" in await client.produce_error_message(
                {"a": b"x", **others}
            )
        assert await client.end() is ErrorCode.producer_fenced
        assert await client.end(version=4) is ErrorCode.producer_fenced
        assert await client.end(commit=False) is ErrorCode.none
        assert await client.produce() is ErrorCode.none
        assert await client.end() is ErrorCode.none

    with_broker(scenario)


@pytest.mark.parametrize("ahead_ms", [600_000, -600_000])
def test_transaction_timeout_is_unaffected_by_wall_clock_jumps(
    ahead_ms: int,
) -> None:
    """The jump also models a transaction that began on a broker with a skewed clock."""

    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init(transaction_timeout=10_000)
        await client.produce()
        clock = broker.clock
        assert isinstance(clock, SimClock)
        clock.ahead_ms = ahead_ms
        await asyncio.sleep(9)
        assert (await fetch(broker)).last_stable_offset == 0
        await asyncio.sleep(1 + 2 * CHECK_INTERVAL_S)
        assert (await fetch(broker)).last_stable_offset == 2

    with_broker(scenario)


@pytest.mark.parametrize("expiration_s", [60, 3600])
def test_idle_transactional_id_expires_within_twice_its_time(expiration_s: int) -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init()
        await client.produce()
        await client.end()
        await asyncio.sleep(2 * expiration_s + 10)
        assert await client.produce() is ErrorCode.invalid_producer_id_mapping
        assert await client.end() is ErrorCode.invalid_producer_id_mapping

    with_broker(scenario, transactional_id_expiration_ms=1000 * expiration_s)


def test_end_txn_is_idempotent_and_cannot_be_reversed() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init()
        before = client.producer
        await client.produce()
        assert await client.end() is ErrorCode.none
        after, client.producer = client.producer, before
        assert await client.end(commit=False) is ErrorCode.invalid_txn_state
        assert await client.end() is ErrorCode.none
        assert client.producer == after
        assert await client.end() is ErrorCode.invalid_txn_state

    with_broker(scenario)


@pytest.mark.parametrize(
    ("version", "code"),
    [(10, ErrorCode.invalid_txn_state), (11, ErrorCode.transaction_abortable)],
)
def test_v1_produce_to_a_partition_not_in_the_transaction_is_rejected(
    version: int, code: ErrorCode
) -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker, uses_v2=False)
        await client.init()
        assert await client.produce(version=version) is code

    with_broker(scenario)


def test_repeated_v1_end_txn_writes_nothing_to_the_journal() -> None:
    """In v1 the next transaction has the same epoch, so a stored retry could end it."""

    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker, uses_v2=False)
        await client.init()
        assert await client.produce() is ErrorCode.none
        assert await client.end() is ErrorCode.none
        next_slot = broker.log.state.next_slot
        assert await client.end() is ErrorCode.none
        assert await client.end(commit=False) is ErrorCode.invalid_txn_state
        assert broker.log.state.next_slot == next_slot

    with_broker(scenario)


def test_partitions_are_added_atomically() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker, uses_v2=False)
        await client.init()
        not_attempted = ErrorCode.operation_not_attempted
        unknown = ErrorCode.unknown_topic_or_partition
        assert await client.add("a", "nowhere", "b") == [not_attempted, unknown, not_attempted]
        assert await client.end() is ErrorCode.invalid_txn_state

    with_broker(scenario)


def test_transactional_batch_without_a_transactional_id_is_rejected() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init()
        expected = ErrorCode.transactional_id_authorization_failed
        assert await client.produce(transactional_id=None) is expected

    with_broker(scenario)


@pytest.mark.parametrize("timeout_ms", [0, -1, 900_001])
def test_out_of_range_transaction_timeout_is_rejected(timeout_ms: int) -> None:
    async def scenario(broker: Broker) -> None:
        code = await TransactionalProducer(broker).init(transaction_timeout=timeout_ms)
        assert code is ErrorCode.invalid_transaction_timeout

    with_broker(scenario)


def test_txn_offset_commit_of_an_unknown_member_is_rejected() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init()
        fields = {"generation_id_or_member_epoch": 4, "member_id": "m"}
        assert await client.commit_offset(1, **fields) is ErrorCode.illegal_generation

    with_broker(scenario)


def test_admin_apis_list_describe_and_abort_a_transaction() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init()
        await client.produce()
        producer_id, epoch = client.producer
        listed = await call(
            broker, "list_transactions", 1, state_filters=["Ongoing", "Strange"], duration_filter=-1
        )
        assert [state.transactional_id for state in listed.transaction_states] == ["t"]
        assert listed.unknown_state_filters == ("Strange",)
        fields = {"transactional_ids": ["t", "other", ""]}
        described = await call(broker, "describe_transactions", 0, **fields)
        ongoing, unknown, unnamed = described.transaction_states
        assert unnamed.error_code is ErrorCode.invalid_request
        assert (ongoing.transaction_state, ongoing.topics[0].topic) == ("Ongoing", "a")
        assert unknown.error_code is ErrorCode.transactional_id_not_found
        topics = [{"name": "a", "partition_indexes": [0, 1]}]
        producers = await call(broker, "describe_producers", 0, topics=topics)
        partition, missing = producers.topics[0].partitions
        (producer,) = partition.active_producers
        assert (producer.current_txn_start_offset, producer.coordinator_epoch) == (0, 0)
        assert missing.error_code is ErrorCode.unknown_topic_or_partition
        marker = {
            "producer_id": producer_id,
            "producer_epoch": epoch,
            "transaction_result": False,
            "coordinator_epoch": 0,
            "topics": [{"name": "a", "partition_indexes": [1]}],
        }
        written = await call(broker, "write_txn_markers", 1, markers=[marker])
        (missing,) = written.markers[0].topics[0].partitions
        assert missing.error_code is ErrorCode.unknown_topic_or_partition
        assert (await fetch(broker)).last_stable_offset == 0
        marker["topics"] = [{"name": "a", "partition_indexes": [0, 1]}]
        written = await call(broker, "write_txn_markers", 1, markers=[marker])
        partition, missing = written.markers[0].topics[0].partitions
        assert partition.error_code is ErrorCode.none
        assert missing.error_code is ErrorCode.unknown_topic_or_partition
        assert (await fetch(broker)).last_stable_offset == 2
        producers = await call(broker, "describe_producers", 0, topics=topics)
        (producer,) = producers.topics[0].partitions[0].active_producers
        assert (producer.current_txn_start_offset, producer.coordinator_epoch) == (-1, 0)

    with_broker(scenario)


def test_init_producer_id_clears_the_transaction_start_time() -> None:
    async def scenario(broker: Broker) -> None:
        async def has_started() -> bool:
            """Decode with our own reader, because kio cannot parse a start time of -1."""
            frame = request_frame("describe_transactions", 0, {"transactional_ids": ["t"]})
            cursor = Cursor(await response_bytes(broker, frame))
            cursor.take(RESPONSE_HEADER_BYTES)
            response = reader_of(response_class("describe_transactions", 0))(cursor)
            return response.transaction_states[0].transaction_start_time is not None

        client = TransactionalProducer(broker)
        await client.init()
        assert not await has_started()
        await client.produce()
        await client.end()
        assert await has_started()
        await client.init()
        assert not await has_started()

    with_broker(scenario)


def test_txn_offset_commit_with_an_empty_group_id_is_rejected() -> None:
    async def scenario(broker: Broker) -> None:
        client = TransactionalProducer(broker)
        await client.init()
        assert await client.commit_offset(1, group_id="") is ErrorCode.invalid_group_id

    with_broker(scenario)


def test_list_transactions_filters_by_id_pattern() -> None:
    async def scenario(broker: Broker) -> None:
        for name in ("pay-1", "pay-2", "größe 1"):
            await TransactionalProducer(broker).init(transactional_id=name)

        async def listed(pattern: str | None) -> tuple[ErrorCode, list[str]]:
            filters = {"state_filters": [], "transactional_id_pattern": pattern}
            response = await call(broker, "list_transactions", 2, duration_filter=-1, **filters)
            return response.error_code, [
                state.transactional_id for state in response.transaction_states
            ]

        all_ids = ["pay-1", "pay-2", "größe 1"]
        assert [await listed(pattern) for pattern in (None, "")] == [(ErrorCode.none, all_ids)] * 2
        assert await listed("pay") == (ErrorCode.none, [])
        assert await listed("pay-.*") == (ErrorCode.none, ["pay-1", "pay-2"])
        assert await listed(r".* \d|.*-2") == (ErrorCode.none, ["pay-2", "größe 1"])
        for pattern in ("(", "größe.*"):
            assert await listed(pattern) == (ErrorCode.invalid_regular_expression, [])

    with_broker(scenario)


@on_virtual_time
async def test_transaction_cannot_write_to_a_partition_that_it_did_not_add_before_a_restart():
    order = MemoryOrderStore(is_exclusive=True)
    async with single_broker(order=order) as broker:
        await broker.log.create_topic("a")
        await broker.log.create_topic("b")
        client = TransactionalProducer(broker, uses_v2=False)
        await client.init()
        await client.add("a")
    async with single_broker(order=order, seed="new") as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.transactions.run())
        resumed = TransactionalProducer(broker, uses_v2=False)
        resumed.producer = client.producer
        await asyncio.sleep(CHECK_INTERVAL_S)
        assert await resumed.produce(topic="b", version=9) is ErrorCode.invalid_txn_state
        assert await resumed.produce(topic="a", version=9) is ErrorCode.none
        running.cancel()


def test_api_versions_advertises_transaction_version_2() -> None:
    async def scenario(broker: Broker) -> None:
        fields = {"client_software_name": "tests", "client_software_version": "1"}
        response = await call(broker, "api_versions", 3, **fields)
        features = {
            feature.name: feature.max_version_level for feature in response.finalized_features
        }
        assert features["transaction.version"] == 2
        assert response.finalized_features_epoch >= 0

    with_broker(scenario)
