"""The defaults that delete something are stored with the data."""

import asyncio
import inspect
import random
import re
from contextlib import closing
from functools import wraps

import pytest

from tests.support.cluster.started_brokers import Cluster
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker, working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.cells import update_cell
from tidings.deployment.standalone import new_memory
from tidings.deployment.stored_retention import (
    BUILT_IN,
    OFFSETS,
    RETENTION_CELL,
    TOPIC_DEFAULTS,
    StoredRetention,
    decode_retention,
    encode_retention,
)
from tidings.embedded.opening import running
from tidings.engine.upkeep import compactor, due, planner, retention
from tidings.errors import Unavailable
from tidings.inputs.deleting_configs import POLICY, SIZE, TIME
from tidings.inputs.topic_configs import TOPIC_CONFIGS, field_of
from tidings.kafka import retention_defaults
from tidings.kafka.groups import offset_retention
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.brokers.process import new_process_loop
from tidings.types import TopicPartition

LEDGER = TopicPartition("ledger", 0)
DAY_MS = 86_400_000
AGES = [100, 30, 3, 0]
WEEK = {"explicit_fields": frozenset(["retention_ms", "offsets_retention_minutes"])}
FOREVER, DAY = {"retention_ms": -1}, {"retention_ms": DAY_MS}
COMPACT = {"topic_defaults": (("cleanup.policy", "compact"),)}
OFTEN = {"retention_check_interval_ms": 1000}


async def fill(broker, ages=AGES, **configs):
    await broker.log.create_topic(LEDGER.topic, configs=configs)
    for age in ages:
        time_ms = broker.clock.now_ms() - age * DAY_MS
        batch = encode_batch([RecordFields(time_ms, b"%d" % age, b"", ())], Compression.NONE)
        await broker.log.append(LEDGER, batch, max_timestamp_ms=time_ms)


async def ages_left(broker, ages=AGES):
    await asyncio.sleep(15)
    return ages[broker.log.state.log_start_offset(LEDGER) :]


@pytest.mark.parametrize(
    ("before", "after", "left", "option"),
    [
        (FOREVER, {}, AGES, "--retention-ms"),
        ({"retention_ms": 60 * DAY_MS}, {}, [30, 3, 0], "--retention-ms"),
        (DAY, {}, [3, 0], "--retention-ms"),
        ({"retention_bytes": 1}, {}, [3, 0], "--retention-bytes"),
        (COMPACT, {}, AGES, "--topic-defaults cleanup.policy="),
        ({}, {}, [3, 0], ""),
        (FOREVER, WEEK, [3, 0], ""),
        (FOREVER, DAY, [0], ""),
        (DAY, FOREVER, AGES, ""),
    ],
)
@on_virtual_time
async def test_omitted_option_deletes_what_both_values_would(before, after, left, option, caplog):
    stores = new_memory()
    async with working_broker(stores, **before) as broker:
        await fill(broker)
    for _ in range(2):
        caplog.clear()
        async with working_broker(stores, **after, **OFTEN) as broker:
            assert await ages_left(broker) == left
            assert not broker.log.config_of(broker.log.state.topics[LEDGER.topic]).compacts
        assert option in caplog.text if option else not caplog.text


@on_virtual_time
async def test_stored_value_is_described_and_yields_to_dynamic_config():
    stores = new_memory()
    async with working_broker(stores, **FOREVER) as broker:
        await fill(broker)
    async with working_broker(stores, **OFTEN) as broker:
        keys = ["retention.ms", "log.retention.ms"]
        resources = [
            {"resource_type": kind, "resource_name": name, "configuration_keys": keys}
            for kind, name in ((2, LEDGER.topic), (4, str(broker.settings.node_id)))
        ]
        response = await call(broker, "describe_configs", 4, resources=resources)
        assert [result.configs[0].value for result in response.results] == ["-1", "-1"]
        await broker.configs.change(lambda _: {"log.retention.ms": str(DAY_MS)})
        assert await ages_left(broker) == [0]


@pytest.mark.parametrize(("options", "is_kept"), [({}, True), (WEEK, False)])
@pytest.mark.parametrize("is_released", [False, True])
@on_virtual_time
async def test_old_offsets_expire_only_with_an_option(is_released, options, is_kept, monkeypatch):
    monkeypatch.setattr(offset_retention, "CHECK_INTERVAL_S", 1)
    stores = new_memory()
    async with (
        single_broker(order=stores.order, blobs=stores.blobs)
        if is_released
        else working_broker(stores, offsets_retention_minutes=10**6)
    ) as broker:
        broker.clock.ahead_ms = -30 * DAY_MS
        await fill(broker, [])
        await broker.log.commit_offsets("audit", {LEDGER: 0})
        broker.clock.ahead_ms = 0
        await fill(broker, [0])
    async with working_broker(stores, **options) as broker:
        await asyncio.sleep(5)
        assert ("audit" in broker.log.state.groups) is is_kept


@pytest.mark.parametrize("idle_days", [0, 10])
@pytest.mark.parametrize(("options", "left"), [({}, [3, 0]), ({"retention_ms": 1}, [])])
@on_virtual_time
async def test_data_without_stored_values_expires_only_with_an_option(
    idle_days, options, left, caplog
):
    stores = new_memory()
    async with single_broker(order=stores.order, blobs=stores.blobs) as broker:
        broker.clock.ahead_ms = -idle_days * DAY_MS - 60_000
        await fill(broker, [3, 0])
        await broker.log.commit_offsets("audit", {LEDGER: 0})
    for _ in range(2):
        async with working_broker(stores, **options, **OFTEN) as broker:
            assert await ages_left(broker, [3, 0]) == left
            assert "audit" in broker.log.state.groups
    assert ("--retention-ms" in caplog.text) is bool(left)


@on_virtual_time
async def test_topic_configs_apply_to_data_without_stored_values():
    stores = new_memory()
    compacted = TopicPartition("compacted", 0)
    async with single_broker(order=stores.order, blobs=stores.blobs) as broker:
        await fill(broker, **{"retention.ms": str(DAY_MS)})
        await broker.log.create_topic(compacted.topic, configs={"cleanup.policy": "compact"})
    async with working_broker(stores, **OFTEN) as broker:
        assert await ages_left(broker) == [0]
        config = broker.log.config_of(broker.log.state.topics[compacted.topic])
        assert (config.compacts, config.segment_ms) == (True, 7 * DAY_MS)
        assert config.min_compaction_lag_ms == 0


@on_virtual_time
async def test_option_applies_on_a_full_disk_and_is_stored_later(monkeypatch):
    async def refuse(*_):
        raise Unavailable("the disk is full")

    stores = new_memory()
    async with working_broker(stores) as broker:
        await fill(broker)
    monkeypatch.setattr(stores.order, "swap_cell", refuse)
    async with working_broker(stores, retention_ms=60 * DAY_MS, **OFTEN) as broker:
        assert await ages_left(broker) == [30, 3, 0]
        monkeypatch.undo()
        await asyncio.sleep(5)
    async with working_broker(stores, **OFTEN) as broker:
        assert await ages_left(broker) == [30, 3, 0]


@pytest.mark.parametrize(("options", "configs"), [(DAY, {}), (COMPACT, {"retention.ms": "1"})])
@on_virtual_time
async def test_library_deletes_nothing_by_stored_defaults(options, configs):
    stores = new_memory()
    async with working_broker(stores, **options) as broker:
        await fill(broker, **configs)
    async with running(stores, broker.clock, random.Random(2)) as log:
        await asyncio.sleep(30)
        assert len([record async for record in log.read(LEDGER.topic)]) == len(AGES)


def test_every_config_that_retention_or_compaction_reads_has_a_stored_default():
    source = "".join(map(inspect.getsource, (due, retention, compactor, planner)))
    fields = set(re.findall(r"\bconfig\.(\w+)", source)) - {"compacts", "deletes"}
    assert {name.replace(".", "_") for name in TOPIC_DEFAULTS} == fields | {"cleanup_policy"}


@pytest.mark.parametrize(
    "name", sorted(TOPIC_DEFAULTS.keys() - {"retention.ms", "retention.bytes"})
)
@on_virtual_time
async def test_forgotten_topic_default_still_applies(name, caplog):
    stores, config = new_memory(), TOPIC_CONFIGS[name]
    value = config.parse(config.deletes.keeps_all)
    async with working_broker(stores, topic_defaults=((name, value),)) as broker:
        await fill(broker)
    async with working_broker(stores) as broker:
        applied = broker.log.config_of(broker.log.state.topics[LEDGER.topic])
        assert getattr(applied, field_of(config)) == config.value_of(value)
    assert (f"--topic-defaults {name}=" in caplog.text) is (value != config.default)


@pytest.mark.parametrize("successor", ["broker", "library", "explicit"])
@pytest.mark.parametrize(
    ("name", "value", "kept_count"),
    [
        ("delete.retention.ms", 90 * DAY_MS, 1),
        ("min.compaction.lag.ms", 90 * DAY_MS, 2),
        ("min.cleanable.dirty.ratio", 1.0, 2),
        ("segment.ms", 90 * DAY_MS, 2),
    ],
)
@on_virtual_time
async def test_forgotten_compaction_option_removes_no_record(name, value, kept_count, successor):
    stores = new_memory()
    configs = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    configs.pop(name, None)

    async def append(broker, key, content):
        record = RecordFields(broker.clock.now_ms(), key, content, ())
        await broker.log.append(LEDGER, encode_batch([record], Compression.NONE))

    async with working_broker(stores, topic_defaults=((name, str(value)),)) as broker:
        await broker.log.create_topic(LEDGER.topic, configs=configs)
        await append(broker, b"deleted", b"1")
        await append(broker, b"deleted", None)
    options = {"topic_defaults": ((name, BUILT_IN[name]),)} if successor == "explicit" else {}
    # The first compaction gives the tombstone its horizon, and the second may remove it.
    for days in (10, 20):
        if successor == "library":
            broker.clock.ahead_ms = days * DAY_MS
            async with running(stores, broker.clock, random.Random(days)) as log:
                await log.append(LEDGER.topic, bytes(1000), key=b"other")
                await asyncio.sleep(20)
        else:
            async with working_broker(stores, **options) as broker:
                broker.clock.ahead_ms = days * DAY_MS
                await append(broker, b"other", bytes(1000))
                await asyncio.sleep(20)
    async with running(stores, broker.clock, random.Random(0)) as log:
        keys = [record.key async for record in log.read(LEDGER.topic)]
    assert (keys.count(b"deleted") >= kept_count) is (successor != "explicit")


@on_virtual_time
async def test_cell_with_only_the_retention_defaults_gains_the_others(caplog):
    stores = new_memory()
    async with working_broker(stores) as broker:
        await fill(broker)
    values = {name: BUILT_IN[name] for name in (TIME, SIZE, POLICY, OFFSETS)} | {TIME: "-1"}
    await update_cell(
        stores.order, RETENTION_CELL, lambda _: encode_retention(StoredRetention(values))
    )
    async with working_broker(stores, **FOREVER):
        assert (
            decode_retention(await stores.order.read_cell(RETENTION_CELL)).values
            == BUILT_IN | values
        )
    assert not caplog.text


def in_processes(test):
    @wraps(test)
    def run(**fixtures):
        fixtures["monkeypatch"].setattr(retention_defaults, "RESTART_S", 40)
        with closing(new_process_loop()) as loop:
            loop.run_until_complete(test(**fixtures))

    return run


@pytest.mark.parametrize(("options", "left"), [({}, AGES), (DAY, [0])])
@in_processes
async def test_stopped_broker_counts_while_it_may_restart(options, left, monkeypatch, caplog):
    cluster = Cluster(monkeypatch)
    async with cluster.broker("b", options | OFTEN) as other:
        async with cluster.broker("a", FOREVER | OFTEN) as keeper:
            await fill(keeper.broker)
            assert await ages_left(other.broker) == AGES
        assert ("brokers disagree" in caplog.text) is bool(options)
        assert await ages_left(other.broker) == AGES
        await asyncio.sleep(30)
        assert await ages_left(other.broker) == left


@pytest.mark.parametrize("host", ["b", "moved"])
@in_processes
async def test_broker_that_restarts_first_does_not_replace_another(host, monkeypatch):
    cluster = Cluster(monkeypatch)
    async with cluster.broker("a", FOREVER) as keeper, cluster.broker("b", DAY):
        await fill(keeper.broker)
    async with cluster.broker(host, DAY | OFTEN) as first:
        assert first.broker.settings.node_id == keeper.broker.settings.node_id
        assert await ages_left(first.broker) == AGES


@pytest.mark.parametrize("suffix", ["", "-moved"])
@in_processes
async def test_rolling_restart_shortens_retention_with_the_last_broker(suffix, monkeypatch):
    cluster = Cluster(monkeypatch)
    async with cluster.broker("a", FOREVER) as keeper, cluster.broker("b", FOREVER):
        await fill(keeper.broker)
    async with cluster.broker("a" + suffix, DAY | OFTEN) as first:
        async with cluster.broker("b", OFTEN):
            assert await ages_left(first.broker) == AGES
        async with cluster.broker("b" + suffix, DAY | OFTEN):
            assert await ages_left(first.broker) == [0]
