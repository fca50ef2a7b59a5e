"""Counts a broker's instructions with callgrind, which other load hardly affects.

The broker serves metrics, and has a data folder or PostgreSQL. It is suspended while a burst of
requests is sent, so that it reads all of them in one iteration of its event loop.
"""

import os
import re
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO, NamedTuple
from uuid import UUID

from harness.session import MeasurementError
from workloads import (
    CLUSTER_WORKLOADS,
    CONNECTIONS,
    PARTITIONS,
    TOPIC,
    WORKLOADS,
    Request,
    Workload,
    produces,
)

from tests.support.servers import brokers, databases
from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.encoding import encode
from tidings.protocol.wire.schema import Entity, request_class, response_class

WAIT_TIMEOUT_S = 600.0
"""The request timeout, which is long because callgrind slows the broker down."""

IDLE_S = 5.0
"""The time for which the periodic work of an idle cluster is counted."""

SERVE = """
from tidings.cli import main
from tidings.stores import direct_writes

direct_writes.FAST_S = float("inf")
main()
"""
"""Runs `tidings` as on a fast disk. Under callgrind, writes would seem slow and use a thread."""

RESETS = 20

TEST_BROKER = f"""
import tidings.testing

with tidings.testing.broker() as kafka:
    print(flush=True)
    while input():
        for _ in range({RESETS}):
            kafka.create_topic("orders")
            kafka.reset()
        print(flush=True)
"""
"""Resets a test broker, as `fresh_kafka` does, whenever it reads a line."""

Counts = Iterator[tuple[str, float]]
"""The name of each row and its instructions, as soon as they are counted."""


class Callgrind(NamedTuple):
    """A Python process that runs under callgrind."""

    process: subprocess.Popen[bytes]
    folder: Path

    def await_line(self) -> None:
        """Wait until the process prints a line."""
        if not self.process.stdout.readline():
            log = (self.folder / "log").read_text()
            raise MeasurementError(f"the process exited under callgrind:\n{log}")

    def control(self, option: str) -> None:
        """Run `callgrind_control`."""
        command = ["callgrind_control", option, str(self.process.pid)]
        subprocess.run(command, check=True, capture_output=True, timeout=WAIT_TIMEOUT_S)

    def take_count(self) -> int:
        """Return the instructions since the previous call, or since the start."""
        self.control("--dump")
        newest = max(self.folder.glob("counts.*"), key=lambda path: int(path.suffix[1:]))
        return int(re.findall(r"^totals: (\d+)", newest.read_text(), re.MULTILINE)[0])


class Client(NamedTuple):
    """Connections to a broker under callgrind, which has the topic."""

    broker: Callgrind
    streams: Sequence[BinaryIO]
    topic_id: UUID


def measure(folder: Path) -> Counts:
    """Count all rows. Data is stored in the folder."""
    # Otherwise the first start would include compiling the source.
    with brokers.tidings("--data", str(folder / "warm-up"), "--metrics-port", "0"):
        pass
    yield from _single_broker(folder)
    yield from _test_broker()
    yield from _cluster()


def _single_broker(folder: Path) -> Counts:
    with _client("--data", str(folder / "data"), from_start=True) as client:
        first_record = next(produces(1, 1)(client.topic_id))
        _send_burst(client.broker.process.pid, client.streams, first_record)
        yield "start to first acknowledged record", client.broker.take_count()
        yield from _count_workloads(client, WORKLOADS)


def _test_broker() -> Counts:
    with _callgrind("-c", TEST_BROKER) as python:
        python.await_line()
        python.control("--instr=on")
        for _ in ("warm-up", "counted"):
            python.process.stdin.write(b"reset\n")
            python.process.stdin.flush()
            python.await_line()
            count = python.take_count()
        yield "a topic and a reset of the test broker", count / RESETS


def _cluster() -> Counts:
    with (
        databases.postgres() as postgres,
        _client("--store", databases.postgres_url(postgres.address)) as client,
    ):
        client.broker.control("--instr=on")
        for _ in ("warm-up", "counted"):
            started_s = time.perf_counter()
            time.sleep(IDLE_S)
            idle_rate = client.broker.take_count() / (time.perf_counter() - started_s)
        yield from _count_workloads(client, CLUSTER_WORKLOADS, idle_rate)


def _count_workloads(
    client: Client, workloads: Mapping[str, tuple[Workload, int]], idle_rate: float = 0
) -> Counts:
    """Yield instructions per request, without the `idle_rate` per second of periodic work."""
    for name, (workload, burst_count) in workloads.items():
        sender = workload(client.topic_id)
        requests = next(sender)
        for _ in ("warm-up", "counted"):
            started_s, request_count = time.perf_counter(), 0
            for _ in range(burst_count):
                request_count += len(requests)
                responses = _send_burst(client.broker.process.pid, client.streams, requests)
                requests = sender.send(responses)
            count = client.broker.take_count() - idle_rate * (time.perf_counter() - started_s)
        yield name, count / request_count


@contextmanager
def _callgrind(*arguments: str, from_start: bool = False) -> Iterator[Callgrind]:
    """Run Python under callgrind. Counting begins at `--instr=on`, unless `from_start` is set."""
    with TemporaryDirectory() as folder, Path(folder, "log").open("w") as log:
        command = ["valgrind", "--quiet", "--tool=callgrind"]
        command += [f"--instr-atstart={'yes' if from_start else 'no'}"]
        command += [f"--callgrind-out-file={folder}/counts", sys.executable, *arguments]
        with subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            env={**os.environ, "PYTHONHASHSEED": "0"},
        ) as process:
            try:
                yield Callgrind(process, Path(folder))
            finally:
                process.kill()


@contextmanager
def _client(*store_options: str, from_start: bool = False) -> Iterator[Client]:
    """Start a broker, connect to it, and create the topic."""
    port = brokers.free_port()
    arguments = ["-c", SERVE, "serve", *store_options, "--port", str(port)]
    arguments += ["--metrics-port", str(brokers.free_port())]
    arguments += ["--no-console", "--no-schema-registry"]
    with _callgrind(*arguments, from_start=from_start) as broker, ExitStack() as stack:
        broker.await_line()
        streams = []
        for _ in range(CONNECTIONS):
            connection = socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_S)
            streams.append(stack.enter_context(stack.enter_context(connection).makefile("rwb")))
        topic = {"name": TOPIC, "num_partitions": PARTITIONS + 4, "replication_factor": 1}
        values = {"topics": [{**topic, "assignments": [], "configs": []}], "timeout": 600_000}
        request = Request(0, "create_topics", 7, values)
        (created,) = _send_burst(broker.process.pid, streams, [request])
        yield Client(broker, streams, created.topics[0].topic_id)


def _send_burst(
    process_id: int, streams: Sequence[BinaryIO], requests: Sequence[Request]
) -> list[Entity]:
    """Send requests at once, and return their responses.

    Raises:
        MeasurementError: A response has an error.
    """
    os.kill(process_id, signal.SIGSTOP)
    for connection, module, version, values in requests:
        entity = request_class(module, version)
        header = struct.pack(">hhih5sx", entity.__api_key__, version, 1, 5, b"count")
        frame = header + encode(entity, values)
        streams[connection].write(len(frame).to_bytes(4) + frame)
    for stream in streams:
        stream.flush()
    os.kill(process_id, signal.SIGCONT)
    responses = []
    for connection, module, version, _ in requests:
        data = streams[connection].read(int.from_bytes(streams[connection].read(4)))
        response = reader_of(response_class(module, version))(Cursor(data, 5))
        if set(re.findall(r"error_code=(-?\d+)", repr(response))) != {"0"}:
            raise MeasurementError(repr(response))
        responses.append(response)
    return responses
