"""An exactly-once Kafka Connect source is killed while it copies a file into a topic."""

from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from tests.programs.clients.run_software import add_connector, connect_worker, source_of, tidings
from tests.support.servers import brokers, dependencies
from tests.support.servers.skipping import skip_if_missing

pytestmark = pytest.mark.real

LINE_COUNT = 100_000

LINE_TIMEOUT_S = 180.0
"""Timeout for the next line.

A new worker first waits for the killed worker's transaction to time out; see `TRANSACTION_MS`.
"""


class LineConsumer:
    """A `read_committed` consumer that collects the copied lines."""

    def __init__(self, address: str) -> None:
        settings = {"bootstrap.servers": address, "group.id": "readers"}
        self._consumer = Consumer({**settings, "isolation.level": "read_committed"})
        self._consumer.assign([TopicPartition("files", 0, OFFSET_BEGINNING)])
        self.lines: list[str] = []

    def wait_for(self, count: int) -> None:
        """Read until the given number of lines has arrived."""
        while len(self.lines) < count:
            records = self._consumer.consume(10_000, LINE_TIMEOUT_S if not self.lines else 1.0)
            records = records or self._consumer.consume(1, LINE_TIMEOUT_S)
            assert records, f"timed out after {len(self.lines)} lines"
            self.lines += [record.value().decode() for record in records if not record.error()]


@pytest.mark.extended
def test_connect_copies_each_line_once_across_worker_kill(tmp_path: Path) -> None:
    with skip_if_missing():
        dependencies.software_jars()
    lines = [f"line {number}" for number in range(LINE_COUNT)]
    (tmp_path / "in.txt").write_text("".join(f"{line}\n" for line in lines))
    with brokers.tidings() as broker:
        tidings("topics", "create", "files", "-b", broker.address)
        consumer = LineConsumer(broker.address)
        with connect_worker(broker.address, tmp_path) as connectors:
            add_connector(connectors, "Source", source_of(tmp_path))
            consumer.wait_for(1)
        assert len(consumer.lines) < LINE_COUNT, "the worker finished before it was killed"
        with connect_worker(broker.address, tmp_path):
            consumer.wait_for(LINE_COUNT)
    assert consumer.lines == lines
