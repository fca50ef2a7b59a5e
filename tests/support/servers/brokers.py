"""Runs Tidings, Apache Kafka and kfake as processes on loopback."""

import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO

from tests.support.cli.defaults import with_defaults
from tests.support.servers import dependencies
from tests.support.servers.hosts import LOOPBACK, Host
from tests.support.servers.ports import free_port

START_TIMEOUT_S = 180.0
"""The startup timeout. A JVM takes ten seconds on a busy machine."""

STOP_TIMEOUT_S = 15.0
"""The shutdown timeout, after which the broker is killed."""

HEAP = "-Xmx1g"

_POLL_S = 0.02 if "PYTEST_VERSION" in os.environ else 0.002
"""The polling interval, which is short for benchmarks, because they measure startup time."""


class Broker:
    """A running broker."""

    def __init__(self, address: str, process: subprocess.Popen[bytes], started_s: float) -> None:
        """`started_s` is the `time.perf_counter` value at process start."""
        self.address = address
        self.process = process
        self.started_s = started_s


@contextlib.contextmanager
def tidings(
    *options: str, advertise: str | None = None, timeout_s: float | None = None
) -> Iterator[Broker]:
    """Run Tidings without retention, in memory unless the options name a folder or a store.

    `timeout_s` is the timeout for startup and shutdown, for brokers with much data.
    """
    port = free_port()
    command = [sys.executable, "-m", "tidings", "serve", "--port", str(port)]
    command += with_defaults(["--retention-ms=-1"], options)
    if {"--data", "--store", "--order"}.isdisjoint(options):
        command.append("--memory")
    if advertise:
        command += ["--advertise", advertise]
    with _running(command, port, timeout_s) as broker:
        yield broker


@contextlib.contextmanager
def kafka(
    *,
    advertise: str | None = None,
    settings: Sequence[str] = (),
    format_options: Sequence[str] = (),
    more_listeners: Sequence[str] = (),
    data_folder: Path | None = None,
    heap: str = HEAP,
    timeout_s: float | None = None,
    is_measured: bool = True,
    version: str | None = None,
    node_id: int = 1,
    controller_port: int | None = None,
    port: int | None = None,
    on: Host = LOOPBACK,
) -> Iterator[Broker]:
    """Run an Apache Kafka node in KRaft mode, with its own data folder.

    Args:
        advertise: The advertised HOST:PORT.
        settings: Additional properties, such as `log.flush.interval.messages=1`.
        more_listeners: Additional listeners, such as `SASL_PLAINTEXT://127.0.0.1:9093`.
        format_options: Additional options of `kafka-storage format`, such as initial users.
        data_folder: A data folder that outlives the broker, for restarts.
        heap: The JVM's maximum heap option.
        timeout_s: See `tidings`.
        is_measured: Whether to use the JVM's defaults instead of options for fast startup.
        version: A release other than the default of `dependencies.kafka_jars`.
        node_id: Node 1 is also the controller, which other nodes find at `controller_port`.
        controller_port: A free port by default.
        port: The port for clients, a free one by default.
        on: The host. Unless it is loopback, `settings` must have the listeners and voters.

    Raises:
        Missing: See `dependencies.kafka_jars`.
    """
    jars = ["-cp", f"{dependencies.kafka_jars(version)}/*"]
    java = dependencies.java(heap, *jars, is_measured=is_measured)
    with tempfile.TemporaryDirectory(prefix="tidings-kafka-") as temporary:
        folder = str(data_folder or temporary)
        port = port or free_port()
        properties = Path(folder) / "server.properties"
        defaults = _kafka_properties(folder, advertise or f"{on.address}:{port}", more_listeners)
        roles = _kafka_roles(node_id, port, controller_port or free_port(), more_listeners)
        lines = [*roles, *defaults, *settings]
        properties.write_text("\n".join(lines) + "\n")
        identity = ["--cluster-id", "AAAAAAAAAAAAAAAAAAAAAA", "--config", str(properties)]
        identity.append("--ignore-formatted")
        format_command = [
            *dependencies.java(*jars),
            "kafka.tools.StorageTool",
            "format",
            *identity,
            *format_options,
        ]
        subprocess.run(format_command, check=True, capture_output=True, timeout=START_TIMEOUT_S)
        with _running(
            [*on.enter, *java, "kafka.Kafka", str(properties)], port, timeout_s, on.address
        ) as broker:
            yield broker


def _kafka_roles(
    node_id: int, port: int, controller_port: int, more_listeners: Sequence[str]
) -> list[str]:
    controller = [f"CONTROLLER://127.0.0.1:{controller_port}"] if node_id == 1 else []
    listeners = [f"PLAINTEXT://127.0.0.1:{port}", *controller, *more_listeners]
    return [
        "process.roles=broker,controller" if controller else "process.roles=broker",
        f"node.id={node_id}",
        f"controller.quorum.voters=1@127.0.0.1:{controller_port}",
        f"listeners={','.join(listeners)}",
    ]


def _kafka_properties(folder: str, advertise: str, more_listeners: Sequence[str]) -> list[str]:
    extra = "".join(f",{listener}" for listener in more_listeners)
    return [
        f"advertised.listeners=PLAINTEXT://{advertise}{extra}",
        "controller.listener.names=CONTROLLER",
        f"log.dirs={folder}/data",
        "offsets.topic.replication.factor=1",
        # Creating the default of 50 partitions would delay the first group by seconds.
        "offsets.topic.num.partitions=1",
        "transaction.state.log.replication.factor=1",
        "transaction.state.log.min.isr=1",
        "transaction.state.log.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
        # Disable retention, as `tidings` above does.
        "log.retention.ms=-1",
    ]


@contextlib.contextmanager
def kfake(folder: str | None = None, *, certificate: Path | None = None) -> Iterator[Broker]:
    """Run kfake in memory, or in `folder` with a sync after each write.

    `certificate` is a file with a certificate and its key, and enables TLS.

    Raises:
        Missing: See `dependencies.kfake`.
    """
    port = free_port()
    tls_options = ["-certificate", str(certificate)] if certificate else []
    command = [str(dependencies.kfake()), *tls_options, str(port)]
    if folder:
        command.append(folder)
    with _running(command, port) as broker:
        yield broker


@contextlib.contextmanager
def tansu() -> Iterator[Broker]:
    """Run Tansu in memory.

    Raises:
        Missing: See `dependencies.tansu`.
    """
    port = free_port()
    url = f"tcp://127.0.0.1:{port}"
    listeners = ["--listener-url", url, "--advertised-listener-url", url]
    storage = ["--storage-engine", "memory://tansu/"]
    with _running([str(dependencies.tansu()), "broker", *listeners, *storage], port) as broker:
        yield broker


@contextlib.contextmanager
def _running(
    command: Sequence[str], port: int, timeout_s: float | None = None, host: str = LOOPBACK.address
) -> Iterator[Broker]:
    with tempfile.TemporaryFile() as output:
        started_s = time.perf_counter()
        process = subprocess.Popen(
            command, stdout=output, stderr=subprocess.STDOUT, env=_environment_with_bytecode_cache()
        )
        try:
            _await_port(process, (host, port), output, timeout_s or START_TIMEOUT_S)
            yield Broker(f"{host}:{port}", process, started_s)
        finally:
            _stop(process, timeout_s or STOP_TIMEOUT_S)


def _environment_with_bytecode_cache() -> dict[str, str]:
    """Return an environment in which Python caches bytecode, as it does by default.

    If a developer has disabled the cache, compiling takes half of every startup.
    """
    environment = dict(os.environ)
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    return environment


def _await_port(
    process: subprocess.Popen[bytes], address: tuple[str, int], output: IO[bytes], timeout_s: float
) -> None:
    deadline = time.monotonic() + timeout_s  # noqa: TID251 -- a real process, in real time
    while True:
        with contextlib.suppress(OSError), socket.create_connection(address):
            return
        is_late = time.monotonic() > deadline  # noqa: TID251 -- as above
        if is_late or process.poll() is not None:
            output.seek(0)
            tail = output.read()[-2000:].decode(errors="replace")
            raise AssertionError(f"{process.args!r} is not listening; its output:\n{tail}")
        time.sleep(_POLL_S)


def _stop(process: subprocess.Popen[bytes], timeout_s: float) -> None:
    process.terminate()
    try:
        process.wait(timeout_s)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
