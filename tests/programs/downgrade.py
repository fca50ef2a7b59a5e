"""Upgrades with `--hold-format-level`, and goes back to the last release.

These are procedures of `restores`.
"""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import Producer

from tests.programs.chaos.jobs import Jobs, worker_command
from tests.support.cluster.operator import NO_SERVICES, new_database, read, tidings
from tests.support.iceberg.table_broker import TableBroker, duckdb_reader, running_broker
from tests.support.servers import old_versions
from tests.support.servers.databases import Server
from tests.support.servers.members import cluster_member
from tests.support.servers.ports import free_port
from tidings.kafka.cluster.settings import PresenceSettings

HOLD = "--hold-format-level=10"
TOPIC = "orders"

BATCHES = 9000
"""More than fit in one index page."""

JOBS = 600


class History:
    """A topic with a table, to which each version adds records."""

    def __init__(self, folder: Path, *stores: str) -> None:
        self._folder, self._stores = folder, stores
        self._count = 0

    @contextmanager
    def broker(self, *, is_old: bool) -> Iterator[TableBroker]:
        with ExitStack() as stack:
            options = [*self._stores, "--log-level=warning", *([] if is_old else [HOLD])]
            with old_versions.importing_from_path(last_release() if is_old else None):
                broker = stack.enter_context(running_broker(self._folder, *options))
            yield broker

    def extend(self, broker: TableBroker) -> None:
        """Commit records with a new field, and check all records and rows."""
        if not self._count:
            broker.run("topics", "create", TOPIC)
            broker.alter(TOPIC, "table.enable=true", "table.interval=1s")
        settings = {"transactional.id": "shop", "batch.num.messages": 1, "log_level": 0}
        settings["transaction.timeout.ms"] = 900_000
        producer = Producer({"bootstrap.servers": broker.address, **settings})
        producer.init_transactions()
        producer.begin_transaction()
        for number in range(self._count, self._count + BATCHES):
            text = "." * (200_000 if number % 3000 == 0 else 1)
            producer.produce(TOPIC, json.dumps({"id": number, f"from_{self._count}": text}))
        producer.commit_transaction()
        self._count += BATCHES
        broker.wait_for_rows(TOPIC, self._count)
        ids = [json.loads(value)["id"] for value in read(broker.address, topic=TOPIC).values()]
        with duckdb_reader(broker.catalog) as reader:
            rows = reader.execute(f"SELECT value.id FROM tidings.topics.{TOPIC} ORDER BY 1")
            assert [number for (number,) in rows.fetchall()] == ids == list(range(self._count))


def last_release() -> Path:
    return old_versions.install(old_versions.last_release())


def verify_with_last_release(*location: str) -> None:
    with old_versions.importing_from_path(last_release()):
        status, output = tidings("verify", *location)
    assert status == 0, output


def folder_downgrade(folder: Path, _postgres: Server) -> None:
    history = History(folder)
    for is_old in (True, False, True, False):
        with history.broker(is_old=is_old) as broker:
            history.extend(broker)
    verify_with_last_release(str(folder / "data"))


def cluster_downgrade(folder: Path, postgres: Server) -> None:
    """Replace the broker twice. Each runs beside its predecessor, and then alone."""
    store = f"--store={new_database(postgres, 'downgraded')}"
    history = History(folder, store)
    with ExitStack() as previous:
        for is_old in (True, False, True):
            with ExitStack() as current:
                broker = current.enter_context(history.broker(is_old=is_old))
                history.extend(broker)
                previous.close()
                if not is_old:
                    # After this time, the level would rise without the hold.
                    time.sleep(PresenceSettings().forget_s + 5)
                history.extend(broker)
                previous.push(current.pop_all())
    verify_with_last_release(store)


def jobs_downgrade(folder: Path, postgres: Server) -> None:
    """Replace one of two brokers at a time under a share group: upgrade, go back, and upgrade."""
    options = [*NO_SERVICES, f"--store={new_database(postgres, 'jobs')}"]
    with ExitStack() as stack:
        ports = [free_port(), free_port()]
        brokers: dict[int, Server] = {}

        def start(number: int, *hold: str, is_old: bool = False) -> None:
            with old_versions.importing_from_path(last_release() if is_old else None):
                brokers[number] = cluster_member(stack, [*options, *hold], ports[number])
            brokers[number].start()

        def replace_both(*hold: str, is_old: bool = False) -> None:
            for number, broker in brokers.items():
                jobs.send(JOBS)
                broker.stop()
                start(number, *hold, is_old=is_old)
                if not (number or is_old):
                    status, output = tidings("queues", "create", "new", "-b", broker.address)
                    assert status
                    assert "upgrade all brokers" in output, output
            # After this time, the level rises unless a broker holds it.
            time.sleep(0 if is_old else PresenceSettings().forget_s + 5)
            jobs.send(JOBS)
            jobs.check()

        for number in range(2):
            start(number, is_old=True)
        jobs = Jobs(",".join(broker.address for broker in brokers.values()), folder)
        jobs.create_plain_group()
        jobs.start_workers(stack, worker_command("confluent-kafka"))
        replace_both(HOLD)
        replace_both(is_old=True)
        replace_both()
        jobs.run("queues", "create", "new")
    with old_versions.importing_from_path(last_release()):
        _, output = tidings("verify", options[-1])
    assert "run the version that wrote it" in output, output
