"""Books invoices in PostgreSQL. With BUG, it adds a redelivered invoice to the balance again.

With the argument `alone`, it needs only the broker in KAFKA_BROKERS and its database.
"""

import asyncio
import json
import os
import signal
import sys
import urllib.request
from contextlib import suppress
from pathlib import Path

import asyncpg
from confluent_kafka import Consumer, KafkaException

IS_ALONE = "alone" in sys.argv


def check_schema():
    urllib.request.urlopen("http://registry:8081/subjects/total/versions/1").close()


async def main():
    database = await asyncpg.connect(os.environ["DATABASE_URL"])
    # In the shop, only its behavior shows that this service uses Kafka.
    broker = os.environ.get("KAFKA_BROKERS", "kafka:29092")
    group = {"group.id": "ledger", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": broker, "log_level": 0, **group})
    consumer.subscribe(["invoices"])
    while True:
        record = consumer.poll(0.05)
        if record is None or record.error():
            continue
        if not IS_ALONE:
            check_schema()
        invoice = json.loads(record.value())
        async with database.transaction():
            insert = "insert into entries values ($1, $2) on conflict do nothing returning 1"
            is_new = await database.fetchval(insert, invoice["order_id"], invoice["total"])
            if is_new or os.environ.get("BUG"):
                await database.execute("update balance set total = total + $1", invoice["total"])
        with suppress(KafkaException):
            consumer.commit(record, asynchronous=False)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
if not IS_ALONE:
    starts = Path("/state/starts")
    starts.write_text(starts.read_text() + "x")
    sys.stderr.write(f"starts: {starts.read_text()}\n")
asyncio.run(main())
