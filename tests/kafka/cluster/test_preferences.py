"""Assignment of partition leaders to brokers."""

from collections import Counter
from collections.abc import Sequence
from typing import cast

import msgspec
import pytest

from tests.support.kafka.topics_log import TopicsLog
from tidings.core.shared_documents import SharedDocument
from tidings.engine.log import Log
from tidings.kafka.cluster.preferences import PLACES_MAX, Preferences, placed, preferred
from tidings.kafka.known_brokers import Listener
from tidings.kafka.state.assignments import DOCUMENTS
from tidings.types import TopicPartition

OUTSIDE = Listener("host", 1, "outside")


def test_broker_failure_moves_only_its_own_partitions() -> None:
    keys = [f"news-{number}" for number in range(300)]
    before = {key: preferred(key, [1, 2, 3]) for key in keys}
    after = {key: preferred(key, [1, 3]) for key in keys}
    assert all(70 <= count <= 130 for count in Counter(before.values()).values())
    assert all(after[key] == before[key] for key in keys if before[key] != 2)


@pytest.mark.parametrize("count", [1, 4, 6, 30, 100])
@pytest.mark.parametrize("brokers", [1, 3, 7])
def test_partitions_of_each_topic_are_spread_evenly(count: int, brokers: int) -> None:
    node_ids = range(1, brokers + 1)
    first_leaders = Counter[int]()
    for number in range(60):
        leaders = placed(f"topic {number}", count, node_ids)
        loads = [leaders.count(node_id) for node_id in node_ids]
        assert sum(loads) == count
        assert max(loads) - min(loads) <= 1
        first_leaders[leaders[0]] += 1
    # Partition 0 must not always go to the same broker, or small topics would overload it.
    assert set(first_leaders) == set(node_ids)


def test_broker_failure_moves_few_partitions_between_survivors() -> None:
    moved = 0
    for number in range(100):
        before, after = (placed(f"topic {number}", 12, ids) for ids in ([1, 2, 3], [1, 3]))
        assert sorted(after) == [1] * 6 + [3] * 6
        moved += sum(old not in (2, new) for old, new in zip(before, after, strict=True))
    assert moved < 100


def nodes_on(listener: Listener | None) -> Sequence[int]:
    return [1, 2, 3] if listener is None else [2, 3]


def leaders(
    preferences: Preferences, topic: str, count: int, listener: Listener | None = None
) -> list[int]:
    return [preferences.of(TopicPartition(topic, number), listener) for number in range(count)]


def test_leaders_are_spread_once_the_topic_is_known() -> None:
    log = TopicsLog(news=6, large=2 * PLACES_MAX + 10)
    preferences = Preferences(nodes_on)
    hashed = [preferred(TopicPartition("news", number), [1, 2, 3]) for number in range(6)]
    assert leaders(preferences, "news", 6) == hashed
    preferences.follow(cast("Log", log))
    assert Counter(leaders(preferences, "news", 6)) == {1: 2, 2: 2, 3: 2}
    assert Counter(leaders(preferences, "news", 6, OUTSIDE)) == {2: 3, 3: 3}
    # Added partitions are spread evenly too.
    log.state.topics["news"].partition_count = 9
    assert Counter(leaders(preferences, "news", 9)) == {1: 3, 2: 3, 3: 3}
    loads = Counter(leaders(preferences, "large", 2 * PLACES_MAX + 10))
    assert max(loads.values()) - min(loads.values()) < 20


def test_unknown_topic_gets_a_live_broker_as_leader() -> None:
    preferences = Preferences(nodes_on)
    preferences.follow(cast("Log", TopicsLog()))
    assert preferences.of(TopicPartition("new", 0), None) in (1, 2, 3)


def test_assigned_leader_is_used_while_alive() -> None:
    log = TopicsLog(news=3)
    preferences = Preferences(nodes_on)
    preferences.follow(cast("Log", log))
    before = leaders(preferences, "news", 3)
    assignment = msgspec.msgpack.encode({0: [7, 1, 2], 1: [8]})
    name = DOCUMENTS + log.state.topics["news"].topic_id.hex()
    log.state.shared.by_name[name] = SharedDocument(1, assignment)
    assert leaders(preferences, "news", 3) == [1, *before[1:]]
    assert preferences.of(TopicPartition("news", 0), OUTSIDE) == 2


@pytest.mark.parametrize("node_ids", [[1, 2], [1, 2, 3], [2, 3, 5, 7, 11]])
def test_added_partitions_move_no_leader_and_keep_the_balance(node_ids):
    counts, before = [1, 2, 4, 5, 9, 16, 17], []
    for step, count in enumerate(counts):
        leaders = placed("news", count, node_ids, counts[:step])
        assert leaders[: len(before)] == before
        loads = [leaders.count(node_id) for node_id in node_ids]
        assert max(loads) - min(loads) <= 1
        before = leaders
