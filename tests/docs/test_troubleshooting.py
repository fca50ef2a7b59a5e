"""Trigger each fault in docs/guides/troubleshooting.md and check its message and metric."""

import contextlib
import json
import os
import re
import socket
import ssl
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests import ROOT
from tests.support.cli.defaults import with_defaults
from tests.support.servers import databases
from tests.support.servers.isolation import isolated
from tests.support.servers.observed_broker import (
    NO_SERVICES,
    TIMEOUT_S,
    ObservedBroker,
    observed_broker,
)
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.small_s3 import SmallS3, error_response, small_s3
from tidings.cli import main
from tidings.stores.folder import FORMAT_VERSION, IDENTITY_FILE
from tidings.system import extras

pytestmark = pytest.mark.real


class Row(NamedTuple):
    """A row of the troubleshooting table. The message or the metric may be empty."""

    message: str
    metric: str
    rises: bool

    @property
    def pattern(self) -> str:
        """The message as a regular expression."""
        return ".*".join(map(re.escape, self.message.split("…")))


def read_rows() -> dict[str, Row]:
    rows = {}
    for line in (ROOT / "docs" / "guides" / "troubleshooting.md").read_text().splitlines():
        if line.startswith("| ") and "| message |" not in line:
            name, message, *metric, _ = (cell.strip() for cell in line.strip("|").split("|"))
            match = re.fullmatch(r"(?:`(.+)` (rises|is 0))?", "".join(metric))
            assert match, line
            rows[name] = Row(message.strip("`"), match[1] or "", match[2] == "rises")
    return rows


ROWS = read_rows()
TESTED_ROWS: list[str] = []


def row(name: str) -> pytest.MarkDecorator:
    """Pass the table row with this first cell to the test as `symptoms`."""
    TESTED_ROWS.append(name)
    return pytest.mark.parametrize("symptoms", [ROWS[name]], ids=[""])


@contextlib.contextmanager
def expect_symptoms(symptoms: Row, broker: ObservedBroker) -> Iterator[None]:
    """Assert that the fault triggered in the block produces the documented message and metric."""
    assert symptoms.message or symptoms.metric
    before = broker.metric(symptoms.metric) if symptoms.metric else 0
    yield
    if symptoms.message:
        broker.wait_for_output(symptoms.pattern)
    if symptoms.rises:
        broker.wait_until(lambda: broker.metric(symptoms.metric) > before, symptoms.metric)
    elif symptoms.metric:
        assert broker.metric(symptoms.metric) == 0


def check_startup_error(
    symptoms: Row, *options: object, variables: dict[str, str] | None = None
) -> None:
    """Check that `tidings serve` exits with the documented message."""
    arguments = ["serve", *with_defaults(["--port=0", *NO_SERVICES], options)]
    result = CliRunner().invoke(main, arguments, env=variables)
    assert result.exit_code != 0
    assert re.search(symptoms.pattern, " ".join(result.output.split())), result.output


def send(
    broker: ObservedBroker, topic: str, value: bytes, config: dict | None = None, **fields: object
) -> int | None:
    """Produce one record without retries, and return its error code."""
    errors: list[KafkaError | None] = []
    producer = Producer(client_config(broker, {"retries": 0, **(config or {})}))
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error), **fields)
    assert producer.flush(TIMEOUT_S) == 0
    return errors[0] and errors[0].code()


def client_config(broker: ObservedBroker, config: dict | None = None) -> dict:
    return {"bootstrap.servers": broker.address, "log_level": 0, **(config or {})}


def connect(broker: ObservedBroker) -> socket.socket:
    host, port = broker.address.split(":")
    return socket.create_connection((host, int(port)), TIMEOUT_S)


def request(api_key: int, version: int) -> bytes:
    """Return a header-only request."""
    return struct.pack(">ihhih", 10, api_key, version, 1, -1)


def is_served(connection: socket.socket, data: bytes = request(18, 0)) -> bool:
    """Send `data`, by default ApiVersions; return False if the broker disconnects instead."""
    try:
        connection.sendall(data)
        return connection.recv(1000).startswith(b"\0")
    except ConnectionError:
        return False


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("data")


@pytest.fixture(scope="module")
def broker(data: Path) -> Iterator[ObservedBroker]:
    """A broker with a data folder and short retention and compaction intervals."""
    intervals = "--retention-check-interval-ms", 50, "--compaction-interval-ms", 50
    with observed_broker("--data", data, *intervals) as running:
        assert running.address
        yield running


def test_every_documented_fault_has_test() -> None:
    assert sorted(TESTED_ROWS) == sorted(ROWS)


# The broker does not start ------------------------------------------------------------------------


@row("the port is in use")
def test_startup_fails_if_port_is_in_use(symptoms: Row) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        check_startup_error(symptoms, "--memory", "--port", other.getsockname()[1])


@row("the data folder is in use")
@pytest.mark.usefixtures("broker")
def test_startup_fails_if_data_folder_is_in_use(symptoms: Row, data: Path) -> None:
    check_startup_error(symptoms, "--data", data)


@row("`--data` names the wrong folder")
def test_startup_fails_on_foreign_folder(symptoms: Row, tmp_path: Path) -> None:
    (tmp_path / "thesis.tex").touch()
    check_startup_error(symptoms, "--data", tmp_path)


@row("the data is damaged")
def test_startup_fails_on_damaged_folder(symptoms: Row, tmp_path: Path) -> None:
    (tmp_path / IDENTITY_FILE).write_bytes(bytes(64))
    check_startup_error(symptoms, "--data", tmp_path)


@row("a newer version wrote the data")
def test_startup_fails_on_newer_folder_format(symptoms: Row, tmp_path: Path) -> None:
    identity = {"format": FORMAT_VERSION + 1, "cluster_id": "A" * 22}
    (tmp_path / IDENTITY_FILE).write_text(json.dumps(identity))
    check_startup_error(symptoms, "--data", tmp_path)


@row("a dependency is missing")
def test_startup_fails_on_missing_extra(symptoms: Row, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(extras, "find_spec", lambda _: None)
    check_startup_error(symptoms, "--store", databases.postgres_url(f"127.0.0.1:{free_port()}"))


@row("a Kafka setting describes a cluster")
def test_startup_fails_on_kafka_quorum_setting(symptoms: Row) -> None:
    variables = {"KAFKA_CONTROLLER_QUORUM_VOTERS": "1@127.0.0.1:1,2@127.0.0.2:1,3@127.0.0.3:1"}
    check_startup_error(symptoms, "--memory", "--kafka-environment", variables=variables)


@pytest.mark.extended
@row("a store is down")
def test_startup_waits_for_unreachable_store(symptoms: Row) -> None:
    with observed_broker("--store", databases.postgres_url(f"127.0.0.1:{free_port()}")) as waiting:
        waiting.wait_for_output(f"{symptoms.pattern}: cannot connect to PostgreSQL")
        assert waiting.process.poll() is None


@row("a URL has an unsupported option")
def test_startup_fails_on_unsupported_url_option(symptoms: Row) -> None:
    url = databases.postgres_url(f"127.0.0.1:{free_port()}")
    check_startup_error(symptoms, "--store", f"{url}&channel_binding=require")


@pytest.mark.extended
@row("the blob store is not the cluster's")
def test_startup_fails_on_blob_store_of_another_cluster(symptoms: Row) -> None:
    with start_or_skip(databases.postgres) as first, start_or_skip(databases.postgres) as second:
        shared, own = (databases.postgres_url(server.address) for server in (first, second))
        with observed_broker("--store", shared) as owner:
            assert owner.address
        check_startup_error(symptoms, "--order", own, "--blobs", shared)


@contextlib.contextmanager
def postgres_and_s3() -> Iterator[tuple[list[str], SmallS3]]:
    """Run PostgreSQL and S3; yield the broker options for them, and the S3 server."""
    os.environ.update(databases.S3_ENVIRONMENT)
    with start_or_skip(databases.postgres) as postgres, small_s3() as s3:
        blobs = f"s3://blobs/log?endpoint={s3.endpoint}"
        yield ["--order", databases.postgres_url(postgres.address), "--blobs", blobs], s3


@pytest.mark.extended
@row("credentials have expired")
@isolated
def test_startup_fails_on_expired_credentials(symptoms: Row) -> None:
    with postgres_and_s3() as (options, s3):
        s3.refusals["GET"] = 400, error_response("ExpiredToken")
        check_startup_error(symptoms, *options)


# Clients cannot connect ---------------------------------------------------------------------------


@pytest.mark.extended
@row("other machines are refused")
@isolated
def test_default_listener_refuses_other_addresses(symptoms: Row) -> None:
    with observed_broker("--memory") as local, expect_symptoms(symptoms, local):
        port = int(local.address.partition(":")[2])
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.2", port))


@pytest.mark.extended
@row("requests time out after the first connection")
def test_unreachable_advertised_address_times_out_produce(symptoms: Row) -> None:
    with (
        observed_broker("--memory", "--advertise", f"127.0.0.1:{free_port()}") as unreachable,
        expect_symptoms(symptoms, unreachable),
    ):
        assert AdminClient(client_config(unreachable)).list_topics(timeout=TIMEOUT_S).brokers
        error = send(unreachable, "news", b"x", {"message.timeout.ms": 500})
        assert error == KafkaError._MSG_TIMED_OUT


def tls_options(folder: Path) -> list[object]:
    keystore = folder / "broker.pem"
    keystore.write_text("".join(path.read_text() for path in databases.make_certificate(folder)))
    return ["--listen", "SSL://127.0.0.1:0", "--ssl-keystore-location", keystore]


@pytest.mark.extended
@row("a client without TLS is disconnected")
def test_tls_listener_disconnects_plaintext_client(symptoms: Row, tmp_path: Path) -> None:
    with (
        observed_broker("--memory", *tls_options(tmp_path)) as secure,
        expect_symptoms(symptoms, secure),
        connect(secure) as connection,
    ):
        assert not is_served(connection)


@row("a client with TLS is disconnected")
def test_plaintext_listener_disconnects_tls_client(symptoms: Row, broker: ObservedBroker) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with (
        expect_symptoms(symptoms, broker),
        connect(broker) as connection,
        pytest.raises((ssl.SSLError, ConnectionError)),
    ):
        context.wrap_socket(connection, server_hostname="localhost")


@row("an old client is disconnected")
def test_unsupported_produce_version_closes_connection(
    symptoms: Row, broker: ObservedBroker
) -> None:
    with expect_symptoms(symptoms, broker), connect(broker) as connection:
        assert not is_served(connection, request(0, 0))


@row("there are too many clients")
def test_connection_limit_is_enforced_and_logged_once(symptoms: Row) -> None:
    with (
        observed_broker("--memory", "--connections-max", 1) as limited,
        expect_symptoms(symptoms, limited),
        connect(limited) as first,
    ):
        assert is_served(first)
        for _ in range(3):
            with connect(limited) as other:
                assert not is_served(other)
        assert limited.output.count("refused a connection") == 1


@pytest.mark.extended
@row("the broker is out of files")
@pytest.mark.parametrize("is_secure", [False, True])
def test_open_file_limit_is_reported_and_broker_stays_healthy(
    symptoms: Row, tmp_path: Path, *, is_secure: bool
) -> None:
    prelude = "import resource; resource.setrlimit(resource.RLIMIT_NOFILE, (64, 128))"
    options = ["--data", tmp_path / "data", *(tls_options(tmp_path) if is_secure else [])]
    with observed_broker(*options, prelude=prelude) as limited, contextlib.ExitStack() as clients:
        for _ in range(200):
            clients.enter_context(connect(limited))
        limited.wait_for_output(f"{symptoms.pattern} 128 files")
        # The first HTTP request imports the server, which needs spare file descriptors.
        assert limited.get("/healthz") == "ok\n"
        assert limited.metric(symptoms.metric) > 0
        assert limited.metric("process_open_fds") < limited.metric("process_max_fds") == 128
        assert "the limit of 128 open files allows fewer than 96 connections" in limited.output
        if not is_secure:
            clients.close()
            assert send(limited, "news", bytes(200_000), {"retries": 100}) is None


# Producers get errors -----------------------------------------------------------------------------


@pytest.mark.extended
@row("the disk is full")
@isolated
def test_full_disk_returns_storage_error_until_space_is_freed(
    symptoms: Row, tmp_path: Path
) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "small", tmp_path], check=True)
    with observed_broker("--data", tmp_path / "data") as full:
        assert send(full, "news", b"before") is None
        free_bytes = full.metric("tidings_disk_free_bytes")
        (tmp_path / "other").write_bytes(bytes(12 * 2**20))
        assert full.metric("tidings_disk_free_bytes") <= free_bytes - 12 * 2**20
        assert full.metric("tidings_disk_size_bytes") == 16 * 2**20
        with expect_symptoms(symptoms, full):
            assert send(full, "news", bytes(500_000)) == KafkaError.KAFKA_STORAGE_ERROR
        assert full.get("/readyz") == "ok\n", "the broker must stay ready for consumers"
        (tmp_path / "other").unlink()
        assert send(full, "news", b"after", {"retries": 100}) is None


_STALLING_DISK = """
import os, threading, apsw
from tidings.stores import direct_writes, threads

class Disk(apsw.VFS):
    def xOpen(self, name, flags):
        return File(base, name, flags)

class File(apsw.VFSFile):
    def xSync(self, flags):
        while os.path.exists({trigger!r}):
            threading.Event().wait(0.01)
        super().xSync(flags)

base = apsw.vfs_names()[0]
disk = Disk("stalling", base, makedefault=True)
direct_writes.FAST_S = 1e-9  # as on a slow disk, where the writer thread syncs
threads.TIMEOUT_S = 2.0
"""


@pytest.mark.extended
@row("the order store stalls")
def test_stalled_sync_is_reported_until_it_ends(symptoms: Row, tmp_path: Path) -> None:
    trigger = tmp_path / "stall"
    prelude = _STALLING_DISK.format(trigger=str(trigger))
    with observed_broker("--data", tmp_path / "data", prelude=prelude) as stalled:
        assert send(stalled, "news", b"before", {"retries": 100}) is None
        producer = Producer(client_config(stalled))
        with expect_symptoms(symptoms, stalled):
            trigger.touch()
            producer.produce("news", b"during")
        assert stalled.metric(symptoms.metric) >= 2, "a retry reset the stall duration"
        assert stalled.get("/readyz") == "ok\n", "the broker must stay ready for consumers"
        trigger.unlink()
        assert producer.flush(TIMEOUT_S) == 0
        stalled.wait_until(lambda: stalled.metric(symptoms.metric) == 0, "the end of the stall")


@pytest.mark.extended
@row("the blob store refuses writes")
@isolated
def test_denied_blob_upload_is_reported(symptoms: Row) -> None:
    with postgres_and_s3() as (options, s3):
        for has_metrics in (True, False):
            s3.refusals.clear()
            with observed_broker(*options, has_metrics=has_metrics) as refused:
                producer = Producer(client_config(refused))
                with expect_symptoms(
                    symptoms if has_metrics else Row(symptoms.message, "", rises=False), refused
                ):
                    s3.refusals["PUT"] = 403, error_response("AccessDenied")
                    producer.produce("pictures", os.urandom(200_000))
                refused.wait_for_output(f"{symptoms.pattern}.* 403 Forbidden: AccessDenied")
                producer.purge()


@pytest.mark.extended
@row("uploads to the blob store hang")
@isolated
def test_hanging_blob_upload_is_reported(symptoms: Row) -> None:
    prelude = (
        "from tidings.engine.write.link import BlobStoreLink\n"
        "BlobStoreLink.stall_s = lambda *_: 0.5\n"
        "from tidings.kafka.metrics import stores; stores.HUNG_PUT_S = 0.1\n"
        "from tidings.kafka.cluster import blob_probe; blob_probe.HUNG_PUT_S = 0.1"
    )
    with postgres_and_s3() as (options, s3), observed_broker(*options, prelude=prelude) as waiting:
        producer = Producer(client_config(waiting))
        with expect_symptoms(symptoms, waiting):
            s3.ignored.add("PUT")
            producer.produce("pictures", os.urandom(200_000))
        producer.purge()


@row("a record is too large")
def test_oversized_record_is_rejected_and_reported(symptoms: Row, broker: ObservedBroker) -> None:
    with expect_symptoms(symptoms, broker):
        error = send(broker, "pictures", bytes(3_000_000), {"message.max.bytes": 10_000_000})
        assert error == KafkaError.MSG_SIZE_TOO_LARGE


# Records are missing ------------------------------------------------------------------------------


def receives_nothing(broker: ObservedBroker, topic: str, config: dict | None = None) -> bool:
    """Return whether a new group reaches the end of the topic without receiving a record."""
    config = {"group.id": topic, "enable.partition.eof": True, **(config or {})}
    with contextlib.closing(Consumer(client_config(broker, config))) as consumer:
        consumer.subscribe([topic])
        error = consumer.poll(TIMEOUT_S).error()
        return error is not None and error.code() == KafkaError._PARTITION_EOF


EARLIEST = {"auto.offset.reset": "earliest"}


@row("a new group receives nothing")
def test_new_group_starting_at_end_offset_is_reported(
    symptoms: Row, broker: ObservedBroker
) -> None:
    with expect_symptoms(symptoms, broker):
        assert send(broker, "early", b"x") is None
        assert receives_nothing(broker, "early")
    assert not receives_nothing(broker, "early", EARLIEST)


@row("records disappear after five minutes")
def test_retention_of_records_with_old_timestamps_is_reported(
    symptoms: Row, broker: ObservedBroker
) -> None:
    with expect_symptoms(symptoms, broker):
        assert send(broker, "history", b"x", timestamp=1_000) is None
    assert "the records of history-0 before offset 1" in broker.output


@row("a `read_committed` consumer stops")
def test_open_transaction_blocks_consumer_and_is_reported(
    symptoms: Row, broker: ObservedBroker
) -> None:
    producer = Producer(client_config(broker, {"transactional.id": "forgotten"}))
    producer.init_transactions(TIMEOUT_S)
    with expect_symptoms(symptoms, broker):
        producer.begin_transaction()
        producer.produce("payments", b"open")
        assert producer.flush(TIMEOUT_S) == 0
        assert send(broker, "payments", b"later") is None
        assert receives_nothing(broker, "payments", EARLIEST)
    producer.abort_transaction(TIMEOUT_S)
    assert broker.metric(symptoms.metric) == 0


@row("a compacted topic keeps old values")
def test_default_segment_ms_delays_compaction(symptoms: Row, broker: ObservedBroker) -> None:
    admin = AdminClient(client_config(broker))
    configs = {"default": {}, "remedied": {"segment.ms": "1"}}
    topics = [
        NewTopic(name, 1, config={"cleanup.policy": "compact", **config})
        for name, config in configs.items()
    ]
    for creation in admin.create_topics(topics).values():
        creation.result()

    def is_compacted() -> bool:
        for name in configs:
            assert send(broker, name, b"value", key=b"key") is None
        return broker.metric(f'{symptoms.metric}{{topic="remedied"}}') > 0

    with expect_symptoms(symptoms._replace(metric=f'{symptoms.metric}{{topic="default"}}'), broker):
        broker.wait_until(is_compacted, "compaction")


@pytest.mark.extended
@row("everything is gone after a restart")
def test_memory_broker_loses_records_on_restart(symptoms: Row) -> None:
    with observed_broker("--memory") as first:
        assert send(first, "news", b"x") is None
        assert first.metric(symptoms.metric) == 1
    with observed_broker("--memory") as second, expect_symptoms(symptoms, second):
        pass


# The broker is slow -------------------------------------------------------------------------------


@pytest.mark.extended
@row("each flush of a producer waits for a disk sync")
def test_disk_sync_per_flush_is_visible_in_metrics(symptoms: Row, broker: ObservedBroker) -> None:
    with expect_symptoms(symptoms, broker):
        assert send(broker, "news", b"x") is None


@pytest.mark.extended
@row("one request delays all others")
def test_request_blocking_event_loop_is_reported(symptoms: Row) -> None:
    prelude = (
        "import time; from tidings.kafka.handlers.pending_append import PendingAppend as Append\n"
        "answer = Append.answer; Append.answer = lambda self: time.sleep(0.05) or answer(self)"
    )
    with observed_broker("--memory", prelude=prelude) as slow, expect_symptoms(symptoms, slow):
        assert send(slow, "news", b"x") is None
        slow.wait_for_output(f"request produce {symptoms.pattern}")


@pytest.mark.extended
@row("Tidings was installed without a C compiler")
def test_missing_c_extension_is_reported(symptoms: Row) -> None:
    prelude = "import os; os.environ['TIDINGS_EXTENSIONS'] = 'no'"
    with observed_broker("--memory", prelude=prelude) as plain, expect_symptoms(symptoms, plain):
        assert send(plain, "news", b"x") is None
