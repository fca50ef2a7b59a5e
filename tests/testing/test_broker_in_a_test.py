"""Tests for `tidings.testing.broker`, the in-process broker, including restarts and resets."""

import asyncio
import multiprocessing
import socket
import subprocess
import sys
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient

import tidings
from tidings.embedded import NewRecord
from tidings.errors import Corrupt, InvalidRequest, Unavailable
from tidings.stores.folder import IDENTITY_FILE
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0


def produce(kafka: RunningBroker, topic: str, *values: bytes) -> None:
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    for value in values:
        producer.produce(topic, value)
    assert producer.flush(WAIT_TIMEOUT_S) == 0


def values(kafka: RunningBroker, topic: str) -> list[bytes | None]:
    return [record.value for record in kafka.records(topic)]


@pytest.mark.parametrize("on_disk", [False, True], ids=["memory", "disk"])
def test_records_survive_restart_but_not_reset(tmp_path: Path, *, on_disk: bool) -> None:
    with broker(data=tmp_path if on_disk else None) as kafka:
        address = kafka.bootstrap_servers
        produce(kafka, "news", b"1", b"2")
        kafka.restart()
        assert values(kafka, "news") == [b"1", b"2"]
        produce(kafka, "news", b"3")
        kafka.reset()
        assert AdminClient({"bootstrap.servers": address}).list_topics(timeout=60).topics == {}
        produce(kafka, "news", b"4")
        assert values(kafka, "news") == [b"4"]
        assert kafka.bootstrap_servers == address


def test_reset_deletes_blobs_but_not_the_files_of_git_and_file_managers(tmp_path: Path) -> None:
    blobs = tmp_path / "blobs"
    kept = {blobs / ".gitkeep", blobs / "packs" / ".DS_Store"}
    with broker(data=tmp_path) as kafka:
        produce(kafka, "news", bytes(500_000))
        for path in kept:
            path.touch()
        (pack,) = set((blobs / "packs").iterdir()) - kept
        kafka.reset()
    assert set(filter(Path.exists, {pack, *kept})) == kept


@pytest.mark.skipif(sys.platform == "win32", reason="Windows needs a privilege for links")
@pytest.mark.parametrize("linked", ["blobs", "blobs/packs", "blobs/new", None])
def test_start_and_reset_keep_foreign_files(tmp_path: Path, linked: str | None) -> None:
    data, disk = tmp_path / "data", tmp_path / "disk"
    with broker(data=data) as kafka:
        produce(kafka, "news", bytes(500_000))
    if linked:
        (data / linked).rename(disk)
        (data / linked).symlink_to(disk)
    (pack,) = (data / "blobs/packs").iterdir()
    folders = ("", "blobs", "blobs/thesis", "blobs/new", "blobs/packs", "blobs/20", "blobs/20/a")
    foreign = [data / folder / "chapter.txt" for folder in folders]
    for path in foreign:
        path.parent.mkdir(exist_ok=True)
        path.write_text("mine")

    with broker(data=data) as kafka:
        assert len(kafka.records("news")) == 1
        kafka.reset()
        assert not pack.exists()
        produce(kafka, "news", b"after", bytes(500_000))
        kafka.reset()
        assert kafka.records("news") == []
    assert [path.read_text() for path in foreign] == ["mine"] * len(foreign)
    assert not linked or (data / linked).is_symlink()


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no POSIX file modes")
@pytest.mark.parametrize("exists", [False, True])
def test_data_folder_is_closed_to_other_users(tmp_path: Path, exists: bool) -> None:
    data = tmp_path / "data"
    if exists:
        data.mkdir(0o755)
    with broker(data=data) as kafka:
        produce(kafka, "news", bytes(500_000))
    assert data.stat().st_mode & 0o777 == 0o700
    assert not [path for path in data.rglob("*") if path.is_dir() and path.stat().st_mode & 0o007]


@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot fork")
def test_stopped_broker_refuses_connections_despite_forked_child() -> None:
    with broker() as kafka:
        worker = multiprocessing.get_context("fork").Process(target=time.sleep, args=(60,))
        worker.start()
    host, _, port = kafka.bootstrap_servers.rpartition(":")
    try:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((host, int(port)), timeout=WAIT_TIMEOUT_S)
    finally:
        worker.kill()
        worker.join()


def test_broker_data_directory_opens_with_the_library(tmp_path: Path) -> None:
    with broker(data=tmp_path) as kafka:
        produce(kafka, "news", b"1")

    async def topics() -> list[str]:
        async with tidings.open(tmp_path) as log:
            return list(await log.topics())

    assert asyncio.run(topics()) == ["news"]


def test_brokers_in_one_process_are_independent() -> None:
    with ExitStack() as stack:
        brokers = [stack.enter_context(broker()) for _ in range(5)]
        assert len({kafka.bootstrap_servers for kafka in brokers}) == 5
        for number, kafka in enumerate(brokers):
            produce(kafka, "news", b"%d" % number)
        for number, kafka in enumerate(brokers):
            assert values(kafka, "news") == [b"%d" % number]


def test_committed_returns_group_offsets_until_reset() -> None:
    with broker(partitions=3) as kafka:
        kafka.create_topic("news")
        kafka.append("news", [NewRecord(b"old", timestamp_ms=0), b"new"])
        consumer = Consumer(
            {
                "bootstrap.servers": kafka.bootstrap_servers,
                "group.id": "readers",
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
            }
        )
        consumer.subscribe(["news"])
        assert [message.value() for message in consumer.consume(2, WAIT_TIMEOUT_S)] == [
            b"old",
            b"new",
        ]
        assert kafka.committed("readers", "news") == {}
        consumer.commit(asynchronous=False)
        assert kafka.committed("readers", "news") == {0: 2}
        # A reset also removes a group that has a member.
        kafka.reset()
        kafka.create_topic("news")
        assert kafka.committed("readers", "news") == {}
        consumer.close()


@pytest.mark.parametrize("is_restarted", [False, True])
def test_reset_isolates_leftover_consumer(*, is_restarted: bool) -> None:
    stop = threading.Event()
    assigned = threading.Semaphore(0)

    def consume(servers: str) -> None:
        consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing"})
        consumer.subscribe(["orders"], on_assign=lambda *_: assigned.release())
        while not stop.is_set():
            consumer.poll(0.1)
        consumer.close()

    with broker() as kafka:
        kafka.create_topic("orders")
        consumer_thread = threading.Thread(
            target=consume, args=(kafka.bootstrap_servers,), daemon=True
        )
        consumer_thread.start()
        assert assigned.acquire(timeout=WAIT_TIMEOUT_S)
        if is_restarted:
            kafka.restart()
        kafka.reset()
        kafka.create_topic("orders")
        # The consumer rejoins its group, but the next test must not see it.
        assert assigned.acquire(timeout=WAIT_TIMEOUT_S)
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
        assert admin.list_consumer_groups().result(WAIT_TIMEOUT_S).valid == []
        stop.set()
        consumer_thread.join(WAIT_TIMEOUT_S)
        assert not consumer_thread.is_alive()


@pytest.mark.parametrize("on_disk", [False, True], ids=["memory", "disk"])
@pytest.mark.parametrize("keep_clients", [False, True])
def test_leftover_producer_writes_only_with_keep_clients(
    tmp_path: Path, *, keep_clients: bool, on_disk: bool
) -> None:
    with broker(data=tmp_path if on_disk else None) as kafka:
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
        for number in range(3):
            kafka.create_topic("orders")
            producer.produce("orders", b"%d" % number)
            assert producer.flush(WAIT_TIMEOUT_S) == 0
            is_visible = keep_clients or number == 0
            assert values(kafka, "orders") == ([b"%d" % number] if is_visible else [])
            kafka.reset(keep_clients=keep_clients)


def test_pending_requests_are_answered_after_reset() -> None:
    with broker() as kafka:
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
        assert admin.list_topics(timeout=WAIT_TIMEOUT_S).topics == {}
        with kafka.paused():
            pending = admin.list_consumer_groups()
            producer.produce("orders", b"1")
            producer.poll(0)
            kafka.reset()
        assert pending.result(WAIT_TIMEOUT_S).valid == []
        assert producer.flush(WAIT_TIMEOUT_S) == 0


def test_broker_uses_given_port_host_and_node_id() -> None:
    with broker() as other:
        _, _, port = other.bootstrap_servers.partition(":")
        with pytest.raises(InvalidRequest, match="already"), broker(port=int(port)):
            pass
    with broker(port=int(port), node_id=7, advertised_host="localhost") as kafka:
        assert kafka.bootstrap_servers == f"localhost:{port}"
        admin = AdminClient({"bootstrap.servers": f"127.0.0.1:{port}"})
        (node,) = admin.list_topics(timeout=WAIT_TIMEOUT_S).brokers.values()
        assert (node.id, node.host, node.port) == (7, "localhost", int(port))
        kafka.reset()
        produce(kafka, "news", b"1")
        assert values(kafka, "news") == [b"1"]


@pytest.mark.parametrize(
    "arguments",
    [{"port": 65536}, {"port": -1}, {"node_id": -1}, {"advertised_host": "my host:9092"}],
    ids=str,
)
def test_invalid_address_or_node_id_is_rejected(arguments: dict[str, Any]) -> None:
    with pytest.raises(InvalidRequest, match=r"\w"), broker(**arguments):
        pass


def test_auto_create_topics_can_be_disabled() -> None:
    with broker(auto_create_topics=False) as kafka:
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
        metadata = admin.list_topics("news", timeout=WAIT_TIMEOUT_S).topics["news"]
        assert metadata.error is not None
        assert metadata.error.name() == "UNKNOWN_TOPIC_OR_PART"
        with pytest.raises(InvalidRequest):
            kafka.create_topic("no spaces")


def test_stopped_broker_is_unreachable() -> None:
    with broker() as kafka:
        address = kafka.bootstrap_servers
    with pytest.raises(KafkaException):
        AdminClient({"bootstrap.servers": address}).list_topics(timeout=0.1)


def test_data_directory_in_use_raises_unavailable(tmp_path: Path) -> None:
    with broker(data=tmp_path), pytest.raises(Unavailable, match="in use"), broker(data=tmp_path):
        pass


def test_corrupt_data_directory_stops_broker_with_cause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    running = broker(data=tmp_path)
    kafka = running.__enter__()
    (tmp_path / IDENTITY_FILE).write_text("{}")
    with pytest.raises(Corrupt):
        kafka.restart()
    thread = kafka._thread._thread
    thread.join()
    # Simulate the moment between the end of the event loop and the end of the thread.
    monkeypatch.setattr(thread, "is_alive", lambda: True)
    with pytest.raises(Unavailable) as raised:
        running.__exit__(None, None, None)
    assert isinstance(raised.value.__cause__, Corrupt)


@pytest.mark.extended
@pytest.mark.parametrize(
    "program",
    [
        "from tidings.testing import broker\nwith broker(): pass",
        (
            "import asyncio, tidings\n"
            "async def main():\n"
            "    async with tidings.open('memory:') as log: await log.create_topic('news')\n"
            "asyncio.run(main())"
        ),
        "import tidings.trouble.kinds",
    ],
    ids=["broker", "library", "pytest plugin"],
)
def test_hypothesis_is_not_imported_and_creates_no_directory(tmp_path: Path, program: str) -> None:
    program += "\nimport sys; print('hypothesis' in sys.modules); import hypothesis"
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True, cwd=tmp_path
    )
    assert result.stdout == "False\n"
    assert list(tmp_path.iterdir()) == []


def test_broker_does_not_import_simulator_or_pytest() -> None:
    program = (
        "import sys\nfrom tidings.testing import broker\nwith broker(): pass\n"
        "print([name for name in sys.modules if 'pytest' in name or 'simulation' in name"
        " or name == 'tidings.testing.loop'])"
    )
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert result.stdout == "[]\n"
