"""Runs a Java, a librdkafka and a franz-go client in each zone.

Each client sends keyed records to all partitions at a fixed rate, and reads one partition. Its
arguments are the bootstrap servers, its client id, its rack, that partition, the records per
second, the size of a value, and "tuned" or "default". It stops producing when its standard input
ends, and prints these lines:

    acked TIME_MS LATENCY_MS   for each record; the latency counts from when the record was due
    failed ERROR               instead of that
    flushed                    after the last of them
    read KEY...                for each poll

A key is PARTITION-NUMBER: the partition that its producer reads, and a counter from 0.
"""

import contextlib
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product
from pathlib import Path

from tests.support.servers import dependencies
from tests.support.servers.hosts import Host

LIBRARIES = ("Java", "librdkafka", "franz-go")

TOPIC = "events"

VALUE_BYTES = 2000

TIMEOUT_S = 180.0
"""How long the clients may take to start, and to finish."""

_SOURCES = Path(__file__).with_name("zone_clients")


@dataclass(frozen=True, slots=True)
class Client:
    """A running client."""

    library: str
    process: subprocess.Popen[bytes]
    output: Path

    def lines(self, kind: str) -> list[list[str]]:
        """Return the other words of each complete line of a kind."""
        assert self.process.poll() is None, f"{self.library} exited with {self.process.returncode}"
        lines = self.output.read_text().split("\n")[:-1]
        return [line.split()[1:] for line in lines if line.startswith(kind)]


def commands() -> dict[str, list[str]]:
    """Build the clients, and return the command of each.

    Raises:
        Missing: Java or Go is not installed.
    """
    jars = dependencies.kafka_jars()
    classes = dependencies.java_classes(_SOURCES / "ZoneClient.java", jars)
    return {
        "Java": [*dependencies.java("-Xmx256m", "-cp", f"{classes}:{jars}/*"), "ZoneClient"],
        "librdkafka": [sys.executable, "-I", str(_SOURCES / "librdkafka.py")],
        "franz-go": [str(dependencies.go_program("zone-client", _SOURCES / "franz_go"))],
    }


@contextlib.contextmanager
def running(
    zones: Mapping[str, Host],
    servers: str,
    folder: Path,
    *,
    bytes_per_s: float,
    has_marker: bool,
    is_tuned: bool,
) -> Iterator[list[Client]]:
    """Run the clients, and enter the block once each has had a record acknowledged."""
    pairs = list(product(zones, commands().items()))
    rate = bytes_per_s / VALUE_BYTES / len(pairs)
    clients = []
    with contextlib.ExitStack() as stack:
        for partition, (zone, (library, command)) in enumerate(pairs):
            client_id = f"{library},tidings_az={zone}" if has_marker else library
            arguments = [servers, client_id, zone, str(partition), str(rate), str(VALUE_BYTES)]
            path = folder / f"{zone}-{library}"
            process = subprocess.Popen(
                [*zones[zone].enter, *command, *arguments, "tuned" if is_tuned else "default"],
                stdin=subprocess.PIPE,
                stdout=stack.enter_context(path.open("wb")),
                stderr=stack.enter_context(path.with_suffix(".log").open("wb")),
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            clients.append(Client(library, process, path))
        _wait_until(lambda: all(client.lines("acked") for client in clients), "start")
        yield clients


def finish(clients: Sequence[Client]) -> None:
    """Stop producing, and check that each acknowledged record is read once.

    Only librdkafka's records may be repeated, because it is not idempotent by default.
    """
    for client in clients:
        assert client.process.stdin is not None
        client.process.stdin.close()
    _wait_until(lambda: all(client.lines("flushed") for client in clients), "flush")
    failures = [" ".join(words) for client in clients for words in client.lines("failed")]
    assert not failures, f"{len(failures)} records failed, the first with {failures[0]}"
    libraries = {
        f"{partition}-{number}": client.library
        for partition, client in enumerate(clients)
        for number in range(len(client.lines("acked")))
    }

    def reads() -> Counter[str]:
        return Counter(key for client in clients for keys in client.lines("read") for key in keys)

    _wait_until(lambda: reads().keys() == libraries.keys(), "read all records")
    repeating = {libraries[key] for key, count in reads().items() if count > 1} - {"librdkafka"}
    assert not repeating, f"records of {sorted(repeating)} were read twice"


def _wait_until(condition: Callable[[], bool], action: str) -> None:
    deadline_s = time.perf_counter() + TIMEOUT_S
    while not condition():
        assert time.perf_counter() < deadline_s, f"the clients did not {action} in time"
        time.sleep(1)
