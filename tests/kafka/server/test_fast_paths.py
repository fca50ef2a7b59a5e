"""Every fast path gives the results of the general handler, under any configs and rights.

Values are generated from the tables of configs, so a new config is covered as soon as it has a row.
"""

import asyncio
import dataclasses
import uuid
from collections import Counter
from contextlib import suppress
from random import Random

import pytest

from tests.kafka.server.test_commit_bursts import commit, frames_of, numbered
from tests.kafka.server.test_produce_rounds import Clients, produce_request
from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import request_frame
from tests.support.kafka.guarded_broker import ADMIN, ALICE, allow, guarded_broker
from tests.support.kafka.produce_requests import BATCHES, interpret_codec, produce_frame
from tests.support.virtual_time import on_virtual_time
from tidings.engine.settings import Settings
from tidings.inputs.config_type import ConfigType, InvalidConfig, Treatment
from tidings.inputs.topic_configs import TOPIC_CONFIGS, TopicConfig
from tidings.kafka.configs.broker_configs import CLUSTER_CONFIGS
from tidings.kafka.configs.group_configs import GROUP_CONFIGS
from tidings.kafka.handlers import fetch_fast_path, offsets, produce_codec
from tidings.kafka.server import produce_rounds
from tidings.kafka.server.request_handler import REQUEST_HANDLER, RequestHandler, answer
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.state import fast_paths
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.security.acls import Operation, ResourceType
from tidings.testing.clock import SimClock

GENERAL_ONLY = RequestHandler(answer, lambda *_: None)
CLOCK = SimClock(lambda: 0.0)
NO_UPKEEP = Settings(retention_interval_s=1e6, compaction_interval_s=1e6)
PARTITIONS = 2
RULES = [config for config in TOPIC_CONFIGS.values() if config.treatment is Treatment.OBEYED]


@pytest.fixture
def taken(monkeypatch):
    """Count the uses of each fast path."""
    counts = Counter()

    def count(owner, name, path, is_used):
        original = getattr(owner, name)

        def counted(*arguments, **keywords):
            result = original(*arguments, **keywords)
            counts[path] += is_used(result, *arguments)
            return result

        monkeypatch.setattr(owner, name, counted)

    count(produce_rounds.ProduceRounds, "join", "produce", lambda result, *_: result)
    count(fetch_fast_path.PendingFetch, "answer", "fetch", lambda result, *_: result is not None)
    count(offsets, "_may_merge", "commit", lambda result, *_: result)
    return counts


def values_of(config):
    """Return valid values of a config, other than its default."""
    candidates = config.choices or ("true", "false", "1", "5", "100", "2000", "1048576", "2h")
    values = []
    for candidate in candidates:
        with suppress(InvalidConfig):
            values.append(config.parse(candidate))
    if config.type is ConfigType.LIST and config.choices:
        values.append(",".join(config.choices))
    return [value for value in values if value != config.default]


def random_configs(rng, configs, count):
    usable = [config for config in configs if values_of(config)]
    return {config.name: rng.choice(values_of(config)) for config in rng.sample(usable, count)}


def random_batch(rng):
    if rng.random() < 0.15:
        return rng.choice(list(BATCHES.values()))
    age_ms = rng.choice([0, 0, 0, 50, -50, 10**7, -(10**7)])
    keys = rng.choice([[b"key"], [b"key", None]])
    records = [
        SampleRecord(CLOCK.now_ms() - age_ms, bytes(rng.choice([1, 30, 300])), rng.choice(keys))
        for _ in range(rng.randint(1, 3))
    ]
    attributes = rng.choice([Compression.NONE] * 4 + list(Compression))
    producer = rng.choice([(-1, -1, -1)] * 3 + [(rng.randrange(2**40), 0, 0), (7, 0, 0)])
    if producer[0] > 0 and rng.random() < 0.2:
        attributes |= TRANSACTIONAL
    return batch_of(records, attributes=attributes, producer=producer)


def random_produce(rng, ids):
    topics = [
        (name, [(rng.choice([0, 1] * 9 + [PARTITIONS]), random_batch(rng))])
        for name in rng.sample(sorted(ids), rng.choice([1, 1, 1, 2]))
    ]
    return produce_frame(
        rng.choice(produce_codec.VERSIONS),
        topics,
        topic_id_of=ids.get,
        acks=rng.choice([-1, 1] * 9 + [2]),
        transactional_id=rng.choice([None] * 9 + ["t"]),
    )


def fetch_request(topic_id, partitions=((0, 0, 2**20),), version=16, **values):
    partitions = [
        {"partition": index, "fetch_offset": offset, "partition_max_bytes": size}
        for index, offset, size in partitions
    ]
    topics = [{"topic_id": uuid.UUID(bytes=topic_id), "partitions": partitions}]
    defaults = {"max_wait": 100, "min_bytes": 1, "max_bytes": 2**20, "session_epoch": -1}
    return request_frame("fetch", version, {**defaults, "topics": topics, **values})


def random_fetch(rng, ids):
    partitions = [
        (index, rng.choice([0, 0, 0, 1, 2, 99]), rng.choice([1, 200, 2**20]))
        for index in rng.sample(range(PARTITIONS), rng.randint(1, PARTITIONS))
    ]
    topic_id = rng.choice(list(ids.values()))
    limits = {"max_bytes": rng.choice([1, 500, 2**20]), "isolation_level": rng.randrange(2)}
    return fetch_request(topic_id, partitions, rng.randint(13, 18), **limits)


def random_commit(rng, ids):
    partition = {
        "partition_index": rng.randrange(PARTITIONS + 1),
        "committed_offset": rng.choice([-1, 0, 1, 2, 10**6]),
        "committed_leader_epoch": rng.choice([-1, 0]),
        "committed_metadata": rng.choice(["", "", "note", "x" * 5000]),
    }
    topics = [{"name": rng.choice(sorted(ids)), "partitions": [partition]}]
    return request_frame("offset_commit", 9, {"group_id": rng.choice("gggh"), "topics": topics})


async def set_up(broker, rng, topics):
    """Create the topics, and random defaults, group configs, rights and quotas."""
    broker.clock = CLOCK
    for name, configs in topics.items():
        await broker.log.create_topic(name, PARTITIONS, configs=configs)
    # Compaction would make the stored bytes depend on timing, and connection limits drop clients.
    dynamic = [
        config
        for config in CLUSTER_CONFIGS.values()
        if config.treatment is Treatment.OBEYED
        and not config.name.startswith(("max.conn", "log.cleaner.backoff"))
    ]
    defaults = random_configs(rng, dynamic, rng.choice([0, 0, 2]))
    await broker.configs.change(lambda _: defaults)
    group_configs = random_configs(rng, GROUP_CONFIGS.values(), rng.choice([0, 0, 1]))
    with suppress(InvalidConfig):
        await broker.group_configs.change("g", lambda _: group_configs)
    grants = [(Operation.WRITE, ResourceType.TRANSACTIONAL_ID, "t")]
    grants += [(Operation.READ, ResourceType.GROUP, group) for group in "gh"]
    for operation in (Operation.READ, Operation.WRITE):
        grants += [(operation, ResourceType.TOPIC, name) for name in topics]
    for grant in grants:
        if rng.random() < 0.8:
            await allow(broker, *grant)


async def outcome(handler, seed, topics):
    """Send a seed's requests; return the responses, and the stored batches and offsets."""
    rng = Random(seed)
    async with guarded_broker(log_settings=NO_UPKEEP) as broker, asyncio.TaskGroup() as tasks:
        await set_up(broker, rng, topics)
        state, clients = broker.log.state, Clients(broker, tasks, handler)
        ids = {name: state.topics[name].topic_id for name in topics}
        responses = []
        for generate, count in [(random_produce, 20), (random_fetch, 5), (random_commit, 10)]:
            for client in (ADMIN, ALICE):
                frames = numbered([generate(rng, ids) for _ in range(count)])
                transport = clients.send(*frames, principal=client.principal)
                # Batches may linger for a quarter of their timeout.
                await asyncio.sleep(2)
                responses += frames_of(transport)
                assert len(frames_of(transport)) == count
        stored = {
            name: [bytes(batch.data) for batch in await broker.log.fetch(name, 0, 2**30)]
            for name in state.partitions
        }
        committed = {
            (group_id, name): (item.offset, item.leader_epoch, item.metadata)
            for group_id, group in state.groups.items()
            for name, item in group.committed.items()
        }
        return responses, stored, committed


@pytest.mark.extended
@pytest.mark.parametrize("rule", RULES, ids=lambda config: config.name)
@on_virtual_time
async def test_fast_paths_match_the_general_handlers(rule, taken, monkeypatch):
    for seed in (f"{rule.name} {number}" for number in range(2)):
        rng = Random(seed)
        values = values_of(rule)
        topics = {"default": {}, "mixed": random_configs(rng, RULES, 3)}
        for number, value in enumerate(rng.sample(values, min(3, len(values)))):
            topics[f"topic-{number}"] = {rule.name: value}
        expected = await outcome(GENERAL_ONLY, seed, topics)
        assert await outcome(REQUEST_HANDLER, seed, topics) == expected, seed
        # The second seed covers installations without the compiled codec.
        interpret_codec(monkeypatch)
    assert taken["produce"], "the requests never took a fast path"


async def paths_taken(broker, taken):
    """Send common requests for the topic `a`, and return the fast paths that they took."""
    taken.clear()
    async with asyncio.TaskGroup() as tasks:
        clients = Clients(broker, tasks, REQUEST_HANDLER)
        fetch = fetch_request(broker.log.state.topics["a"].topic_id)
        frames = [produce_request(), fetch, commit(1), commit(2)]
        transport = clients.send(*frames, principal=ADMIN.principal)
        await asyncio.sleep(1)
    assert len(frames_of(transport)) == len(frames)
    return set(+taken)


ALL_PATHS = {"produce", "fetch", "commit"}


def forget(monkeypatch, name, *lists):
    """Make a config or setting look like one that was added after the fast paths."""
    for attribute in lists:
        monkeypatch.setattr(fast_paths, attribute, getattr(fast_paths, attribute) - {name})


@pytest.mark.parametrize(
    ("unaware", "closed"),
    [("PRODUCE_ROUNDS", "produce"), ("FETCH", "fetch"), ("COMMIT_BURSTS", "commit")],
)
@on_virtual_time
async def test_unhandled_topic_config_closes_a_path_while_set(unaware, closed, taken, monkeypatch):
    forget(monkeypatch, "segment_ms", unaware)
    async with guarded_broker() as broker:
        await broker.log.create_topic("a", 1)
        assert await paths_taken(broker, taken) == ALL_PATHS
        await broker.log.alter_topic("a", {"segment.ms": "5"})
        assert await paths_taken(broker, taken) == ALL_PATHS - {closed}
        await broker.log.alter_topic("a", {"segment.ms": None})
        assert await paths_taken(broker, taken) == ALL_PATHS
        await broker.configs.change(lambda _: {"log.roll.ms": "5"})
        assert await paths_taken(broker, taken) == ALL_PATHS - {closed}


@pytest.mark.parametrize("is_dynamic", [False, True])
@on_virtual_time
async def test_unhandled_broker_setting_closes_all_paths(is_dynamic, taken, monkeypatch):
    forget(monkeypatch, "num_partitions", "SETTINGS")
    async with guarded_broker(num_partitions=1 if is_dynamic else 2) as broker:
        await broker.log.create_topic("a", 1)
        if is_dynamic:
            assert await paths_taken(broker, taken) == ALL_PATHS
            await broker.configs.change(lambda _: {"num.partitions": "2"})
        assert await paths_taken(broker, taken) == set()


@on_virtual_time
async def test_unhandled_group_config_ends_bursts(taken):
    async with guarded_broker() as broker:
        await broker.log.create_topic("a", 1)
        await broker.group_configs.change("g", lambda _: {"share.delivery.count.limit": "3"})
        assert await paths_taken(broker, taken) == ALL_PATHS - {"commit"}


@pytest.mark.parametrize("is_default", [False, True])
@on_virtual_time
async def test_config_that_changes_during_a_wait_closes_the_path(is_default, taken, monkeypatch):
    forget(monkeypatch, "segment_ms", "FETCH")
    async with guarded_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("a", 1)
        clients = Clients(broker, tasks, RequestHandler(answer, REQUEST_HANDLER.begin))
        fetch = fetch_request(broker.log.state.topics["a"].topic_id, max_wait=5000)
        transport = clients.send(fetch, principal=ADMIN.principal)
        if is_default:
            await broker.configs.change(lambda _: {"log.roll.ms": "5"})
        else:
            await broker.log.alter_topic("a", {"segment.ms": "5"})
        clients.send(produce_request(b"news"), principal=ADMIN.principal)
        await asyncio.sleep(1)
        assert b"news" in transport.sent
        assert not taken["fetch"]


def test_lists_name_only_configs_and_settings_that_exist():
    fields = set(TopicConfig.__struct_fields__)
    assert fields >= fast_paths.PRODUCE_ROUNDS | fast_paths.FETCH | fast_paths.COMMIT_BURSTS
    settings = {field.name for field in dataclasses.fields(BrokerSettings)}
    assert settings | CLUSTER_CONFIGS.keys() >= fast_paths.SETTINGS
    assert GROUP_CONFIGS.keys() >= fast_paths.GROUP_CONFIGS_OF_BURSTS
