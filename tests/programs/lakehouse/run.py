"""Writes an Iceberg table under repeated kills, and checks it with external query engines.

    make lakehouse OPTIONS="--records 10000000 --kills 30 --seed 1"

While records are produced, the broker or the table writer gets SIGKILL at random times. Then Spark,
ClickHouse and Trino join the table with a second one and count the rows. The exit status is 1
unless each record appears exactly once. Several fields get their first fraction on the way, so that
the table widens, and the next kill then comes during that widening.

An engine that is not available fails the check.
"""

import argparse
import json
import os
import signal
import sys
import tempfile
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from random import Random
from urllib.error import HTTPError

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.programs.chaos.broker import START_TIMEOUT_S, BrokerProcess
from tests.programs.chaos.command import print_line
from tests.programs.lakehouse.readers import Row, query_clickhouse, query_spark, query_trino
from tests.support.servers.dependencies import Missing
from tests.support.servers.ports import free_port

PARTITIONS = 4

LIFETIME_S = (1.0, 12.0)
"""The range of lifetimes of a broker or table writer. A large commit takes several seconds."""

TABLE_TIMEOUT_S = 600.0
"""The timeout for new rows after the last kill."""

PAYMENTS = 10
"""The number of orders that have a matching row in the table `payments`."""

QUERY = """
select count(*), count(distinct o.value.id), sum(o.value.id), count(p.value.order_id),
  cast(2 * sum(o.value.fee0 + o.value.fee1 + o.value.fee2) as bigint), count(o.raw)
from tidings.topics.orders o left join tidings.topics.payments p on p.value.order_id = o.value.id
"""


@cache
def first_fractions(count: int) -> list[int]:
    """Return the number of the first order in which each fee has a fraction."""
    return [count * quarter // 4 for quarter in (1, 2, 3)]


class OrderProducer(threading.Thread):
    """Produces all records at an even rate, retrying until each is acknowledged."""

    def __init__(self, address: str, count: int, duration_s: float) -> None:
        super().__init__(daemon=True)
        self._count = count
        self._duration_s = duration_s
        self._producer = Producer(
            {
                "bootstrap.servers": address,
                "enable.idempotence": True,
                "delivery.timeout.ms": 2**31 - 1,
                "compression.type": "lz4",
                "linger.ms": 50,
                "log_level": 0,
            }
        )
        self.failures: list[str] = []

    def run(self) -> None:
        started_s = time.perf_counter()
        for number in range(self._count):
            order = {"id": number, "total": number / 2, "customer": {"city": f"c{number % 100}"}}
            fees = {
                f"fee{n}": 1.5 if number >= at else 1
                for n, at in enumerate(first_fractions(self._count))
            }
            value = json.dumps(order | fees)
            while True:
                try:
                    self._producer.produce("orders", value, on_delivery=self._on_delivery)
                    break
                except BufferError:
                    self._producer.poll(0.1)
            if number % 1000 == 0:
                self._producer.poll(0)
                ahead_s = number / self._count * self._duration_s - (
                    time.perf_counter() - started_s
                )
                time.sleep(max(ahead_s, 0))
        self._producer.flush()

    def _on_delivery(self, error: object, _message: object) -> None:
        if error is not None:
            self.failures.append(str(error))


def create_topics(address: str) -> None:
    configs = {"table.enable": "true", "table.interval": "1s"}
    topics = [NewTopic(name, PARTITIONS, 1, config=configs) for name in ("orders", "payments")]
    client = AdminClient({"bootstrap.servers": address})
    for future in client.create_topics(topics).values():
        future.result(START_TIMEOUT_S)
    producer = Producer({"bootstrap.servers": address})
    for number in range(PAYMENTS):
        producer.produce("payments", json.dumps({"order_id": number, "coupons": []}))
    producer.flush()


class Broker(BrokerProcess):
    """A broker whose child processes can be listed."""

    def table_writers(self) -> list[int]:
        """Return the process ids of the table writers."""
        pid = self._started_process().pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return [
            int(child)
            for child in children
            if b"tidings.services.iceberg.worker.process"
            in Path(f"/proc/{child}/cmdline").read_bytes()
        ]


def is_widening(console: str) -> bool:
    with urllib.request.urlopen(f"{console}/api/topics/orders/table") as response:
        return bool((json.load(response) or {}).get("is_held"))


class Killer:
    """Kills the broker or its table writer, and counts the kills."""

    def __init__(self, broker: Broker, console: str, rng: Random) -> None:
        self._broker, self._console, self._rng = broker, console, rng
        self._was_widening = False
        self.counts = Counter[str]()

    def kill_after_a_lifetime(self) -> None:
        """Kill after a random time, or earlier if a widening begins."""
        end_s = time.perf_counter() + self._rng.uniform(*LIFETIME_S)
        while time.perf_counter() < end_s:
            if self.kill_if_a_widening_begins():
                return
        self._kill()

    def kill_if_a_widening_begins(self) -> bool:
        """Wait for a moment, and return whether a process was killed."""
        time.sleep(0.05)
        # Only the first attempt is cut short, so that a later one can finish.
        is_held = is_widening(self._console)
        has_begun, self._was_widening = is_held and not self._was_widening, is_held
        if has_begun:
            time.sleep(self._rng.uniform(0, 0.3))
            self._kill()
        return has_begun

    def _kill(self) -> None:
        broker = self._broker
        self.counts["widening"] += is_widening(self._console)
        writers = broker.table_writers()
        if writers and self._rng.random() < 0.5:
            os.kill(writers[0], signal.SIGKILL)
            self.counts["writer"] += 1
            return
        broker.kill()
        broker.start()
        assert broker.is_ready_within(START_TIMEOUT_S), (
            f"the broker did not start; see {broker.log}"
        )
        self.counts["broker"] += 1


def row_count(catalog: str, topic: str) -> int:
    """Return the row count of the newest snapshot, or 0 without a table."""
    try:
        with urllib.request.urlopen(f"{catalog}/v1/namespaces/topics/tables/{topic}") as response:
            snapshots = json.load(response)["metadata"]["snapshots"]
    except HTTPError as error:
        error.close()
        return 0
    return int(snapshots[-1]["summary"]["total-records"])


def wait_for_rows(catalog: str, topic: str, count: int, pause: Callable[[], object]) -> None:
    rows, since_s = 0, time.perf_counter()
    while rows < count:
        current = row_count(catalog, topic)
        if current > rows:
            rows, since_s = current, time.perf_counter()
        assert time.perf_counter() < since_s + TABLE_TIMEOUT_S, f"the table stopped at {rows} rows"
        pause()


def check_result(row: Row, count: int) -> bool:
    rows, ids, total, paid, half_fees, raw = row
    expected_fees = sum(3 * count - first for first in first_fractions(count))
    print_line(f"  fees of {half_fees} halves, where {expected_fees} are right; {raw} rows in raw")
    if (half_fees, raw) != (expected_fees, 0):
        return False
    print_line(f"  {rows} rows, {ids} distinct ids, sum {total}, {paid} paid")
    return (rows, ids, total, paid) == (count, count, count * (count - 1) // 2, PAYMENTS)


ENGINES = ("Spark", "ClickHouse", "Trino")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--records", type=int, default=10_000_000)
    parser.add_argument("--kills", type=int, default=30)
    parser.add_argument(
        "--widening-kills", type=int, default=1, help="fail if fewer kills hit a widening"
    )
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--engines", nargs="+", choices=ENGINES, default=ENGINES)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="tidings-lakehouse-") as name:
        folder = Path(name)
        port, tables_port, console_port = free_port(), free_port(), free_port()
        catalog = f"http://127.0.0.1:{tables_port}"
        options = [
            *("--data", str(folder / "data"), "--port", str(port)),
            *("--tables-port", str(tables_port), "--console-port", str(console_port)),
            "--no-schema-registry",
        ]
        broker = Broker(f"127.0.0.1:{port}", options, folder / "broker.log")
        broker.start()
        try:
            assert broker.is_ready_within(START_TIMEOUT_S), "the broker is not ready"
            create_topics(broker.address)
            orders = OrderProducer(
                broker.address, arguments.records, arguments.kills * sum(LIFETIME_S) / 2
            )
            orders.start()
            console = f"http://127.0.0.1:{console_port}"
            killer = Killer(broker, console, Random(arguments.seed))
            for _ in range(arguments.kills):
                killer.kill_after_a_lifetime()
            # On a slow machine, the table reaches its first fraction only now.
            wait_for_rows(catalog, "orders", arguments.records, killer.kill_if_a_widening_begins)
            wait_for_rows(catalog, "payments", PAYMENTS, partial(time.sleep, 1))
            kills, hits = killer.counts, killer.counts["widening"]
            print_line(f"kills: {kills['broker']} of the broker, {kills['writer']} of the writer")
            print_line(f"{hits} came during a widening, and {arguments.widening_kills} must")
            orders.join()
            assert not orders.failures, orders.failures[:3]
            print_line(f"{arguments.records} records are acknowledged")
            print_line("the table has all records")
            results = []
            for reader, run_query in (
                ("Spark", lambda: query_spark(catalog, QUERY)),
                ("ClickHouse", lambda: query_clickhouse(catalog, QUERY)),
                ("Trino", lambda: query_trino(catalog, QUERY, folder / "trino")),
            ):
                if reader not in arguments.engines:
                    continue
                try:
                    print_line(f"{reader}:")
                    results.append(check_result(run_query(), arguments.records))
                except Missing as error:
                    print_line(f"  not available: {error}. Select the others with --engines.")
                    results.append(False)
        finally:
            broker.terminate()
    return 0 if results and all(results) and hits >= arguments.widening_kills else 1


if __name__ == "__main__":
    sys.exit(main())
