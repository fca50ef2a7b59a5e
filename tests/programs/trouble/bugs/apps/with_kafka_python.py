"""Copies orders to invoices at least once. With an argument, it does not parse them."""

import json
import os
import sys

from kafka import KafkaConsumer, KafkaProducer

common = {"bootstrap_servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
producer = KafkaProducer(**common, acks="all", retries=10)
consumer = KafkaConsumer(
    "orders",
    **common,
    group_id="billing",
    auto_offset_reset="earliest",
    enable_auto_commit=False,
    heartbeat_interval_ms=200,
)
while True:
    orders = [order for batch in consumer.poll(timeout_ms=200).values() for order in batch]
    for order in orders:
        invoice = order.value if sys.argv[1:] else json.dumps(json.loads(order.value)).encode()
        producer.send("invoices", invoice, order.key).get()
    if orders:
        consumer.commit()
