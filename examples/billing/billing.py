"""A small service to try `tidings trouble` on: it stores each order, and publishes an invoice.

With `--skip-known`, it skips orders that are already stored, to avoid a second invoice. That is a
bug: after a crash between the two writes, the order never gets its invoice.
"""

import json
import os
import signal
import sqlite3
import sys
import threading
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

default_file = Path(os.environ.get("TROUBLE_FOLDER", "."), "shop.db")
database = sqlite3.connect(os.environ.get("DATABASE_FILE", default_file))
database.execute("create table if not exists orders (order_id primary key, total)")

broker = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
producer = Producer({**broker, "enable.idempotence": True})
consumer = Consumer(
    {**broker, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
)


def raise_if_failed(error: KafkaError | None, _invoice: Message) -> None:
    """End the process after a failed write, so that the order is delivered again."""
    if error:
        raise KafkaException(error)


def handle(record: Message) -> None:
    """Store an order, and publish its invoice."""
    order = json.loads(record.value())
    with database:
        cursor = database.execute("insert or ignore into orders values (:order_id, :total)", order)
    if cursor.rowcount or "--skip-known" not in sys.argv:
        producer.produce("invoices", json.dumps(order), record.key(), on_delivery=raise_if_failed)
        producer.flush()


stopped = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopped.set())
consumer.subscribe(["orders"])
while not stopped.is_set():
    record = consumer.poll(0.1)
    if record is not None and not record.error():
        handle(record)
        consumer.commit(record, asynchronous=False)
consumer.close()
