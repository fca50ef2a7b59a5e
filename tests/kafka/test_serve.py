"""The broker process: startup, serving and shutdown."""

import asyncio
import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any

import apsw
import pytest
from kio.schema.errors import ErrorCode

import tidings
from tests.support.batch_builders import batch_of
from tests.support.kafka.broker_in_memory import read_response, request_frame
from tests.support.kafka.produce_requests import produce_frame
from tidings.core.levels import FIRST_LEVEL, NEWEST_LEVEL
from tidings.deployment.standalone import new_memory
from tidings.engine.settings import Settings
from tidings.errors import Corrupt
from tidings.kafka import serve
from tidings.kafka.cluster.membership import StandaloneMembership
from tidings.kafka.known_brokers import Listener
from tidings.kafka.server.listeners import open_listeners
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.wire.schema import Entity
from tidings.types import TopicPartition

if sys.platform != "win32":
    import resource

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0

NEEDS_SIGNALS = pytest.mark.skipif(
    sys.platform == "win32", reason="Windows cannot send this signal"
)


@contextmanager
def running_broker(*options: str) -> Iterator[tuple[subprocess.Popen[str], int]]:
    """Run a broker; yield its process and port."""
    command = [sys.executable, "-m", "tidings", "serve", "--port", "0", *(options or ["--memory"])]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            line = process.stdout.readline()
            match = re.fullmatch(r"Tidings \S+ listens on 127\.0\.0\.1:(\d+); .*\n", line)
            assert match, line
            yield process, int(match[1])
        finally:
            process.kill()


def framed(frame: bytes) -> bytes:
    return len(frame).to_bytes(4, "big") + frame


def send_request(connection: socket.socket, module: str, version: int, **values: object) -> Entity:
    frame = request_frame(module, version, values)
    connection.sendall(framed(frame))
    responses = connection.makefile("rb")
    size = responses.read(4)
    return read_response(module, version, size + responses.read(int.from_bytes(size, "big")))


def connect(port: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port), timeout=WAIT_TIMEOUT_S)


@pytest.mark.extended
@pytest.mark.parametrize("closed_streams", ["2>&-", "<&- 2>&-"])
def test_serve_exits_cleanly_with_closed_standard_streams(closed_streams: str) -> None:
    command = [sys.executable, "-m", "tidings", "serve", "--port", "0", "--memory"]
    shell = ["sh", "-c", f'exec "$@" {closed_streams}', "sh", *command]
    with subprocess.Popen(shell, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            port = int(re.findall(r":(\d+);", process.stdout.readline())[0])
            with connect(port) as client:
                assert send_request(client, "api_versions", 2).error_code == 0
            process.send_signal(signal.SIGTERM)
            assert process.wait(WAIT_TIMEOUT_S) == 0
        finally:
            process.kill()


def test_command_runs_without_standard_streams() -> None:
    shell = ["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh", sys.executable, "-m", "tidings"]
    assert subprocess.run([*shell, "--version"], check=False).returncode == 0


@pytest.mark.extended
def test_sigterm_stores_lingering_records(tmp_path: Path) -> None:
    options = "--data", str(tmp_path), "--topic-defaults", "blob.linger.ms=5000"
    with running_broker(*options) as (process, port), connect(port) as client:
        send_request(client, "metadata", 1, topics=[{"name": "logs"}])
        frame = produce_frame(9, [("logs", [(0, batch_of())])], acks=0)
        client.sendall(framed(frame))
        process.send_signal(signal.SIGTERM)
        assert process.wait(WAIT_TIMEOUT_S) == 0
    with running_broker(*options) as (_, port), connect(port) as client:
        topics = [{"name": "logs", "partitions": [{"partition_index": 0, "timestamp": -1}]}]
        response = send_request(client, "list_offsets", 1, replica_id=-1, topics=topics)
        assert response.topics[0].partitions[0].offset == 1


@NEEDS_SIGNALS
def test_sigterm_exits_cleanly_and_closes_client_connections() -> None:
    with running_broker() as (process, port), connect(port) as client:
        assert send_request(client, "api_versions", 2).error_code == 0
        process.send_signal(signal.SIGTERM)
        assert process.wait(WAIT_TIMEOUT_S) == 0
        assert client.recv(1) == b""


def test_requests_wait_until_other_brokers_list_the_new_broker() -> None:
    class CheckedIntroduction(StandaloneMembership):
        async def introduce(self) -> None:
            self.reader, writer = await asyncio.open_connection(*listening[0].address)
            self.close = writer.close
            frame = request_frame("api_versions", 2, {})
            writer.write(framed(frame))
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.05):
                    await self.reader.read(1)

    async def join_cluster(
        settings: BrokerSettings, _listeners: Sequence[Listener]
    ) -> CheckedIntroduction:
        return CheckedIntroduction(settings)

    async def main() -> None:
        async with serve.serving(
            new_memory(), settings, listening, join_cluster=join_cluster
        ) as server:
            assert isinstance(server.around, CheckedIntroduction)
            assert await server.around.reader.read(1)
            server.around.close()

    settings = BrokerSettings(port=0)
    listening = open_listeners(settings)
    asyncio.run(main())


@NEEDS_SIGNALS
def test_sigterm_stores_the_records_of_clients_that_connect_before_the_start_is_complete(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def write_lingering_record() -> None:
        with connect(listening[0].address.port) as client:
            send_request(client, "metadata", 1, topics=[{"name": "logs"}])
            client.sendall(framed(produce_frame(9, [("logs", [(0, batch_of())])], acks=0)))

    async def main() -> None:
        stop = serve.StopSignal()

        @asynccontextmanager
        async def slowly_starting_parts(*_arguments):
            await asyncio.get_running_loop().run_in_executor(None, write_lingering_record)
            signal.raise_signal(signal.SIGTERM)
            await stop.received.wait()
            yield {}

        monkeypatch.setattr(serve, "serving_parts", slowly_starting_parts)
        await serve.serve(
            stores, settings, on_ready=lambda *_: None, stop=stop, listen=lambda: (listening, ())
        )

    async def end_offset() -> int:
        async with serve.serving(stores, settings, []) as server:
            await server.broker.log.barrier()
            return server.broker.log.state.end_offset(TopicPartition("logs", 0))

    stores = new_memory()
    settings = BrokerSettings(port=0, topic_defaults=(("blob.linger.ms", "5000"),))
    listening = open_listeners(settings)
    with suppress(asyncio.CancelledError):
        asyncio.run(main())
    assert asyncio.run(end_offset()) == 1


def test_failing_broker_closes_its_connections() -> None:
    async def main() -> None:
        with pytest.RaisesGroup(Corrupt, flatten_subgroups=True):
            await serve_and_fail()
        assert await asyncio.get_running_loop().run_in_executor(None, client.recv, 1) == b""

    async def serve_and_fail() -> None:
        async with serve.serving(new_memory(), settings, listening):
            await asyncio.get_running_loop().run_in_executor(
                None, send_request, client, "api_versions", 2
            )
            raise Corrupt("the journal is damaged")

    settings = BrokerSettings(port=0)
    listening = open_listeners(settings)
    with connect(listening[0].address.port) as client:
        asyncio.run(main())


@NEEDS_SIGNALS
def test_sigint_exits_cleanly() -> None:
    with running_broker() as (process, _):
        process.send_signal(signal.SIGINT)
        assert process.wait(WAIT_TIMEOUT_S) == 0


@contextmanager
def broker_on_unresponsive_store(*prefix: str) -> Iterator[subprocess.Popen[str]]:
    """Start a broker on a store that never responds; yield the process once it has connected."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        store = ["--store", f"postgres://tidings@127.0.0.1:{port}/tidings?sslmode=disable"]
        command = [*prefix, sys.executable, "-m", "tidings", "serve", "--port", "0", *store]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
            try:
                listener.settimeout(WAIT_TIMEOUT_S)
                connection, _ = listener.accept()
                with connection:
                    yield process
            finally:
                process.kill()


def test_sigterm_exits_cleanly_while_stores_are_opening() -> None:
    with broker_on_unresponsive_store() as process:
        process.send_signal(signal.SIGTERM)
        assert process.wait(WAIT_TIMEOUT_S) == 0


@pytest.mark.extended
def test_sigterm_exits_cleanly_as_pid_1() -> None:
    """The kernel delivers a signal to PID 1 only if the process has a handler for it."""
    unshare = ["unshare", "--pid", "--fork", "--kill-child"]
    if subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode:
        pytest.skip("cannot create a PID namespace")
    with broker_on_unresponsive_store(*unshare) as process:
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
        os.kill(int(children), signal.SIGTERM)
        assert process.wait(WAIT_TIMEOUT_S) == 0


@pytest.mark.extended
def test_port_in_use_error_suggests_the_port_option() -> None:
    with running_broker() as (_, port):
        command = [sys.executable, "-m", "tidings", "serve", "--memory", "--port", str(port)]
        result = subprocess.run(
            command, capture_output=True, text=True, check=False, timeout=WAIT_TIMEOUT_S
        )
    assert result.returncode == 2
    assert f"127.0.0.1:{port} is already in use" in result.stderr
    assert "--port" in result.stderr


def test_topics_and_cluster_id_survive_sigkill(tmp_path: Path) -> None:
    options = ("--data", str(tmp_path / "data"))
    with running_broker(*options) as (process, port), connect(port) as client:
        created = send_request(client, "metadata", 12, topics=[{"name": "news"}])
        process.kill()
        process.wait(WAIT_TIMEOUT_S)
    with running_broker(*options) as (_, port), connect(port) as client:
        after_restart = send_request(client, "metadata", 12, topics=None)
    assert after_restart.topics == created.topics
    assert after_restart.topics[0].error_code == ErrorCode.none
    assert after_restart.cluster_id == created.cluster_id


@pytest.mark.extended
def test_folder_in_use_error_names_the_owning_process(tmp_path: Path) -> None:
    with running_broker("--data", str(tmp_path)) as (process, _):
        command = [sys.executable, "-m", "tidings", "serve", "--port", "0", "--data", str(tmp_path)]
        result = subprocess.run(
            command, capture_output=True, text=True, check=False, timeout=WAIT_TIMEOUT_S
        )
    assert result.returncode == 1
    # On Windows, the python.exe of a virtual environment starts the interpreter as its child.
    assert f"in use by process {'' if sys.platform == 'win32' else process.pid}" in result.stderr


@pytest.mark.extended
def test_damaged_folder_error_names_the_slot_and_suggests_verify(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with running_broker("--data", str(data)) as (process, port), connect(port) as client:
        assert send_request(client, "metadata", 12, topics=[{"name": "news"}]).topics
        process.terminate()
        assert process.wait(WAIT_TIMEOUT_S) == 0
    journal = apsw.Connection(str(data / "journal.sqlite"))
    journal.execute("UPDATE slot SET entry = x'00' WHERE slot = 0")
    journal.close()
    command = [sys.executable, "-m", "tidings", "serve", "--port", "0", "--data", str(data)]
    result = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=WAIT_TIMEOUT_S
    )
    assert result.returncode == 1
    assert "slot 0 is damaged" in result.stderr
    assert f"`tidings verify {data}`" in result.stderr
    assert "Exception" not in result.stderr


@pytest.mark.skipif(sys.platform != "linux", reason="requires /proc")
def test_serve_raises_its_open_file_limit() -> None:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(256, before[1]), before[1]))
    try:
        with running_broker() as (process, _):
            limits = Path(f"/proc/{process.pid}/limits").read_text()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)
    (line,) = [line for line in limits.splitlines() if line.startswith("Max open files")]
    assert int(line.split()[3]) == min(before[1], 21_000)


IDLE_CONNECTIONS = 10_000
IDLE_CONNECTION_BYTES_MAX = 8 * 1024


@contextmanager
def raised_file_limit() -> Iterator[int]:
    """Raise the open file limit to its maximum, and yield it."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (before[1], before[1]))
    try:
        yield before[1]
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


def resident_bytes(process: subprocess.Popen[str]) -> int:
    return int(Path(f"/proc/{process.pid}/statm").read_text().split()[1]) * resource.getpagesize()


@pytest.mark.extended
def test_idle_connections_use_bounded_memory() -> None:
    with (
        raised_file_limit() as files_max,
        running_broker() as (process, port),
        ExitStack() as stack,
    ):
        before = resident_bytes(process)
        # Use fewer clients if the file limit is low.
        count = min(IDLE_CONNECTIONS, files_max - 1000)
        idle = [stack.enter_context(connect(port)) for _ in range(count)]
        for connection in idle[::2]:
            connection.sendall(b"\0\0\1\0a")
        with connect(port) as client:
            assert send_request(client, "metadata", 12, topics=[{"name": "news"}]).topics
        assert send_request(idle[1], "api_versions", 2).error_code == 0
        assert resident_bytes(process) - before < count * IDLE_CONNECTION_BYTES_MAX
        process.send_signal(signal.SIGTERM)
        assert process.wait(WAIT_TIMEOUT_S) == 0


def test_retention_settings_are_passed_to_the_engine() -> None:
    settings = serve.engine_settings(BrokerSettings(retention_ms=-1, retention_bytes=7))
    assert (settings.retention_ms, settings.retention_bytes, settings.retention_interval_s) == (
        -1,
        7,
        300,
    )


def cache_sizes(settings: Settings) -> tuple[int, int, int, int]:
    """Return the sizes of the entry, blob, fresh blob and page caches."""
    return (
        settings.entry_cache_bytes,
        settings.blob_cache_bytes,
        settings.fresh_blob_bytes,
        settings.page_cache_bytes,
    )


def test_cache_budget_is_split_among_the_engine_caches() -> None:
    default = serve.engine_settings(BrokerSettings())
    assert sum(cache_sizes(default)) == BrokerSettings().cache_bytes_max
    small = serve.engine_settings(BrokerSettings(cache_bytes_max=900_000))
    assert cache_sizes(small) == (400_000, 300_000, 100_000, 100_000)


def send_long_poll(client: socket.socket, wait_ms: int) -> None:
    """Send a Fetch request that waits `wait_ms` on an empty partition."""
    partition = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1000}
    topics = [{"topic": "news", "partitions": [partition]}]
    values = {"max_wait": wait_ms, "min_bytes": 1, "max_bytes": 1000, "topics": topics}
    frame = request_frame("fetch", 12, values)
    client.sendall(framed(frame))


def stop_during_fetch(wait_ms: int, shutdown_timeout: float) -> tuple[int, list[Any]]:
    """Send SIGTERM during a fetch; return the response size and the broker's log."""
    options = ("--log-format", "json", "--shutdown-timeout", str(shutdown_timeout))
    with subprocess.Popen(
        [sys.executable, "-m", "tidings", "serve", "--memory", "--port", "0", *options],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdout
        assert process.stderr
        try:
            ready = json.loads(process.stdout.readline())
            port = int(ready["address"].rpartition(":")[2])
            with connect(port) as client:
                send_request(client, "metadata", 12, topics=[{"name": "news"}])
                send_long_poll(client, wait_ms)
                # Once this later request returns, the broker has started the fetch.
                with connect(port) as other:
                    send_request(other, "api_versions", 2)
                process.send_signal(signal.SIGTERM)
                response = client.makefile("rb").read()
            assert process.wait(WAIT_TIMEOUT_S) == 0
            lines = [json.loads(line) for line in process.stderr]
            # A busy machine adds warnings about the event loop.
            return len(response), [line for line in lines if "held_s" not in line]
        finally:
            process.kill()


def test_startup_log_gives_the_version_and_the_format_levels() -> None:
    _, log_lines = stop_during_fetch(wait_ms=0, shutdown_timeout=0)
    (line,) = [line for line in log_lines if "format_level" in line]
    assert (line["version"], line["format_level_max"]) == (tidings.__version__, NEWEST_LEVEL)
    assert line["format_level"] == FIRST_LEVEL  # A new journal has no entry that raises it.


def log_of_short_run(*options, prelude: str = "") -> list[str]:
    """Start a broker, stop it as soon as it listens, and return its text log."""
    program = f"{prelude}\nfrom tidings.cli import main; main()"
    command = [sys.executable, "-c", program, "serve", "--port=0", *map(str, options)]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        assert "listens on" in process.stdout.readline()
        process.terminate()
        return process.communicate()[1].splitlines()


@pytest.mark.extended
def test_first_start_logs_neither_format_levels_nor_a_high_file_limit(tmp_path: Path) -> None:
    prelude = "import tidings.kafka.serve as serve; serve.open_files_max = lambda: 20_000"
    lines = log_of_short_run("--data", tmp_path, "--topic=news", prelude=prelude)
    assert [line for line in lines if "created the topic news" in line]
    assert not [line for line in lines if "format level" in line or "open files" in line]
    lines = log_of_short_run("--memory", "--connections-max=20000", prelude=prelude)
    assert [line for line in lines if "allows fewer than 19744 connections" in line]


@pytest.mark.extended
def test_declared_topic_that_exists_is_kept_with_a_warning(tmp_path: Path) -> None:
    log_of_short_run("--data", tmp_path, "--topic=orders:3")
    changed, same = (log_of_short_run("--data", tmp_path, f"--topic=orders:{n}") for n in (5, 3))
    assert [line for line in changed if "WARNING" in line and "orders already exists" in line]
    assert not [line for line in same if "orders" in line]


def test_sigterm_lets_requests_in_progress_finish() -> None:
    size, log_lines = stop_during_fetch(wait_ms=500, shutdown_timeout=WAIT_TIMEOUT_S)
    assert size > 4
    assert log_lines[-1]["cut_off"] == {}


def test_requests_are_cancelled_after_the_shutdown_timeout() -> None:
    size, log_lines = stop_during_fetch(wait_ms=60_000, shutdown_timeout=0)
    assert size == 0
    signalled, stopping, closed = log_lines[-3:]
    assert signalled["signal"] == "SIGTERM"
    assert stopping["at_work"] == closed["cut_off"] == {"fetch": 1}
    assert closed["message"] == "all connections are closed; cancelled requests: 1 fetch"
