import uuid
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import CLUSTER_ID, broker_on, call
from tests.support.kafka.topics_log import TopicsLog
from tidings.errors import Indeterminate
from tidings.kafka.apis import API_OF_KEY
from tidings.testing.loop import run

VERSIONS = range(API_OF_KEY[3].lowest, API_OF_KEY[3].highest + 1)
OPERATIONS_OMITTED = -(2**31)


def metadata(
    log: TopicsLog, version: int, *, settings: dict[str, Any] | None = None, **fields: Any
) -> Any:
    return run(call(broker_on(log, **(settings or {})), "metadata", version, **fields))


def named(*names: str) -> list[dict[str, Any]]:
    return [{"name": name} for name in names]


@pytest.mark.parametrize("version", VERSIONS)
def test_this_broker_leads_all_partitions_in_every_version(version: int) -> None:
    response = metadata(TopicsLog(a=2), version, topics=named("a"))
    (broker,) = response.brokers
    assert (broker.node_id, broker.host, broker.port) == (1, "broker.test", 9092)
    (topic,) = response.topics
    assert (topic.error_code, topic.name) == (ErrorCode.none, "a")
    assert [partition.partition_index for partition in topic.partitions] == [0, 1]
    for partition in topic.partitions:
        assert partition.error_code == ErrorCode.none
        assert partition.leader_id == 1
        assert partition.replica_nodes == partition.isr_nodes == (1,)
    if version >= 1:
        assert response.controller_id == 1
    if version >= 2:
        assert response.cluster_id == CLUSTER_ID
    if version >= 7:
        assert topic.partitions[0].leader_epoch == 0
    if version >= 10:
        assert topic.topic_id == uuid.UUID(int=1)


@pytest.mark.parametrize(("version", "topics"), [(0, []), (1, None), (12, None)])
def test_metadata_of_all_topics_is_sorted_by_name(version: int, topics: Any) -> None:
    response = metadata(TopicsLog(b=1, a=1), version, topics=topics)
    assert [topic.name for topic in response.topics] == ["a", "b"]


def test_empty_topic_list_returns_no_topics() -> None:
    assert metadata(TopicsLog(a=1), 12, topics=[]).topics == ()


def test_metadata_request_catches_up_with_the_journal() -> None:
    log = TopicsLog()
    metadata(log, 12, topics=None)
    assert log.barriers == 1


def test_metadata_auto_creates_a_missing_topic() -> None:
    log = TopicsLog()
    response = metadata(log, 12, topics=named("new"), settings={"num_partitions": 3})
    (topic,) = response.topics
    assert topic.error_code == ErrorCode.none
    assert len(topic.partitions) == 3
    assert list(log.state.topics) == ["new"]


def test_repeated_missing_topic_is_returned_once() -> None:
    assert len(metadata(TopicsLog(), 12, topics=named("new", "new")).topics) == 1


@pytest.mark.parametrize(
    ("version", "allowed", "settings"),
    [(12, False, {}), (12, True, {"auto_create_topics": False})],
)
def test_missing_topic_is_an_error_without_auto_creation(
    version: int, allowed: bool, settings: dict[str, Any]
) -> None:
    log = TopicsLog()
    response = metadata(
        log, version, topics=named("new"), allow_auto_topic_creation=allowed, settings=settings
    )
    assert [topic.error_code for topic in response.topics] == [ErrorCode.unknown_topic_or_partition]
    assert log.state.topics == {}


@pytest.mark.parametrize("name", ["", ".", "..", "a b", "a" * 250, "é"])
def test_invalid_topic_name_is_not_auto_created(name: str) -> None:
    log = TopicsLog()
    response = metadata(log, 12, topics=named(name))
    assert [topic.error_code for topic in response.topics] == [ErrorCode.invalid_topic_exception]
    assert log.state.topics == {}


def test_auto_creation_with_unknown_outcome_returns_a_timeout() -> None:
    log = TopicsLog()
    log.error = Indeterminate("no answer")
    response = metadata(log, 12, topics=named("new", "b"))
    assert [topic.error_code for topic in response.topics] == [ErrorCode.request_timed_out] * 2


@pytest.mark.parametrize("name", [None, ""])
def test_metadata_looks_up_a_topic_by_id(name: str | None) -> None:
    response = metadata(
        TopicsLog(a=1, b=2), 12, topics=[{"topic_id": uuid.UUID(int=2), "name": name}]
    )
    assert [(topic.name, len(topic.partitions)) for topic in response.topics] == [("b", 2)]


@pytest.mark.parametrize("version", [10, 12])
def test_metadata_reports_an_unknown_topic_id(version: int) -> None:
    response = metadata(TopicsLog(), version, topics=[{"topic_id": uuid.UUID(int=9), "name": None}])
    (topic,) = response.topics
    assert (topic.error_code, topic.topic_id) == (ErrorCode.unknown_topic_id, uuid.UUID(int=9))
    assert not topic.name


def test_authorized_operations_are_included_only_on_request() -> None:
    log = TopicsLog(a=1)
    omitted = metadata(log, 8, topics=named("a", "a b"))
    assert omitted.cluster_authorized_operations == OPERATIONS_OMITTED
    assert omitted.topics[0].topic_authorized_operations == OPERATIONS_OMITTED
    included = metadata(
        log,
        8,
        topics=named("a", "a b"),
        include_cluster_authorized_operations=True,
        include_topic_authorized_operations=True,
    )
    # Apache Kafka returns these bit masks when it has no authorizer.
    assert included.cluster_authorized_operations == 8096
    assert [topic.topic_authorized_operations for topic in included.topics] == [
        3576,
        OPERATIONS_OMITTED,
    ]
