"""A correct application that copies `orders` to `invoices` with at-least-once delivery."""

import asyncio
from collections.abc import Sequence

import aiokafka
from aiokafka.errors import KafkaError

from tidings.testing.real_broker import RunningBroker
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.plan import Plan

TIMEOUT_S = 60.0
ORDERS = [b"%d" % number for number in range(6)]


async def copy(servers: str, count: int = len(ORDERS), **producer: object) -> None:
    """Copy records until `count` distinct ones have been copied and committed."""
    async with (
        asyncio.timeout(TIMEOUT_S),
        aiokafka.AIOKafkaProducer(bootstrap_servers=servers, **producer) as writer,
        aiokafka.AIOKafkaConsumer(
            "orders",
            bootstrap_servers=servers,
            group_id="billing",
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            heartbeat_interval_ms=100,
        ) as reader,
    ):
        done: set[bytes] = set()
        while len(done) < count:
            for records in (await reader.getmany(timeout_ms=100)).values():
                await write(writer, [record.value for record in records])
                try:
                    await reader.commit()
                except KafkaError:
                    continue  # They will be redelivered.
                done.update(record.value for record in records)


async def write(writer: aiokafka.AIOKafkaProducer, values: Sequence[bytes]) -> None:
    if writer._txn_manager is None or writer._txn_manager.transactional_id is None:
        for value in values:
            await writer.send_and_wait("invoices", value)
        return
    async with writer.transaction():
        for value in values:
            await writer.send_and_wait("invoices", value)


def run(kafka: RunningBroker, plan: Plan, **producer: object) -> list[TroubleEvent]:
    """Copy the orders under a trouble plan; return the injected events."""
    kafka.begin_trouble(plan)
    kafka.reset()
    kafka.create_topic("orders")
    for order in ORDERS:
        kafka.append("orders", [order])
    asyncio.run(copy(kafka.bootstrap_servers, **producer))
    assert {record.value for record in kafka.records("invoices")} == set(ORDERS)
    return kafka.trouble()
