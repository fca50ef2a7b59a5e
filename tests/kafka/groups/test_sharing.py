"""Share groups, tested through the request handlers on a real log."""

import asyncio
import uuid
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.handlers.test_transactions import TransactionalProducer as Producer
from tests.support.kafka.broker_in_memory import PEER, call
from tests.support.kafka.single_broker import single_broker
from tidings.core.sharing import AcknowledgeType
from tidings.errors import Conflict
from tidings.kafka.broker import Broker
from tidings.kafka.groups.session_keeper import CHECK_INTERVAL_S
from tidings.kafka.groups.share_partitions import SharePartitions
from tidings.kafka.groups.share_upkeep import CLEANUP_INTERVAL_S
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.gaps import rebased
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.protocol.security.principal import Client
from tidings.testing.loop import run
from tidings.topics import share_documents
from tidings.topics.compaction_keys import KeyedBatches
from tidings.topics.share_documents import DOCUMENTS, ShareKey
from tidings.types import TopicPartition

A = TopicPartition("a", 0)
LOCK_S = 30
GROUP = 32


def with_share_group(
    stores: Callable[[], dict[str, Any]] = dict, **configs: str
) -> Callable[[Callable[[Broker], Awaitable[None]]], Callable[[], None]]:
    """Run a test on virtual time with topic `a` and the given configs for share group `q`.

    `stores` returns the keyword arguments for `single_broker`.
    """

    def decorate(test: Callable[[Broker], Awaitable[None]]) -> Callable[[], None]:
        async def main() -> None:
            async with single_broker(**stores()) as broker, asyncio.TaskGroup() as tasks:
                await broker.log.create_topic("a")
                running = tasks.create_task(broker.run())
                group_configs = {"auto_offset_reset": "earliest", **configs}
                await configure(broker, **group_configs)
                await test(broker)
                running.cancel()

        def wrapper() -> None:
            run(main())

        wrapper.__name__, wrapper.__doc__ = test.__name__, test.__doc__
        return wrapper

    return decorate


async def configure(broker: Broker, **configs: str) -> None:
    changes = [
        {"name": f"share.{name.replace('_', '.')}", "config_operation": 0, "value": value}
        for name, value in configs.items()
    ]
    resource = {"resource_type": GROUP, "resource_name": "q", "configs": changes}
    response = await call(
        broker, "incremental_alter_configs", 1, resources=[resource], validate_only=False
    )
    assert response.responses[0].error_code is ErrorCode.none, response.responses[0].error_message


async def append(broker: Broker, *values: bytes) -> None:
    records = [RecordFields(0, None, value, []) for value in values]
    await broker.log.append(A, encode_batch(records, Compression.NONE), record_count=len(values))


class Member:
    """A share consumer that tracks its session epoch like a real client."""

    def __init__(self, broker: Broker, name: str = "m", version: int = 2) -> None:
        self.broker, self.name, self.version = broker, name, version
        self.epoch, self.group_id = 0, "q"
        self.topic_id = broker.log.state.topics["a"].topic_id

    def topics(self, batches: list[tuple[int, int, list[int]]]) -> list[dict[str, Any]]:
        acknowledgements = [
            {"first_offset": first, "last_offset": last, "acknowledge_types": types}
            for first, last, types in batches
        ]
        partition = {"partition_index": 0, "acknowledgement_batches": acknowledgements}
        return [{"topic_id": uuid.UUID(bytes=self.topic_id), "partitions": [partition]}]

    async def request(self, module: str, *acks: tuple[int, int, list[int]], **values: Any) -> Any:
        includes_topics = self.epoch == 0 or acks
        response = await call(
            self.broker,
            module,
            self.version,
            **{
                "group_id": self.group_id,
                "member_id": self.name,
                "share_session_epoch": self.epoch,
                "topics": self.topics(list(acks)) if includes_topics else [],
                **values,
            },
        )
        if response.error_code is ErrorCode.none:
            self.epoch += 1
        return response

    async def fetch(self, *acks: tuple[int, int, list[int]], **values: Any) -> Any:
        """Return the response for the single partition, or None if it is absent."""
        defaults = {"max_wait": 0, "min_bytes": 1, "max_records": 500, "batch_size": 500}
        response = await self.request(
            "share_fetch", *acks, **{**defaults, "forgotten_topics_data": [], **values}
        )
        assert response.error_code is ErrorCode.none
        return response.responses[0].partitions[0] if response.responses else None

    async def acquire(self, *acks: tuple[int, int, list[int]], **values: Any) -> list[Any]:
        """Fetch; return the acquired ranges as (first offset, last offset, delivery count)."""
        partition = await self.fetch(*acks, **values)
        return (
            []
            if partition is None
            else [tuple(acquired) for acquired in acquired_ranges(partition)]
        )

    async def acknowledge(self, *acks: tuple[int, int, list[int]], **values: Any) -> ErrorCode:
        response = await self.request("share_acknowledge", *acks, **values)
        assert response.error_code is ErrorCode.none
        code = response.responses[0].partitions[0].error_code
        assert isinstance(code, ErrorCode)
        return code


def acquired_ranges(partition: Any) -> list[tuple[int, int, int]]:
    return [
        (acquired.first_offset, acquired.last_offset, acquired.delivery_count)
        for acquired in partition.acquired_records
    ]


ACCEPT, RELEASE, REJECT, RENEW = ([int(verdict)] for verdict in list(AcknowledgeType)[1:])


@pytest.mark.parametrize(
    ("min_bytes", "waited_s", "count"), [(1500, 0, 2), (2500, 1, 3), (9000, 5, 3)]
)
def test_fetch_waits_only_while_fewer_than_min_bytes_are_available(
    min_bytes: int, waited_s: float, count: int
) -> None:
    @with_share_group()
    async def test(broker: Broker) -> None:
        for _ in range(2):
            await append(broker, bytes(1000))
        loop = asyncio.get_running_loop()
        start_s = loop.time()
        async with asyncio.TaskGroup() as tasks:
            loop.call_later(1, lambda: waited_s and tasks.create_task(append(broker, bytes(1000))))
            acquired = await Member(broker).acquire(min_bytes=min_bytes, max_wait=5000)
        assert acquired == [(0, count - 1, 1)]
        assert loop.time() - start_s == pytest.approx(waited_s, abs=0.1)

    test()


@with_share_group()
async def test_fetch_does_not_wait_if_its_limit_equals_its_minimum(broker: Broker) -> None:
    for _ in range(5):
        await append(broker, bytes(1000))
    start_s = asyncio.get_running_loop().time()
    assert await Member(broker).acquire(min_bytes=2500, max_bytes=2500, max_wait=5000)
    assert asyncio.get_running_loop().time() - start_s < 0.1


@pytest.mark.parametrize("version", [1, 2])
def test_each_record_is_acquired_by_one_member_at_a_time(version: int) -> None:
    @with_share_group()
    async def test(broker: Broker) -> None:
        await append(broker, b"0", b"1")
        await append(broker, b"2")
        first, second = Member(broker, "m1", version), Member(broker, "m2", version)
        partition = await first.fetch(max_records=1)
        assert acquired_ranges(partition) == [(0, 1, 1)]
        assert [record.fields.value for record in decode_batch(partition.records)] == [b"0", b"1"]
        assert await second.acquire() == [(2, 2, 1)]
        assert await first.acquire() == []
        assert await first.acknowledge((0, 1, ACCEPT)) is ErrorCode.none
        assert await second.acquire((2, 2, RELEASE)) == [(2, 2, 2)]

    test()


@pytest.mark.guarantee(name="accepted-records")
@with_share_group()
async def test_only_unacknowledged_records_are_redelivered_after_a_restart(
    broker: Broker,
) -> None:
    await append(broker, b"0", b"1", b"2")
    member = Member(broker)
    assert await member.acquire() == [(0, 2, 1)]
    assert await member.acknowledge((1, 1, ACCEPT)) is ErrorCode.none
    # Drop the in-memory state, as a restart would.
    for share_partition in broker.sharing.partitions:
        share_partition.give_up()
    assert await Member(broker, "other").acquire() == [(0, 0, 2), (2, 2, 2)]
    assert await member.acknowledge((2, 2, ACCEPT)) is ErrorCode.invalid_record_state


@with_share_group()
async def test_record_with_an_expired_lock_goes_to_a_waiting_member(broker: Broker) -> None:
    await append(broker, b"0")
    first, second = Member(broker, "m1"), Member(broker, "m2")
    loop = asyncio.get_running_loop()
    start_s = loop.time()
    assert await first.acquire() == [(0, 0, 1)]
    assert await second.acquire(max_wait=60_000) == [(0, 0, 2)]
    assert round(loop.time() - start_s) == LOCK_S
    assert await first.acknowledge((0, 0, ACCEPT)) is ErrorCode.invalid_record_state


@with_share_group()
async def test_renew_acknowledgement_extends_the_lock(broker: Broker) -> None:
    await append(broker, b"0")
    member = Member(broker)
    await member.acquire()
    await asyncio.sleep(LOCK_S - 1)
    assert await member.acknowledge((0, 0, RENEW)) is ErrorCode.invalid_request
    assert await member.acknowledge((0, 0, RENEW), is_renew_ack=True) is ErrorCode.none
    await asyncio.sleep(LOCK_S - 1)
    assert await member.acknowledge((0, 0, ACCEPT)) is ErrorCode.none


@with_share_group(delivery_count_limit="2")
async def test_record_is_not_redelivered_beyond_the_delivery_count_limit(broker: Broker) -> None:
    await append(broker, b"0", b"1")
    member = Member(broker)
    assert await member.acquire() == [(0, 1, 1)]
    assert await member.acquire((0, 0, REJECT), (1, 1, RELEASE)) == [(1, 1, 2)]
    assert await member.acquire((1, 1, RELEASE)) == []


@with_share_group()
async def test_waiting_fetch_returns_on_append_and_on_release(broker: Broker) -> None:
    member, other = Member(broker), Member(broker, "other")
    async with asyncio.TaskGroup() as tasks:
        waiting = tasks.create_task(member.acquire(max_wait=60_000))
        await asyncio.sleep(5)
        await append(broker, b"0")
    assert waiting.result() == [(0, 0, 1)]
    async with asyncio.TaskGroup() as tasks:
        waiting = tasks.create_task(other.acquire(max_wait=20_000))
        await asyncio.sleep(5)
        await member.acknowledge((0, 0, RELEASE))
    assert waiting.result() == [(0, 0, 2)]


@with_share_group(auto_offset_reset="latest")
async def test_latest_start_offset_is_persisted_on_first_fetch(broker: Broker) -> None:
    await append(broker, b"0")
    assert await Member(broker).acquire() == []
    await append(broker, b"1")
    for share_partition in broker.sharing.partitions:
        share_partition.give_up()
    assert await Member(broker).acquire() == [(1, 1, 1)]


@with_share_group(auto_offset_reset="by_duration:PT1H")
async def test_by_duration_reset_skips_older_batches(broker: Broker) -> None:
    now_ms = broker.clock.now_ms()
    for hours in (3, 2, 0):
        records = [RecordFields(now_ms - hours * 3_600_000, None, b"x", [])]
        batch = encode_batch(records, Compression.NONE)
        await broker.log.append(A, batch, max_timestamp_ms=records[0].timestamp_ms)
    assert await Member(broker).acquire() == [(2, 2, 1)]


@with_share_group()
async def test_acquired_ranges_follow_the_requested_batch_size(broker: Broker) -> None:
    for _ in range(5):
        await append(broker, b"1", b"2")
    assert await Member(broker).acquire(batch_size=4) == [(0, 3, 1), (4, 7, 1), (8, 9, 1)]


@with_share_group(lambda: {"group_share_max_share_sessions": 1})
async def test_share_session_above_the_broker_limit_is_rejected(broker: Broker) -> None:
    await Member(broker, "first").fetch()
    response = await Member(broker, "second").request("share_fetch", max_wait=0, min_bytes=1)
    assert response.error_code is ErrorCode.share_session_limit_reached
    assert not response.acquisition_lock_timeout


@with_share_group(delivery_count_limit="2")
async def test_batch_is_redelivered_whole_when_only_one_retry_is_allowed(broker: Broker) -> None:
    await append(broker, b"1", b"2", b"3")
    member = Member(broker)
    assert await member.acquire() == [(0, 2, 1)]
    assert await member.acquire((0, 2, RELEASE)) == [(0, 2, 2)]


@with_share_group(auto_offset_reset="latest")
async def test_empty_partition_appears_only_in_the_first_response(broker: Broker) -> None:
    member = Member(broker)
    assert (await member.fetch()).acquired_records == ()
    assert await member.fetch() is None


@with_share_group(auto_offset_reset="by_duration:PT1H")
async def test_by_duration_reset_skips_older_records_within_a_batch(broker: Broker) -> None:
    now_ms = broker.clock.now_ms()
    records = [RecordFields(now_ms - hours * 3_600_000, None, b"x", []) for hours in (3, 2, 0)]
    batch = encode_batch(records, Compression.NONE)
    await broker.log.append(A, batch, record_count=3, max_timestamp_ms=now_ms)
    assert await Member(broker).acquire() == [(2, 2, 1)]


@with_share_group(isolation_level="read_committed")
async def test_read_committed_group_skips_uncommitted_records(broker: Broker) -> None:
    producer = Producer(broker)
    await producer.init()
    await producer.produce(b"aborted")
    member = Member(broker)
    assert await member.acquire() == []
    await producer.end(commit=False)
    await producer.produce(b"committed")
    await producer.end()
    assert await member.acquire() == [(2, 2, 1)]
    assert await member.acquire((2, 2, ACCEPT)) == []


@with_share_group()
async def test_h5_former_leader_cannot_save_share_partition_state(broker: Broker) -> None:
    rules = broker.group_configs.of("q").sharing
    key = ShareKey("q", broker.log.state.topics["a"].topic_id, 0)

    async def first_offset() -> int:
        return 0

    former, leader = (SharePartitions(broker.log, has_rivals=True) for _ in range(2))
    stale = await former.find(key, A, rules, first_offset)
    stale.partition.acquire("m", [(0, 0)], 1, 0, rules, looked_from=0)
    await leader.find(key, A, rules, first_offset)
    with pytest.raises(Conflict):
        await stale.save()
    assert not list(former)
    # The former leader can load the partition again.
    assert await former.find(key, A, rules, first_offset) is not stale


def test_share_state_limit_rejects_only_new_groups(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    @with_share_group()
    async def test(broker: Broker) -> None:
        await append(broker, b"0", b"1")
        member = Member(broker)
        assert await member.acquire(max_records=1, share_acquire_mode=1) == [(0, 0, 1)]
        monkeypatch.setattr(share_documents, "STORED_BYTES_MAX", 1)
        assert await member.acquire((0, 0, ACCEPT)) == [(1, 1, 1)]
        new_member = Member(broker)
        new_member.group_id = "another"
        partition = await new_member.fetch()
        assert (partition.error_code, partition.acquired_records) == (
            ErrorCode.kafka_storage_error,
            (),
        )
        # The heartbeat response gives the reason, and the broker logs it only once.
        response = await heartbeat(broker, group_id="another")
        assert response.error_code is ErrorCode.group_max_size_reached
        assert "storage for share groups is full" in response.error_message
        new_member.epoch = 0
        await new_member.fetch()
        assert caplog.text.count("storage for share groups is full") == 1

    test()


# Sessions ---------------------------------------------------------------------------------------


@with_share_group()
async def test_batch_emptied_by_compaction_is_skipped(broker: Broker) -> None:
    records = [RecordFields(0, b"k", b"v", [])] * 2
    empty = KeyedBatches().empty(encode_batch(records, Compression.NONE))
    await broker.log.append(A, empty, record_count=2)
    assert await Member(broker, "m1").acquire() == []
    await append(broker, b"2")
    assert await Member(broker, "m2").acquire() == [(2, 2, 1)]


@with_share_group()
async def test_forgotten_partition_with_a_final_acknowledgement_returns_no_records(
    broker: Broker,
) -> None:
    """The member would discard such records, yet their delivery count would increase."""
    await append(broker, b"0")
    member = Member(broker)
    assert await member.acquire() == [(0, 0, 1)]
    await append(broker, b"1")
    forgotten = [{"topic_id": uuid.UUID(bytes=member.topic_id), "partitions": [0]}]
    assert await member.acquire((0, 0, ACCEPT), forgotten_topics_data=forgotten) == []
    assert await Member(broker, "other").acquire() == [(1, 1, 1)]


@with_share_group()
async def test_closed_or_expired_session_releases_its_records(broker: Broker) -> None:
    await append(broker, b"0")
    first, second = Member(broker, "m1"), Member(broker, "m2")
    await first.acquire()
    first.epoch = -1
    await first.fetch()
    assert await second.acquire() == [(0, 0, 2)]
    # The second client disappears without closing its session.
    await asyncio.sleep(2 * CHECK_INTERVAL_S + 45)
    assert await Member(broker, "m3").acquire() == [(0, 0, 3)]
    assert await acknowledge_error(second) is ErrorCode.share_session_not_found


@with_share_group()
async def test_disconnect_releases_acquired_records_immediately(broker: Broker) -> None:
    await append(broker, b"0")
    first, second = Member(broker, "m1"), Member(broker, "m2")
    assert await first.acquire() == [(0, 0, 1)]
    loop = asyncio.get_running_loop()
    async with asyncio.TaskGroup() as tasks:
        waiting = tasks.create_task(second.acquire(max_wait=60_000))
        await asyncio.sleep(1)
        broker.sharing.keeper.note_departure(Client("127.0.0.1"))  # another client on the same host
        await asyncio.sleep(1)
        broker.sharing.keeper.note_departure(PEER.client)
    assert waiting.result() == []
    assert loop.time() < LOCK_S
    assert await Member(broker, "m3").acquire() == [(0, 0, 2)]


async def acknowledge_error(member: Member, **values: Any) -> ErrorCode:
    response = await member.request("share_acknowledge", (0, 0, ACCEPT), **values)
    assert isinstance(response.error_code, ErrorCode)
    return response.error_code


@with_share_group()
async def test_request_inconsistent_with_the_share_session_is_rejected(broker: Broker) -> None:
    member = Member(broker)
    assert (
        await acknowledge_error(member, share_session_epoch=1) is ErrorCode.share_session_not_found
    )
    assert await acknowledge_error(member) is ErrorCode.invalid_share_session_epoch
    await member.acquire()
    for epoch in (0, 5):
        code = await acknowledge_error(member, share_session_epoch=epoch)
        assert code is ErrorCode.invalid_share_session_epoch
    for invalid in (
        {"share_session_epoch": 0, "topics": member.topics([(0, 0, ACCEPT)])},
        {"is_renew_ack": True, "max_records": 1},
        {"is_renew_ack": True, "max_records": 0, "max_wait": 1},
    ):
        response = await member.request("share_fetch", **{"forgotten_topics_data": [], **invalid})
        assert response.error_code is ErrorCode.invalid_request


@with_share_group()
async def test_invalid_acknowledgements_leave_records_acquired(broker: Broker) -> None:
    await append(broker, b"0", b"1", b"2")
    member = Member(broker)
    await member.acquire()
    for acks in (
        [(1, 0, ACCEPT)],
        [(0, 2, [1, 1])],
        [(0, 0, [9])],
        [(1, 1, ACCEPT), (0, 0, ACCEPT)],
    ):
        assert await member.acknowledge(*acks) is ErrorCode.invalid_request
    assert await member.acknowledge((2, 3, ACCEPT)) is ErrorCode.invalid_request
    assert await member.acknowledge((0, 0, ACCEPT)) is ErrorCode.none


@with_share_group(renew_acknowledge_enable="false")
async def test_renewal_is_refused_if_the_group_forbids_it(broker: Broker) -> None:
    await append(broker, b"0")
    member = Member(broker)
    await member.acquire()
    code = await member.acknowledge((0, 0, RENEW), is_renew_ack=True)
    assert code is ErrorCode.invalid_record_state


@with_share_group()
async def test_member_id_has_at_most_the_length_of_a_uuid(broker: Broker) -> None:
    for length, code in ((36, ErrorCode.none), (37, ErrorCode.invalid_request)):
        assert (await heartbeat(broker, member_id="m" * length)).error_code is code
        assert (await Member(broker, "m" * length).request("share_fetch")).error_code is code


@with_share_group()
async def test_reopened_session_keeps_acquired_records(broker: Broker) -> None:
    await append(broker, b"0", b"1")
    member = Member(broker)
    assert await member.acquire() == [(0, 1, 1)]
    member.epoch = 0
    assert await member.acquire() == []
    assert await member.acknowledge((0, 1, ACCEPT)) is ErrorCode.none


# Membership and offsets -------------------------------------------------------------------------


async def heartbeat(broker: Broker, **values: Any) -> Any:
    defaults = {"member_id": "m", "member_epoch": 0, "subscribed_topic_names": ["a"]}
    return await call(
        broker,
        "share_group_heartbeat",
        1,
        **{"group_id": "q", "rack_id": None, **defaults, **values},
    )


@with_share_group()
async def test_share_group_members_are_assigned_the_same_partitions(broker: Broker) -> None:
    for name in ("m1", "m2"):
        response = await heartbeat(broker, member_id=name)
        (topic,) = response.assignment.topic_partitions
        assert (response.error_code, topic.partitions) == (ErrorCode.none, (0,))
    (group,) = (await call(broker, "share_group_describe", 1, group_ids=["q"])).groups
    assert (group.group_state, group.assignor_name, len(group.members)) == ("Stable", "simple", 2)
    (topic,) = group.members[0].assignment.topic_partitions
    assert (topic.topic_name, topic.partitions) == ("a", (0,))
    (listed,) = (await call(broker, "list_groups", 5, types_filter=["share"])).groups
    assert (listed.group_id, listed.protocol_type) == ("q", "share")
    response = await heartbeat(broker, member_id="m1", member_epoch=-1, subscribed_topic_names=None)
    assert response.error_code is ErrorCode.none


@with_share_group()
async def test_heartbeat_with_wrong_group_type_or_empty_subscription_is_rejected(
    broker: Broker,
) -> None:
    await heartbeat(broker)
    response = await call(
        broker,
        "consumer_group_heartbeat",
        1,
        group_id="q",
        member_id="c",
        member_epoch=0,
        rebalance_timeout=1_000,
        subscribed_topic_names=["a"],
        topic_partitions=[],
    )
    assert response.error_code is ErrorCode.group_id_not_found
    await broker.log.commit_offsets("classic", {A: 0})
    assert (await heartbeat(broker, group_id="classic")).error_code is ErrorCode.group_id_not_found
    invalid = await heartbeat(broker, subscribed_topic_names=[])
    assert (invalid.error_code, "SubscribedTopicNames" in invalid.error_message) == (
        ErrorCode.invalid_request,
        True,
    )


@with_share_group()
async def test_share_group_offsets_can_be_described_altered_and_deleted(broker: Broker) -> None:
    await append(broker, b"0", b"1", b"2")
    await heartbeat(broker)
    member = Member(broker)
    await member.acquire()
    await member.acknowledge((0, 0, ACCEPT), (2, 2, ACCEPT))

    async def offsets() -> list[tuple[int, int]]:
        groups = [{"group_id": "q", "topics": None}]
        response = await call(broker, "describe_share_group_offsets", 1, groups=groups)
        (group,) = response.groups
        return [
            (partition.start_offset, partition.lag)
            for topic in group.topics
            for partition in topic.partitions
        ]

    assert await offsets() == [(1, 1)]
    partition = {"partition_index": 0, "start_offset": 2}
    topics = [{"topic_name": "a", "partitions": [partition]}]
    alter_request = {"group_id": "q", "topics": topics}
    rejected = await call(broker, "alter_share_group_offsets", 0, **alter_request)
    assert rejected.error_code is ErrorCode.non_empty_group
    await heartbeat(broker, member_epoch=-1, subscribed_topic_names=None)
    response = await call(broker, "alter_share_group_offsets", 0, **alter_request)
    assert response.responses[0].partitions[0].error_code is ErrorCode.none
    assert await offsets() == [(2, 1)]
    assert await Member(broker, "later").acquire() == [(2, 2, 1)]
    delete_request = {"group_id": "q", "topics": [{"topic_name": "a"}]}
    response = await call(broker, "delete_share_group_offsets", 0, **delete_request)
    assert response.responses[0].error_code is ErrorCode.none
    assert await offsets() == []


@with_share_group()
async def test_describing_offsets_of_a_missing_group_is_not_an_error(broker: Broker) -> None:
    """Tools rely on this Kafka behavior to check whether a group has consumed a topic."""
    topics = [{"topic_name": "a", "partitions": [0, 7]}, {"topic_name": "no", "partitions": [0]}]
    for group_id in ("nobody", ""):
        groups = [{"group_id": group_id, "topics": topics}]
        (group,) = (await call(broker, "describe_share_group_offsets", 1, groups=groups)).groups
        assert group.error_code is ErrorCode.none
        partitions = [partition for topic in group.topics for partition in topic.partitions]
        assert [
            (partition.error_code, partition.start_offset, partition.lag)
            for partition in partitions
        ] == [(ErrorCode.none, -1, -1)] * 3
    for module in ("alter_share_group_offsets", "delete_share_group_offsets"):
        response = await call(broker, module, 0, group_id="", topics=[])
        assert response.error_code is ErrorCode.invalid_group_id


@with_share_group(auto_offset_reset="latest")
async def test_start_offsets_can_be_set_before_a_share_group_has_members(
    broker: Broker,
) -> None:
    await append(broker, b"0", b"1", b"2")
    partition = {"partition_index": 0, "start_offset": 1}
    request: dict[str, Any] = {"group_id": "q"}
    request["topics"] = [{"topic_name": "a", "partitions": [partition]}]
    response = await call(broker, "alter_share_group_offsets", 0, **request)
    assert response.responses[0].partitions[0].error_code is ErrorCode.none
    (listed,) = (await call(broker, "list_groups", 5, types_filter=["share"])).groups
    assert (listed.group_id, listed.group_state) == ("q", "Empty")
    assert (await heartbeat(broker)).error_code is ErrorCode.none
    assert await Member(broker).acquire() == [(1, 2, 1)]
    await broker.log.commit_offsets("classic", {A: 0})
    response = await call(
        broker, "alter_share_group_offsets", 0, **{**request, "group_id": "classic"}
    )
    assert response.error_code is ErrorCode.group_id_not_found


@with_share_group()
async def test_share_group_rejects_offset_commit_and_offset_delete(broker: Broker) -> None:
    async def codes() -> list[ErrorCode]:
        partition = {"partition_index": 0, "committed_offset": 1, "committed_metadata": ""}
        topics = [{"name": "a", "partitions": [partition]}]
        committed = await call(broker, "offset_commit", 9, group_id="q", topics=topics)
        topics = [{"name": "a", "partitions": [{"partition_index": 0}]}]
        deleted = await call(broker, "offset_delete", 0, group_id="q", topics=topics)
        return [committed.topics[0].partitions[0].error_code, deleted.error_code]

    await heartbeat(broker)
    assert await codes() == [ErrorCode.group_id_not_found] * 2
    await heartbeat(broker, member_epoch=-1, subscribed_topic_names=None)
    assert await codes() == [ErrorCode.group_id_not_found] * 2


@with_share_group()
async def test_group_or_topic_deletion_removes_share_partition_state(broker: Broker) -> None:
    def stored_count() -> int:
        return sum(name.startswith(DOCUMENTS) for name in broker.log.state.shared.by_name)

    await heartbeat(broker)
    await heartbeat(broker, member_epoch=-1, subscribed_topic_names=None)
    await Member(broker).acquire()
    assert stored_count() == 1
    await call(broker, "delete_groups", 2, groups_names=["q"])
    assert stored_count() == 0
    await Member(broker).acquire()
    await broker.log.delete_topic("a")
    await asyncio.sleep(CLEANUP_INTERVAL_S)
    assert stored_count() == 0


@with_share_group()
async def test_gaps_within_batches_are_skipped_in_one_fetch(broker: Broker) -> None:
    gap, records = 2_000_000, [RecordFields(0, None, b"job", [])] * 4
    await append(broker, b"first")
    sparse = rebased(encode_batch(records, Compression.GZIP), gap, omitted_deltas=[1])
    await broker.log.append(A, sparse, record_count=gap + 4)
    await append(broker, b"last")
    member = Member(broker)
    ranges = [(0, 0), (gap + 1, gap + 1), (gap + 3, gap + 5)]
    partition = await member.fetch()
    assert acquired_ranges(partition) == [(*span, 1) for span in ranges]
    assert len(list(batches_of(bytes(partition.records)))) == 3
    released = [(*span, RELEASE if span == ranges[2] else ACCEPT) for span in ranges]
    assert await member.acquire(*released) == [(gap + 3, gap + 5, 2)]


@with_share_group()
async def test_each_member_reads_the_partitions_in_turn(broker: Broker) -> None:
    await broker.log.create_topic("b", 2)
    batch = encode_batch([RecordFields(0, None, b"job", [])], Compression.NONE)
    for number in [0, 1] * 8:
        await broker.log.append(TopicPartition("b", number), batch)
    partitions = [{"partition_index": n, "acknowledgement_batches": []} for n in (0, 1)]
    topic_id = uuid.UUID(bytes=broker.log.state.topics["b"].topic_id)
    limits = {"max_wait": 0, "min_bytes": 1, "max_records": 1, "batch_size": 1}
    served = {Member(broker, name): [] for name in "mn"}
    for member in [*served] * 4:
        response = await member.request(
            "share_fetch",
            topics=[{"topic_id": topic_id, "partitions": partitions}],
            forgotten_topics_data=[],
            **limits,
        )
        results = response.responses[0].partitions
        served[member] += [result.partition_index for result in results if result.acquired_records]
        await member.request("share_acknowledge")
    assert [*served.values()] == [[0, 1, 0, 1]] * 2
