"""The adapter for confluent-kafka (librdkafka), 1.5 and later."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, Consumer, Producer, TopicPartition

from tests.support.clients.confluent_kafka_admin import ConfluentAdmin
from tests.support.clients.python_client import (
    EARLIEST,
    HEARTBEAT_MS,
    LATEST,
    POLL_S,
    SESSION_MS,
    ClientRecord,
    Library,
    Member,
    Reader,
    Transactional,
)

TIMEOUT_S = 30.0
_STARTS = {EARLIEST: OFFSET_BEGINNING, LATEST: OFFSET_END}


def _connection_config(address: str) -> dict[str, Any]:
    if "CLIENT_CA" not in os.environ:
        return {"bootstrap.servers": address}
    return {
        "bootstrap.servers": address,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": os.environ["CLIENT_CA"],
        "sasl.mechanism": os.environ["CLIENT_MECHANISM"],
        "sasl.username": os.environ["CLIENT_USER"],
        "sasl.password": os.environ["CLIENT_PASSWORD"],
    }


class _Reader:
    def __init__(self, address: str, topic: str, start: int, isolation: str) -> None:
        self._partition = TopicPartition(topic, 0)
        self._consumer = Consumer(
            {
                **_connection_config(address),
                "group.id": "unused",
                "enable.auto.commit": False,
                "isolation.level": isolation,
                # Fail on an out-of-range offset instead of resetting it.
                "auto.offset.reset": "error",
            }
        )
        if start == LATEST:
            start = self.end()
        self._consumer.assign([TopicPartition(topic, 0, _STARTS.get(start, start))])

    def read(self, count: int) -> list[ClientRecord]:
        records: list[ClientRecord] = []
        while len(records) < count:
            message = self._consumer.poll(TIMEOUT_S)
            if message is None:
                break
            assert not message.error(), message.error()
            records.append(_record(message))
        return records

    def end(self) -> int:
        _, end = self._consumer.get_watermark_offsets(self._partition, timeout=TIMEOUT_S)
        return int(end)

    def offset_for_time(self, timestamp_ms: int) -> int | None:
        query = TopicPartition(self._partition.topic, 0, timestamp_ms)
        (result,) = self._consumer.offsets_for_times([query], timeout=TIMEOUT_S)
        return result.offset if result.offset >= 0 else None

    def close(self) -> None:
        self._consumer.close()


class _Transactional:
    def __init__(self, address: str, name: str) -> None:
        self._producer = Producer({**_connection_config(address), "transactional.id": name})
        self._producer.init_transactions(TIMEOUT_S)

    def write(self, topic: str, value: bytes, *, is_commit: bool) -> None:
        self._producer.begin_transaction()
        self._producer.produce(topic, value, partition=0)
        self._producer.flush(TIMEOUT_S)
        if is_commit:
            self._producer.commit_transaction(TIMEOUT_S)
        else:
            self._producer.abort_transaction(TIMEOUT_S)


class _Member:
    def __init__(self, address: str, topic: str, group: str) -> None:
        settings: dict[str, Any] = {
            **_connection_config(address),
            "group.id": group,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
        }
        if os.environ.get("GROUP_PROTOCOL") == "consumer":
            settings["group.protocol"] = "consumer"
        else:
            settings["session.timeout.ms"] = SESSION_MS
            settings["heartbeat.interval.ms"] = HEARTBEAT_MS
        self._consumer = Consumer(settings)
        self._consumer.subscribe([topic])

    def poll(self) -> Sequence[bytes | None]:
        messages = self._consumer.consume(100, POLL_S)
        return [message.value() for message in messages if not message.error()]

    def commit(self) -> None:
        self._consumer.commit(asynchronous=False)

    def assigned(self) -> list[int]:
        return sorted(partition.partition for partition in self._consumer.assignment())

    def leave(self) -> None:
        self._consumer.close()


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
        producer = Producer(
            {
                **_connection_config(self._address),
                "compression.type": compression,
                "enable.idempotence": is_idempotent,
            }
        )
        offsets: list[int] = []

        def on_delivery(error: Any, message: Any) -> None:
            assert error is None, error
            offsets.append(message.offset())

        for record in records:
            producer.produce(
                topic,
                partition=0,
                key=record.key,
                value=record.value,
                timestamp=record.timestamp_ms,
                headers=list(record.headers),
                on_delivery=on_delivery,
            )
            if one_by_one:
                producer.flush(TIMEOUT_S)
        producer.flush(TIMEOUT_S)
        return offsets

    def transactional(self, name: str) -> Transactional:
        return _Transactional(self._address, name)

    def reader(self, topic: str, start: int, isolation: str = "read_uncommitted") -> Reader:
        return _Reader(self._address, topic, start, isolation)

    def member(
        self, topic: str, group: str, on_assigned: Callable[[], None] = lambda: None
    ) -> Member:
        del on_assigned
        return _Member(self._address, topic, group)

    def admin(self) -> ConfluentAdmin:
        return ConfluentAdmin(_connection_config(self._address))


def _record(message: Any) -> ClientRecord:
    _, timestamp_ms = message.timestamp()
    headers = message.headers() or ()
    return ClientRecord(message.key(), message.value(), timestamp_ms, headers, message.offset())


def library(address: str) -> Library:
    return _Library(address)
