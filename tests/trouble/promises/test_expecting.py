"""Tests for `expect` and `judge`, with a real broker and a real client."""

from contextlib import contextmanager

import pytest
from confluent_kafka import Consumer, Producer

import tidings.testing
from tidings.errors import InvalidRequest
from tidings.trouble.promises import PromiseBroken

pytest_plugins = ["pytester"]


@contextmanager
def _billing(servers):
    """Consume three orders but write only two invoices. Close the consumer on exit."""
    consumer = Consumer(
        {
            "bootstrap.servers": servers,
            "group.id": "billing",
            "auto.offset.reset": "earliest",
        }
    )
    producer = Producer({"bootstrap.servers": servers})
    consumer.subscribe(["orders"])
    orders = consumer.consume(3, 10)
    for order in orders[:2]:
        producer.produce("invoices", order.value())
    producer.flush()
    yield
    consumer.close()


def _create_orders(kafka):
    kafka.create_topic("orders")
    kafka.append("orders", [b'{"id": 1}', b'{"id": 2}', b'{"id": 3}'])


def test_judge_reports_lost_record_when_application_is_idle(fresh_kafka):
    _create_orders(fresh_kafka)
    fresh_kafka.expect("orders", "invoices", "id")
    with _billing(fresh_kafka.bootstrap_servers):
        with pytest.raises(PromiseBroken, match=r"id 3 .* no output(?s:.*)gave up waiting"):
            fresh_kafka.judge(patience_s=0)
        fresh_kafka.judge()  # a promise is judged only once


def _run_in_block():
    with tidings.testing.broker() as kafka:
        _create_orders(kafka)
        kafka.expect("orders", "invoices", "id")
        with _billing(kafka.bootstrap_servers):
            pass


def test_promise_is_judged_when_broker_context_exits():
    with pytest.raises(PromiseBroken, match="id 3"):
        _run_in_block()


def test_empty_source_is_rejected(fresh_kafka):
    fresh_kafka.create_topic("orders")
    fresh_kafka.expect("orders", "invoices")
    with pytest.raises(InvalidRequest, match="nothing was judged"):
        fresh_kafka.judge()


def test_same_topic_as_source_and_sink_is_rejected(fresh_kafka):
    with pytest.raises(InvalidRequest, match="both source and sink"):
        fresh_kafka.expect("orders", "orders")


def test_missing_source_error_lists_existing_topics(fresh_kafka):
    fresh_kafka.create_topic("orders")
    fresh_kafka.expect("ordres", "invoices")
    with pytest.raises(InvalidRequest, match="no topic ordres; there are: orders"):
        fresh_kafka.judge()


def test_broken_promise_fails_the_pytest_test(pytester):
    pytester.makepyfile(
        """
        def test_invoices(fresh_kafka):
            fresh_kafka.create_topic("orders")
            fresh_kafka.append("orders", [b'{"id": 1}'])
            fresh_kafka.expect(source="orders", sink="invoices", key="id", once=True)
        """
    )
    result = pytester.runpytest_inprocess()
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(
        ["*unprocessed: id 1 (orders/0 offset 0) has no output in invoices*"]
    )


ASYNC_TESTS = """
import anyio, pytest

@pytest.fixture
def anyio_backend():
    return "asyncio"

@pytest.fixture
async def invoices(fresh_kafka):
    rows = []
    async def bill():
        while not fresh_kafka.records("orders"):
            await anyio.sleep(0.01)
        await anyio.sleep(0.3)
        rows.append(1)
    async def keys():
        return rows
    fresh_kafka.create_topic("orders")
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(bill)
        yield keys

@pytest.mark.anyio
@pytest.mark.parametrize("ids", [[1], [1, 2]], ids=["kept", "broken"])
async def test_invoices(fresh_kafka, invoices, ids):
    fresh_kafka.expect("orders", invoices, "id")
    fresh_kafka.append("orders", [{"id": id_} for id_ in ids])

def test_broker_outside_the_test_arguments_is_judged(request):
    kafka = request.getfixturevalue("fresh_kafka")
    kafka.create_topic("orders")
    kafka.append("orders", [{"id": 3}])
    kafka.expect("orders", "invoices", "id", idle_timeout_s=0)
"""


def test_async_application_keeps_running_while_it_is_judged(pytester):
    pytester.makepyfile(ASYNC_TESTS)
    result = pytester.runpytest_inprocess("-p", "no:asyncio", "-W", "ignore")
    result.assert_outcomes(passed=1, failed=2)
    result.stdout.fnmatch_lines(
        ["*inputs: 2, outputs: 1", "*unprocessed: id 2*", "*unprocessed: id 3*"]
    )


def test_append_accepts_strings_dicts_and_bytes(fresh_kafka):
    fresh_kafka.create_topic("orders")
    appended = fresh_kafka.append("orders", ["äpfel", {"id": 1}, b"pears"])
    assert [record.value for record in appended] == ["äpfel".encode(), b'{"id":1}', b"pears"]
    for invalid in ({"id": 1}, "apples", [{"id": object()}]):
        with pytest.raises(InvalidRequest, match="record"):
            fresh_kafka.append("orders", invalid)
