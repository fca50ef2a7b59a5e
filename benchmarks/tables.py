"""Measures the cost of an Iceberg table to the table writer and to producers.

    python benchmarks/tables.py [--records 1000000] [--rounds 5]

The first step enables a table for an existing topic, and measures the writer's CPU time. The second
alternates between producing to a topic with a table and to one without. The broker and the producer
share one core; the writer runs on that core or on the other. Requires Linux and two cores.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from statistics import median
from urllib.error import HTTPError
from urllib.request import urlopen

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from confluent_kafka.cimpl import NewTopic

PARTITIONS = 3

WAIT_TIMEOUT_S = 600.0

TICK_S = 1 / os.sysconf("SC_CLK_TCK")

TABLE_CONFIGS = {"table.enable": "true", "table.interval": "1s"}


class Broker:
    """A broker and its table writer process."""

    def __init__(self, folder: str) -> None:
        options = ["--data", folder, "--port=0", "--tables-port=0", "--log-format=json"]
        options.append("--schema-registry-port=0")
        self._process = subprocess.Popen(
            [sys.executable, "-m", "tidings", "serve", *options, "--no-console"],
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self._process.stdout is not None
        ready = json.loads(self._process.stdout.readline())
        self.catalog = ready["iceberg_catalog"]
        self.registry = ready["schema_registry"]
        self.address = ready["address"]
        self.client = AdminClient({"bootstrap.servers": self.address})

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.terminate()
        self._process.wait()

    def cpu_s(self) -> float:
        """Return the CPU time that the broker has used."""
        return _cpu_s(self._process.pid)

    def writer_pid(self) -> int:
        """Wait for the table writer process, and return its process id."""
        pid = self._process.pid
        children = Path(f"/proc/{pid}/task/{pid}/children")
        for _ in _poll_until_timeout():
            for child in children.read_text().split():
                if b"iceberg.worker" in Path(f"/proc/{child}/cmdline").read_bytes():
                    return int(child)
        raise AssertionError("the table writer did not start")

    def writer_cpu_s(self) -> float:
        """Return the CPU time that the table writer has used."""
        return _cpu_s(self.writer_pid())

    def pin_to_cores(self, core: int, writer_core: int) -> None:
        """Pin the broker and the table writer to the given cores."""
        for process, target_core in ((self._process.pid, core), (self.writer_pid(), writer_core)):
            for thread in Path(f"/proc/{process}/task").iterdir():
                os.sched_setaffinity(int(thread.name), {target_core})

    def create(self, topic: str, configs: Mapping[str, str]) -> None:
        """Create a topic."""
        new_topic = NewTopic(topic, PARTITIONS, 1, config=dict(configs))
        self.client.create_topics([new_topic])[topic].result()

    def enable(self, topic: str) -> None:
        """Enable the table of a topic."""
        entries = [
            ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
            for name, value in TABLE_CONFIGS.items()
        ]
        resource = ConfigResource(ConfigResource.Type.TOPIC, topic, incremental_configs=entries)
        self.client.incremental_alter_configs([resource])[resource].result()

    def wait_for_rows(self, topic: str, count: int) -> None:
        """Wait until the table has all records of a topic."""
        for _ in _poll_until_timeout():
            try:
                with urlopen(f"{self.catalog}/v1/namespaces/topics/tables/{topic}") as response:  # noqa: S310
                    snapshots = json.load(response)["metadata"]["snapshots"]
            except HTTPError:
                continue
            if int(snapshots[-1]["summary"]["total-records"]) >= count:
                return
        raise AssertionError(f"the table {topic} did not receive all records")


def _poll_until_timeout() -> Iterator[None]:
    end_s = time.perf_counter() + WAIT_TIMEOUT_S
    while time.perf_counter() < end_s:
        yield
        time.sleep(0.1)


def _cpu_s(process: int) -> float:
    fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) * TICK_S


def values(count: int) -> list[bytes]:
    """Return JSON objects of about 115 bytes."""
    return [
        json.dumps(
            {
                "id": number,
                "status": ("paid", "open", "sent")[number % 3],
                "total": number / 2,
                "customer": {"name": f"user {number}", "city": "Ulm"},
            }
        ).encode()
        for number in range(count)
    ]


def produce(address: str, topic: str, records: list[bytes]) -> float:
    """Produce records; return the acknowledged records per second."""
    config = {"bootstrap.servers": address, "linger.ms": 20, "compression.type": "lz4"}
    producer = Producer({**config, "queue.buffering.max.messages": 1_000_000})
    started_s = time.perf_counter()
    for index, record in enumerate(records):
        while True:
            try:
                producer.produce(topic, record)
                break
            except BufferError:
                producer.poll(0.1)
        if index % 10_000 == 0:
            producer.poll(0)
    assert producer.flush(WAIT_TIMEOUT_S) == 0, "not all records were acknowledged"
    return len(records) / (time.perf_counter() - started_s)


def main() -> None:
    """Run the benchmark and print the results."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--records", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    records = values(options.records)
    with tempfile.TemporaryDirectory() as folder, Broker(folder) as broker:
        broker.create("first", {})
        produce(broker.address, "first", records)
        before_s = broker.cpu_s()
        broker.enable("first")
        broker.wait_for_rows("first", len(records))
        per_s = len(records) / broker.writer_cpu_s()
        print(f"records per CPU second of the table writer: {per_s:,.0f}")
        used_s = (broker.cpu_s() - before_s) * 1e6 / len(records)
        print(f"broker CPU seconds per million records: {used_s:.2f}")
        if not options.rounds:
            return
        broker.create("plain", {})
        broker.create("table", TABLE_CONFIGS)
        os.sched_setaffinity(0, {0})
        rows = 0
        for writer_core, situation in ((1, "another core is free"), (0, "no core is free")):
            ratios = []
            for round_number in range(options.rounds):
                broker.pin_to_cores(0, writer_core)
                rates = {}
                for topic in ("plain", "table") if round_number % 2 else ("table", "plain"):
                    rates[topic] = produce(broker.address, topic, records)
                    if topic == "table":
                        # Let the writer catch up, so that it does not slow down the other topic.
                        rows += len(records)
                        broker.wait_for_rows(topic, rows)
                ratios.append(rates["table"] / rates["plain"])
                summary = ", ".join(f"{topic} {rates[topic]:,.0f}" for topic in ("plain", "table"))
                print(f"  records/s: {summary}")
            print(f"{situation}: throughput with a table is {median(ratios):.0%} of that without")


if __name__ == "__main__":
    main()
