"""What a test expects of an application, with a real broker and a real client."""

from contextlib import contextmanager

import pytest
from confluent_kafka import Consumer, Producer

import tidings.testing
from tidings.errors import InvalidRequest
from tidings.testing.trouble.promises import PromiseBroken

pytest_plugins = ["pytester"]


@contextmanager
def _billing(servers):
    """Write two of three invoices, and close."""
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


def _orders(kafka):
    kafka.create_topic("orders")
    kafka.append("orders", [b'{"id": 1}', b'{"id": 2}', b'{"id": 3}'])


def test_judge_names_the_lost_record_when_the_application_does_nothing_more(fresh_kafka):
    _orders(fresh_kafka)
    fresh_kafka.expect("orders", "invoices", "id")
    with _billing(fresh_kafka.bootstrap_servers):
        with pytest.raises(PromiseBroken, match=r"id 3 .* no output(?s:.*)gave up waiting"):
            fresh_kafka.judge(patience_s=0)
        fresh_kafka.judge()  # it was judged


def _run_in_block():
    with tidings.testing.broker() as kafka:
        _orders(kafka)
        kafka.expect("orders", "invoices", "id")
        with _billing(kafka.bootstrap_servers):
            pass


def test_promise_is_judged_when_the_block_of_a_broker_ends():
    with pytest.raises(PromiseBroken, match="id 3"):
        _run_in_block()


def test_empty_source_is_refused(fresh_kafka):
    fresh_kafka.create_topic("orders")
    fresh_kafka.expect("orders", "invoices")
    with pytest.raises(InvalidRequest, match="nothing was judged"):
        fresh_kafka.judge()


def test_a_source_that_is_its_own_sink_is_refused(fresh_kafka):
    with pytest.raises(InvalidRequest, match="both source and sink"):
        fresh_kafka.expect("orders", "orders")


def test_a_source_that_does_not_exist_is_named(fresh_kafka):
    fresh_kafka.create_topic("orders")
    fresh_kafka.expect("ordres", "invoices")
    with pytest.raises(InvalidRequest, match="no topic ordres; there are: orders"):
        fresh_kafka.judge()


def test_pytest_fails_a_test_whose_application_breaks_its_promise(pytester):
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
