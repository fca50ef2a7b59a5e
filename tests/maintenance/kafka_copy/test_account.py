"""The account of a copy from Kafka says what the broker will then have, and what it will lack."""

import asyncio
import re
from itertools import count
from pathlib import Path

import msgspec
import pytest
from kio.schema.errors import ErrorCode

from tests import ROOT
from tests.support.kafka.copied_cluster import (
    COMPACTED,
    DAY_MS,
    FETCH,
    ORDERS,
    PRICES,
    Copy,
    append,
    begin,
    end,
    source,
)
from tests.support.kafka.managed_service import service_of, serving
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.client.share_offsets import move_share_group
from tidings.client.visibility import DESCRIBE_CLUSTER
from tidings.maintenance.kafka_copy import account as account_module
from tidings.maintenance.kafka_copy import records, transactions
from tidings.protocol.batches.compression import DECOMPRESSED_BYTES_MAX
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.security.acls import (
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    document,
)
from tidings.types import TopicPartition

ONE = {b"a": b"1"}
TWO = {b"a": b"1", b"b": b"2"}


def of(account, name):
    return next(p for p in account.partitions if (p.topic, p.partition) == name)


def text(account):
    return "\n".join(account.lines())


@pytest.mark.parametrize("failing_fetch", range(7))
@on_virtual_time
async def test_account_counts_records_once_despite_a_retry(failing_fetch, monkeypatch):
    fetches = count()
    monkeypatch.setattr(records, "FETCH_BYTES_MAX", 1)

    async def fail(api_key):
        if api_key == FETCH and next(fetches) == failing_fetch:
            raise ConnectionResetError

    async with source() as broker:
        for is_commit in (True, False):
            transaction = await begin(broker, "shop")
            await append(broker, ORDERS, TWO, transaction=transaction)
            await end(broker, transaction, is_commit=is_commit)
        await append(broker, ORDERS, ONE)
        account = await Copy().run(broker, lambda: True, before=fail, excluded=["prices"])
    orders = of(account, ORDERS)
    assert (orders.start_offset, orders.end_offset, account.is_complete) == (0, 7, True)
    assert (orders.this_run.copied_records, orders.this_run.aborted_records) == (3, 2)
    assert (len(account.partitions), account.excluded_topics) == (2, ["prices"])
    assert "In partition" not in text(account)


@pytest.mark.parametrize(
    ("behind", "acknowledged"), [("nothing", 0), ("aborted", 0), ("committed", 2), ("plain", 2)]
)
@on_virtual_time
async def test_snapshot_is_incomplete_if_it_leaves_acknowledged_records(behind, acknowledged):
    async with source() as broker:
        await append(broker, ORDERS, ONE)
        await append(broker, ORDERS, ONE, transaction=await begin(broker, "stuck"))
        if behind != "nothing":
            other = None if behind == "plain" else await begin(broker, "other")
            await append(broker, ORDERS, TWO, transaction=other)
            if other:
                await end(broker, other, is_commit=behind == "committed")
        await broker.log.commit_offsets("ledger", {ORDERS: 2})
        await asyncio.sleep(300)
        account = await Copy().run(broker)
    orders = of(account, ORDERS)
    assert account.is_complete is (acknowledged == 0)
    assert orders.remainder.acknowledged_records == acknowledged
    assert orders.remainder.uncommitted_records == (3 if behind == "aborted" else 1)
    assert "Group ledger moves back from offset 2 to 1." in text(account)
    described = re.search(
        r"of stuck \(producer \d+\) has been open for 5 min, within", text(account)
    )
    assert bool(described) is bool(acknowledged)
    assert orders.remainder.transaction.abort_command is None


@on_virtual_time
async def test_counting_behind_a_transaction_is_bounded(monkeypatch):
    monkeypatch.setattr(transactions, "COUNTED_BYTES_MAX", 1)
    monkeypatch.setattr(transactions, "FETCH_BYTES_MAX", 1)
    async with source() as broker:
        await append(broker, ORDERS, ONE, transaction=await begin(broker, "stuck"))
        for _ in range(3):
            await append(broker, ORDERS, ONE)
        account = await Copy().run(broker)
    assert account.describe_losses() == "at least 1 acknowledged record behind open transactions"


def _with_state(**fields):
    return {"describe_transactions": lambda body: body["transaction_states"][0].update(fields)}


def _with_offline_coordinator(body):
    partition = {
        "error_code": ErrorCode.leader_not_available,
        "partition_index": 0,
        "leader_id": -1,
    }
    partition |= {"replica_nodes": [], "isr_nodes": [], "offline_replicas": []}
    for topic in body["topics"]:
        if topic["name"] == "__transaction_state":
            topic.update(error_code=ErrorCode.none, partitions=[partition])


FORGOTTEN = {"list_transactions": lambda body: body.update(transaction_states=[])}
HANGING = "kafka-transactions.sh --bootstrap-server old:9092 abort --topic orders --partition 0"


@pytest.mark.parametrize(
    ("changes", "age_s", "command"),
    [
        ({}, 1000, None),
        (_with_state(transaction_timeout=60_000), 50, None),
        (
            _with_state(transaction_timeout=60_000),
            70,
            "tidings transactions abort 'a; b' -b old:9092",
        ),
        (_with_state(transaction_timeout=60_000, transaction_state="PrepareCommit"), 70, None),
        (_with_state(transaction_timeout=60_000, topics=[]), 70, f"{HANGING} --start-offset 0"),
        (FORGOTTEN, 800, None),
        (FORGOTTEN, 1000, f"{HANGING} --start-offset 0"),
        (FORGOTTEN | {"metadata": _with_offline_coordinator}, 1000, None),
        (_with_state(error_code=ErrorCode.coordinator_not_available), 1000, None),
        (serving(list_transactions=None), 1000, None),
    ],
)
@on_virtual_time
async def test_abort_is_offered_only_past_the_timeout(changes, age_s, command):
    async with source() as broker:
        await append(broker, ORDERS, ONE, transaction=await begin(broker, "a; b"))
        await asyncio.sleep(age_s)
        account = await Copy().run(broker, cluster=await service_of(broker, changes))
    transaction = of(account, ORDERS).remainder.transaction
    assert (transaction.abort_command, transaction.age_ms // 10_000) == (command, age_s // 10)
    assert ("discards its records" in text(account)) is (command is not None)


def _acl(resource_type, name, operation, permission=Permission.ALLOW, **fields):
    defaults = {"pattern_type": PatternType.LITERAL, "principal": "User:*", "host": "*"}
    return Acl(resource_type, name, operation=operation, permission=permission, **defaults | fields)


IDS = ResourceType.TRANSACTIONAL_ID
READER = [_acl(kind, "*", Operation.ALL) for kind in (ResourceType.TOPIC, ResourceType.GROUP)]
CLUSTER = _acl(ResourceType.CLUSTER, "kafka-cluster", Operation.ALL)
ALL_IDS = _acl(IDS, "*", Operation.DESCRIBE)
DESCRIBE_ALL_IDS = "Describe on all transactional ids"
HIDDEN_PREFIX = _acl(IDS, "sh", Operation.ALL, Permission.DENY, pattern_type=PatternType.PREFIXED)


@pytest.mark.parametrize(
    ("granted", "allows_without_acl", "missing_right"),
    [
        ([CLUSTER], False, DESCRIBE_ALL_IDS),
        ([CLUSTER, _acl(IDS, "other", Operation.DESCRIBE)], False, DESCRIBE_ALL_IDS),
        ([CLUSTER, ALL_IDS, HIDDEN_PREFIX], False, DESCRIBE_ALL_IDS),
        ([_acl(IDS, "shop", Operation.WRITE, principal="User:shop")], True, DESCRIBE_ALL_IDS),
        ([ALL_IDS, HIDDEN_PREFIX], False, DESCRIBE_CLUSTER),
        ([CLUSTER, ALL_IDS], False, None),
    ],
)
@on_virtual_time
async def test_unlisted_transaction_hangs_only_if_no_id_can_be_hidden(
    granted, allows_without_acl, missing_right
):
    options = {"super_users": ("User:root",), "allow_everyone_if_no_acl_found": allows_without_acl}
    async with source(**options) as broker:
        await broker.log.save_documents(dict(map(document, [*READER, *granted])))
        await append(broker, ORDERS, ONE, transaction=await begin(broker, "shop"))
        await asyncio.sleep(1000)
        service = await service_of(broker, {} if missing_right else FORGOTTEN)
        account = await Copy().run(broker, cluster=service)
    transaction = of(account, ORDERS).remainder.transaction
    assert transaction.missing_right == missing_right
    assert transaction.is_hanging is bool(transaction.abort_command) is (missing_right is None)
    assert (f"this user needs {missing_right}" in text(account)) is (missing_right is not None)
    assert ("open for" in text(account)) is (missing_right is None)


@on_virtual_time
async def test_transaction_that_ends_during_the_account_is_not_called_hanging():
    async def commit(api_key):
        if api_key == 66 and broker.log.state.stable_offset(ORDERS) == 0:
            await end(broker, transaction, is_commit=True)

    async with source() as broker:
        transaction = await begin(broker, "shop")
        broker.clock.ahead_ms = -DAY_MS
        await append(broker, ORDERS, ONE, transaction=transaction)
        broker.clock.ahead_ms = 0
        described = of(await Copy().run(broker, before=commit), ORDERS).remainder.transaction
    assert (described.transactional_id, described.is_hanging) == ("shop", False)
    assert described.abort_command is None


@on_virtual_time
async def test_move_names_the_transaction_that_it_waits_for():
    copy = Copy()
    async with source() as broker, asyncio.TaskGroup() as tasks:
        transaction = await begin(broker, "stuck")
        await append(broker, ORDERS, ONE, transaction=transaction)
        await append(broker, ORDERS, ONE)
        move = tasks.create_task(copy.run(broker, lambda: True))
        await asyncio.sleep(15)
        assert re.search("orders: The transaction of stuck .* open for 1. s", copy.messages[-1])
        await end(broker, transaction, is_commit=True)
    (before,) = copy.operator.accounts
    assert (before.is_final, before.is_complete, move.result().is_complete) == (False, False, True)


@pytest.mark.parametrize("limit", [{"retention.ms": str(DAY_MS)}, {"retention.bytes": "100"}])
@on_virtual_time
async def test_account_predicts_the_first_start_for_records_that_arrive_late(limit):
    copy, names = Copy(), [TopicPartition(f"late-{number:02}", 0) for number in range(12)]
    is_confirmed = False
    async with source(retention_check_interval_ms=10**9) as broker, asyncio.TaskGroup() as tasks:
        move = tasks.create_task(copy.run(broker, lambda: is_confirmed))
        await asyncio.sleep(5)
        for name in names:
            await broker.log.create_topic(name.topic, configs=limit)
            for age_days in (3, 2, 0, 0):
                await append(broker, name, ONE, age_ms=age_days * DAY_MS)
            for offset in (1, 2):
                await broker.log.commit_offsets(f"at-{offset}", {name: offset})
        await move_share_group(await service_of(broker, {}), "workers", {names[0]: 0})
        is_confirmed = True
    account = move.result()
    assert not copy.operator.accounts[0].deletions
    assert (account.is_complete, account.lagging_groups) == (False, {"at-1", "workers"})
    assert of(account, names[0]).unread_by == {"at-1": 1, "workers": 0}
    assert text(account).count("The first start deletes offsets 0 to 1.") == len(names)
    assert text(account).count("Group at-1 has not read offset 1.") == len(names)
    async with working_broker(copy.stores) as new:
        await asyncio.sleep(5)
        for partition in account.partitions:
            name = TopicPartition(partition.topic, partition.partition)
            assert new.log.state.log_start_offset(name) == partition.first_retained_offset


@pytest.mark.parametrize("limit", [{"retention.ms": str(DAY_MS)}, {"retention.bytes": "1"}])
@pytest.mark.parametrize("remedy", ["raise", "catch up", "delete"])
@on_virtual_time
async def test_strict_move_waits_for_a_remedy_for_unread_records(limit, remedy):
    copy = Copy()
    copy.is_strict = True
    async with source(retention_check_interval_ms=10**9) as broker:
        await asyncio.sleep(5)
        await broker.log.alter_topic(ORDERS.topic, limit)
        for age_days in (3, 2, 0):
            await append(broker, ORDERS, ONE, age_ms=age_days * DAY_MS)
        await broker.log.commit_offsets("billing", {ORDERS: 1})
        held = await copy.run(broker, lambda: True)
        assert (held.is_complete, held.is_released, copy.is_released) == (False, False, False)
        assert "billing would lose unread records" in text(copy.operator.accounts[0])
        assert "at the source and run the same command again" in text(held)
        if remedy == "raise":
            await broker.log.alter_topic(ORDERS.topic, dict.fromkeys(limit, "-1"))
        elif remedy == "catch up":
            await broker.log.commit_offsets("billing", {ORDERS: 2})
        else:
            await broker.log.delete_group("billing")
        account = await copy.run(broker, lambda: True)
    assert (account.is_complete, account.is_released) == (True, True)
    async with working_broker(copy.stores) as new:
        await asyncio.sleep(5)
        assert new.log.state.log_start_offset(ORDERS) == (0 if remedy == "raise" else 2)


@on_virtual_time
async def test_unread_records_follow_the_default_retention_of_the_source():
    copy = Copy()
    copy.is_strict = True
    async with source(retention_ms=DAY_MS, retention_check_interval_ms=10**9) as broker:
        await append(broker, ORDERS, TWO, age_ms=2 * DAY_MS)
        for group, offsets in {
            "within a batch": {ORDERS: 1},
            "done": {ORDERS: 2},
            "other partition": {TopicPartition(ORDERS.topic, 1): 0},
            "other topic": {PRICES: 0},
        }.items():
            await broker.log.commit_offsets(group, offsets)
        account = await copy.run(broker)
    assert of(account, ORDERS).unread_by == {"within a batch": 1, "other partition": 0}
    assert (account.is_complete, account.is_released) == (False, True)
    assert "copy again to an empty destination" in text(account)


@on_virtual_time
async def test_group_that_is_only_before_markers_and_aborted_records_loses_nothing():
    async with source(retention_check_interval_ms=10**9) as broker:
        broker.clock.ahead_ms = -30 * DAY_MS
        for is_commit in (True, False):
            transaction = await begin(broker, "shop")
            await append(broker, ORDERS, ONE, transaction=transaction)
            await end(broker, transaction, is_commit=is_commit)
        broker.clock.ahead_ms = 0
        await append(broker, ORDERS, ONE)
        await broker.log.commit_offsets("billing", {ORDERS: 1})
        account = await Copy().run(broker)
    assert (of(account, ORDERS).first_retained_offset, account.is_complete) == (4, True)


TOPICS = ResourceType.TOPIC
PREFIXED = {"pattern_type": PatternType.PREFIXED}
DENIED = Operation.DESCRIBE, Permission.DENY


@pytest.mark.parametrize(
    ("granted", "options", "gap"),
    [
        ([], {"super_users": ("User:ANONYMOUS",)}, None),
        ([_acl(TOPICS, "*", *DENIED)], {"super_users": ("User:ANONYMOUS",)}, None),
        ([], {"allow_everyone_if_no_acl_found": True}, None),
        ([*READER, CLUSTER], {}, None),
        ([*READER, CLUSTER, _acl(TOPICS, "prices", *DENIED, principal="User:other")], {}, None),
        ([*READER, CLUSTER, _acl(TOPICS, "secret.", *DENIED, **PREFIXED)], {}, None),
        ([*READER, CLUSTER, _acl(TOPICS, "__consumer_offsets", *DENIED)], {}, None),
        (READER, {}, "Describe on the cluster"),
        ([CLUSTER, _acl(TOPICS, "orders", Operation.ALL)], {}, "Describe on all topics"),
        ([*READER, CLUSTER, _acl(TOPICS, "prices", *DENIED)], {}, "the topics prices"),
        ([*READER, CLUSTER, _acl(TOPICS, "pr", *DENIED, **PREFIXED)], {}, "the topics pr*"),
        (
            [_acl(TOPICS, "prices", Operation.READ, principal="User:other")],
            {"allow_everyone_if_no_acl_found": True},
            "the topics prices",
        ),
    ],
)
@on_virtual_time
async def test_copy_is_complete_only_if_the_source_shows_that_it_hides_nothing(
    granted, options, gap
):
    async with source(**{"super_users": ("User:root",)} | options) as broker:
        for acl in granted:
            await broker.log.save_documents(dict([document(acl)]))
        account = await Copy().run(broker, excluded=["secret.*"])
        selected = await Copy().run(broker, included=["orders"])
        assert broker.log.state.topics.keys() == {"orders", "prices"}
    assert (account.is_complete, selected.is_complete) == (gap is None, True)
    assert gap in account.visibility_gap if gap else account.visibility_gap is None


@on_virtual_time
async def test_user_who_may_describe_all_topics_notices_each_hidden_group():
    async with source(super_users=("User:root",)) as broker:
        await broker.log.save_documents(dict(map(document, [READER[0], CLUSTER])))
        await broker.log.commit_offsets("billing", {ORDERS: 0})
        account = await Copy().run(broker)
    assert (account.is_complete, account.hidden_groups) == (False, ["billing"])


@pytest.mark.parametrize("changes", [serving(describe_acls=None), serving(metadata=3)])
@on_virtual_time
async def test_source_that_cannot_show_the_permissions_may_hide_topics(changes):
    async with source(super_users=("User:ANONYMOUS",)) as broker:
        account = await Copy().run(broker, cluster=await service_of(broker, changes))
    assert account.describe_losses() == "any topics and groups that ACLs hide"


@on_virtual_time
async def test_operator_who_is_asked_again_can_still_keep_the_records():
    copy, shown = Copy(), []

    def accepts(account):
        shown.append(bool(account.deletions))
        return not account.deletions

    async with source(retention_check_interval_ms=10**9) as broker, asyncio.TaskGroup() as tasks:
        await append(broker, ORDERS, ONE, age_ms=30 * DAY_MS)
        tasks.create_task(copy.run(broker, lambda: len(shown) != 1))
        await asyncio.sleep(0.1)
        copy.operator.accepts = accepts
        await asyncio.sleep(10)
        assert (shown, copy.is_released, len(copy.operator.accounts)) == ([True], False, 2)
        await broker.log.alter_topic(ORDERS.topic, {"retention.ms": "-1"})
        await asyncio.sleep(1)
        shown.append("answered")
    assert len((await copy.contents())["orders"][2]) == 1


@pytest.mark.parametrize("delay_s", [0, 0.05, 0.2])
@on_virtual_time
async def test_estimate_of_the_pause_follows_a_slow_source(delay_s):
    copy, is_confirmed, now_s = Copy(), False, asyncio.get_running_loop().time
    async with source() as broker:
        await broker.log.commit_offsets("billing", {ORDERS: 0})
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(
                copy.run(broker, lambda: is_confirmed, before=lambda _: asyncio.sleep(delay_s))
            )
            await asyncio.sleep(60)
            await append(broker, ORDERS, ONE)
            is_confirmed, stopped_s = True, now_s()
        assert 0.5 < (now_s() - stopped_s) / copy.operator.accounts[0].estimated_pause_s < 1.2


@on_virtual_time
async def test_oversized_batch_is_listed_also_after_an_interruption():
    copy = Copy()
    async with source() as broker:
        await broker.log.alter_topic(PRICES.topic, COMPACTED | {"delete.retention.ms": "1"})
        for pairs in (ONE, {b"large": bytes(DECOMPRESSED_BYTES_MAX)}):
            await append(broker, PRICES, pairs, codec=Compression.ZSTD)
        await copy.interrupt(broker)
        await asyncio.sleep(3)
        account = await copy.run(broker)
    assert of(account, PRICES).oversized_batches == [1]
    assert "Compaction cannot decode 1 batch" in text(account)


@on_virtual_time
async def test_copy_without_the_offsets_of_a_hidden_group_is_incomplete():
    def hide(response):
        for group in response["groups"]:
            if group["group_id"] == "secret":
                group.update(error_code=ErrorCode.group_authorization_failed, topics=[])

    async with source() as broker:
        for group in ("secret", "open"):
            await broker.log.commit_offsets(group, {ORDERS: 0})
        account = await Copy().run(broker, cluster=await service_of(broker, {"offset_fetch": hide}))
    assert (account.is_complete, account.hidden_groups, account.group_count) == (
        False,
        ["secret"],
        1,
    )


def test_reference_describes_every_json_field():
    page = Path(ROOT, "docs/reference/copy-account.md").read_text()
    structs = [
        value
        for value in vars(account_module).values()
        if isinstance(value, type) and issubclass(value, msgspec.Struct)
    ]
    assert len(structs) == 5
    assert [f for s in structs for f in s.__struct_fields__ if f"`{f}`" not in page] == []
