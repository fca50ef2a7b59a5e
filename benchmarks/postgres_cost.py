"""Measures what three brokers cost their PostgreSQL: `python benchmarks/postgres_cost.py`.

One librdkafka producer with default settings sends 1,000 records of 108 bytes a second. Backlogs
with and without compressed columns are then read in turns, each time through a new broker.
"""

import argparse
import asyncio
import json
import sys
import time
from collections.abc import Callable
from itertools import product
from pathlib import Path
from random import Random
from statistics import median

sys.path += [str(Path(__file__).parent.parent), str(Path(__file__).with_name("broker"))]

import asyncpg
import clients
from cluster.brokers import Brokers, brokers_on
from cluster.stacks import POSTGRES, Stack, postgres
from confluent_kafka import Producer

RATE, RECORD_BYTES, PARTITIONS = 1000, 108, 6
VALUES_PER_RECORD = 10
"""In a backlog, because Python would limit the replay of small records."""

DAY_S = 86_400
SEGMENT_BYTES_MIN = 200_000

COMPRESS = "ALTER TABLE tidings.{0} ALTER {1} SET STORAGE EXTENDED, ALTER {1} SET COMPRESSION lz4"
SETUPS = ("default", "linger", "linger+slot", "linger+slot+blob")
"""Each names what it changes: the linger, and the tables that are compressed."""

COLUMNS = {"slot": "entry", "blob": "data"}

BURSTS = {"segments": 90, "blobs": 6000}
"""How many records a backlog's producer sends at once, by where the brokers then store them."""

_rng = Random(1)


def _json_value() -> bytes:
    order = {
        "order_id": _rng.randrange(10**9),
        "customer": f"c-{_rng.randrange(10**5)}",
        "status": _rng.choice(["created", "paid", "shipped"]),
        "amount": _rng.randrange(10**5) / 100,
        "currency": "EUR",
    }
    return json.dumps(order).ljust(RECORD_BYTES).encode()


VALUES: dict[str, Callable[[], bytes]] = {
    "JSON": _json_value,
    "random": lambda: _rng.randbytes(RECORD_BYTES),
}


def _sql(url: str, query: str) -> float:
    async def run() -> float:
        connection = await asyncpg.connect(url)
        try:
            return float(await connection.fetchval(query) or 0)
        finally:
            await connection.close()

    return asyncio.run(run())


def _steady(
    stack: Stack, url: str, brokers: Brokers, value: Callable[[], bytes], segment_count: int
) -> str:
    """Return the rates between the first and the last segment, because tables grow in steps."""
    topic = brokers.new_topic(PARTITIONS)
    producer = Producer(clients.client_config(brokers.address))
    latencies_s: list[float] = []
    samples: list[list[float]] = []
    started_s = time.perf_counter()
    number = 0
    while len(samples) < segment_count + 2:
        if number % RATE == 0:
            table_bytes = _sql(url, "SELECT pg_total_relation_size('tidings.blob')")
            if not samples or table_bytes > samples[-1][0] + SEGMENT_BYTES_MIN:
                cpu_s = stack.cpu_s()[POSTGRES]
                samples.append([table_bytes, *stack.counters().values(), cpu_s, number / RATE])
        time.sleep(max(0, started_s + number / RATE - time.perf_counter()))
        producer.produce(
            topic,
            value(),
            partition=_rng.randrange(PARTITIONS),
            on_delivery=lambda error, record: error or latencies_s.append(record.latency()),
        )
        producer.poll(0)
        number += 1
        if number / RATE > samples[-1][-1] + clients.WAIT_TIMEOUT_S:
            raise clients.MeasurementError("the brokers store no segments")
    producer.flush(clients.WAIT_TIMEOUT_S)
    if len(latencies_s) < number:
        raise clients.MeasurementError("some records were not acknowledged")
    *growth, duration_s = (new - old for old, new in zip(samples[1], samples[-1], strict=True))
    table_bytes, writes, wal_kb, cores = (amount / duration_s for amount in growth)
    return (
        f"{writes:.0f} | {wal_kb * DAY_S / 1e6:.1f} | {table_bytes * DAY_S / 1e9:.1f}"
        f" | {cores:.2f} | {1000 * median(latencies_s):.1f}"
    )


def _new_database(stack: Stack, name: str, setup: str) -> tuple[str, str]:
    urls = stack.new_namespace(name)
    with brokers_on(urls, 1):
        for table in COLUMNS.keys() & setup.split("+"):
            _sql(urls[0], COMPRESS.format(table, COLUMNS[table]))
    return urls


def _write_backlog(brokers: Brokers, value: Callable[[], bytes], count: int, burst: int) -> str:
    topic = brokers.new_topic(PARTITIONS)
    producer = clients.new_producer(brokers.address)
    values = [b"".join(value() for _ in range(VALUES_PER_RECORD)) for _ in range(5003)]
    for number in range(count):
        producer.produce(topic, values[number % len(values)], partition=number % PARTITIONS)
        if number % burst == 0 or number == count - 1:
            producer.flush(clients.WAIT_TIMEOUT_S)
    return topic


def _replay_mb_per_s(urls: tuple[str, str], topic: str, count: int) -> float:
    with (
        brokers_on(urls, 1) as brokers,
        clients.assigned_consumer(brokers.address, topic, PARTITIONS, 0) as consumer,
    ):
        started_s, left = time.perf_counter(), count
        while left:
            messages = consumer.consume(min(left, clients.POLL_MESSAGES), clients.WAIT_TIMEOUT_S)
            if not messages:
                raise clients.MeasurementError(f"{left} records did not arrive")
            left -= len(messages)
        return count * VALUES_PER_RECORD * RECORD_BYTES / 1e6 / (time.perf_counter() - started_s)


def _replays(value: Callable[[], bytes], count: int, burst: int, round_count: int) -> str:
    with postgres() as stack:
        backlogs = []
        for name, setup in (("plain", ""), ("lz4", "slot+blob")):
            urls = _new_database(stack, name, setup)
            with brokers_on(urls, 1) as brokers:
                backlogs.append((urls, _write_backlog(brokers, value, count, burst)))
        rounds = [[_replay_mb_per_s(*one, count) for one in backlogs] for _ in range(round_count)]
    return " | ".join(f"{median(rates):.0f}" for rates in zip(*rounds, strict=True))


def main() -> None:
    """Print the two tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--segments", type=int, default=2, help="length of the steady load")
    parser.add_argument("--backlog", type=int, default=120_000, help="records of 1 kB")
    parser.add_argument("--rounds", type=int, default=3, help="replays of each backlog")
    parser.add_argument("--setups", nargs="*", choices=SETUPS, default=SETUPS)
    parser.add_argument("--values", nargs="+", choices=VALUES, default=list(VALUES))
    arguments = parser.parse_args()
    print("| | writes/s | WAL, GB a day | tables, GB a day | cores | p50, ms |")
    for kind, setup in product(arguments.values, arguments.setups):
        with postgres() as stack:
            urls = _new_database(stack, "cost", setup)
            options = ["--journal-linger-ms", "20"] if "linger" in setup else []
            with brokers_on(urls, 3, options) as brokers:
                figures = _steady(stack, urls[0], brokers, VALUES[kind], arguments.segments)
        print(f"| {kind}: {setup} | {figures} |", flush=True)
    print("\n| replay, MB/s | default | lz4 |")
    for kind, (place, burst) in product(arguments.values, BURSTS.items()):
        figures = _replays(VALUES[kind], arguments.backlog, burst, arguments.rounds)
        print(f"| {kind} in {place} | {figures} |", flush=True)


if __name__ == "__main__":
    main()
