"""Copies from sources that are not Apache Kafka, through a proxy that gives their answers."""

import asyncio
import json

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.copied_cluster import (
    DAY_MS,
    ORDERS,
    PRICES,
    Copy,
    Killed,
    append,
    contents,
    source,
    start_offsets,
)
from tests.support.kafka.managed_service import (
    BROKER,
    EVENT_HUBS,
    MSK_SERVERLESS,
    TOPIC,
    listing_only,
    refusing_configs,
    service_of,
    serving,
)
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.client.quotas import change_quota, quotas
from tidings.client.share_offsets import move_share_group
from tidings.errors import InvalidRequest
from tidings.maintenance.kafka_copy.copier import MEMBERS_WAIT_S_MAX
from tidings.maintenance.kafka_copy.schema_writes import SCHEMAS, SchemaWrites

ONE = {b"a": b"1"}


def disconnect_for_brokers(response):
    if response["results"][0]["resource_type"] == BROKER:
        raise ConnectionResetError


@pytest.mark.parametrize(
    "changes",
    [
        MSK_SERVERLESS,
        EVENT_HUBS,
        refusing_configs(BROKER, ErrorCode.cluster_authorization_failed),
        {"describe_configs": disconnect_for_brokers},
    ],
)
@on_virtual_time
async def test_refused_broker_configs_leave_an_unlimited_default_retention(changes):
    copy = Copy()
    async with source() as broker:
        await append(broker, ORDERS, ONE)
        account = await copy.run(broker, lambda: True, cluster=await service_of(broker, changes))
        assert await copy.contents() == await contents(broker)
    assert account.is_complete
    assert sum("Not copied: the default retention" in note for note in account.notes) == 1
    async with working_broker(copy.stores) as new:
        assert new.configs.topic_defaults["retention.ms"] == "-1"


@pytest.mark.parametrize("code", [ErrorCode.invalid_request, ErrorCode.request_timed_out])
@pytest.mark.parametrize(
    ("api", "subject"),
    [
        ("describe_acls", "ACLs"),
        ("describe_client_quotas", "quotas"),
        ("describe_user_scram_credentials", "user names"),
    ],
)
@on_virtual_time
async def test_optional_read_that_fails_is_in_the_account(api, subject, code):
    async with source() as broker:
        cluster = await service_of(broker, {api: lambda body: body.update(error_code=code)})
        account = await Copy().run(broker, lambda: True, cluster=cluster)
    (note,) = [note for note in account.notes if f"Not copied: {subject}," in note]
    assert code.name.upper() in note


@pytest.mark.parametrize("failing", [[0, 1], range(3, 12)])
@on_virtual_time
async def test_optional_read_that_fails_for_a_while_is_still_copied(failing):
    def fail(response):
        if cluster.requests.count("describe_client_quotas") - 1 in failing:
            response.update(error_code=ErrorCode.request_timed_out)

    copy = Copy()
    async with source() as broker:
        old = await service_of(broker, {})
        await change_quota(old, {"user": "ann"}, {"producer_byte_rate": 1000})
        cluster = await service_of(broker, {"describe_client_quotas": fail})
        await copy.run(broker, lambda: True, cluster=cluster)
        async with working_broker(copy.stores) as new:
            assert await quotas(await service_of(new, {})) == await quotas(old) != []


def reporting(name, value):
    """Report a topic config with another value, or with None not at all."""

    def change(response):
        for result in response["results"]:
            result["configs"] = [
                config | {"value": value} if config["name"] == name else config
                for config in result["configs"]
                if value is not None or config["name"] != name
            ]

    return {"describe_configs": change}


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        (serving(describe_configs=None), "retention.ms"),
        (refusing_configs(TOPIC, ErrorCode.invalid_request), "retention.ms"),
        (reporting("retention.ms", None), "retention.ms"),
        (reporting("retention.ms", "infinite"), "retention.ms"),
        (reporting("cleanup.policy", None), "cleanup.policy"),
    ],
)
@on_virtual_time
async def test_unknown_retention_of_a_topic_deletes_nothing(changes, name):
    copy = Copy()
    async with source(retention_check_interval_ms=10**9) as broker:
        await append(broker, ORDERS, ONE, age_ms=30 * DAY_MS)
        account = await copy.run(broker, cluster=await service_of(broker, changes))
    assert name in account.partitions[0].unknown_configs
    assert any(name in line and "delete nothing" in line for line in account.lines())
    async with working_broker(copy.stores, retention_ms=1, retention_check_interval_ms=100) as new:
        await asyncio.sleep(5)
        assert new.log.state.log_start_offset(ORDERS) == 0


@pytest.mark.parametrize("value", [None, "-1"])
@on_virtual_time
async def test_unknown_retention_of_tombstones_keeps_them(value):
    copy = Copy()
    async with source() as broker:
        await copy.run(
            broker, cluster=await service_of(broker, reporting("delete.retention.ms", value))
        )
    async with working_broker(copy.stores) as new:
        assert new.log.config_of(new.log.state.topics[PRICES.topic]).delete_retention_ms > 10**18


@on_virtual_time
async def test_copy_of_a_source_without_a_cleaner_compacts_nothing():
    def disable(response):
        for result in response["results"]:
            if result["resource_type"] == BROKER:
                first = result["configs"][0]
                result["configs"].append(first | {"name": "log.cleaner.enable", "value": "false"})

    copy = Copy()
    async with source() as broker:
        for _ in range(3):
            await append(broker, PRICES, ONE)
        await copy.run(broker, cluster=await service_of(broker, {"describe_configs": disable}))
    async with working_broker(copy.stores, compaction_interval_ms=1000) as new:
        await asyncio.sleep(60)
        assert len((await contents(new))[PRICES.topic][2]) == 3


@pytest.mark.parametrize("is_restarted", [False, True])
@on_virtual_time
async def test_groups_are_copied_after_the_source_has_stopped_listing_them(is_restarted):
    copy, is_running = Copy(), True

    def confirm():
        if is_restarted:
            raise Killed
        return not is_running

    async with source() as broker:
        cluster = await service_of(broker, listing_only(lambda _: is_running))
        await append(broker, ORDERS, {b"a": b"1", b"b": b"2"})
        for group in ("billing", "deleted"):
            await broker.log.commit_offsets(group, {ORDERS: 1, PRICES: 0})
        await move_share_group(cluster, "workers", {ORDERS: 1})
        move = asyncio.ensure_future(copy.run(broker, confirm, cluster=cluster))  # noqa: TID251
        await asyncio.sleep(5)
        is_running = False
        await broker.log.commit_offsets("billing", {ORDERS: 2})
        await broker.log.delete_offsets("billing", [PRICES])
        await broker.log.delete_group("deleted")
        if is_restarted:
            assert isinstance(move.exception(), Killed)
            move = copy.run(broker, lambda: True, cluster=cluster)
        await move
    async with working_broker(copy.stores) as new:
        groups = new.log.state.groups
        assert sorted(groups) == ["billing", "workers"]
        assert {name: c.offset for name, c in groups["billing"].committed.items()} == {ORDERS: 2}
        assert await start_offsets((await service_of(new, {})).first, "workers") == {ORDERS: 1}


@pytest.mark.parametrize(("lag", "start", "repeated"), [(0, 5, 1), (2, 1, 3), (-1, 1, 5)])
@on_virtual_time
async def test_share_group_whose_start_offset_trails_repeats_only_counted_jobs(
    lag, start, repeated
):
    """A job arrives just after the lag was read, so it must not count as finished."""
    copy, is_lag_read = Copy(), asyncio.Event()

    def trail(response):
        response["groups"][0]["topics"][0]["partitions"][0].update(start_offset=1, lag=lag)
        is_lag_read.set()

    async with source() as broker:
        cluster = await service_of(broker, {"describe_share_group_offsets": trail})
        await append(broker, ORDERS, {bytes([number]): b"job" for number in range(5)})
        await move_share_group(cluster, "workers", {ORDERS: 1})
        exchange = cluster.exchange

        async def exchange_after_late_job(frame):
            if is_lag_read.is_set() and broker.log.state.end_offset(ORDERS) == 5:
                await append(broker, ORDERS, ONE)
            return await exchange(frame)

        cluster.exchange = exchange_after_late_job
        account = await copy.run(broker, cluster=cluster)
    assert account.partitions[0].repeated_jobs == {"workers": repeated}
    assert "Share group workers may get up to" in " ".join(account.lines())
    async with working_broker(copy.stores) as new:
        assert await start_offsets((await service_of(new, {})).first, "workers") == {ORDERS: start}


def with_member(is_running):
    """Make the source report a member in each group, by its listing or by its description."""

    def list_as_stable(response):
        for group in response["groups"] * is_running():
            group["group_state"] = "Stable"

    def describe_member(response):
        member = dict.fromkeys(("member_id", "client_id", "client_host"), "m")
        member |= dict.fromkeys(("member_metadata", "member_assignment"), b"")
        for group in response["groups"] * is_running():
            group["members"] = [member | {"group_instance_id": None}]

    return {"list_groups": list_as_stable, "describe_groups": describe_member}


@pytest.mark.parametrize("list_version", [3, 5])
@pytest.mark.parametrize("stops_after_s", [30, 300])
@on_virtual_time
async def test_move_waits_for_members_and_is_incomplete_if_they_stay(list_version, stops_after_s):
    copy, now_s = Copy(), asyncio.get_running_loop().time
    copy.is_strict, stop_s = True, now_s() + stops_after_s
    changes = with_member(lambda: now_s() < stop_s) | serving(list_groups=list_version)
    async with source() as broker:
        await broker.log.commit_offsets("billing", {ORDERS: 0})
        cluster = await service_of(broker, changes)
        async with asyncio.TaskGroup() as tasks:
            move = tasks.create_task(copy.run(broker, lambda: True, cluster=cluster))
            await asyncio.sleep(20)
            await append(broker, ORDERS, ONE)
        assert any("Waiting: the source still lists members of billing" in m for m in copy.messages)
        if stops_after_s > MEMBERS_WAIT_S_MAX:
            assert (move.result().is_complete, copy.is_released) == (False, False)
            assert "members of billing" in move.result().describe_losses()
            await asyncio.sleep(stops_after_s)
            move = copy.run(broker, lambda: True, cluster=cluster)
        assert (await move).is_complete
        assert await copy.contents() == await contents(broker)


@on_virtual_time
async def test_snapshot_is_complete_although_groups_have_members():
    async with source() as broker:
        await broker.log.commit_offsets("billing", {ORDERS: 0})
        account = await Copy().run(
            broker, cluster=await service_of(broker, with_member(lambda: True))
        )
    assert (account.is_complete, account.active_groups) == (True, ["billing"])


@pytest.mark.parametrize(("highest_version", "request_count"), [(7, 450), (8, 3)])
@on_virtual_time
async def test_groups_are_read_in_batches_if_the_source_can(highest_version, request_count):
    async with source() as broker:
        async with asyncio.TaskGroup() as tasks:
            for number in range(450):
                tasks.create_task(broker.log.commit_offsets(str(number), {ORDERS: 0}))
        cluster = await service_of(broker, serving(offset_fetch=highest_version))
        assert (await Copy().run(broker, cluster=cluster)).group_count == 450
    # The snapshot, and the comparison at the end.
    assert cluster.requests.count("offset_fetch") == 2 * request_count


@on_virtual_time
async def test_source_that_cannot_list_all_offsets_of_a_group_is_named():
    async with source() as broker:
        await broker.log.commit_offsets("billing", {ORDERS: 0})
        cluster = await service_of(broker, serving(offset_fetch=1))
        with pytest.raises(InvalidRequest, match="does not support offset_fetch"):
            await Copy().run(broker, cluster=cluster)


@on_virtual_time
async def test_wait_for_a_heartbeat_topic_names_the_option_that_ends_it():
    async def beat():
        while True:
            await append(broker, PRICES, ONE)
            await asyncio.sleep(1)

    copy = Copy()
    async with source() as broker, asyncio.TaskGroup() as tasks:
        heartbeats = tasks.create_task(beat())
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(20):
                await copy.run(broker, lambda: True)
        assert copy.messages[-1].endswith("--exclude-topic prices.")
        assert (await copy.run(broker, lambda: True, excluded=["prices"])).is_complete
        heartbeats.cancel()


def schema_key(seq, node=0):
    key = {"keytype": "SCHEMA", "seq": seq, "node": node, "subject": "s", "version": 1, "magic": 1}
    return json.dumps(key).encode()


@pytest.mark.parametrize(
    ("records", "lost"),
    [
        # Each record is "seq/node", with "!" for a tombstone. "-" is a record without a seq, and
        # "." an offset without a record.
        ("0/0 0/1 2/1", [1]),
        ("0/0 0/1 1/2", [1, 2]),
        ("- 1/0 1/1", [2]),
        ("0/0 0/0! 1/1 3/1", [2]),
        # Mirrors: without compaction's gaps, after other records, with markers, with duplicates.
        ("0/0 5/0 9/0", []),
        ("- - 0/0 1/0 2/0", []),
        ("- - 0/0 1/0 4/0 5/0", []),
        ("0/0 . 1/0 2/0 . 3/0", []),
        ("0/0 - 1/0 2/0", []),
        ("0/0 1/0 0/0 1/0 2/0 3/0", []),
    ],
)
def test_only_writes_that_lost_a_race_at_original_offsets_are_left_out(records, lost):
    writes = SchemaWrites("any")
    for offset, record in enumerate(records.split()):
        if record == "-":
            writes.judge(offset, b'{"keytype":"NOOP","magic":0}', None)
        elif record != ".":
            key = schema_key(*map(int, record.rstrip("!").split("/")))
            writes.judge(offset, key, None if record.endswith("!") else b"{}")
    assert sorted(writes.lost_offsets) == lost


def test_redpanda_itself_ignores_a_write_whose_rival_was_compacted_away():
    writes = SchemaWrites("redpanda.6f1f1e0a")
    writes.judge(1, schema_key(0, 1), b"{}")
    assert writes.lost_offsets == {1}


@pytest.mark.parametrize("batches", [[[0], [1], [2]], [[0, 1, 2]], [[0], [1]], [[0, 1]]])
@on_virtual_time
async def test_lost_schema_write_leaves_a_gap_and_is_in_the_account(batches):
    copy, keys = Copy(), [schema_key(0), schema_key(0, 1), schema_key(2, 1)]
    async with source() as broker:
        await broker.log.create_topic(SCHEMAS.topic)
        for batch in batches:
            await append(broker, SCHEMAS, {keys[offset]: b"{}" for offset in batch})
        await copy.interrupt(broker)
        account = await copy.run(broker, lambda: True)
        starts, ends, records = (await contents(broker))[SCHEMAS.topic]
    assert (await copy.contents())[SCHEMAS.topic] == (starts, ends, [records[0], *records[2:]])
    assert account.partitions[0].lost_schema_writes == [1]
