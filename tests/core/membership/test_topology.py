"""Deriving internal topics and tasks from a Kafka Streams topology."""

import pytest

from tests.support.core.streams_clients import WORD_COUNT, internal_topic, subtopology
from tidings.core.membership.topology import StatusCode, Subtopology, Topology, fit, names_of
from tidings.core.topics import Topic
from tidings.types import Slot


def existing_topics(**counts: int) -> dict[str, Topic]:
    return {name: Topic(name.encode(), count, {}, Slot(0), 0) for name, count in counts.items()}


def test_internal_topics_inherit_the_partition_count_of_their_sources() -> None:
    result = fit(WORD_COUNT, existing_topics(lines=3))
    assert [(topic.name, topic.partition_count) for topic in result.missing] == [
        ("words", 3),
        ("counts", 3),
    ]
    assert result.status is not None
    assert result.status.code is StatusCode.MISSING_INTERNAL_TOPICS
    assert (result.is_ready, result.partition_counts["counts"]) == (False, 3)


def test_subtopology_has_one_task_per_source_partition() -> None:
    result = fit(WORD_COUNT, existing_topics(lines=3, words=3, counts=3))
    assert result.task_counts == {"0": 3, "1": 3}
    assert (result.status, result.missing) == (None, ())
    assert result.topics == {b"lines": 3, b"words": 3, b"counts": 3}


def test_topology_with_too_many_tasks_is_not_ready() -> None:
    topology = Topology(0, [subtopology(str(number), "a") for number in range(3)])
    assert fit(topology, existing_topics(a=6_000)).is_ready
    result = fit(topology, existing_topics(a=7_000))
    assert not result.is_ready
    assert result.status is not None
    assert "21000 tasks" in result.status.detail


def test_status_lists_missing_source_topics() -> None:
    topology = Topology(0, [subtopology("0", "b", "a"), subtopology("1", "c")])
    status = fit(topology, existing_topics(c=1)).status
    assert status == (StatusCode.MISSING_SOURCE_TOPICS, "Source topics a, b are missing.")


def test_chained_repartition_topic_inherits_the_partition_count() -> None:
    # The subtopologies are in reverse dependency order, so one pass cannot resolve them.
    topology = Topology(
        0,
        [
            subtopology("0", repartitioned=(internal_topic("second"),)),
            subtopology("1", repartitioned=(internal_topic("first"),), sinks=("second",)),
            subtopology("2", "a", "b", sinks=("first",)),
        ],
    )
    counts = fit(topology, existing_topics(a=2, b=5)).partition_counts
    assert counts == {"a": 2, "b": 5, "first": 5, "second": 5}


@pytest.mark.parametrize(("orders", "customers"), [(2, 2), (2, 5), (5, 2)])
def test_foreign_key_join_topics_are_copartitioned_with_their_tables(
    orders: int, customers: int
) -> None:
    def side(name: str, table: str, reads: str, *writes: str) -> Subtopology:
        return subtopology(
            name, table, repartitioned=(internal_topic(reads),), sinks=writes, joined=(table, reads)
        )

    topology = Topology(
        0,
        [
            side("0", "orders", "responses", "subscriptions", "grouped"),
            side("1", "customers", "subscriptions", "responses"),
            subtopology("2", repartitioned=(internal_topic("grouped"),)),
        ],
    )
    missing = fit(topology, existing_topics(orders=orders, customers=customers)).missing
    counts = {topic.name: topic.partition_count for topic in missing}
    assert counts == {"responses": orders, "subscriptions": customers, "grouped": orders}
    ready = fit(topology, existing_topics(orders=orders, customers=customers, **counts))
    assert ready.task_counts == {"0": orders, "1": customers, "2": orders}


def test_explicit_partition_count_of_a_repartition_topic_is_kept() -> None:
    topology = Topology(
        0,
        [
            subtopology("0", "a", sinks=("r",)),
            subtopology("1", repartitioned=(internal_topic("r", 7),)),
        ],
    )
    (missing,) = fit(topology, existing_topics(a=2)).missing
    assert missing.partition_count == 7


@pytest.mark.parametrize(
    ("topology", "counts", "text"),
    [
        (
            Topology(0, [subtopology("0", "a", "b", joined=("a", "b"))]),
            {"a": 2, "b": 3},
            "Topics that are joined need the same number of partitions: a has 2, b has 3",
        ),
        (
            Topology(
                0,
                [subtopology("0", "a", repartitioned=(internal_topic("r", 3),), joined=("a", "r"))],
            ),
            {"a": 2},
            "a has 2, r has 3",
        ),
        (
            Topology(0, [subtopology("0", repartitioned=(internal_topic("r"),), sinks=("r",))]),
            {},
            "no source topic feeds them: r",
        ),
        (WORD_COUNT, {"lines": 2, "counts": 3}, "counts has 3 partitions, but needs 2"),
        (WORD_COUNT, {"lines": 2, "words": 1}, "words has 1 partitions, but needs 2"),
    ],
)
def test_copartitioning_mismatch_is_reported(
    topology: Topology, counts: dict[str, int], text: str
) -> None:
    result = fit(topology, existing_topics(**counts))
    assert result.status is not None
    assert result.status.code is StatusCode.INCORRECTLY_PARTITIONED_TOPICS
    assert text in result.status.detail
    assert (result.task_counts, result.missing) == (None, ())


@pytest.mark.parametrize(("stated", "expected"), [(0, 4), (3, 3)])
def test_joined_repartition_topics_have_equal_partition_counts(stated: int, expected: int) -> None:
    joined = subtopology(
        "2", repartitioned=(internal_topic("r", stated), internal_topic("s")), joined=("r", "s")
    )
    topology = Topology(
        0, [subtopology("0", "a", sinks=("r",)), subtopology("1", "b", sinks=("s",)), joined]
    )
    counts = fit(topology, existing_topics(a=2, b=4)).partition_counts
    assert (counts["r"], counts["s"]) == (expected, expected)


def test_repartition_topic_is_copartitioned_with_a_joined_source() -> None:
    joined = subtopology(
        "1", "b", repartitioned=(internal_topic("r"),), joined=("b", "r"), changelogs=("log",)
    )
    topology = Topology(0, [subtopology("0", "a", sinks=("r",)), joined])
    counts = fit(topology, existing_topics(a=9, b=4)).partition_counts
    assert (counts["r"], counts["log"]) == (4, 4)


def test_source_topic_reused_as_changelog_is_not_created() -> None:
    topology = Topology(0, [subtopology("0", "a", "b", changelogs=("a",))])
    assert fit(topology, existing_topics(a=2, b=3)).task_counts == {"0": 3}


def test_names_of_lists_each_topic_once() -> None:
    assert names_of(WORD_COUNT) == ["lines", "words", "counts"]
