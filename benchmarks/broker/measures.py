"""The benchmark scenarios. Each measures one running broker."""

import itertools
import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random
from statistics import median, quantiles

import applications
import clients
import transactional_clients
import typical_test
from harness import processes

from tests.support.servers import brokers, dependencies

PARTITIONS = 4
TAILING_CONSUMERS = 200
LOAD_TIMEOUT_MARGIN_S = 120.0
TYPICAL_TESTS = 5
END_TO_END_RATE = 1000.0

BUSY_PARTITIONS = 50
"""Kafka syncs a partition under its lock, so a few partitions would limit its concurrent syncs."""

Figures = dict[str, float]
"""Results by table label, which includes the unit. A warm-up watches the first."""


@dataclass(frozen=True, slots=True)
class Load:
    """The size of each scenario."""

    large: int = 2_000
    """Records of 100 KiB."""
    singles: int = 2_000
    """Records that are produced synchronously."""
    seconds: float = 2.0
    """The duration of timed scenarios."""
    backlog_mb: int = 2_400
    """The size of the backlogs of the perf tools."""
    read_share: float = 1.0
    """The part of a backlog that the perf tools read."""
    warm_up_s_max: float = 120.0
    """The timeout for the warm-up of one broker in one row."""


QUICK = Load(large=100, singles=100, seconds=0.5, backlog_mb=24, warm_up_s_max=0)

_topic_numbers = itertools.count()


@dataclass(frozen=True, slots=True)
class RunningBroker:
    """A running broker and its topics."""

    address: str
    process_id: int
    folder: Path
    topics_created_s: dict[str, float] = field(default_factory=dict)
    """When each topic was created, by the clock of the file times."""

    @classmethod
    def of(cls, broker: brokers.Broker, folder: Path) -> RunningBroker:
        """Create an instance for a started broker, whose data is in `folder`."""
        return cls(broker.address, broker.process.pid, folder)

    def topic(self, name: str, partitions: int = PARTITIONS) -> str:
        """Return the topic for all rounds of a row.

        The first call creates it and writes to every partition, because Kafka lists a topic while
        it is still creating the partitions.
        """
        topic = f"benchmark-{name}-{partitions}"
        if topic not in self.topics_created_s:
            clients.create_topic(self.address, topic, partitions)
            clients.warm_up_partitions(self.address, topic, partitions)
            self.topics_created_s[topic] = time.time()  # noqa: TID251 -- see the attribute
        return topic


Scenario = Callable[[RunningBroker, Load], Figures]


def produce_large(broker: RunningBroker, load: Load) -> Figures:
    """Produce throughput with 100 KiB records."""
    elapsed_s = clients.produce(broker.address, broker.topic("large"), load.large, 100 * 1024)
    return {"produce 100 KiB, MB/s": load.large * 100 * 1024 / elapsed_s / 1e6}


def disk_limit(load: Load, folder: Path) -> Figures:
    """The disk's maximum throughput: append 100 KiB to a plain file and sync it, repeatedly."""
    data = Random(1).randbytes(100 * 1024)
    path = folder / "plain"
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    started = time.perf_counter()
    for _ in range(load.large):
        os.write(file, data)
        os.fdatasync(file)
    elapsed_s = time.perf_counter() - started
    os.close(file)
    path.unlink()
    return {"produce 100 KiB, MB/s": load.large * len(data) / elapsed_s / 1e6}


def produce_synchronously(broker: RunningBroker, load: Load) -> Figures:
    """The latency of synchronously produced 100 B records."""
    latencies_s = clients.produce_synchronously(
        broker.address, broker.topic("single"), load.singles
    )
    return latencies("one record of 100 B", latencies_s)


def end_to_end(broker: RunningBroker, load: Load) -> Figures:
    """End-to-end latency at a steady rate, and the disk traffic that could explain a stall."""
    topic = broker.topic("end-to-end")
    own_mb, all_mb = processes.written_mb(broker.process_id), processes.written_mb()
    latencies_s = clients.end_to_end(
        broker.address, topic, END_TO_END_RATE, load.seconds, PARTITIONS
    )
    figures = latencies("end to end at 1,000/s", latencies_s)
    return figures | {
        "end to end, MB written by the broker": processes.written_mb(broker.process_id) - own_mb,
        "end to end, MB written by the machine": processes.written_mb() - all_mb,
    }


def latencies(title: str, latencies_s: Sequence[float]) -> Figures:
    """Return the median and the 99th percentile of latencies given in seconds."""
    return {
        f"{title}, p50 ms": median(latencies_s) * 1e3,
        f"{title}, p99 ms": quantiles(latencies_s, n=100)[98] * 1e3,
    }


def busy_connections(count: int, broker: RunningBroker, load: Load) -> Figures:
    """Many connections, each with one request in flight."""
    topic = broker.topic("connections", BUSY_PARTITIONS)
    cpu_s = processes.cpu_s(broker.process_id)
    output = generate_load(
        broker.address, topic, connections=count, seconds=load.seconds, partitions=BUSY_PARTITIONS
    )
    cpu_s = processes.cpu_s(broker.process_id) - cpu_s
    requests = output["requests_per_s"] * output["seconds"]
    return {
        **closed_loop_figures(output, count),
        f"{count} connections, broker CPU µs per request": cpu_s / requests * 1e6,
    }


def closed_loop_figures(output: dict[str, float], count: int) -> Figures:
    """Convert the load generator's output to results for this number of connections."""
    requests = output["requests_per_s"] * output["seconds"]
    return {
        f"{count} connections, requests/s": output["requests_per_s"],
        f"{count} connections, p99 ms": output["p99_ms"],
        f"{count} connections, generator CPU µs per request": output["own_cpu_s"] / requests * 1e6,
    }


def connections_1000(broker: RunningBroker, load: Load) -> Figures:
    """1,000 connections, each with one request a second."""
    topic = broker.topic("connections")
    output = generate_load(broker.address, topic, connections=1000, seconds=load.seconds, rate=1)
    title = "1,000 connections at 1 request/s"
    return {f"{title}, p50 ms": output["p50_ms"], f"{title}, p99 ms": output["p99_ms"]}


def generate_load(
    address: str,
    topic: str,
    *,
    connections: int,
    seconds: float,
    rate: float = 0,
    partitions: int = PARTITIONS,
    has_timestamps: bool = False,
) -> dict[str, float]:
    """Run the load generator and return its output.

    Each request has one record of 100 bytes. With `has_timestamps`, the value starts with its
    send time in nanoseconds since the epoch.

    Raises:
        MeasurementError: A request failed.
    """
    options = {"connections": connections, "seconds": seconds, "rate": rate}
    options |= {"partitions": partitions, "stamped": int(has_timestamps)}
    flags = [f"-{name}={value}" for name, value in options.items()]
    command = [str(dependencies.load_generator()), "-address", address, "-topic", topic, *flags]
    result = subprocess.run(
        command,
        capture_output=True,
        text=True,
        timeout=seconds + LOAD_TIMEOUT_MARGIN_S,
        check=False,
    )
    if result.returncode:
        raise clients.MeasurementError(result.stderr.strip())
    output: dict[str, float] = json.loads(result.stdout)
    return output


@contextmanager
def stub_server() -> Iterator[str]:
    """Run a stub server that acknowledges every request; yield its address."""
    port = brokers.free_port()
    with subprocess.Popen([str(dependencies.load_generator()), "-answer", str(port)]) as process:
        try:
            yield f"127.0.0.1:{port}"
        finally:
            process.kill()


def generator_limit(load: Load, count: int) -> Figures:
    """The load generator's maximum rate, measured against a stub server."""
    with stub_server() as address:
        output = generate_load(address, "", connections=count, seconds=load.seconds)
        return closed_loop_figures(output, count)


def transactions(producers: int, partitions: int, broker: RunningBroker, load: Load) -> Figures:
    """Transactions with one record for each partition."""
    topic = broker.topic("transactions", partitions)
    rate, commit_latencies_s = transactional_clients.transact(
        broker.address, topic, producers=producers, partitions=partitions, seconds=load.seconds
    )
    title = f"transactions, {producers} producers, {partitions} partitions"
    return {
        f"{title}, transactions/s": rate,
        f"{title}, commit p50 ms": median(commit_latencies_s) * 1e3,
    }


def commits(broker: RunningBroker, load: Load) -> Figures:
    """A consumer in a group that commits asynchronously after each record."""
    topic, count = broker.topic("commits", 1), 5 * load.singles
    clients.produce(broker.address, topic, count, 100)
    elapsed_s = applications.commit_each(broker.address, topic, count)
    return {"asynchronous commits (Python limits the fastest), commits/s": count / elapsed_s}


def synchronous_commits(broker: RunningBroker, load: Load) -> Figures:
    """A consumer that waits for each commit, so that no broker can combine commits."""
    topic = broker.topic("commits", 1)
    rate = applications.commit_synchronously(broker.address, topic, load.seconds)
    return {"synchronous commits, commits/s": rate}


def tailing_consumers(broker: RunningBroker, load: Load) -> Figures:
    """200 consumers that wait at the end of one partition. Python would dominate their latency."""
    topic, count = broker.topic("tailing", 1), load.singles // 20
    with applications.fan_out(broker.address, topic, TAILING_CONSUMERS) as deliver:
        cpu_s = processes.cpu_s(broker.process_id)
        for _ in range(count):
            deliver()
        cpu_s = processes.cpu_s(broker.process_id) - cpu_s
    deliveries = count * TAILING_CONSUMERS
    return {"200 tailing consumers, broker CPU µs per delivery": cpu_s / deliveries * 1e6}


def typical_tests(client: str, broker: RunningBroker, _load: Load) -> Figures:
    """Create a topic, produce, join a group, consume and close; the first run is a warm-up."""
    topics = [f"benchmark-{next(_topic_numbers)}" for _ in range(1 + TYPICAL_TESTS)]
    run = typical_test.with_java if client == "Java" else typical_test.with_librdkafka
    tests = run(broker.address, topics)[1:]
    figures = {f"a typical test, {client}, ms": 1000 * median(map(sum, tests))}
    for step, times in zip(typical_test.STEPS, zip(*tests, strict=True), strict=True):
        figures[f"a typical test, {client}: {step}, ms"] = 1000 * median(times)
    return figures


SCENARIOS: dict[str, Scenario] = {
    # First, because its many requests warm up the code that all scenarios share.
    "connections-50": partial(busy_connections, 50),
    "connections-1000": connections_1000,
    "one-by-one": produce_synchronously,
    "end-to-end": end_to_end,
    "produce-large": produce_large,
    "transactions-20": partial(transactions, 20, 10),
    "transactions-1": partial(transactions, 1, 1),
    "commits": commits,
    "synchronous-commits": synchronous_commits,
    "tailing-200": tailing_consumers,
    "typical-test": partial(typical_tests, "librdkafka"),
    "typical-test-java": partial(typical_tests, "Java"),
}

LIMITS: dict[str, Callable[[Load, Path], Figures]] = {
    "produce-large": disk_limit,
    "connections-50": lambda load, _: generator_limit(load, 50),
}
"""The upper bound of each scenario. The folder is on the same disk as the brokers' data."""
