"""A service for compose files. It stores each order in Redis or PostgreSQL, or logs an error.

With PORT, it also accepts orders by HTTP.
"""

import asyncio
import os
import signal
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import asyncpg
import redis
from confluent_kafka import Consumer, Producer


class Orders(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        producer = Producer({"bootstrap.servers": os.environ["KAFKA_BROKERS"]})
        producer.produce("orders", self.rfile.read(int(self.headers["Content-Length"])))
        producer.flush()
        self.send_response(204)
        self.end_headers()


async def store(url: str, order: str) -> None:
    if not url:
        return
    if url.startswith("redis"):
        with redis.from_url(url) as client:
            client.sadd("orders", order)
            client.set(f"lock:{os.urandom(4).hex()}", 1, ex=10)
        return
    connection = await asyncpg.connect(url)
    await connection.execute("insert into orders values ($1) on conflict do nothing", order)
    await connection.close()


def main() -> None:
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    if key := os.environ.get("REQUIRED_KEY"):
        with redis.from_url(os.environ["STORE"]) as client:
            assert client.exists(key)
    if state := os.environ.get("STATE"):
        sys.stderr.write(f"files in the volume: {len(list(Path(state).iterdir()))}\n")
        Path(state, os.urandom(4).hex() + os.environ.get("SUFFIX", "")).touch()
    if port := os.environ.get("PORT"):
        server = HTTPServer((os.environ.get("HOST", "127.0.0.1"), int(port)), Orders)
        threading.Thread(target=server.serve_forever, daemon=True).start()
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
