"""Books invoices in PostgreSQL. With BUG, it adds a redelivered invoice to the balance again."""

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


def check_schema():
    urllib.request.urlopen("http://registry:8081/subjects/total/versions/1").close()


async def main():
    database = await asyncpg.connect(os.environ["DATABASE_URL"])
    # Only its behavior shows that this service uses Kafka.
    group = {"group.id": "ledger", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": "kafka:29092", "log_level": 0, **group})
    consumer.subscribe(["invoices"])
    while True:
        record = consumer.poll(0.05)
        if record is None or record.error():
            continue
        check_schema()
        invoice = json.loads(record.value())
        async with database.transaction():
            insert = "insert into entries values ($1, $2) on conflict do nothing returning 1"
            is_new = await database.fetchval(insert, invoice["order_id"], invoice["total"])
            if is_new or os.environ["BUG"]:
                await database.execute("update balance set total = total + $1", invoice["total"])
        with suppress(KafkaException):
            consumer.commit(record, asynchronous=False)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
starts = Path("/state/starts")
starts.write_text(starts.read_text() + "x")
sys.stderr.write(f"starts: {starts.read_text()}\n")
asyncio.run(main())
