"""A broker moves from a data folder to PostgreSQL while real clients keep running."""

import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, Message, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from tests.support.servers import databases
from tests.support.servers.brokers import free_port
from tests.support.servers.databases import Server
from tests.support.servers.skipping import start_or_skip

pytestmark = pytest.mark.real

PARTITIONS = 3
RECORDS_BEFORE, RECORDS_AFTER = 300, 300
WAIT_TIMEOUT_S = 60.0


class Clients:
    """A producer and a group consumer that use one address throughout."""

    def __init__(self, address: str) -> None:
        common = {"bootstrap.servers": address, "log_level": 0}
        admin = AdminClient({**common})
        admin.create_topics([NewTopic("t", PARTITIONS, 1)])["t"].result(WAIT_TIMEOUT_S)
        self._producer = Producer({**common, "enable.idempotence": True})
        self._consumer = Consumer(
            {**common, "group.id": "g", "auto.offset.reset": "earliest", "session.timeout.ms": 6000}
        )
        self._consumer.subscribe(["t"])
        self._stopping = threading.Event()
        self._threads = [
            threading.Thread(target=target) for target in (self._produce, self._consume)
        ]
        self.sent: list[bytes] = []
        self.failures: list[KafkaError] = []
        self.received: set[bytes] = set()
        self._changed = threading.Condition()
        for thread in self._threads:
            thread.start()

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        with self._changed:
            if error is None:
                self.sent.append(message.value() or b"")
            else:
                self.failures.append(error)
            self._changed.notify_all()

    def _produce(self) -> None:
        number = 0
        while not self._stopping.wait(0.002):
            self._producer.produce("t", b"%d" % number, on_delivery=self._delivered)
            self._producer.poll(0)
            number += 1
        # A flush can return before the last delivery report.
        while len(self.sent) + len(self.failures) < number:
            self._producer.poll(0.1)

    def _consume(self) -> None:
        producing, _ = self._threads
        while producing.is_alive() or len(self.received) < len(self.sent):
            message = self._consumer.poll(0.1)
            if message is not None and message.error() is None:
                with self._changed:
                    self.received.add(message.value() or b"")
                    self._changed.notify_all()
        self._consumer.close()

    def wait_for_records(self, count: int) -> None:
        """Wait until the given number of additional records are acknowledged and consumed."""
        with self._changed:
            sent, received = len(self.sent) + count, len(self.received) + count
            assert self._changed.wait_for(
                lambda: len(self.sent) >= sent and len(self.received) >= received, WAIT_TIMEOUT_S
            )

    def stop(self) -> None:
        """Stop producing, and consume what is left."""
        self._stopping.set()
        for thread in self._threads:
            thread.join(WAIT_TIMEOUT_S)
            assert not thread.is_alive()


def broker(port: int, output: tempfile._TemporaryFileWrapper[bytes], *options: str) -> Server:
    command = [sys.executable, "-m", "tidings", "serve", "--port", str(port), "--no-console"]
    command += ["--no-schema-registry", *options]
    return Server(command, f"127.0.0.1:{port}", ready="listens on", output=output)


@pytest.mark.extended
def test_broker_moves_to_postgresql_without_losing_records(tmp_path: Path) -> None:
    port, folder = free_port(), str(tmp_path / "data")
    with (
        start_or_skip(databases.postgres) as database,
        tempfile.TemporaryFile() as old_output,
        tempfile.TemporaryFile() as new_output,
    ):
        url = databases.postgres_url(database.address)
        old, new = (
            broker(port, old_output, "--data", folder),
            broker(port, new_output, "--store", url),
        )
        try:
            old.start()
            clients = Clients(old.address)
            clients.wait_for_records(RECORDS_BEFORE)
            command = [sys.executable, "-m", "tidings", "copy", "--yes"]
            command += ["--from", folder, "--to", url]
            with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as copying:
                assert copying.stderr is not None
                stderr = copying.stderr.readline()
                # The new broker waits for the copy, then listens on the old broker's port.
                new.begin_start()
                stderr += copying.stderr.read()
            assert copying.returncode == 0, stderr
            assert databases.POSTGRES_PASSWORD not in stderr
            new.await_ready()
            clients.wait_for_records(RECORDS_AFTER)
            clients.stop()
        finally:
            old.kill()
            new.kill()
    assert not clients.failures
    assert sorted(clients.sent, key=int) == [b"%d" % number for number in range(len(clients.sent))]
    assert clients.received == set(clients.sent)
