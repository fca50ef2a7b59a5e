"""aiokafka applications: correct ones, and ones with common mistakes."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRecord, TopicPartition
from aiokafka.errors import KafkaError

from tests.programs.trouble.applications.orders import Invoicing, Stop

Handle = Callable[[AIOKafkaConsumer, AIOKafkaProducer, ConsumerRecord], Awaitable[None]]


async def _run(servers: str, stop: Stop, handle: Handle) -> None:
    consumer = AIOKafkaConsumer(
        "orders",
        bootstrap_servers=servers,
        group_id="billing",
        auto_offset_reset="earliest",
        enable_auto_commit=False,
    )
    async with (
        AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True) as producer,
        consumer,
    ):
        while not stop.is_set():
            for records in (await consumer.getmany(timeout_ms=100)).values():
                for record in records:
                    await handle(consumer, producer, record)


async def _commit(consumer: AIOKafkaConsumer, offsets: dict[TopicPartition, int]) -> None:
    # If the commit fails after a rebalance, the new owner reads the record again.
    with suppress(KafkaError):
        await consumer.commit(offsets)


def commits_after_processing(servers: str, stop: Stop) -> None:
    """Correct: at-least-once processing."""
    invoicing = Invoicing()

    async def handle(
        consumer: AIOKafkaConsumer, producer: AIOKafkaProducer, record: ConsumerRecord
    ) -> None:
        invoice = invoicing.invoice_with_retries(record.value)
        await producer.send_and_wait("invoices", invoice, record.key)
        partition = TopicPartition(record.topic, record.partition)
        await _commit(consumer, {partition: record.offset + 1})

    asyncio.run(_run(servers, stop, handle))


def does_not_wait_for_its_tasks(servers: str, stop: Stop) -> None:
    """Mistake: the offset is committed before the task has produced the invoice."""
    invoicing = Invoicing()
    tasks = set()

    async def write(producer: AIOKafkaProducer, record: ConsumerRecord) -> None:
        invoice = invoicing.invoice_with_retries(record.value)
        await producer.send_and_wait("invoices", invoice, record.key)

    async def handle(
        consumer: AIOKafkaConsumer, producer: AIOKafkaProducer, record: ConsumerRecord
    ) -> None:
        tasks.add(asyncio.create_task(write(producer, record)))  # noqa: TID251 -- the mistake
        partition = TopicPartition(record.topic, record.partition)
        await _commit(consumer, {partition: record.offset + 1})

    asyncio.run(_run(servers, stop, handle))


def commits_one_offset_for_all_partitions(servers: str, stop: Stop) -> None:
    """Mistake: the offset of one partition is committed for the others too."""
    invoicing = Invoicing()

    async def handle(
        consumer: AIOKafkaConsumer, producer: AIOKafkaProducer, record: ConsumerRecord
    ) -> None:
        invoice = invoicing.invoice_with_retries(record.value)
        await producer.send_and_wait("invoices", invoice, record.key)
        await _commit(consumer, dict.fromkeys(consumer.assignment(), record.offset + 1))

    asyncio.run(_run(servers, stop, handle))
