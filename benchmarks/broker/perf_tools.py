"""Runs Kafka's perf tools for producers, consumers and share consumers, each time in a new JVM."""

import os
import re
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from random import Random
from tempfile import NamedTemporaryFile

from clients import CA_VARIABLE, WAIT_TIMEOUT_S
from harness.session import MeasurementError

from tests.support.servers import dependencies

TOOL_TIMEOUT_S = 600.0
ERROR_CHARACTERS_MAX = 500
PAYLOADS = 100

HEAP = "-Xmx512m"
"""The heap that Kafka's scripts give to these tools."""

_ISO_DATE = "yyyy-MM-dd'T'HH:mm:ss.SSSZ"


@dataclass(frozen=True, slots=True)
class Replay:
    """The result of consumers that ran concurrently. Times are seconds since the epoch."""

    started_s: float
    """When the first consumer had joined its group."""
    ended_s: float
    payload_mib: float
    received_bytes: float
    """The size of all responses, which includes the headers of records and batches."""

    @property
    def mib_per_s(self) -> float:
        """The combined rate. For one consumer, this is the tool's `fetch.MB.sec`."""
        return self.payload_mib / (self.ended_s - self.started_s)


def produce(address: str, topic: str, count: int, record_bytes: int) -> float:
    """Write records with the default settings; return the rate in MiB/s."""
    rng = Random(1)
    # With --record-size, the tool would spend most of its time on random numbers.
    with NamedTemporaryFile("w", encoding="ascii") as payloads:
        payloads.writelines(f"{rng.randbytes(record_bytes // 2).hex()}\n" for _ in range(PAYLOADS))
        payloads.flush()
        tool = ["org.apache.kafka.tools.ProducerPerformance", "--throughput", "-1"]
        tool += ["--payload-file", payloads.name]
        return parse_producer_output(_run(tool, address, topic, count), count)


def consume(address: str, topic: str, count: int, groups: Sequence[str]) -> Replay:
    """Read `count` records in each group concurrently, from the group's committed offsets."""
    tool = ["ConsumerGroups", ",".join(groups), "--print-metrics", "--date-format", _ISO_DATE]
    tool.append(f"--timeout={WAIT_TIMEOUT_S * 1000:.0f}")
    return parse_consumer_output(_run(tool, address, topic, count), count, len(groups))


def share(
    address: str, topic: str, count: int, group: str, workers: int, properties: Sequence[str]
) -> float:
    """Acknowledge `count` records in a share group; return the records per second."""
    tool = ["org.apache.kafka.tools.ShareConsumerPerformance", "--group", group]
    tool += [f"--threads={workers}", f"--timeout={TOOL_TIMEOUT_S * 1000:.0f}"]
    tool += ["--show-detailed-stats", "--reporting-interval=20", "--date-format", _ISO_DATE]
    tool += [f"--command-property={line}" for line in properties]
    return parse_share_output(_run(tool, address, topic, count), count)


def parse_share_output(output: str, count: int) -> float:
    """Return the rate of the second half of the records.

    The tool's own rate includes the seconds in which the workers wait for their assignments, and
    in which the JVM compiles the client.
    """
    if "WARNING" in output:
        raise MeasurementError(f"not all {count} records were acknowledged: {_tail(output)}")
    pattern = r"^\S+, (\S+), .*, (\d+), \d+ for share consumer (\d+)$"
    reports = sorted(
        (datetime.fromisoformat(end).timestamp(), int(records), worker)
        for end, records, worker in re.findall(pattern, output, re.MULTILINE)
    )
    by_worker: dict[str, int] = {}
    totals: list[tuple[float, int]] = []
    for time_s, records, worker in reports:
        by_worker[worker] = records
        if (total := sum(by_worker.values())) >= count / 2:
            totals.append((time_s, total))
    if not totals or totals[0][0] == totals[-1][0]:
        raise MeasurementError(f"{count} records are too few for a rate")
    return (totals[-1][1] - totals[0][1]) / (totals[-1][0] - totals[0][0])


def parse_producer_output(output: str, count: int) -> float:
    """Return the rate in MiB/s. The tool exits with 0 even if records failed, so count them."""
    summary = re.search(
        rf"^{count} records sent, .*\(([\d.]+) MB/sec\).* 50th", output, re.MULTILINE
    )
    if summary is None:
        raise MeasurementError(f"not all {count} records were sent: {_tail(output)}")
    return float(summary[1])


def parse_consumer_output(output: str, count: int, group_count: int) -> Replay:
    """Combine the groups' results. The tool exits with 0 after a timeout, so count the records."""
    starts_s, ends_s, payload_mib = [], [], 0.0
    for line in re.findall(r"^\d{4}-.*", output, re.MULTILINE):
        _, end, mib, _, records, _, _, fetch_ms, *_ = line.split(", ")
        if int(records) < count:
            raise MeasurementError(f"a group read only {records} of {count} records")
        ends_s.append(datetime.fromisoformat(end).timestamp())
        starts_s.append(ends_s[-1] - int(fetch_ms) / 1000)
        payload_mib += float(mib)
    received = re.findall(
        r"^consumer-metrics:incoming-byte-total:.* ([\d.]+)$", output, re.MULTILINE
    )
    if not len(ends_s) == len(received) == group_count:
        raise MeasurementError(f"a group has no result: {_tail(output)}")
    return Replay(min(starts_s), max(ends_s), payload_mib, sum(map(float, received)))


def _run(tool: Sequence[str], address: str, topic: str, count: int) -> str:
    jars = dependencies.kafka_jars()
    classes = dependencies.java_classes(Path(__file__).with_name("ConsumerGroups.java"), jars)
    options = [HEAP, "-Duser.language=en", "-cp", f"{classes}{os.pathsep}{jars}/*"]
    command = [*dependencies.java(*options, is_measured=True), *tool]
    command += ["--bootstrap-server", address, "--topic", topic, "--num-records", str(count)]
    with NamedTemporaryFile("w", encoding="utf-8") as config:
        if authority := os.environ.get(CA_VARIABLE):
            config.write("security.protocol=SSL\nssl.truststore.type=PEM\n")
            config.write(f"ssl.truststore.location={authority}\n")
            config.flush()
            command += ["--command-config", config.name]
        return output_of(command)


def output_of(command: Sequence[str], stdin: str = "") -> str:
    """Run a tool, and return its output. Raises MeasurementError if it fails."""
    result = subprocess.run(
        command, input=stdin, capture_output=True, text=True, timeout=TOOL_TIMEOUT_S, check=False
    )
    if result.returncode:
        raise MeasurementError(_tail(result.stdout + result.stderr))
    return result.stdout


def _tail(output: str) -> str:
    return output[-ERROR_CHARACTERS_MAX:]
