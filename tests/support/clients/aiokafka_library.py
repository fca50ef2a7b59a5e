"""The adapter for aiokafka, 0.7 and later. Each call blocks until its coroutine is done."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

from aiokafka import (  # type: ignore[import-untyped]  # it has no type hints
    AIOKafkaConsumer,
    AIOKafkaProducer,
    TopicPartition,
    __version__,
)

from tests.support.clients.python_admin import Admin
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
    Unsupported,
    connection_arguments,
)

TIMEOUT_MS = 30_000

_IS_0_7 = __version__.startswith("0.7.")


class _Reader:
    def __init__(
        self, loop: asyncio.AbstractEventLoop, address: str, topic: str, start: int, isolation: str
    ) -> None:
        self._run = loop.run_until_complete
        self._partition = TopicPartition(topic, 0)
        self._consumer = self._run(_consumer(address, self._partition, isolation))
        if start == EARLIEST:
            self._run(self._consumer.seek_to_beginning(self._partition))
        else:
            self._consumer.seek(self._partition, self.end() if start == LATEST else start)

    def read(self, count: int) -> list[ClientRecord]:
        records: list[ClientRecord] = []
        while len(records) < count:
            poll = self._consumer.getmany(timeout_ms=TIMEOUT_MS, max_records=count - len(records))
            polled = self._run(poll)
            if not polled:
                break
            records += [_record(record) for record in polled[self._partition]]
        return records

    def end(self) -> int:
        return int(self._run(self._consumer.end_offsets([self._partition]))[self._partition])

    def offset_for_time(self, timestamp_ms: int) -> int | None:
        timestamps = {self._partition: timestamp_ms}
        result = self._run(self._consumer.offsets_for_times(timestamps))[self._partition]
        return result.offset if result else None

    def close(self) -> None:
        self._run(self._consumer.stop())


async def _consumer(address: str, partition: TopicPartition, isolation: str) -> AIOKafkaConsumer:
    consumer = AIOKafkaConsumer(
        **connection_arguments(address), enable_auto_commit=False, isolation_level=isolation
    )
    await consumer.start()
    consumer.assign([partition])
    return consumer


class _Transactional:
    def __init__(self, loop: asyncio.AbstractEventLoop, address: str, name: str) -> None:
        self._run = loop.run_until_complete
        self._producer = self._run(_transactional_producer(address, name))

    def write(self, topic: str, value: bytes, *, is_commit: bool) -> None:
        self._run(self._producer.begin_transaction())
        self._run(self._producer.send_and_wait(topic, value, partition=0))
        if is_commit:
            self._run(self._producer.commit_transaction())
        else:
            self._run(self._producer.abort_transaction())


async def _transactional_producer(address: str, name: str) -> AIOKafkaProducer:
    producer = AIOKafkaProducer(**connection_arguments(address), transactional_id=name)
    await producer.start()
    return producer


class _Member:
    def __init__(
        self, loop: asyncio.AbstractEventLoop, address: str, topic: str, group: str
    ) -> None:
        self._run = loop.run_until_complete
        self._consumer = self._run(_group_consumer(address, topic, group))

    def poll(self) -> Sequence[bytes | None]:
        polled = self._run(self._consumer.getmany(timeout_ms=round(POLL_S * 1000)))
        return [record.value for records in polled.values() for record in records]

    def commit(self) -> None:
        self._run(self._consumer.commit())

    def assigned(self) -> list[int]:
        return sorted(partition.partition for partition in self._consumer.assignment())

    def leave(self) -> None:
        self._run(self._consumer.stop())


async def _group_consumer(address: str, topic: str, group: str) -> AIOKafkaConsumer:
    consumer = AIOKafkaConsumer(
        topic,
        **connection_arguments(address),
        group_id=group,
        enable_auto_commit=False,
        auto_offset_reset="earliest",
        session_timeout_ms=SESSION_MS,
        heartbeat_interval_ms=HEARTBEAT_MS,
    )
    await consumer.start()
    return consumer


class _Library:
    def __init__(self, address: str) -> None:
        self._address = address
        self._loop = asyncio.new_event_loop()
        asyncio.set_event_loop(self._loop)

    def produce(
        self,
        topic: str,
        records: Sequence[ClientRecord],
        *,
        compression: str = "none",
        is_idempotent: bool = False,
        one_by_one: bool = False,
    ) -> list[int]:
        if _IS_0_7 and compression == "zstd":
            raise Unsupported("no zstd")

        async def send() -> list[int]:
            producer = AIOKafkaProducer(
                **connection_arguments(self._address),
                compression_type=None if compression == "none" else compression,
                enable_idempotence=is_idempotent,
            )
            await producer.start()
            futures = []
            for record in records:
                future = await producer.send(
                    topic,
                    partition=0,
                    key=record.key,
                    value=record.value,
                    timestamp_ms=record.timestamp_ms,
                    headers=list(record.headers),
                )
                if one_by_one:
                    await future
                futures.append(future)
            offsets = [(await future).offset for future in futures]
            await producer.stop()
            return offsets

        return self._loop.run_until_complete(send())

    def transactional(self, name: str) -> Transactional:
        return _Transactional(self._loop, self._address, name)

    def reader(self, topic: str, start: int, isolation: str = "read_uncommitted") -> Reader:
        return _Reader(self._loop, self._address, topic, start, isolation)

    def member(
        self, topic: str, group: str, on_assigned: Callable[[], None] = lambda: None
    ) -> Member:
        del on_assigned
        return _Member(self._loop, self._address, topic, group)

    def admin(self) -> Admin:
        if _IS_0_7:
            raise Unsupported("no admin client")
        from tests.support.clients.aiokafka_admin import AiokafkaAdmin  # noqa: PLC0415 -- fails with 0.7

        return AiokafkaAdmin(self._loop, self._address)


def _record(record: Any) -> ClientRecord:
    return ClientRecord(record.key, record.value, record.timestamp, record.headers, record.offset)


def library(address: str) -> Library:
    return _Library(address)
