"""Copies orders to invoices with FastStream, configured to commit after the handler."""

import asyncio
import os

from faststream import AckPolicy, FastStream
from faststream.confluent import KafkaBroker

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
broker = KafkaBroker(servers, acks="all", enable_idempotence=True, logger=None)


@broker.subscriber(
    "orders",
    group_id="billing",
    auto_offset_reset="earliest",
    ack_policy=AckPolicy.NACK_ON_ERROR,
    auto_commit_interval_ms=200,
    heartbeat_interval_ms=200,
)
async def bill(order: dict) -> None:
    await broker.publish(order, "invoices")


asyncio.run(FastStream(broker).run())
