"""Measures broker CPU time per record for Produce requests that bypass the batched fast path.

    python -m benchmarks.produce_routes

To measure without the inline route, remove `begin=produce.begin` from `kafka/apis.py`.
"""

import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.broker import processes
from tests.support.servers import brokers

TOPICS = {"plain": {}, "stamped": {"message.timestamp.type": "LogAppendTime"}}
ACKS = {"plain": 0, "stamped": -1}

BATCHING = {
    "one record per request": ({"linger.ms": 0, "batch.num.messages": 1}, 10_000),
    "batches of 16 KiB": ({"batch.size": 16_384}, 300_000),
    "default batches": ({}, 500_000),
}
"""The producer's configs and the number of records, by name."""

TIMEOUT_S = 120.0


def idle_cpu_s(process_id: int) -> float:
    """Return a process's CPU time once it is idle, since acks=0 has no responses to wait for."""
    before_s = -1.0
    while (cpu_s := processes.cpu_s(process_id)) > before_s:
        before_s = cpu_s
        time.sleep(0.3)
    return cpu_s


def main() -> None:
    """Print a line for each topic and kind of batching."""
    with brokers.tidings() as broker:
        client = {"bootstrap.servers": broker.address, "log_level": 0}
        admin = AdminClient(client)
        for topic, topic_configs in TOPICS.items():
            admin.create_topics([NewTopic(topic, 1, 1, config=topic_configs)])[topic].result()
            for name, (configs, count) in BATCHING.items():
                queue = {"acks": ACKS[topic], "queue.buffering.max.messages": count}
                producer = Producer(client | configs | queue)
                start_s = idle_cpu_s(broker.process.pid)
                for _ in range(count):
                    producer.produce(topic, b"x" * 100)
                assert producer.flush(TIMEOUT_S) == 0
                cpu_us = 1e6 * (idle_cpu_s(broker.process.pid) - start_s) / count
                print(f"{topic_configs or 'acks=0'}, {name}: {cpu_us:.2f} µs", flush=True)


if __name__ == "__main__":
    main()
