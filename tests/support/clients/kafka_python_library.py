"""The adapter for kafka-python, 2.0 and later."""

from __future__ import annotations

import select
import signal
import sys
import threading
import time
from collections.abc import Callable, Sequence
from importlib import import_module
from typing import Any

from tests.support.clients.kafka_python_admin import KafkaPython2Admin, KafkaPythonAdmin
from tests.support.clients.python_client import (
    EARLIEST,
    HEARTBEAT_MS,
    LATEST,
    SESSION_MS,
    ClientRecord,
    Library,
    Member,
    Reader,
    Transactional,
    Unsupported,
    connection_arguments,
)

# Imported by name, because the type checker would find tests/kafka instead.
kafka: Any = import_module("kafka")

TIMEOUT_S = 30.0
TIMEOUT_MS = 30_000

_HAS_TRANSACTIONS = "transactional_id" in kafka.KafkaProducer.DEFAULT_CONFIG
"""Transactions and the idempotent producer both arrived in 2.2."""


class _Reader:
    def __init__(self, address: str, topic: str, start: int, isolation: str) -> None:
        self._partition = kafka.TopicPartition(topic, 0)
        self._consumer = kafka.KafkaConsumer(
            **connection_arguments(address),
            enable_auto_commit=False,
            **({"isolation_level": isolation} if _HAS_TRANSACTIONS else {}),
        )
        self._consumer.assign([self._partition])
        if start == EARLIEST:
            self._consumer.seek_to_beginning(self._partition)
        elif start == LATEST:
            # Seek to the current end; seek_to_end would resolve it only at the first poll.
            self._consumer.seek(self._partition, self.end())
        else:
            self._consumer.seek(self._partition, start)

    def read(self, count: int) -> list[ClientRecord]:
        records: list[ClientRecord] = []
        while len(records) < count:
            polled = self._consumer.poll(TIMEOUT_MS, max_records=count - len(records))
            if not polled:
                break
            records += [_record(record) for record in polled[self._partition]]
        return records

    def end(self) -> int:
        return int(self._consumer.end_offsets([self._partition])[self._partition])

    def offset_for_time(self, timestamp_ms: int) -> int | None:
        result = self._consumer.offsets_for_times({self._partition: timestamp_ms})[self._partition]
        return result.offset if result else None

    def close(self) -> None:
        self._consumer.close()


class _Transactional:
    def __init__(self, address: str, name: str) -> None:
        self._producer = kafka.KafkaProducer(**connection_arguments(address), transactional_id=name)
        self._producer.init_transactions()

    def write(self, topic: str, value: bytes, *, is_commit: bool) -> None:
        self._producer.begin_transaction()
        self._producer.send(topic, value, partition=0).get(TIMEOUT_S)
        if is_commit:
            self._producer.commit_transaction()
        else:
            self._producer.abort_transaction()


GROUP_POLL_MS = 600_000
"""The poll timeout of a group member.

In kafka-python 3.0.12, a poll that times out during an assignment leaves the member without
partitions forever. So a poll lasts until there are records or the input ends, and a listener
reports assignments meanwhile.
"""


class _InputClosed(Exception):
    """Raised inside a poll when stdin has been closed."""


class _Listener(kafka.ConsumerRebalanceListener):  # type: ignore[misc]  # the base class is Any
    def __init__(self, on_assigned: Callable[[], None]) -> None:
        self._on_assigned = on_assigned

    def on_partitions_revoked(self, revoked: object) -> None:
        pass

    def on_partitions_assigned(self, assigned: object) -> None:
        del assigned
        self._on_assigned()


class _Member:
    def __init__(
        self, address: str, topic: str, group: str, on_assigned: Callable[[], None] | None
    ) -> None:
        self._consumer = kafka.KafkaConsumer(
            **connection_arguments(address),
            group_id=group,
            enable_auto_commit=False,
            auto_offset_reset="earliest",
            session_timeout_ms=SESSION_MS,
            heartbeat_interval_ms=HEARTBEAT_MS,
        )
        self._is_polling = False
        if on_assigned is None:
            # Inside a scenario stdin is unused, so its end must not interrupt the poll.
            self._consumer.subscribe([topic])
            return
        self._consumer.subscribe([topic], listener=_Listener(on_assigned))
        signal.signal(signal.SIGINT, self._end_poll)
        threading.Thread(target=_interrupt_at_end_of_input, daemon=True).start()

    def _end_poll(self, *_: object) -> None:
        if self._is_polling:
            self._is_polling = False
            raise _InputClosed

    def poll(self) -> Sequence[bytes | None]:
        try:
            self._is_polling = True
            polled = self._consumer.poll(GROUP_POLL_MS)
            self._is_polling = False
        except _InputClosed:
            return []
        return [record.value for records in polled.values() for record in records]

    def commit(self) -> None:
        self._consumer.commit()

    def assigned(self) -> list[int]:
        return sorted(partition.partition for partition in self._consumer.assignment())

    def leave(self) -> None:
        self._consumer.close()


def _interrupt_at_end_of_input() -> None:
    """Send SIGINT, the only way to end a poll in kafka-python."""
    select.select([sys.stdin], [], [])
    while True:
        # Repeat, because the poll may not have started yet.
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
        time.sleep(0.1)


class _Library:
    def __init__(self, address: str) -> None:
        self._address = address

    def produce(
        self,
        topic: str,
        records: Sequence[ClientRecord],
        *,
        compression: str = "none",
        is_idempotent: bool = False,
        one_by_one: bool = False,
    ) -> list[int]:
        if is_idempotent and not _HAS_TRANSACTIONS:
            raise Unsupported("no idempotent producer")
        producer = kafka.KafkaProducer(
            **connection_arguments(self._address),
            compression_type=None if compression == "none" else compression,
            **({"enable_idempotence": True} if is_idempotent else {}),
        )
        futures = []
        for record in records:
            future = producer.send(
                topic,
                partition=0,
                key=record.key,
                value=record.value,
                timestamp_ms=record.timestamp_ms,
                headers=list(record.headers),
            )
            if one_by_one:
                future.get(TIMEOUT_S)
            futures.append(future)
        offsets = [future.get(TIMEOUT_S).offset for future in futures]
        producer.close()
        return offsets

    def transactional(self, name: str) -> Transactional:
        if not _HAS_TRANSACTIONS:
            raise Unsupported("no transactions")
        return _Transactional(self._address, name)

    def reader(self, topic: str, start: int, isolation: str = "read_uncommitted") -> Reader:
        return _Reader(self._address, topic, start, isolation)

    def member(
        self, topic: str, group: str, on_assigned: Callable[[], None] | None = None
    ) -> Member:
        return _Member(self._address, topic, group, on_assigned)

    def admin(self) -> KafkaPythonAdmin:
        if kafka.__version__.startswith("2."):
            return KafkaPython2Admin(self._address)
        return KafkaPythonAdmin(self._address)


def _record(record: Any) -> ClientRecord:
    return ClientRecord(record.key, record.value, record.timestamp, record.headers, record.offset)


def library(address: str) -> Library:
    return _Library(address)
