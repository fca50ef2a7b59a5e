"""Requests that Apache Kafka 4.2.0 answers wrongly, and that Kafka has fixed since.

The fixes for added partitions and for late commits are tested with share groups and transactions.
"""

import asyncio
import uuid
from contextlib import asynccontextmanager

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.groups import test_sharing as share
from tests.kafka.handlers import test_consumer_groups as consumer
from tests.kafka.handlers import test_streams_groups as streams
from tests.kafka.handlers.test_transactions import TransactionalProducer, base_offsets, offset_of
from tests.kafka.handlers.test_transactions import fetch as fetch_records
from tests.support.kafka import copied_cluster
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.group_requests import commit, join
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core import transactions
from tidings.core.membership.subscription import write_subscription
from tidings.deployment.standalone import new_memory
from tidings.types import TopicPartition

NONE = ErrorCode.none

GROUP_TYPES = {
    "consumer": (consumer.heartbeat, "g"),
    "share": (share.heartbeat, "q"),
    "streams": (streams.heartbeat, "app"),
}
"""For each type of group: the function that sends a heartbeat, and its group id."""


@asynccontextmanager
async def serving(stores=None, **settings):
    async with working_broker(stores or new_memory(), **settings) as broker:
        for topic in ("a", "t", "lines"):
            await broker.log.create_topic(topic, 2)
        yield broker


async def describe(broker, kind):
    version = 0 if kind == "streams" else 1
    group_ids = [GROUP_TYPES[kind][1]]
    response = await call(broker, f"{kind}_group_describe", version, group_ids=group_ids)
    return response.groups[0]


# Groups -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", GROUP_TYPES)
@on_virtual_time
async def test_member_rejoins_a_full_group_with_epoch_0(kind):
    heartbeat, _ = GROUP_TYPES[kind]
    async with serving(group_size_max=1) as broker:
        first = await heartbeat(broker)
        other = await heartbeat(broker, member_id="other")
        assert other.error_code is ErrorCode.group_max_size_reached
        again = await heartbeat(broker)
        assert (again.error_code, again.member_epoch) == (NONE, first.member_epoch)


@pytest.mark.parametrize("leaves", [True, False])
@pytest.mark.parametrize("kind", GROUP_TYPES)
@on_virtual_time
async def test_empty_group_has_no_pending_assignment(kind, leaves):
    heartbeat, _ = GROUP_TYPES[kind]
    async with serving() as broker:
        first = await heartbeat(broker)
        await (heartbeat(broker, member_epoch=-1) if leaves else asyncio.sleep(100))
        group = await describe(broker, kind)
        assert not group.members
        assert group.assignment_epoch == group.group_epoch > first.member_epoch
        assert (await heartbeat(broker)).member_epoch > group.group_epoch


@pytest.mark.parametrize("is_classic", [True, False])
@on_virtual_time
async def test_static_member_returns_to_a_full_consumer_group(is_classic):
    async with serving(group_size_max=1) as broker:
        await consumer.heartbeat(broker, instance_id="i")
        await consumer.heartbeat(broker, instance_id="i", member_epoch=-2)
        if is_classic:
            protocols = [{"name": "range", "metadata": write_subscription(["t"])}]
            response = await join(broker, group_instance_id="i", protocols=protocols)
        else:
            response = await consumer.heartbeat(broker, instance_id="i", member_id="restarted")
        assert response.error_code is NONE


@on_virtual_time
async def test_member_that_rejoins_with_another_instance_id_frees_the_old_one():
    async with serving() as broker:
        await consumer.heartbeat(broker, instance_id="old")
        epoch = (await consumer.heartbeat(broker, instance_id="new")).member_epoch
        response = await consumer.heartbeat(broker, instance_id="new", member_epoch=epoch)
        assert response.error_code is NONE
        response = await consumer.heartbeat(broker, instance_id="old", member_id="other")
        assert response.error_code is NONE


@on_virtual_time
async def test_malformed_subscription_cannot_join_a_consumer_group():
    async with serving() as broker:
        await consumer.heartbeat(broker)
        protocols = [{"name": "range", "metadata": b"\0"}]
        response = await join(broker, group_instance_id="i", protocols=protocols)
        assert response.error_code is ErrorCode.inconsistent_group_protocol


@on_virtual_time
async def test_change_of_the_preferred_assignor_starts_a_new_epoch():
    async with serving() as broker:
        epoch = (await consumer.heartbeat(broker)).member_epoch
        response = await consumer.heartbeat(broker, member_epoch=epoch, server_assignor="range")
        assert response.member_epoch > epoch
        assert (await describe(broker, "consumer")).assignor_name == "range"


@pytest.mark.parametrize("has_restarted", [True, False])
@on_virtual_time
async def test_commit_with_the_previous_epoch_is_valid_for_a_retained_partition(has_restarted):
    async with serving() as broker:
        sender = {"member_id": "m", "instance_id": "i"}
        epoch = (await consumer.heartbeat(broker, **sender)).member_epoch
        if has_restarted:
            await consumer.heartbeat(broker, **sender, member_epoch=-2)
            sender["member_id"] = "restarted"
            epoch = (await consumer.heartbeat(broker, **sender)).member_epoch
        topics = {"subscribed_topic_names": ["t", "a"]}
        response = await consumer.heartbeat(broker, **sender, member_epoch=epoch, **topics)
        assert response.member_epoch > epoch
        member = {"member_id": sender["member_id"]}
        response = await commit(broker, 9, **member, generation_id_or_member_epoch=epoch)
        assert response.topics[0].partitions[0].error_code is NONE
        producer = TransactionalProducer(broker)
        await producer.init()
        for topic, code in (("t", NONE), ("a", ErrorCode.illegal_generation)):
            offsets = [
                {"name": topic, "partitions": [{"partition_index": 0, "committed_offset": 1}]}
            ]
            fields = {**member, "generation_id_or_member_epoch": epoch}
            assert await producer.commit_offset(1, **fields, topics=offsets) is code


@on_virtual_time
async def test_one_group_config_leaves_the_brokers_other_defaults():
    async with serving(group_consumer_heartbeat_interval_ms=7000) as broker:
        await share.configure(broker, auto_offset_reset="earliest")
        response = await consumer.heartbeat(broker, group_id="q")
        assert response.heartbeat_interval.total_seconds() == 7


@on_virtual_time
async def test_commit_for_the_zero_topic_id_is_refused():
    async with serving() as broker:
        partitions = [{"partition_index": 0, "committed_offset": 1}]
        topics = [{"topic_id": uuid.UUID(int=0), "partitions": partitions}]
        response = await commit(broker, 10, topics=topics)
        assert response.topics[0].partitions[0].error_code is ErrorCode.unknown_topic_id


@on_virtual_time
async def test_recreated_topic_has_only_the_offsets_that_were_committed_for_it():
    async with serving() as broker:
        producer = TransactionalProducer(broker)
        await producer.init()
        await producer.commit_offset(5)
        await broker.log.delete_topic("a")
        await broker.log.create_topic("a")
        assert await producer.end() is NONE
        assert await offset_of(broker, stable=True) == (NONE, -1)
        await broker.log.commit_offsets("g", {TopicPartition("a", 0): 1})
        await asyncio.sleep(3600)
        assert await offset_of(broker, stable=True) == (NONE, 1)


@on_virtual_time
async def test_streams_group_with_earlier_offsets_survives_a_restart():
    stores = new_memory()
    async with serving(stores) as broker:
        await commit(broker, 9, group_id="app")
        epoch = (await streams.heartbeat(broker)).member_epoch
    async with serving(stores) as broker:
        assert (await streams.heartbeat(broker, epoch)).error_code is NONE


@on_virtual_time
async def test_changed_endpoint_of_a_streams_member_is_announced():
    async with serving() as broker:
        first = await streams.heartbeat(broker, user_endpoint={"host": "old", "port": 1})
        response = await streams.heartbeat(
            broker,
            first.member_epoch,
            user_endpoint={"host": "new", "port": 1},
            endpoint_information_epoch=first.endpoint_information_epoch,
        )
        (process,) = response.partitions_by_user_endpoint
        assert process.user_endpoint.host == "new"


# Share groups -----------------------------------------------------------------------------------


@on_virtual_time
async def test_share_group_has_a_lag_as_soon_as_its_offset_is_altered():
    async with serving() as broker:
        await share.append(broker, b"0", b"1", b"2")
        topics = [{"topic_name": "a", "partitions": [{"partition_index": 0, "start_offset": 1}]}]
        await call(broker, "alter_share_group_offsets", 0, group_id="q", topics=topics)
        groups = [{"group_id": "q", "topics": None}]
        response = await call(broker, "describe_share_group_offsets", 1, groups=groups)
        assert response.groups[0].topics[0].partitions[0].lag == 2


@pytest.mark.parametrize("field", ["group_id", "member_id"])
@pytest.mark.parametrize("api", ["share_fetch", "share_acknowledge"])
@on_virtual_time
async def test_share_request_with_a_null_id_is_invalid(api, field):
    async with serving() as broker:
        member = share.Member(broker)
        await member.fetch()
        fetching = {"max_wait": 0, "min_bytes": 1, "max_records": 1, "batch_size": 1}
        fields = fetching | {"forgotten_topics_data": []} if api == "share_fetch" else {}
        response = await member.request(api, **fields, **{field: None})
        assert response.error_code is ErrorCode.invalid_request


@on_virtual_time
async def test_unknown_acknowledgement_type_leaves_the_record_acquired():
    async with serving() as broker:
        member = share.Member(broker)
        await member.fetch()
        await share.append(broker, b"0")
        await member.fetch()
        assert await member.acknowledge((0, 0, [9])) is ErrorCode.invalid_request
        assert await member.acknowledge((0, 0, share.ACCEPT)) is NONE


# Transactions and compaction --------------------------------------------------------------------


@on_virtual_time
async def test_timeout_at_the_last_epoch_gives_a_new_producer_id(monkeypatch):
    monkeypatch.setattr(transactions, "EPOCH_MAX", 0)
    async with serving() as broker:
        producer = TransactionalProducer(broker)
        await producer.init(transaction_timeout=1000)
        old_id, _ = producer.producer
        await producer.produce()
        await asyncio.sleep(5)
        assert await producer.end() is ErrorCode.producer_fenced
        assert await producer.end(commit=False) is NONE
        assert producer.producer[0] != old_id
        assert (await producer.produce(), await producer.end()) == (NONE, NONE)


@on_virtual_time
async def test_retry_of_a_rotated_producer_id_is_recognized_after_a_restart(monkeypatch):
    monkeypatch.setattr(transactions, "EPOCH_MAX", 0)
    stores = new_memory()
    async with serving(stores) as broker:
        producer = TransactionalProducer(broker)
        await producer.init()
        exhausted = producer.producer
        await producer.init()
        assert producer.producer[0] != exhausted[0]
    async with serving(stores) as broker:
        retrying = TransactionalProducer(broker)
        retrying.producer = exhausted
        assert (await retrying.init(), retrying.producer) == (NONE, producer.producer)


@on_virtual_time
async def test_compaction_leaves_no_empty_batches_before_the_end_of_the_log():
    async with serving(compaction_interval_ms=1000) as broker:
        await broker.log.alter_topic("a", copied_cluster.COMPACTED | {"delete.retention.ms": "1"})
        name = TopicPartition("a", 0)
        for records in ({b"gone": b"1"}, {b"gone": None}, {b"kept": b"1"}):
            await copied_cluster.append(broker, name, records)
            await asyncio.sleep(300)
        assert base_offsets((await fetch_records(broker)).records) == [2]
