"""Measures how deleted records leave a data folder, on a real broker.

    full      fills the file system of FOLDER, deletes a tenth of the records, times the recovery
    retained  shows the size of an idle folder whose topic has `retention.bytes`
    erase     deletes marked records beside a large kept topic, runs one erasure pass, and searches
              every file for the marks
    compact   writes many keys, and times their compaction

FOLDER must be empty, and for `full` on a small file system of its own. `full` and `erase` end by
reading every kept record, and fail if one is missing.
"""

import argparse
import asyncio
import os
import random
import re
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,  # type: ignore[attr-defined]
)

import tidings
from tidings.clock import SystemClock
from tidings.deployment.stored_configs import ERASURE_LAG, ERASURE_LAG_MS
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

MIB = 1024 * 1024
IN_FLIGHT = 5
TIMEOUT_S = 1800
RECOVERY_S_MAX = 60
CALM_S = 20
MARK = b"erase-me-"

WITHOUT_HOLES = """
from tidings.stores.files import system_calls
system_calls.punch_hole.__code__ = (lambda *_: False).__code__
"""
SERVE = "import runpy; runpy.run_module('tidings', run_name='__main__')"


class Broker:
    """A broker that can be killed and started again."""

    def __init__(self, folder: Path, log: Path, *, has_holes: bool) -> None:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.port = probe.getsockname()[1]
        self.data, self.log = folder / "data", log
        self._program = SERVE if has_holes else WITHOUT_HOLES + SERVE
        self.start()

    def start(self) -> None:
        """Start the broker, and wait until it responds."""
        options = (
            f"--port {self.port} --no-console --no-schema-registry --log-level info "
            "--compaction-interval-ms 1000 --retention-check-interval-ms 1000"
        )
        command = [sys.executable, "-c", self._program, "serve", "--data", str(self.data)]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen([*command, *options.split()], stdout=log, stderr=log)
        self.admin = AdminClient({"bootstrap.servers": f"127.0.0.1:{self.port}", "log_level": 0})
        self.admin.list_topics(timeout=60)

    def kill(self) -> None:
        """End the broker without warning."""
        self.process.kill()
        self.process.wait()

    def crash(self, count: int, life_s: float) -> None:
        """Kill and restart the broker at random times."""
        for _ in range(count):
            time.sleep(random.uniform(0, life_s))
            self.kill()
            self.start()

    def create(self, name: str, partitions: int, configs: dict[str, str] | None = None) -> None:
        """Create a topic."""
        self.admin.create_topics([NewTopic(name, partitions, config=configs or {})])[name].result()

    def produce(self, batches: Sequence[tuple[str, int, bytes]], count: int) -> int:
        """Repeat a request until it is refused, and return how often it was accepted."""
        body = struct.pack(">hhihhhii", 0, 3, 1, -1, -1, -1, 30_000, len(batches))
        for topic, partition, value in batches:
            record = RecordFields(SystemClock().now_ms(), b"key", value, ())
            batch = encode_batch([record], Compression.NONE)
            body += struct.pack(">h", len(topic)) + topic.encode()
            body += struct.pack(">iii", 1, partition, len(batch)) + batch
        sent = answered = accepted = 0
        address = "127.0.0.1", self.port
        with socket.create_connection(address, 60) as link, link.makefile("rb") as responses:
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                while sent < min(count, answered + IN_FLIGHT) and accepted == answered:
                    link.sendall(struct.pack(">i", len(body)) + body)
                    sent += 1
                if answered == sent:
                    return accepted
                response = responses.read(int.from_bytes(responses.read(4)))
                error_position = 18 + int.from_bytes(response[8:10])
                answered += 1
                accepted += response[error_position : error_position + 2] == b"\0\0"

    def check_kept(self, counts: dict[str, int]) -> None:
        """Stop the broker, verify every stored record, and check the sizes of topics."""
        self.kill()
        verify = [sys.executable, "-m", "tidings", "verify", str(self.data)]
        subprocess.run(verify, check=True, stdout=subprocess.DEVNULL)

        async def check() -> None:
            async with tidings.open(self.data) as log:
                for topic, count in counts.items():
                    read = 0
                    async for _ in log.read(topic):
                        read += 1
                    assert read >= count, f"{topic} has {read} records, not {count}"

        asyncio.run(check())


def used_mib(path: Path) -> int:
    """Return the disk space of a folder."""
    return sum(file.stat().st_blocks * 512 for file in path.rglob("*")) // MIB


def full(broker: Broker, options: argparse.Namespace) -> str:
    """Time the recovery of a full disk."""
    topics, value = [f"topic-{number}" for number in range(10)], os.urandom(options.batch_bytes)
    for topic in topics:
        broker.create(topic, 1)
    count = broker.produce([(topic, 0, value) for topic in topics], sys.maxsize)
    # The broker uses this time to write its last page, which takes further space.
    time.sleep(options.wait)
    count += broker.produce([(topic, 0, value) for topic in topics], sys.maxsize)
    free_bytes = lowest_bytes = shutil.disk_usage(broker.data).free
    begun_s, start = time.perf_counter(), count // 10 if options.by_offset else 0
    if options.by_offset:
        deletions = broker.admin.delete_records([TopicPartition(name, 0, start) for name in topics])
        for deletion in deletions.values():
            deletion.result()
    else:
        broker.admin.delete_topics(topics[-1:])[topics.pop()].result()
    broker.crash(options.kills, life_s=1)
    # A restart can free enough for a few writes, so the recovery ends with the last refusal.
    waited_s = time.perf_counter() - begun_s
    while time.perf_counter() < begun_s + waited_s + CALM_S:
        if not broker.produce([(topics[0], 0, b"new")], 1):
            waited_s = time.perf_counter() - begun_s
            assert waited_s < RECOVERY_S_MAX, "writes have not resumed"
        lowest_bytes = min(lowest_bytes, shutil.disk_usage(broker.data).free)
        time.sleep(0.05)
    final_bytes = shutil.disk_usage(broker.data).free
    broker.check_kept(dict.fromkeys(topics, count - start))
    return (
        f"deleted {count * len(value) // MIB} MiB; writes resumed after {waited_s:.0f} s; "
        f"free MiB: {free_bytes // MIB} before, {lowest_bytes // MIB} at least, "
        f"{final_bytes // MIB} after"
    )


def retained(broker: Broker, options: argparse.Namespace) -> str:
    """Measure an idle folder that retains 36 MiB."""
    broker.create("events", 6, {"retention.bytes": str(6 * MIB)})
    batches = [("events", number, os.urandom(options.batch_bytes)) for number in range(6)]
    broker.produce(batches, options.mib * MIB // (6 * options.batch_bytes))
    time.sleep(45)
    blobs_mib = used_mib(broker.data / "blobs")
    return f"36 MiB retained, in {blobs_mib} MiB of blobs; {used_mib(broker.data)} MiB in all"


def erase(broker: Broker, options: argparse.Namespace) -> str:
    """Measure one pass."""
    broker.create("kept", 6, {"retention.ms": "-1"})
    broker.create("compacted", 1, {"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"})
    for topic in ("truncated", "deleted"):
        broker.create(topic, 1)
    kept = [("kept", number, os.urandom(options.batch_bytes)) for number in range(6)]
    marked = [(topic, 0, MARK * 10) for topic in ("compacted", "truncated", "deleted")]
    count = options.mib * MIB // (6 * options.batch_bytes)
    for _ in range(10):
        shared = round(count // 10 * options.shared)
        broker.produce(kept + marked, shared)
        broker.produce(kept, count // 10 - shared)
    broker.produce(marked, 100)
    broker.produce([("compacted", 0, b"replaced"), ("truncated", 0, b"kept")], 1)
    broker.admin.delete_topics(["deleted"])["deleted"].result()
    start = TopicPartition("truncated", 0, 10 * shared + 100)
    broker.admin.delete_records([start])[start].result()
    time.sleep(10)
    before, usual_rate = count_marks(broker.data), probe(broker, 5)
    # A lag of 0 starts a pass at once. The pass then takes its pace from the current value.
    set_lag(broker, 0)
    while b"erasing deleted records" not in broker.log.read_bytes():
        time.sleep(0.05)
    if not (options.overdue or options.kills):
        set_lag(broker, ERASURE_LAG_MS)
    broker.crash(options.kills, life_s=6)
    rates, deadline_s = [probe(broker, 1)], time.perf_counter() + TIMEOUT_S
    pattern = rb"erased all deleted records in (\S+) s, and copied (\d+)"
    while not (done := re.search(pattern, broker.log.read_bytes())):
        assert time.perf_counter() < deadline_s, "the pass did not end"
        rates.append(probe(broker, 1))
    broker.kill()
    after = count_marks(broker.data)
    assert before, "no mark was left for the pass"
    assert not after, f"{after} marks are left"
    broker.check_kept({"kept": count // 10 * 60, "compacted": 1, "truncated": 1})
    return (
        f"marks: {before} before, none after; the pass took {float(done[1]):.0f} s and copied "
        f"{int(done[2]) // MIB} MiB; requests/s: {usual_rate:.0f} before, "
        f"{sum(rates) / len(rates):.0f} during the pass"
    )


def compact(broker: Broker, options: argparse.Namespace) -> str:
    """Measure how long it takes until the value is gone that the last of many records replaces."""
    broker.create("keys", 1, {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1"})
    client = {"bootstrap.servers": f"127.0.0.1:{broker.port}", "log_level": 0}
    producer = Producer({**client, "linger.ms": 100})
    for number in (*range(options.keys), 0):
        producer.produce("keys", bytes(20), b"%d" % number)
        if number % 50_000 == 0:
            producer.flush(TIMEOUT_S)
    change = AlterConfigOpType.SET
    entry = ConfigEntry("max.compaction.lag.ms", "1", incremental_operation=change)
    resource = ConfigResource("topic", "keys", incremental_configs=[entry])
    broker.admin.incremental_alter_configs([resource])[resource].result()
    begun_s, consumer = time.perf_counter(), Consumer({**client, "group.id": "readers"})
    while True:
        consumer.assign([TopicPartition("keys", 0, 0)])
        if (record := consumer.poll(TIMEOUT_S)) and record.offset():
            break
        consumer.unassign()
        time.sleep(1)
    consumer.close()
    duration_s = time.perf_counter() - begun_s
    return f"{options.keys:,} keys in {duration_s:.0f} s: {options.keys / duration_s:,.0f} keys/s"


def set_lag(broker: Broker, lag_ms: int) -> None:
    """Change the dynamic config."""
    change = AlterConfigOpType.SET
    entry = ConfigEntry(ERASURE_LAG, str(lag_ms), incremental_operation=change)
    (node_id,) = broker.admin.list_topics(timeout=60).brokers
    resource = ConfigResource("broker", str(node_id), incremental_configs=[entry])
    broker.admin.incremental_alter_configs([resource])[resource].result()


def probe(broker: Broker, duration_s: float) -> float:
    """Send small requests at full speed, and return their rate."""
    begun_s, count = time.perf_counter(), 0
    while time.perf_counter() < begun_s + duration_s:
        count += broker.produce([("truncated", 0, bytes(100))], 500)
    return count / (time.perf_counter() - begun_s)


def count_marks(folder: Path) -> int:
    """Search all files. The broker may delete some meanwhile."""
    count = 0
    for path in folder.rglob("*"):
        with suppress(FileNotFoundError, IsADirectoryError):
            count += path.read_bytes().count(MARK)
    return count


def main() -> None:
    """Run one measurement."""
    measurements = {function.__name__: function for function in (full, retained, erase, compact)}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    add = parser.add_argument
    add("measurement", choices=measurements)
    add("folder", type=Path, nargs="?", help="default: a temporary folder, except for `full`")
    add("--batch-bytes", type=int, default=16_000)
    add("--mib", type=int, default=1024, help="retained, erase: the size of the records written")
    add("--shared", type=float, default=1.0, help="erase: the fraction of requests with marks")
    add("--overdue", action="store_true", help="erase: a pass without pauses, as with a short lag")
    add("--keys", type=int, default=5_000_000, help="compact: the number of keys")
    add("--by-offset", action="store_true", help="full: move start offsets, and keep all topics")
    add("--wait", type=float, default=12.0, help="full: seconds before the deletion")
    add("--kills", type=int, default=0, help="the number of kills during the recovery or the pass")
    add("--no-holes", action="store_true", help="act as if the file system cannot punch holes")
    options = parser.parse_args()
    if options.measurement == "full" and options.folder is None:
        parser.error("`full` fills a file system. Name a FOLDER on a small one of its own.")
    with tempfile.TemporaryDirectory() as temporary:
        folder = options.folder or Path(temporary)
        broker = Broker(folder, Path(temporary, "log"), has_holes=not options.no_holes)
        try:
            print(measurements[options.measurement](broker, options))
        finally:
            broker.kill()
            for line in broker.log.read_text(encoding="utf-8").splitlines():
                if re.search("WARN|ERROR|Error", line):
                    print(line, file=sys.stderr)


if __name__ == "__main__":
    main()
