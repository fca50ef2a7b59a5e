"""Reads a topic of a real Kafka cluster under faults, and compares with kafka-console-consumer.

    python -m tests.programs.comparisons.scans [FAULT...]

Three brokers hold a topic with committed and aborted transactions. A consumer quota slows the scans
down, so that each fault happens while they run. `sql`, `export` and `consume` must return the
records that Kafka's own consumer returns. After retention they may instead fail, or warn and return
exactly the remaining records. The exit status is 1 otherwise.
"""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pyarrow.parquet as pq
from confluent_kafka import ElectionType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.programs.chaos.command import print_line
from tests.support.servers import brokers, dependencies
from tests.support.servers.ports import free_port

TOPIC = "orders"
PARTITIONS = 6
TRANSACTIONS, RECORDS = 20, 500
QUOTA_BYTES_PER_S = 80_000
TIMEOUT_S = 900.0

FAULT_AFTER_BYTES = 600_000
"""A fault begins when every command has received this much."""

Record = tuple[int, int, int]
"""A partition, an offset, and the id in the value."""


def java_tool(name: str, *arguments: str) -> str:
    java = dependencies.java("-cp", f"{dependencies.kafka_jars()}/*")
    command = [*java, f"org.apache.kafka.tools.{name}", *arguments]
    return subprocess.run(
        command, capture_output=True, text=True, check=True, timeout=TIMEOUT_S
    ).stdout


class KafkaCluster:
    """Three brokers, of which the first is also the controller."""

    def __init__(
        self, folder: Path, settings: tuple[str, ...] = (), *, has_logins: bool = False
    ) -> None:
        """With `has_logins`, each broker also has a listener LOGIN, which `settings` describe."""
        self._folder = folder
        self._settings = settings
        self._controller = free_port()
        self._ports = {node: free_port() for node in (1, 2, 3)}
        self.logins = {node: f"127.0.0.1:{free_port()}" for node in self._ports if has_logins}
        self._running: dict[int, ExitStack] = {}
        self._brokers: dict[int, brokers.Broker] = {}

    def address(self, node: int) -> str:
        return f"127.0.0.1:{self._ports[node]}"

    def start(self, node: int) -> None:
        settings = [
            "initial.broker.registration.timeout.ms=300000",
            "auto.leader.rebalance.enable=false",
            "quota.window.num=3",
            "group.coordinator.rebalance.protocols=classic",
            *self._settings,
        ]
        folder = self._folder / str(node)
        folder.mkdir(exist_ok=True)
        self._running[node] = stack = ExitStack()
        broker = brokers.kafka(
            node_id=node,
            controller_port=self._controller,
            port=self._ports[node],
            settings=settings,
            more_listeners=[f"LOGIN://{self.logins[node]}"] if self.logins else [],
            data_folder=folder,
            heap="-Xmx400m",
            timeout_s=TIMEOUT_S,
            is_measured=False,
        )
        self._brokers[node] = stack.enter_context(broker)

    def kill(self, node: int) -> None:
        self._brokers[node].process.kill()
        self.stop(node)

    def stop(self, node: int) -> None:
        self._running.pop(node).close()

    def close(self) -> None:
        for node in sorted(self._running, reverse=True):
            self.stop(node)


def fill(admin: AdminClient, address: str) -> None:
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result(TIMEOUT_S)
    settings = {"transactional.id": "fill", "batch.size": 16_384, "log_level": 0}
    producer = Producer({"bootstrap.servers": address, **settings})
    producer.init_transactions(TIMEOUT_S)
    for transaction in range(TRANSACTIONS):
        producer.begin_transaction()
        for number in range(transaction * RECORDS, (transaction + 1) * RECORDS):
            value = json.dumps({"id": number, "note": "x" * 500})
            producer.produce(TOPIC, value, partition=number % PARTITIONS)
        producer.flush(TIMEOUT_S)
        (producer.abort_transaction if transaction % 5 == 2 else producer.commit_transaction)()


def console_consumer(address: str) -> list[Record]:
    properties = [f"--formatter-property=print.{name}=true" for name in ("partition", "offset")]
    output = java_tool(
        "consumer.ConsoleConsumer",
        *("--bootstrap-server", address, "--topic", TOPIC, "--from-beginning", *properties),
        *("--isolation-level", "read_committed", "--timeout-ms", "45000"),
    )
    lines = (line.split("\t") for line in output.splitlines() if line.startswith("Partition:"))
    return sorted(
        (int(partition.partition(":")[2]), int(offset.partition(":")[2]), json.loads(value)["id"])
        for partition, offset, value in lines
    )


def received_bytes(process: subprocess.Popen) -> int:
    """Return how much a process has received on its open TCP connections."""
    sockets = subprocess.check_output(["ss", "-tinpOH"], text=True).splitlines()
    words = (word for line in sockets if f"pid={process.pid}," in line for word in line.split())
    return sum(int(word.partition(":")[2]) for word in words if word.startswith("bytes_received:"))


def scan_during(
    fault: Callable[[], None], address: str, folder: Path
) -> Iterator[tuple[str, list[Record] | None, str]]:
    """Run the commands side by side. Yield the records of each, or None, and its messages."""
    file = folder / "orders.parquet"
    file.unlink(missing_ok=True)
    commands = {
        "sql": ["sql", f"select partition, offset, value from {TOPIC}", "--json"],
        "export": ["export", TOPIC, "--to", str(file)],
        "consume": ["consume", TOPIC, "--json"],
    }
    with ExitStack() as stack:
        processes = {}
        for name, arguments in commands.items():
            command = [sys.executable, "-m", "tidings", *arguments, "--broker", address]
            output = stack.enter_context((folder / name).open("w"))
            process = subprocess.Popen(command, stdout=output, stderr=subprocess.PIPE, text=True)
            processes[name] = stack.enter_context(process)
            stack.callback(process.kill)
        for name, process in processes.items():
            while received_bytes(process) < FAULT_AFTER_BYTES:
                assert process.poll() is None, f"{name} ended before the fault"
                time.sleep(0.5)
        fault()
        messages = {
            name: process.communicate(timeout=TIMEOUT_S)[1] for name, process in processes.items()
        }
    for name, process in processes.items():
        if process.returncode:
            yield name, None, messages[name]
            continue
        lines = (folder / name).read_text().splitlines()
        rows = pq.read_table(file).to_pylist() if name == "export" else [*map(json.loads, lines)]
        values = [json.loads(row["value"]) if name == "consume" else row["value"] for row in rows]
        records = [
            (row["partition"], row["offset"], v["id"]) for row, v in zip(rows, values, strict=True)
        ]
        yield name, sorted(records), messages[name]


def set_quota(address: str) -> None:
    """Limit what the commands together fetch from each broker."""
    java = dependencies.java("-cp", f"{dependencies.kafka_jars()}/*")
    quota = ["--alter", "--client=tidings", f"--add-config=consumer_byte_rate={QUOTA_BYTES_PER_S}"]
    command = [
        *java,
        "org.apache.kafka.tools.ConfigCommand",
        f"--bootstrap-server={address}",
        *quota,
    ]
    subprocess.run(command, capture_output=True, check=True, timeout=TIMEOUT_S)


def move_leaders(admin: AdminClient, address: str, folder: Path) -> None:
    """Rotate the replicas of every partition, and elect the new first ones."""
    before = admin.list_topics(TOPIC, TIMEOUT_S).topics[TOPIC].partitions
    moves = [
        {"topic": TOPIC, "partition": number, "replicas": [*old.replicas[1:], old.replicas[0]]}
        for number, old in before.items()
    ]
    (folder / "moves.json").write_text(json.dumps({"version": 1, "partitions": moves}))
    options = ["--execute", "--reassignment-json-file", str(folder / "moves.json")]
    java_tool("reassign.ReassignPartitionsCommand", "--bootstrap-server", address, *options)
    admin.elect_leaders(ElectionType.PREFERRED).result(TIMEOUT_S)


def delete_records(address: str) -> None:
    """Advance the log start offsets beyond the scans, as retention does."""
    # A new client, because librdkafka does not retry this request after a leader has moved.
    admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
    offset = TRANSACTIONS * RECORDS // PARTITIONS * 9 // 10
    partitions = [TopicPartition(TOPIC, number, offset) for number in range(PARTITIONS)]
    for deletion in admin.delete_records(partitions).values():
        deletion.result(TIMEOUT_S)


def compare(cluster: KafkaCluster, folder: Path) -> Iterator[bool]:
    """Yield whether each command is right under each fault."""
    address = cluster.address(1)
    admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
    fill(admin, address)
    expected = console_consumer(address)
    assert len(expected) == TRANSACTIONS * RECORDS * 4 // 5, "the oracle missed records"
    set_quota(address)

    def restart() -> None:
        cluster.stop(3)
        cluster.start(3)

    faults = {
        "quota": lambda: None,
        "moving leaders": lambda: move_leaders(admin, address, folder),
        "restart of the bootstrap broker": restart,
        "retention": lambda: delete_records(address),
    }
    for fault in sys.argv[1:] or faults:
        results = list(scan_during(faults[fault], cluster.address(3), folder))
        remaining = console_consumer(address) if fault == "retention" else None
        for name, records, message in results:
            is_reported = remaining is not None and records in (None, remaining) and bool(message)
            is_right = "Traceback" not in message and (records == expected or is_reported)
            count = (
                "an error" if records is None else f"{len(records):,} of {len(expected):,} records"
            )
            print_line(
                f"{'ok' if is_right else 'WRONG':6}{fault}: {name}: {count}. {message.strip()}"
            )
            yield is_right


def main() -> int:
    with tempfile.TemporaryDirectory(prefix="tidings-scans-") as name, ExitStack() as stack:
        cluster = KafkaCluster(Path(name))
        stack.callback(cluster.close)
        for node in 1, 2, 3:
            cluster.start(node)
        return int(not all(list(compare(cluster, Path(name)))))


if __name__ == "__main__":
    sys.exit(main())
