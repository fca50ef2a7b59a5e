"""The librdkafka client of one zone. zone_load.py describes its arguments and output."""

import select
import sys
import time
from functools import partial
from threading import Thread

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

TOPIC = "events"

TICK_S = 0.005
"""How often the producer sends the records that are due."""


def now_ms() -> int:
    """Return the wall-clock time."""
    return time.time_ns() // 1_000_000


def report(line: str, *, flush: bool = False) -> None:
    """Print a line in one write, because two threads print."""
    print(f"{line}\n", end="", flush=flush)


def note_delivery(due_ms: int, error: object, _message: object) -> None:
    """Report the outcome of one record."""
    report(f"failed {error}" if error else f"acked {now_ms()} {now_ms() - due_ms}")


def produce(config: dict[str, object], name: str, rate: float, value: bytes) -> None:
    """Send records at a fixed rate until the standard input ends."""
    producer = Producer(config)
    producer.list_topics(TOPIC)
    start_ms, number = now_ms(), 0
    while not select.select([sys.stdin], [], [], TICK_S)[0]:
        while (due_ms := start_ms + int(1000 * number / rate)) <= now_ms():
            producer.produce(
                TOPIC, value, f"{name}-{number}", on_delivery=partial(note_delivery, due_ms)
            )
            number += 1
        producer.poll(0)
    producer.flush()
    report("flushed", flush=True)


def main(servers: str, client_id: str, rack: str, *arguments: str) -> None:
    """Produce and consume until the process is killed."""
    partition, rate, size, tuning = arguments
    config: dict[str, object] = {"bootstrap.servers": servers, "client.id": client_id}
    consuming = {"group.id": "unused", "enable.auto.commit": False, "client.rack": rack}
    consumer = Consumer(config | consuming)
    consumer.assign([TopicPartition(TOPIC, int(partition), OFFSET_BEGINNING)])
    producing = config | ({"linger.ms": 100} if tuning == "tuned" else {})
    load = partition, float(rate), bytes(int(size))
    Thread(target=produce, args=(producing, *load), daemon=True).start()
    while True:
        keys = [record.key() for record in consumer.consume(1000, 0.2) if record.error() is None]
        report(f"read {b' '.join(keys).decode()}", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
