"""A test that finds its broker in the environment, as a test in any language can."""

import os

from confluent_kafka import Consumer, Producer

BROKER = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}


def test_order_reaches_its_consumer() -> None:
    """Write an order, and read it back."""
    producer = Producer(BROKER)
    producer.produce("orders", b"apples")
    producer.flush()

    consumer = Consumer(BROKER | {"group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    order = consumer.poll(timeout=120)
    consumer.close()
    assert order.value() == b"apples"
