"""A service for compose files. It stores each order in Redis or PostgreSQL, or logs an error."""

import asyncio
import os
import signal
import sys
import threading
from pathlib import Path

import asyncpg
import redis
from confluent_kafka import Consumer


async def store(url: str, order: str) -> None:
    if url.startswith("redis"):
        with redis.from_url(url) as client:
            client.sadd("orders", order)
            client.set(f"lock:{os.urandom(4).hex()}", 1, ex=600)
        return
    connection = await asyncpg.connect(url)
    await connection.execute("insert into orders values ($1) on conflict do nothing", order)
    await connection.close()


def main() -> None:
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    if state := os.environ.get("STATE"):
        sys.stderr.write(f"files in the volume: {len(list(Path(state).iterdir()))}\n")
        Path(state, os.urandom(4).hex()).touch()
    settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BROKERS"], **settings})
    consumer.subscribe(["orders"])
    while not stopped.is_set():
        if (record := consumer.poll(0.1)) and not record.error():
            try:
                asyncio.run(store(os.environ["STORE"], record.value().decode()))
            except (OSError, asyncpg.PostgresError, asyncpg.InterfaceError) as error:
                sys.stderr.write(f"not stored: {type(error)}\n")
            consumer.commit(record, asynchronous=False)
    consumer.close()


if __name__ == "__main__":
    main()
