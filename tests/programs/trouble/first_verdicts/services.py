"""Services on confluent-kafka and asyncpg. Arguments: the service, and "faulty" or "fixed".

A service exits after an error that it does not handle, and relies on being restarted.
"""

import http.client
import io
import json
import os
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import cache
from urllib.parse import urlsplit

from confluent_kafka import Consumer, KafkaException, Message, TopicPartition

from tests.programs.trouble.services.with_python import (
    IS_FAULTY,
    STOPPED,
    batches,
    client_settings,
    commit,
    database,
    order_id,
)

COOPERATIVE = {"partition.assignment.strategy": "cooperative-sticky"}


def subscribe(settings: dict[str, object] | None = None, **callbacks: Callable) -> Consumer:
    group = {
        "group.id": "billing",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "heartbeat.interval.ms": 200,
    }
    consumer = Consumer(client_settings(group | (settings or {})))
    consumer.subscribe(["orders"], **callbacks)
    return consumer


def records(consumer: Consumer) -> Iterator[Message]:
    for (record,) in batches(consumer):
        yield record


def store(id_: int) -> None:
    database()("insert into invoices values ($1) on conflict do nothing", id_)


def try_to_store(id_: int) -> bool:
    try:
        store(id_)
    except Exception as error:  # noqa: BLE001 -- the driver has no common base class
        sys.stderr.write(f"cannot store order {id_}: {error!r}\n")
        database.cache_clear()
        time.sleep(0.2)
        return False
    return True


def request(variable: str, method: str, path: str, body: bytes | None = None) -> tuple[int, bytes]:
    """Send a request, and repeat it after network errors."""
    while True:
        server = urlsplit(os.environ[variable]).netloc
        with suppress(OSError), closing(http.client.HTTPConnection(server, timeout=5)) as client:
            client.request(method, path, body)
            response = client.getresponse()
            return response.status, response.read()
        time.sleep(0.2)


def status_ignored() -> None:
    consumer = subscribe()
    for record in records(consumer):
        while request("SINK_URL", "POST", "/events", record.value())[0] >= 300 and not IS_FAULTY:
            time.sleep(0.2)
        commit(consumer, record)


def transient_error_committed() -> None:
    consumer = subscribe()
    for record in records(consumer):
        while not try_to_store(order_id(record)) and not IS_FAULTY:
            pass
        commit(consumer, record)


def one_partition_rewound() -> None:
    consumer = subscribe()
    for batch in batches(consumer, 500):
        for index, record in enumerate(batch):
            if not try_to_store(order_id(record)):
                rest = [record] if IS_FAULTY else batch[index:]
                starts = {other.partition(): other.offset() for other in reversed(rest)}
                for start in starts.items():
                    with suppress(KafkaException):  # The partition has a new owner.
                        consumer.seek(TopicPartition("orders", *start))
                break
            commit(consumer, record)


def undecodable_skipped() -> None:
    import fastavro  # noqa: PLC0415 -- the other services start faster

    @cache
    def schema(id_: int) -> dict:
        status, body = request("SCHEMA_REGISTRY_URL", "GET", f"/schemas/ids/{id_}")
        if status != 200:
            raise LookupError(f"the registry answered {status}")
        return json.loads(json.loads(body)["schema"])

    consumer = subscribe()
    for record in records(consumer):
        value = record.value()
        with suppress(*[LookupError] * IS_FAULTY):
            order = fastavro.schemaless_reader(
                io.BytesIO(value[5:]), schema(int.from_bytes(value[1:5]))
            )
            store(order["order_id"])
        commit(consumer, record)


def revoked_partition_stays_paused() -> None:
    """Each partition has a stream, which ends at a revocation. One without a stream is paused."""
    ended: set[int] = set()

    def on_revoke(_consumer: Consumer, partitions: list[TopicPartition]) -> None:
        ended.update(entry.partition for entry in partitions)

    def on_assign(consumer: Consumer, partitions: list[TopicPartition]) -> None:
        if not IS_FAULTY:
            ended.difference_update(entry.partition for entry in partitions)
        consumer.assign(partitions)
        consumer.pause([entry for entry in partitions if entry.partition in ended])

    consumer = subscribe(on_assign=on_assign, on_revoke=on_revoke)
    for record in records(consumer):
        store(order_id(record))
        commit(consumer, record)


def stale_local_offsets() -> None:
    offsets: dict[int, int] = {}

    def on_assign(consumer: Consumer, partitions: list[TopicPartition]) -> None:
        for entry in partitions:
            entry.offset = offsets.get(entry.partition, entry.offset)
        consumer.assign(partitions)

    def on_revoke(_consumer: Consumer, partitions: list[TopicPartition]) -> None:
        for entry in () if IS_FAULTY else partitions:
            offsets.pop(entry.partition, None)

    consumer = subscribe(on_assign=on_assign, on_revoke=on_revoke)
    for record in records(consumer):
        store(order_id(record))
        offsets[record.partition()] = record.offset() + 1
        commit(consumer, record)


def null_value_crashes() -> None:
    consumer = subscribe()
    for record in records(consumer):
        if IS_FAULTY or record.value() is not None:
            with suppress(ValueError):
                store(order_id(record))
        commit(consumer, record)


def commits_stop_at_bad_record() -> None:
    """A partition is committed up to its first record that has not been acknowledged."""
    consumer, unacknowledged = subscribe(), defaultdict(set)
    for record in records(consumer):
        try:
            id_ = order_id(record)
        except TypeError, ValueError:
            unacknowledged[record.partition()].update([record.offset()] * IS_FAULTY)
        else:
            store(id_)
        if not unacknowledged[record.partition()]:
            commit(consumer, record)


def second_aggregate_unguarded() -> None:
    consumer = subscribe()
    for record in records(consumer):
        order = json.loads(record.value())
        add = """with new as (insert into invoices values ($1) on conflict do nothing returning 1)
            insert into totals select $2, 1 where $3 or exists (select from new)
            on conflict (customer) do update set orders = totals.orders + 1"""
        database()(add, order["order_id"], order["customer"], IS_FAULTY)
        commit(consumer, record)


def last_offset_committed() -> None:
    consumer = subscribe()
    for record in records(consumer):
        store(order_id(record))
        offset = record.offset() + (not IS_FAULTY)
        with suppress(KafkaException):  # The record is delivered again.
            ends = [TopicPartition("orders", record.partition(), offset)]
            consumer.commit(offsets=ends, asynchronous=False)


def earlier_revocation_repeated() -> None:
    """Drops the handlers of the partitions that were revoked last, after each rebalance."""
    handled: set[int] = set()
    revoked: set[int] = set()

    def on_revoke(_consumer: Consumer, partitions: list[TopicPartition]) -> None:
        revoked.clear()
        revoked.update(entry.partition for entry in partitions)

    def on_assign(_consumer: Consumer, partitions: list[TopicPartition]) -> None:
        handled.difference_update(revoked)
        handled.update(entry.partition for entry in partitions)
        if not IS_FAULTY:
            revoked.clear()

    consumer = subscribe(COOPERATIVE, on_assign=on_assign, on_revoke=on_revoke)
    for record in records(consumer):
        if record.partition() in handled:
            store(order_id(record))
        commit(consumer, record)


def batch_named_by_bounds() -> None:
    """Skips a batch that it has stored before, which it knows by its first and last offset."""
    consumer = subscribe()
    for batch in batches(consumer, 500):
        for partition in sorted({record.partition() for record in batch}):
            part = [record for record in batch if record.partition() == partition]
            names = [f"{partition}-{record.offset()}" for record in part]
            add = """with new as (insert into batches select distinct unnest($1::text[])
                on conflict do nothing returning name)
                insert into ledger select id from unnest($1::text[], $2::int[]) as t (name, id)
                where name in (select name from new)"""
            batch_names = [f"{names[0]} to {names[-1]}"] * len(part) if IS_FAULTY else names
            database()(add, batch_names, list(map(order_id, part)))
        commit(consumer, *batch)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: STOPPED.set())
    globals()[sys.argv[1].replace("-", "_")]()
