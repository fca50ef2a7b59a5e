"""The planner orders jobs by urgency, from nothing but its inputs."""

import asyncio

from tests.support.engine.compacted_topic import EAGER_COMPACTION, SETTINGS, Stores, append
from tests.support.engine.single_node import running
from tests.support.virtual_time import on_virtual_time
from tidings.core.steps import run_steps
from tidings.engine.upkeep import jobs
from tidings.engine.upkeep.findings import Findings
from tidings.engine.upkeep.free_space import FreeSpace, Gain
from tidings.engine.upkeep.jobs import Purpose
from tidings.engine.upkeep.planner import Event, Situation, Track, plan, woken_by
from tidings.inputs.topic_configs import TopicDefaults
from tidings.types import TopicPartition

AMPLE = FreeSpace(10_000, 800, is_short=False)
TIGHT = FreeSpace(1000, 800, is_short=False)
SHORT = FreeSpace(700, 800, is_short=True)
NEVER = 10**6


def planned(purpose, state, retention_ms="-1", **fields):
    defaults = TopicDefaults({"retention.ms": retention_ms})
    situation = Situation(0, 0.0, AMPLE, Findings(), SETTINGS, defaults, **fields)
    return list(run_steps(plan(purpose, state, situation)).jobs)


def test_every_purpose_has_one_track():
    purposes = [purpose for track in Track for purpose in track.value]
    assert sorted(purposes, key=list(Purpose).index) == list(Purpose)


def test_changes_wait_for_a_timer_only_while_there_is_space():
    assert not woken_by(Event.GARBAGE_CHANGED, AMPLE)
    assert Purpose.GARBAGE in woken_by(Event.GARBAGE_CHANGED, TIGHT)
    assert not woken_by(Event.CONFIGS_CHANGED, TIGHT)
    for event in Event.CONFIGS_CHANGED, Event.DISK_FILLED, Event.COLLECTION_TIMER:
        assert {Purpose.RETENTION, Purpose.COMPACTION} <= set(woken_by(event, SHORT))


def test_padding_waits_for_a_round_that_collects_nothing():
    assert Purpose.PADDING not in woken_by(Event.GARBAGE_COLLECTED, SHORT)
    assert Purpose.PADDING in woken_by(Event.NOTHING_COLLECTED, AMPLE)


def test_copy_may_use_more_of_the_reserve_the_sooner_it_frees_space():
    assert [SHORT.room_bytes(gain) for gain in Gain] == [600, 300, -100]


@on_virtual_time
async def test_only_topics_with_work_get_jobs_and_the_largest_excess_comes_first():
    configs = {
        "unlimited": {},
        "by-age": {"retention.ms": "1000"},
        "small-excess": {"retention.bytes": "1000"},
        "large-excess": {"retention.bytes": "10"},
        "within": {"retention.bytes": "100000"},
        "compacted": EAGER_COMPACTION,
    }
    log = Stores().log(retention_interval_s=NEVER, compaction_interval_s=NEVER)
    async with running(log):
        for topic, own in configs.items():
            await log.create_topic(topic, configs=own)
            await append(log, (b"key", bytes(2000)), name=TopicPartition(topic, 0))
        await asyncio.sleep(1)
    search, *expiries = planned(Purpose.RETENTION, log.state)
    assert [job.partition.topic for job in expiries] == ["large-excess", "small-excess", "by-age"]
    assert search.partitions == tuple(job.partition for job in expiries)
    assert len(planned(Purpose.RETENTION, log.state, "1000")) == 1 + 5
    assert len(planned(Purpose.RETENTION, log.state, "1000", applies_defaults=False)) == 1 + 3
    compacted = jobs.CompactPartition(TopicPartition("compacted", 0))
    assert planned(Purpose.COMPACTION, log.state) == [compacted]
