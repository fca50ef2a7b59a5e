"""Measures the CPU time and memory of loading a CSV file, and of queries on its records.

    python benchmarks/data.py [--rows N] [--note-bytes N] [--no-queries]
    python benchmarks/data.py --schemas [NAME ...] [--rows N]

The second form compares topics with realistic schemas. It needs Linux. The results of
commands include their start, and exclude the broker.
"""

import argparse
import csv
import io
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from random import Random
from statistics import mean

import fastavro
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from google.protobuf.json_format import MessageToDict

sys.path.insert(0, str(Path(__file__).parents[1]))

from tables import Broker

from tests.support.iceberg.in_memory_table import NOW_MS, InMemoryTable, batch_of
from tests.support.realistic_records import TOPICS
from tests.support.schema_catalogs import catalog_of, framed
from tidings.protocol.batches.records import RecordFields

TIDINGS = [sys.executable, "-m", "tidings"]

QUERIES = [
    "from orders limit 10",
    "select count(*) from orders",
    "select value.status, count(*) from orders group by 1",
    "select count(*) from latest('orders')",
    "select sum(value.total) from orders where time > now() - interval 1 second",
]

TITLES = ("values", "sql", "table", "consume", "--where", "library")

DISTINCT_MAX = 10_000
"""The number of different records in a topic with a schema. Generating them is slow."""

COMMIT_ROWS = 100_000


def write_orders(file: Path, rows: int, note_bytes: int) -> None:
    """Write a CSV file in which a tenth of the rows have a quoted cell."""
    rng = Random(0)
    notes = ["".join(rng.choices("abcdefgh ", k=note_bytes)) for _ in range(1000)]
    with file.open("w", newline="") as output:
        writer = csv.writer(output)
        writer.writerow(["id", "customer", "status", "total", "city", "note"])
        for number in range(rows):
            status = rng.choice(["new", "paid", "sent"])
            city = "Ulm" if number % 10 else "Washington, DC"
            total = rng.randrange(100_000) / 100
            writer.writerow([number, rng.randrange(1000), status, total, city, rng.choice(notes)])


def cost_of(*command: str) -> tuple[float, int]:
    """Run a command, and return its CPU seconds and its peak memory in MiB."""
    devnull = subprocess.DEVNULL
    with subprocess.Popen(command, stdout=devnull, stderr=devnull) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        sys.exit(f"{' '.join(command)} failed")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss // 1024


def measure(label: str, *arguments: str) -> None:
    """Run a command of Tidings, and print its cost."""
    cpu_s, memory_mib = cost_of(*TIDINGS, *arguments)
    print(f"{cpu_s:5.1f} s {memory_mib:5} MiB  {label}")


def fill(broker: Broker, name: str, payloads: Sequence[bytes], rows: int) -> None:
    """Create a topic with its schema, and repeat the payloads until it has enough records."""
    topic, prefix = TOPICS[name], b""
    if topic.schema:
        with SchemaRegistryClient({"url": broker.registry}) as registry:
            schema = Schema(topic.schema, topic.schema_type)
            prefix = b"\0" + registry.register_schema(f"{name}-value", schema).to_bytes(4)
    broker.create(name, {})
    producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 100})
    for start in range(0, rows, len(payloads)):
        for payload in payloads[: rows - start]:
            producer.produce(name, prefix + payload)
        producer.flush()


def value_count(value: object) -> int:
    """Return the number of scalars in a value, including the nulls that Avro writes."""
    if isinstance(value, dict | list):
        return sum(map(value_count, value.values() if isinstance(value, dict) else value))
    return 1


def table_cpu_s(name: str, payloads: Sequence[bytes], rows: int) -> float:
    """Return the CPU seconds that the table writer's code needs, with its files in memory."""
    topic, table = TOPICS[name], InMemoryTable()
    if topic.schema:
        schema = json.loads(topic.schema) if topic.schema_type == "AVRO" else topic.schema
        table.catalog = catalog_of(schema, subject="orders-value")
        payloads = [*map(framed, payloads)]
    records = [RecordFields(NOW_MS, None, payload, ()) for payload in payloads]
    batches = [batch_of(records[at : at + 1000], at) for at in range(0, len(records), 1000)]
    start_s = time.process_time()
    for start in range(0, rows, COMMIT_ROWS):
        table.append_batches(batches * (min(rows - start, COMMIT_ROWS) // len(records)))
    return time.process_time() - start_s


def library_cpu_s(name: str, payloads: Sequence[bytes], rows: int) -> float:
    """Return the CPU seconds that a format's own library needs to decode and print records."""
    topic = TOPICS[name]
    if topic.schema_type == "AVRO":
        schema = fastavro.parse_schema(json.loads(topic.schema))

        def decode(payload: bytes) -> object:
            return fastavro.schemaless_reader(io.BytesIO(payload), schema)
    elif topic.schema_type == "PROTOBUF":
        kind = topic.message_class()

        def decode(payload: bytes) -> object:
            return MessageToDict(kind.FromString(payload[1:]))
    else:
        decode = json.loads
    start_s = time.thread_time()
    with Path(os.devnull).open("w") as output:
        for payload in payloads:
            print(json.dumps(decode(payload), default=str), file=output)
    return (time.thread_time() - start_s) * rows / len(payloads)


def compare_schemas(names: Sequence[str], rows: int, folder: str) -> None:
    """Print the CPU seconds of each view of each topic."""
    print(f"{'topic':16}", *(f"{title:>8}" for title in TITLES))
    with Broker(folder) as broker:
        address = f"--broker={broker.address}"
        table_cpu_s(names[0], [*TOPICS[names[0]].payloads(1)], 1)  # Load the writer's modules.
        for name in names:
            topic = TOPICS[name]
            payloads = [*topic.payloads(min(rows, DISTINCT_MAX))]
            fill(broker, name, payloads, rows)
            rng = Random(0)
            values = mean(value_count(topic.value(rng, number)) for number in range(1000))
            query = f"select count(distinct value.{topic.field}) from {name}"  # noqa: S608
            consume = [*TIDINGS, "consume", name, "--decode", address]
            costs = [
                cost_of(*TIDINGS, "sql", query, address)[0],
                table_cpu_s(name, payloads, rows),
                cost_of(*consume)[0],
                cost_of(*consume, "--where", f"value.{topic.field} = 'PAID'")[0],
                library_cpu_s(name, payloads, rows),
            ]
            print(f"{name:16}", *(f"{number:8.1f}" for number in [values, *costs]), flush=True)


def main() -> None:
    """Start a broker, load the file and run the queries."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, help="1,000,000, or 200,000 with --schemas")
    parser.add_argument("--schemas", nargs="*", choices=[*TOPICS], metavar="NAME")
    parser.add_argument("--note-bytes", type=int, default=20)
    parser.add_argument("--no-queries", action="store_true")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        if options.schemas is not None:
            compare_schemas(options.schemas or [*TOPICS], options.rows or 200_000, folder)
            return
        file = Path(folder, "orders.csv")
        write_orders(file, options.rows or 1_000_000, options.note_bytes)
        serve = ["serve", "--data", f"{folder}/data", "--port=0", "--log-format=json"]
        serve += ["--no-console", "--no-schema-registry", "--no-tables"]
        with subprocess.Popen(
            [*TIDINGS, *serve], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        ) as broker:
            try:
                assert broker.stdout is not None
                address = "--broker=" + json.loads(broker.stdout.readline())["address"]
                load = f"load {file.stat().st_size // 10**6} MB"
                measure(load, "produce", "plain", f"--file={file}", address)
                if not options.no_queries:
                    measure("create", "topics", "create", "orders", "--partitions=3", address)
                    key_options = [
                        "--key-field=customer",
                        "--compression=lz4",
                        f"--file={file}",
                        address,
                    ]
                    measure(f"{load} with keys and lz4", "produce", "orders", *key_options)
                    for query in QUERIES:
                        measure(query, "sql", query, "--json", address)
            finally:
                broker.terminate()


if __name__ == "__main__":
    main()
