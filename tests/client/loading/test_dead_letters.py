"""What the headers of a dead letter say, and which of them are the framework's."""

import pytest

from tests.support.dead_letters import ERROR, HEADERS, MESSAGE, spring_place, text_place
from tidings.client.loading.dead_letters import failure_of, number_of, resent
from tidings.client.loading.outgoing import Outgoing

OWN = [("traceparent", b"00"), ("source_system", b"shop"), ("x-original-url", None)]


@pytest.mark.parametrize("framework", HEADERS)
def test_dead_letter_returns_to_its_partition_with_only_its_own_headers(framework):
    headers = [OWN[0], *HEADERS[framework], *OWN[1:]]
    failure = failure_of(headers)
    assert failure.topics == ["orders"]
    assert failure.origins[0].items() >= {"partition": 2, "offset": 41}.items()
    if "Karafka" not in framework:
        expected = {"error": ERROR.decode(), "message": MESSAGE.decode()}
        assert failure.reason.items() >= expected.items()
    record = Outgoing(1, b"key", b"value", headers, timestamp_ms=7, partition=0)
    assert resent(record, "orders", 3, removes_headers=True) == Outgoing(
        1, b"key", b"value", OWN, partition=2
    )
    assert resent(record, "orders", 3).headers == headers
    assert resent(record, "orders", 2).partition is resent(record, "other", 3).partition is None


def test_spring_names_the_next_attempt_in_its_last_header():
    assert failure_of(HEADERS["Spring's retry topics"]).reason["attempts"] == 3


def test_second_failure_suggests_the_latest_origin():
    prefix = "kafka_dlt-original-"
    failure = failure_of([*spring_place(prefix), *spring_place(prefix, b"payments", 5)])
    assert failure.topics == ["payments"]
    assert [(each["topic"], each["partition"]) for each in failure.origins] == [
        ("payments", 5),
        ("orders", 2),
    ]


@pytest.mark.parametrize(
    "headers",
    [
        [*spring_place("kafka_dlt-original-"), *text_place("dead-letter-", b"later")],
        [*spring_place("kafka_original-"), *spring_place("kafka_original-", b"later")],
    ],
    ids=["two frameworks", "a chain of retry topics"],
)
def test_all_origins_are_suggested_if_the_latest_is_unclear(headers):
    assert failure_of(headers).topics == ["later", "orders"]


def test_common_names_are_the_applications_own_without_a_topic_header():
    assert failure_of([("source_offset", b"3"), ("x-exception-message", b"a")]) == ([], [], {}, [])


@pytest.mark.parametrize(
    ("data", "number"),
    [(b"1234", 1234), (b"\0\0\0\7", 7), (b"\2", 2), (b"\xff" * 4, None), (b"-1", None)]
    + [(data, None) for data in (None, b"", b"null", b"9" * 20)],
)
def test_numbers_are_read_in_both_encodings(data, number):
    assert number_of(data) == number
