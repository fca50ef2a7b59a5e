"""Runs Kafka frameworks and tools against Tidings, and updates docs/reference/clients.md.

It takes a few minutes, and stops at the first wrong result.
"""

import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from tests import ROOT
from tests.support.servers import brokers, dependencies
from tidings.types import Json

PROGRAMS = Path(__file__).with_name("software")
DOCUMENT = ROOT / "docs" / "reference" / "clients.md"

TIMEOUT_S = 180.0
"""The time limit for each program, generous enough for a busy machine."""

TRANSACTION_TIMEOUT_MS = 30_000
"""The transaction timeout. A new Connect worker waits for a killed one's open transaction."""

SECTION = """\
## Frameworks and tools

`make clients` runs each of these on one task. `make test-all` also kills Kafka Connect and Kafka
Streams during exactly-once processing. The [schema registry](schema-registry.md#clients) lists
its own clients.

| software | version | task |
| --- | --- | --- |
{rows}
"""


class Software(NamedTuple):
    """One program and its expected result."""

    name: str
    version: str
    task: str
    run: Callable[[str], Json]
    """Takes the broker's address; returns the result."""
    expected: Json


def main() -> None:
    """Run every program and write the page."""
    for item in SOFTWARE:
        with brokers.tidings() as broker:
            result = item.run(broker.address)
        assert result == item.expected, f"{item.name}: {result}, not {item.expected}"
        sys.stderr.write(f"{item.name} passed\n")
    old_section = re.compile(r"^## Frameworks and tools\n.*?(?=^## )", re.DOTALL | re.MULTILINE)
    DOCUMENT.write_text(old_section.sub(lambda _: section(), DOCUMENT.read_text()))


def section() -> str:
    """Return the section for docs/reference/clients.md, which assumes that all programs passed."""
    rows = [f"| {item.name} | {item.version} | {item.task} |\n" for item in SOFTWARE]
    return SECTION.format(rows="".join(rows))


# Python -----------------------------------------------------------------------------------------


def program(name: str, package: str, python: str = "") -> Callable[[str], Json]:
    """Return a runner for a program in software/, whose last line of output is JSON.

    `python` is a version of Python, for a package that has no wheel for ours.
    """

    def run(address: str) -> Json:
        interpreter = dependencies.python(python) if python else sys.executable
        command = [interpreter, str(PROGRAMS / f"{name}.py"), address]
        packages = dependencies.software_packages(package, interpreter)
        environment = {**os.environ, "PYTHONPATH": str(packages)}
        process = subprocess.run(
            command,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            env=environment,
            check=False,
        )
        lines = process.stdout.strip().splitlines()
        assert process.returncode == 0, process.stderr[-4000:]
        return json.loads(lines[-1])

    return run


# Java -------------------------------------------------------------------------------------------


@contextlib.contextmanager
def java(*arguments: str) -> Iterator[None]:
    """Run a Java program until the block ends."""
    jars = dependencies.software_jars()
    command = dependencies.java("-Xmx500m", "-cp", f"{jars}/*:{jars}", *arguments)
    with (
        tempfile.TemporaryFile() as output,
        subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT) as process,
    ):
        try:
            yield
        except BaseException:
            output.seek(0)
            sys.stderr.write(output.read().decode(errors="replace")[-4000:])
            raise
        finally:
            process.kill()


def poll_until(probe: Callable[[], Json], is_accepted: Callable[[Json], bool]) -> Json:
    """Poll until a result is accepted or the timeout expires; return the last result."""
    deadline = time.monotonic() + TIMEOUT_S  # noqa: TID251 -- a real process
    while True:
        result = probe()
        if is_accepted(result) or time.monotonic() > deadline:  # noqa: TID251 -- as above
            return result
        time.sleep(0.5)


def tidings(*arguments: str, text: str | None = None) -> list[str]:
    """Run a `tidings` command; return the lines of its output."""
    command = [sys.executable, "-m", "tidings", *arguments]
    process = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    return process.stdout.splitlines()


def streams(address: str, *settings: str) -> Json:
    """Count words, and return the last count of each."""
    tidings("produce", "lines", "-b", address, text="a b a\nc a b\n")

    def counts() -> Json:
        lines = tidings("consume", "word-counts", "--keys", "-b", address)
        return dict(line.split("\t") for line in lines)

    with tempfile.TemporaryDirectory() as folder, java("StreamsWords", address, folder, *settings):
        return poll_until(counts, lambda result: result == WORD_COUNTS)


def connect(address: str) -> Json:
    """Copy a file through a topic; return the lines of the copy."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "in.txt").write_text("one\ntwo\nthree\n")
        sink = {"file": str(folder / "out.txt"), "topics": "files"}

        def copied() -> Json:
            out = folder / "out.txt"
            return out.read_text().splitlines() if out.exists() else []

        with connect_worker(address, folder) as connectors:
            add_connector(connectors, "Source", source_of(folder))
            add_connector(connectors, "Sink", sink)
            return poll_until(copied, lambda result: len(result) == len(LINES))


@contextlib.contextmanager
def connect_worker(address: str, folder: Path) -> Iterator[str]:
    """Run a distributed Connect worker until the block ends; yield its connectors URL."""
    port = brokers.free_port()
    topics = ("config", "offset", "status")
    settings = {
        "bootstrap.servers": address,
        "group.id": "connect",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        "offset.flush.interval.ms": 1000,
        "exactly.once.source.support": "enabled",
        "producer.transaction.timeout.ms": TRANSACTION_TIMEOUT_MS,
        # Reassign a killed worker's tasks quickly.
        "session.timeout.ms": 6000,
        "heartbeat.interval.ms": 500,
        "scheduled.rebalance.max.delay.ms": 0,
        "listeners": f"http://127.0.0.1:{port}",
        "plugin.path": _plugins(folder, "connect-file"),
        "plugin.discovery": "service_load",
        **{f"{topic}.storage.topic": f"connect-{topic}" for topic in topics},
        **{f"{topic}.storage.replication.factor": 1 for topic in topics},
    }
    with java("org.apache.kafka.connect.cli.ConnectDistributed", _properties(folder, settings)):
        yield f"http://127.0.0.1:{port}/connectors"


def source_of(folder: Path) -> dict[str, str]:
    """Return the config of an exactly-once source connector from `in.txt` to `files`."""
    file = str(folder / "in.txt")
    return {"file": file, "topic": "files", "exactly.once.support": "required"}


def add_connector(connectors: str, kind: str, config: dict[str, str]) -> None:
    """Start a file connector; `kind` is Source or Sink."""
    plugin = f"org.apache.kafka.connect.file.FileStream{kind}Connector"
    body = {"name": kind, "config": {"connector.class": plugin, **config}}
    assert poll_until(lambda: _post(connectors, body), bool), f"Connect did not accept {body}"


def mirror(address: str) -> Json:
    """Mirror a topic to another broker with MirrorMaker; return the mirrored state."""
    tidings("topics", "create", "files", "--config", "retention.ms=8d", "-b", address)
    tidings("produce", "files", "-b", address, text="one\ntwo\nthree\n")
    tidings("consume", "files", "--group", "readers", "--commit", "-b", address)
    with brokers.tidings() as target, tempfile.TemporaryDirectory() as name:
        internal_topics = ("checkpoints.topic", "heartbeats.topic", "offset-syncs.topic")
        internal_topics += ("offset.storage", "status.storage", "config.storage")
        settings = {
            "clusters": "one,two",
            "one.bootstrap.servers": address,
            "two.bootstrap.servers": target.address,
            "one->two.enabled": "true",
            "one->two.topics": "files",
            "two->one.enabled": "false",
            "replication.policy.class": f"{MIRROR}.IdentityReplicationPolicy",
            "sync.topic.acls.enabled": "false",
            "sync.group.offsets.enabled": "true",
            # Both intervals default to one minute.
            "sync.group.offsets.interval.seconds": 1,
            "emit.checkpoints.interval.seconds": 1,
            "offset.lag.max": 0,
            "replication.factor": 1,
            **{f"{item}.replication.factor": 1 for item in internal_topics},
        }
        properties = _properties(Path(name), settings)
        with java(f"{MIRROR}.MirrorMaker", properties):
            return poll_until(lambda: _mirrored(target.address), lambda result: result == MIRRORED)


def _mirrored(address: str) -> Json:
    """Return the mirrored state: the records, the topic's retention and a group's offsets."""
    topic, group = (
        json.loads("".join(tidings(kind, "describe", name, "--json", "-b", address)) or "{}")
        for kind, name in (("topics", "files"), ("groups", "readers"))
    )
    return {
        "lines": tidings("consume", "files", "-b", address),
        "retention": topic.get("configs", {}).get("retention.ms"),
        "offsets": [item["committed_offset"] for item in group.get("partitions", [])],
    }


def _properties(folder: Path, settings: dict[str, object]) -> str:
    file = folder / "settings.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return str(file)


def _plugins(folder: Path, name: str) -> str:
    """Put the jar of a plugin into its own folder, as Connect requires."""
    plugin = folder / "plugins" / name
    if not plugin.exists():
        plugin.mkdir(parents=True)
        (jar,) = dependencies.software_jars().glob(f"{name}-*.jar")
        (plugin / jar.name).symlink_to(jar)
    return str(plugin.parent)


def _post(url: str, body: Json) -> bool:
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(url, json.dumps(body).encode(), headers)
    # Bypass any HTTP proxy, which cannot reach this machine's loopback interface.
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(request, timeout=TIMEOUT_S):
            return True
    except urllib.error.HTTPError as error:
        error.close()
        return False
    except OSError:
        return False


MIRROR = "org.apache.kafka.connect.mirror"

LINES = ["one", "two", "three"]
MIRRORED: Json = {"lines": LINES, "retention": "691200000", "offsets": [3]}
WORD_COUNTS = {"a": "3", "b": "2", "c": "1"}


def _versions() -> dict[str, str]:
    lines = (PROGRAMS / "packages.txt").read_text().splitlines()
    return dict(line.split()[0].split("==") for line in lines)


VERSIONS = _versions()
KAFKA = "4.4.0"

SOFTWARE: Sequence[Software] = (
    Software("Kafka Connect", KAFKA, "copies a file through a topic, exactly once", connect, LINES),
    Software("Kafka Streams", KAFKA, "counts words in a state store", streams, WORD_COUNTS),
    Software(
        "Kafka Streams, `group.protocol=streams`",
        KAFKA,
        "the same, with tasks assigned by the broker",
        lambda address: streams(address, "group.protocol=streams"),
        WORD_COUNTS,
    ),
    Software(
        "MirrorMaker",
        KAFKA,
        "copies a topic to another broker, with its configs and a group's offsets",
        mirror,
        MIRRORED,
    ),
    Software(
        "FastStream",
        VERSIONS["faststream[confluent]"],
        "one subscriber publishes records that another consumes",
        program("faststream_bills", "faststream"),
        list(range(0, 20, 2)),
    ),
    Software(
        "Quix Streams",
        VERSIONS["quixstreams"],
        "counts words exactly once, with its state in a changelog topic",
        program("quix_words", "quixstreams"),
        {"a": 3, "b": 2, "c": 1},
    ),
    Software(
        "Faust",
        VERSIONS["faust-streaming"],
        "counts words in a table, with a repartition topic",
        program("faust_words", "faust-streaming"),
        {"a": 3, "b": 1},
    ),
    Software(
        "Bytewax",
        VERSIONS["bytewax"],
        "runs a dataflow from one topic to another",
        program("bytewax_doubles", "bytewax", python="3.11"),
        ["00", "11", "22", "33", "44"],
    ),
    Software(
        "Celery",
        VERSIONS["celery"],
        "runs a task on a worker, with kombu's `confluentkafka` transport",
        program("celery_sums", "celery"),
        5,
    ),
)


if __name__ == "__main__":
    main()
