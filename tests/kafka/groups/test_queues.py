"""A share group and its topics with the configs of a queue."""

import asyncio
from itertools import product
from random import Random

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.groups.test_dead_letters import SWEEP_S, letters, set_configs
from tests.kafka.groups.test_sharing import ACCEPT, RELEASE, A, Member, append, heartbeat
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core.sharing import Incident
from tidings.deployment.standalone import new_memory
from tidings.embedded.opening import running
from tidings.errors import InvalidRequest
from tidings.inputs.queues import MEMBER_LOCKS, Queue, is_queue
from tidings.inputs.topic_configs import RETENTION_GROUPS
from tidings.topics.progress import progress_in
from tidings.topics.share_documents import begin_share_group

QUEUE = Queue("a")
TOPIC = 2
RETENTION_ROUND_S = 301


async def create_queue(broker, topic=None, group=None):
    log = broker.log
    await broker.group_configs.set("a", QUEUE.group_configs | (group or {}))
    await log.create_topic(QUEUE.letter_topic, configs=QUEUE.letter_topic_configs)
    await log.create_topic("a", configs=QUEUE.topic_configs | (topic or {}))
    await begin_share_group(log, "a", log.state.topics["a"])


def worker(broker, name="m"):
    member = Member(broker, name)
    member.group_id = "a"
    return member


@on_virtual_time
async def test_group_exists_before_its_first_member_and_keeps_its_progress():
    async with working_broker(new_memory()) as broker:
        await broker.log.create_topic("a", configs=QUEUE.topic_configs)
        await append(broker, b"deleted", b"0", b"1")
        await broker.log.delete_records(A, 1)
        await create_queue(broker)
        assert is_queue("a", broker.log.state.topics["a"].configs)
        (listed,) = (await call(broker, "list_groups", 5, types_filter=["share"])).groups
        assert (listed.group_id, listed.group_state) == ("a", "Empty")
        assert progress_in(broker.log.state, "a", A)[2:4] == (1, 2)
        assert (await heartbeat(broker, group_id="a")).error_code is ErrorCode.none
        member = worker(broker)
        await member.acquire()
        await member.acknowledge((1, 1, ACCEPT))
        await create_queue(broker)
        assert progress_in(broker.log.state, "a", A)[2:4] == (2, 1)
        assert (await broker.coordinator.describe("a")).document.members


@on_virtual_time
async def test_consumer_group_does_not_become_a_share_group():
    async with working_broker(new_memory()) as broker:
        await broker.log.create_topic("a")
        await broker.log.commit_offsets("a", {A: 0})
        with pytest.raises(InvalidRequest, match="not a share group"):
            await create_queue(broker)


@pytest.mark.parametrize("count", [1, 3])
@on_virtual_time
async def test_each_poll_gets_the_configured_number_of_jobs_from_one_batch(count):
    async with working_broker(new_memory()) as broker:
        await create_queue(broker, group={MEMBER_LOCKS: str(count)})
        await append(broker, *[b"job"] * 120)
        for number in range(3):
            acquired = await worker(broker, f"m{number}").acquire()
            assert acquired == [(number * count, (number + 1) * count - 1, 1)]


@on_virtual_time
async def test_failed_job_is_retried_with_growing_delays_and_gets_a_letter_with_a_copy():
    async with working_broker(new_memory()) as broker:
        await create_queue(broker)
        largest = Random(1).randbytes(2**20 - 100)
        await append(broker, largest)
        member, loop, waits_s = worker(broker), asyncio.get_running_loop(), []
        for count in range(1, 6):
            start_s = loop.time()
            while not (acquired := await member.acquire(max_wait=500)):
                assert loop.time() < start_s + 100
            assert acquired == [(0, 0, count)]
            waits_s.append(round(loop.time() - start_s))
            await member.acknowledge((0, 0, RELEASE))
        assert waits_s == [0, 10, 20, 40, 80]
        assert [letter.value for letter in await letters(broker)] == [largest]


@pytest.mark.parametrize("limit", [{"retention.ms": "1"}, {"retention.bytes": "0"}])
@on_virtual_time
async def test_retention_deletes_only_finished_jobs(limit):
    async with working_broker(new_memory()) as broker:
        await create_queue(broker, limit)
        for _ in range(3):
            await append(broker, b"job")
        member = worker(broker)
        await member.acquire()
        await member.acknowledge((0, 0, ACCEPT))
        await asyncio.sleep(RETENTION_ROUND_S)
        assert broker.log.state.log_start_offset(A) == 1
        await set_configs(broker, {RETENTION_GROUPS: ""}, TOPIC, "a")
        await asyncio.sleep(RETENTION_ROUND_S)
        assert broker.log.state.log_start_offset(A) == 3


@on_virtual_time
async def test_retention_waits_for_a_group_that_has_not_started_also_in_the_library():
    stores = new_memory()
    async with working_broker(stores) as broker:
        await create_queue(broker, {RETENTION_GROUPS: "a,later", "retention.ms": "1"})
        await append(broker, b"job")
        member = worker(broker)
        await member.acquire()
        await member.acknowledge((0, 0, ACCEPT))
        await asyncio.sleep(RETENTION_ROUND_S)
    async with running(stores, broker.clock, Random("library")):
        await asyncio.sleep(RETENTION_ROUND_S)
    async with working_broker(stores) as broker:
        assert broker.log.state.log_start_offset(A) == 0


@on_virtual_time
async def test_configs_of_a_queue_are_refused_beside_a_broker_that_would_ignore_them(monkeypatch):
    async with working_broker(new_memory()) as broker:
        await broker.log.create_topic("a")
        monkeypatch.setattr(type(broker.brokers), "oldest_release", (0, 7))
        config = {"name": RETENTION_GROUPS, "value": "b"}
        topic = {"name": "b", "num_partitions": 1, "replication_factor": 1, "configs": [config]}
        request = {"topics": [{**topic, "assignments": []}], "validate_only": False}
        outcomes = (
            await set_configs(broker, QUEUE.group_configs),
            await set_configs(broker, QUEUE.topic_configs, TOPIC, "a"),
            *(await call(broker, "create_topics", 7, timeout=1000, **request)).topics,
        )
        assert ["upgrade all brokers" in one.error_message for one in outcomes] == [True] * 3


@on_virtual_time
async def test_each_worker_of_a_single_broker_gets_all_partitions():
    async with working_broker(new_memory()) as broker:
        await broker.log.create_topic("a", 4)
        await create_queue(broker)
        sizes = {}
        for group_id, member_id in product(("a", "plain"), "12"):
            await asyncio.sleep(2)
            response = await heartbeat(broker, group_id=group_id, member_id=member_id)
            sizes[group_id] = len(response.assignment.topic_partitions[0].partitions)
        assert sizes == {"a": 4, "plain": 2}


@on_virtual_time
async def test_jobs_that_are_purged_before_the_first_worker_are_counted():
    async with working_broker(new_memory()) as broker:
        await create_queue(broker)
        await append(broker, b"0", b"1", b"2")
        await broker.log.delete_records(A, 2)
        await asyncio.sleep(SWEEP_S)
        assert broker.sharing.incidents.counts[Incident.DELETED] == {"a": 2}
