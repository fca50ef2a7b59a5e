"""Compares readers and cleanup with Apache Kafka on partitions that have gaps.

Part of `make migration`. One partition is compacted, one trimmed within a batch, one has aborted
transactions, and one a gap of 2^33 offsets. Tidings gets them through a copy, and all but the last
also from the same producers. Arguments select client releases, such as kafka-go-0.4.47.
"""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from threading import Timer

from confluent_kafka import TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)

from tests.programs.chaos.command import print_line
from tests.programs.comparisons.migration import wait_until
from tests.programs.comparisons.scans import java_tool
from tests.programs.kafka_copy.clients import TIMEOUT_S, bounds_of, consumer, producer, read
from tests.support.cli.copy_process import copying
from tests.support.clients.releases import RELEASES
from tests.support.cluster.operator import NO_SERVICES
from tests.support.servers import brokers
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

TOPIC = "gaps"
COMPACTED, TRIMMED, ABORTED, DISTANT = PARTITIONS = range(4)
DISTANT_OFFSET = 2**33
GROUP_OFFSETS = {COMPACTED: 20, TRIMMED: 4, ABORTED: 1, DISTANT: 0}
"""Where each group resumes: in a gap, within a batch, and before the largest gap."""

CONFIGS = {
    "cleanup.policy": "compact,delete",
    "retention.ms": "86400000",
    "segment.ms": "500",
    "min.cleanable.dirty.ratio": "0.001",
}
KAFKA = (
    *("log.cleaner.backoff.ms=200", "log.cleaner.dedupe.buffer.size=10000000"),
    *("log.retention.check.interval.ms=500", "log.initial.task.delay.ms=500"),
    *(f"share.coordinator.state.topic.{name}=1" for name in ("replication.factor", "min.isr")),
    "share.coordinator.state.topic.num.partitions=1",
)
TIDINGS = ("--compaction-interval-ms=200", "--retention-check-interval-ms=500", *NO_SERVICES)
LIBRARIES = "Java confluent-kafka kafka-python aiokafka Sarama kafka-go franz-go KafkaJS"
LAST_VALUES = {f"last-{partition}" for partition in PARTITIONS}


def admin_of(address: str) -> AdminClient:
    return AdminClient({"bootstrap.servers": address, "log_level": 0})


def configure(address: str, kind: str, name: str, configs: dict[str, str]) -> None:
    entries = [
        ConfigEntry(*pair, incremental_operation=AlterConfigOpType.SET) for pair in configs.items()
    ]
    admin, resource = admin_of(address), ConfigResource(kind, name, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result()


def fill(address: str, now_ms: int) -> None:
    admin, client = admin_of(address), producer(address, linger_ms=100)
    admin.create_topics([NewTopic(TOPIC, len(PARTITIONS), 1, config=CONFIGS)])[TOPIC].result()

    def send(partition, values, key=None, sender=client, after_s=0):
        for value in values:
            time_ms = now_ms + after_s * 1000
            sender.produce(TOPIC, value, key or value, partition, timestamp=time_ms)
        assert sender.flush(TIMEOUT_S) == 0

    send(COMPACTED, ["old"] * 30, "busy")
    send(COMPACTED, ["first"], after_s=1)
    send(COMPACTED, ["old"] * 50_000 + ["new"], "busy", after_s=2)
    send(COMPACTED, ["roll"], after_s=4)
    wait_until(lambda: len(read(address, TOPIC)[1]) == 3, "the partition is compacted")
    configure(address, "topic", TOPIC, {"segment.ms": "86400000"})
    send(TRIMMED, [f"trimmed-{number}" for number in range(6)])
    next(iter(admin.delete_records([TopicPartition(TOPIC, TRIMMED, 3)]).values())).result()
    transactional = producer(address, transactional_id="gaps")
    transactional.init_transactions(TIMEOUT_S)
    for number, outcome in enumerate(("aborted", "committed", "aborted")):
        transactional.begin_transaction()
        send(ABORTED, [f"{outcome}-{number}-{n}" for n in range(3)], None, transactional, number)
        (
            transactional.abort_transaction
            if outcome == "aborted"
            else transactional.commit_transaction
        )()
    # Kafka writes a marker after it has answered the producer, so a record could overtake it.
    wait_until(lambda: bounds(address)[ABORTED] == (0, 12), "the last marker is written")
    send(DISTANT, ["near"])
    for partition in (COMPACTED, TRIMMED, ABORTED):
        send(partition, [f"last-{partition}"], after_s=5)


def add_distant_segment(folder: Path, now_ms: int) -> None:
    """Leave a stopped Kafka as compaction does after billions of records."""
    record = RecordFields(now_ms + 5000, b"far", b"last-%d" % DISTANT, ())
    batch = encode_batch([record], Compression.NONE)
    segment = folder / "data" / f"{TOPIC}-{DISTANT}" / f"{DISTANT_OFFSET:020}.log"
    segment.write_bytes(DISTANT_OFFSET.to_bytes(8) + batch[8:12] + bytes(4) + batch[16:])


def read_with(release: str, address: str) -> list[str]:
    """Resume a group with a library. Some of them read uncommitted records."""
    group, values = release, []
    with consumer(address, group) as client:
        offsets = [TopicPartition(TOPIC, *pair) for pair in GROUP_OFFSETS.items()]
        client.commit(offsets=offsets, asynchronous=False)
    command = [*RELEASES[release].command(), "member", address, TOPIC, group]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with tempfile.TemporaryFile() as log, subprocess.Popen(command, stderr=log, **pipes) as member:
        timeout = Timer(90, member.kill)
        timeout.start()
        for line in member.stdout:
            values += json.loads(line).get("read", ())
            if set(values) >= LAST_VALUES:
                break
        timeout.cancel()
        member.kill()
        log.seek(0)
        assert set(values) >= LAST_VALUES, (release, values, log.read()[-2000:])
    return sorted(value for value in values if not value.startswith("aborted"))


def share(address: str) -> list[str]:
    configs = {"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed"}
    configure(address, "group", "workers", configs)
    options = "--bootstrap-server", address, "--topic", TOPIC, "--group", "workers"
    count = str(len(read(address, TOPIC)[1]))
    output = java_tool(
        "consumer.ConsoleShareConsumer", *options, "--max-messages", count, "--timeout-ms", "60000"
    )
    return sorted(output.split())


def command(*arguments: str) -> Callable[[str], list[str]]:
    def run(address: str) -> list[str]:
        words = [sys.executable, "-m", "tidings", *arguments, "--broker", address]
        return sorted(subprocess.check_output(words, text=True, timeout=TIMEOUT_S).splitlines())

    return run


def seek(now_ms: int, address: str) -> list:
    """Return the first committed value from each time on."""
    records, values = read(address, TOPIC)[1], []
    with consumer(address, "seeker") as client:
        for after_s in range(7):
            times = [
                TopicPartition(TOPIC, number, now_ms + after_s * 1000) for number in PARTITIONS
            ]
            for found in client.offsets_for_times(times, TIMEOUT_S):
                later = (
                    value
                    for (number, offset), _, value, *_ in records
                    if number == found.partition and 0 <= found.offset <= offset
                )
                values.append(next(later, None))
    return values


def clean_up(address: str) -> list:
    """Return the bounds and records after a trim into a gap, and after everything has expired."""
    admin = admin_of(address)
    trims = [TopicPartition(TOPIC, COMPACTED, 100), TopicPartition(TOPIC, ABORTED, 1)]
    for future in admin.delete_records(trims).values():
        future.result()
    time.sleep(3)
    trimmed = read(address, TOPIC)
    configure(address, "topic", TOPIC, {"retention.ms": "1"})
    wait_until(lambda: all(a == b for a, b in bounds(address)), "all records have expired")
    return [trimmed, bounds(address)]


def bounds(address: str) -> list:
    with consumer(address, "bounds") as client:
        return bounds_of(client, TOPIC)


def main() -> None:
    """Raise AssertionError if Tidings differs."""
    newest = {release.client: name for name, release in RELEASES.items()}
    releases = sys.argv[1:] or [newest[library] for library in LIBRARIES.split()]
    now_ms = int(time.time() * 1000) - 60_000  # noqa: TID251 -- for real brokers
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        kafka = partial(brokers.kafka, settings=KAFKA, data_folder=folder, is_measured=False)
        with kafka() as old:
            fill(old.address, now_ms)
        add_distant_segment(folder, now_ms)
        old = stack.enter_context(kafka()).address
        with copying(old, folder / "copy", "--yes") as copy:
            copy.finish()
        copied = stack.enter_context(brokers.tidings("--data", str(folder / "copy"), *TIDINGS))
        native = stack.enter_context(brokers.tidings(*TIDINGS))
        fill(native.address, now_ms)
        client = producer(native.address)
        client.produce(TOPIC, f"last-{DISTANT}", "far", DISTANT, timestamp=now_ms + 5000)
        assert client.flush(TIMEOUT_S) == 0
        readers = {
            "offsets and records": lambda address: read(address, TOPIC),
            "offsets by time": partial(seek, now_ms),
            "a share group": share,
            "tidings consume": command("consume", TOPIC),
            "tidings sql": command("sql", f"select partition, value from {TOPIC}", "--json"),
            **{release: partial(read_with, release) for release in releases},
            "cleanup": clean_up,
        }
        differences = []
        for name, reader in readers.items():
            expected = reader(old)
            assert expected, name
            for side, broker in (("copied", copied), ("produced", native)):
                result = reader(broker.address)
                if broker is native:
                    expected = without_distance(expected)
                is_same = result == expected
                print_line(
                    f"{name}, {side}: {'as Kafka' if is_same else f'{result}, not {expected}'}"
                )
                differences += [] if is_same else [(name, side)]
        assert not differences, differences


def without_distance(result):
    """Return a result as it would be without the distant segment's gap."""
    if isinstance(result, list | tuple):
        return type(result)(map(without_distance, result))
    is_distant = isinstance(result, int) and DISTANT_OFFSET <= result <= DISTANT_OFFSET + 1
    return result - DISTANT_OFFSET + 1 if is_distant else result


if __name__ == "__main__":
    main()
