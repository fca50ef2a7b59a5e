"""Compares `tidings copy` with MirrorMaker 2, from Apache Kafka into a data folder.

    python benchmarks/kafka_copy.py [--megabytes 200] [--record-bytes 1000] [--batch-bytes 16384]
    python benchmarks/kafka_copy.py --pause [--topics 200] [--partitions 10] [--groups 3000]

Both also run on ten times the size, where the start of a JVM matters less. The copy's time includes
its start; MirrorMaker's begins with its first record.
The last round lasts from a last record in each partition until the command has ended.
With `--pause`, only that time is measured, for many partitions and groups. Requires Linux.
"""

import argparse
import asyncio
import os
import re
import sys
import tempfile
import time
from functools import partial
from itertools import product
from pathlib import Path

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from kio.schema.errors import ErrorCode

sys.path.insert(0, str(Path(__file__).parents[1]))

from tests.programs.chaos.command import print_line
from tests.programs.comparisons.migration import mirror_maker, recipe, wait_until
from tests.programs.kafka_copy.clients import TIMEOUT_S, consumer, producer
from tests.support.cli.copy_process import copying
from tests.support.cluster.operator import NO_SERVICES
from tests.support.servers import brokers
from tidings.client.admin import commit as commit_offsets
from tidings.client.admin import committed
from tidings.client.cluster import join, with_retries
from tidings.inputs.addresses import read_addresses

TOPIC = "history"

FASTER = "\nback.producer.compression.type = none\noffset.lag.max = 100\n"
"""MirrorMaker's defaults, where the guide's file would slow it down."""


def fill(address: str, count: int, options: argparse.Namespace) -> None:
    """Append incompressible records to all partitions in turn."""
    client = producer(address, batch_size=options.batch_bytes)
    for number in range(count):
        client.produce(
            TOPIC, os.urandom(options.record_bytes), partition=number % options.partitions
        )
        if number % 20_000 == 0:
            client.flush(TIMEOUT_S)
    assert client.flush(TIMEOUT_S) == 0


def measure_mirror_maker(old: str, count: int, options: argparse.Namespace) -> str:
    """Return MirrorMaker's cells of the table."""
    with (
        tempfile.TemporaryDirectory() as folder,
        brokers.tidings("--data", folder, *NO_SERVICES) as new,
        mirror_maker(recipe(old, new.address) + FASTER, is_measured=True) as process,
        consumer(new.address, "benchmark") as client,
    ):
        ends = [TopicPartition(TOPIC, number, -1) for number in range(options.partitions)]
        copied, started_s = 0, 0.0
        while copied < count:
            assert process.poll() is None, "MirrorMaker has ended"
            started_s = started_s if copied else time.perf_counter()
            time.sleep(0.1)
            if TOPIC in client.list_topics(timeout=TIMEOUT_S).topics:
                copied = sum(end.offset for end in client.offsets_for_times(ends, TIMEOUT_S))
        rate = count * options.record_bytes / 10**6 / (time.perf_counter() - started_s)
        process.kill()
        return f"{rate:.0f} | {usage(process.pid)[1]} |"


def measure_copy(old: str, megabytes: int, options: argparse.Namespace) -> str:
    """Return the copy's cells of the table."""
    started_s = time.perf_counter()
    with tempfile.TemporaryDirectory() as folder, copying(old, folder, f"--topic={TOPIC}") as copy:
        copy.wait_for("has caught up")
        rate = megabytes / (time.perf_counter() - started_s)
        fill(old, options.partitions, options)
        stopped_s = time.perf_counter()
        copy.answer("yes")
        status, cells = usage(copy.pid)
        assert status == 0, copy.stdout.read()
        return f"{rate:.0f} | {cells} | {time.perf_counter() - stopped_s:.1f}"


def measure_pause(old: str, options: argparse.Namespace) -> None:
    """Print the estimated and the actual pause. Each group has read all partitions of a topic."""
    topics = [f"topic-{number}" for number in range(options.topics)]
    admin, client = AdminClient({"bootstrap.servers": old, "log_level": 0}), producer(old)

    async def create_offsets_topic() -> None:
        async with join(*read_addresses(old)) as cluster:
            await committed(cluster, "none")

    # After the other topics, Kafka would take longer for this than a client waits.
    asyncio.run(create_offsets_topic())
    for start in range(0, len(topics), 50):
        new_topics = [
            NewTopic(topic, options.partitions, 1) for topic in topics[start : start + 50]
        ]
        for future in admin.create_topics(new_topics, request_timeout=TIMEOUT_S).values():
            future.result()

    wait_until(lambda: set(topics) <= set(admin.list_topics().topics), "all topics are listed")

    async def commit(offset: int) -> None:
        async with join(*read_addresses(old)) as cluster:
            offsets = dict.fromkeys(range(options.partitions), offset)
            for number in range(options.groups):
                topic = topics[number % len(topics)]
                request = partial(commit_offsets, cluster, f"group-{number}", topic, offsets)
                # The coordinator learns of a new topic after its leader.
                await with_retries(request, [ErrorCode.unknown_topic_or_partition])

    def use(offset: int) -> None:
        for topic, partition in product(topics, range(options.partitions)):
            client.produce(topic, os.urandom(options.record_bytes), partition=partition)
        assert client.flush(TIMEOUT_S) == 0
        asyncio.run(commit(offset))

    use(0)
    for run in range(3):
        with tempfile.TemporaryDirectory() as folder, copying(old, folder) as copy:
            copy.wait_for("has caught up")
            estimate = re.search(r"need about (\d+) s", copy.output)[1]
            use(run + 1)
            stopped_s = time.perf_counter()
            copy.answer("yes")
            output = copy.finish()
            assert f"copied {(run + 2) * len(topics) * options.partitions:,} records" in output, (
                output
            )
            print_line(f"pause: {time.perf_counter() - stopped_s:.1f} s, estimated: {estimate} s")


def usage(pid: int) -> tuple[int, str]:
    """Wait for a process; return its status, and the cells for its CPU time and peak memory."""
    _, status, used = os.wait4(pid, 0)
    return status, f"{used.ru_utime + used.ru_stime:.1f} | {used.ru_maxrss * 1024 / 10**6:.0f}"


def main() -> None:
    """Print a table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=200)
    parser.add_argument("--record-bytes", type=int, default=1000)
    parser.add_argument("--batch-bytes", type=int, default=16_384)
    parser.add_argument("--partitions", type=int, help="per topic: 12, or 10 with --pause")
    parser.add_argument("--pause", action="store_true")
    parser.add_argument("--topics", type=int, default=200)
    parser.add_argument("--groups", type=int, default=3000)
    options = parser.parse_args()
    options.partitions = options.partitions or (10 if options.pause else 12)
    size, count = options.megabytes, options.megabytes * 10**6 // options.record_bytes
    with brokers.kafka() as kafka:
        old = kafka.address
        if options.pause:
            measure_pause(old, options)
            return
        admin = AdminClient({"bootstrap.servers": old, "log_level": 0})
        admin.create_topics([NewTopic(TOPIC, options.partitions, 1)])[TOPIC].result()
        fill(old, count, options)
        print_line("| | MB/s | CPU, s | peak memory, MB | last round, s |\n|---|---|---|---|---|")
        print_line(f"| `tidings copy`, {size} MB | {measure_copy(old, size, options)} |")
        print_line(f"| MirrorMaker, {size} MB | {measure_mirror_maker(old, count, options)} |")
        fill(old, 9 * count, options)
        print_line(f"| `tidings copy`, {10 * size} MB | {measure_copy(old, 10 * size, options)} |")
        cells = measure_mirror_maker(old, 10 * count, options)
        print_line(f"| MirrorMaker, {10 * size} MB | {cells} |")


if __name__ == "__main__":
    main()
