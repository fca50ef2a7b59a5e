"""Measures broker CPU time per record for Produce requests that bypass the batched fast path.

    python -m benchmarks.produce_routes

To measure without the inline route, remove `begin=produce.begin` from `kafka/apis.py`.
"""

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.broker import processes
from tests.support.servers import brokers

TOPIC, TOPIC_CONFIGS = "stamped", {"message.timestamp.type": "LogAppendTime"}

BATCHING = {
    "one record per request": ({"linger.ms": 0, "batch.num.messages": 1}, 10_000),
    "batches of 16 KiB": ({"batch.size": 16_384}, 300_000),
    "default batches": ({}, 500_000),
}
"""The producer's configs and the number of records, by name."""

TIMEOUT_S = 120.0


def main() -> None:
    """Print a line for each kind of batching."""
    with brokers.tidings() as broker:
        client = {"bootstrap.servers": broker.address, "log_level": 0}
        admin = AdminClient(client)
        admin.create_topics([NewTopic(TOPIC, 1, 1, config=TOPIC_CONFIGS)])[TOPIC].result()
        for name, (configs, count) in BATCHING.items():
            producer = Producer(client | configs | {"queue.buffering.max.messages": count})
            start_s = processes.cpu_s(broker.process.pid)
            for _ in range(count):
                producer.produce(TOPIC, b"x" * 100)
            assert producer.flush(TIMEOUT_S) == 0
            cpu_us = 1e6 * (processes.cpu_s(broker.process.pid) - start_s) / count
            print(f"{name}: {cpu_us:.2f} µs", flush=True)


if __name__ == "__main__":
    main()
