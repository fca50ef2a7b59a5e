"""Transactions of a real client, observed through the test broker and the command line."""

from collections.abc import Iterator
from typing import Any

import pytest
from click.testing import CliRunner
from confluent_kafka import KafkaException, Producer

from tidings.cli import main
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0


@pytest.fixture
def kafka() -> Iterator[RunningBroker]:
    with broker() as running:
        yield running


def transactional_producer(kafka: RunningBroker, **settings: Any) -> Producer:
    producer = Producer(
        {"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": "t", **settings}
    )
    producer.init_transactions(WAIT_TIMEOUT_S)
    return producer


def values(kafka: RunningBroker, *, committed: bool = True) -> list[bytes | None]:
    return [record.value for record in kafka.records("news", committed=committed)]


def run(kafka: RunningBroker, *arguments: str) -> str:
    result = CliRunner().invoke(main, [*arguments, "--broker", kafka.bootstrap_servers])
    assert result.exit_code == 0, result.output
    return result.stdout


def test_transactional_records_are_visible_after_the_commit(kafka: RunningBroker) -> None:
    producer = transactional_producer(kafka)
    for value, commits in ((b"1", True), (b"2", False), (b"3", True), (b"4", None)):
        producer.begin_transaction()
        producer.produce("news", value)
        assert producer.flush(WAIT_TIMEOUT_S) == 0
        if commits is not None:
            (producer.commit_transaction if commits else producer.abort_transaction)(WAIT_TIMEOUT_S)
    assert values(kafka) == [b"1", b"3"]
    assert values(kafka, committed=False) == [b"1", b"2", b"3", b"4"]
    assert kafka.transactions() == {"t": "Ongoing"}
    kafka.restart()
    assert values(kafka) == [b"1", b"3"]
    producer.commit_transaction(WAIT_TIMEOUT_S)
    assert values(kafka) == [b"1", b"3", b"4"]


def test_commit_with_lost_response_is_applied_once(kafka: RunningBroker) -> None:
    producer = transactional_producer(kafka)
    producer.begin_transaction()
    producer.produce("news", b"1")
    fault = kafka.cut_before_reply("EndTxn")
    producer.commit_transaction(WAIT_TIMEOUT_S)
    assert fault.hits == 1
    assert values(kafka) == [b"1"]
    # One record and one commit marker.
    assert kafka._thread.with_log(lambda log: log.offsets("news")) == {0: range(2)}


def test_transaction_can_be_aborted_after_injected_error(kafka: RunningBroker) -> None:
    producer = transactional_producer(kafka)
    producer.begin_transaction()
    producer.produce("news", b"1")
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    kafka.fail("AddPartitionsToTxn", "TOPIC_AUTHORIZATION_FAILED")
    producer.produce("other", b"1")
    with pytest.raises(KafkaException) as raised:
        producer.commit_transaction(WAIT_TIMEOUT_S)
    assert raised.value.args[0].txn_requires_abort()
    producer.abort_transaction(WAIT_TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("news", b"2")
    producer.commit_transaction(WAIT_TIMEOUT_S)
    assert values(kafka) == [b"2"]


def test_command_line_shows_and_aborts_transactions(kafka: RunningBroker) -> None:
    producer = transactional_producer(kafka)
    producer.begin_transaction()
    producer.produce("news", b"1")
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    assert run(kafka, "transactions", "list").split()[-3::2] == ["t", "Ongoing"]
    described = run(kafka, "transactions", "describe", "t")
    assert described.startswith("t: Ongoing, producer ")
    assert ", epoch 0," in described
    assert described.split()[-2:] == ["news", "0"]
    run(kafka, "transactions", "abort", "t")
    assert kafka.transactions() == {"t": "Empty"}
    with pytest.raises(KafkaException) as raised:
        producer.commit_transaction(WAIT_TIMEOUT_S)
    assert raised.value.args[0].fatal()
    assert values(kafka) == []


def test_abort_command_ignores_producer_without_transaction(
    kafka: RunningBroker,
) -> None:
    producer = transactional_producer(kafka)
    assert "nothing was done" in run(kafka, "transactions", "abort", "t")
    producer.begin_transaction()
    producer.produce("news", b"1")
    producer.commit_transaction(WAIT_TIMEOUT_S)
    assert values(kafka) == [b"1"]
