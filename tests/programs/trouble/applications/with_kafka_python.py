"""kafka-python applications: correct ones, and ones with common mistakes."""

import logging
import time
from contextlib import suppress

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError
from kafka.structs import OffsetAndMetadata, TopicPartition

from tests.programs.trouble.applications.orders import Invoicing, PriceUnavailable, Stop

logger = logging.getLogger(__name__)


def _consumer(servers: str, **settings: object) -> KafkaConsumer:
    return KafkaConsumer(
        "orders",
        bootstrap_servers=servers,
        group_id="billing",
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        isolation_level="read_committed",
        consumer_timeout_ms=100,
        # A group leader with stale metadata assigns no partitions until its next refresh.
        metadata_max_age_ms=5000,
        **settings,
    )


def _commit(consumer: KafkaConsumer, record) -> None:
    partition = TopicPartition(record.topic, record.partition)
    # If the commit fails after a rebalance, the new owner reads the record again.
    with suppress(KafkaError):
        consumer.commit({partition: OffsetAndMetadata(record.offset + 1, "", -1)})


def commits_after_processing(servers: str, stop: Stop) -> None:
    """Correct: at-least-once processing."""
    invoicing, consumer = Invoicing(), _consumer(servers)
    producer = KafkaProducer(bootstrap_servers=servers)
    while not stop.is_set():
        for record in consumer:
            invoice = invoicing.invoice_with_retries(record.value)
            producer.send("invoices", invoice, record.key).get(30)
            _commit(consumer, record)
    consumer.close()
    producer.close()


def skips_what_fails(servers: str, stop: Stop) -> None:
    """Mistake: an order is logged and skipped if its price lookup fails."""
    invoicing, consumer = Invoicing(), _consumer(servers)
    producer = KafkaProducer(bootstrap_servers=servers)
    while not stop.is_set():
        for record in consumer:
            try:
                producer.send("invoices", invoicing.invoice(record.value), record.key).get(30)
            except (PriceUnavailable, KafkaError) as error:
                logger.warning("no invoice: %s", error)
            _commit(consumer, record)
    consumer.close()
    producer.close()


def retries_after_the_others(servers: str, stop: Stop) -> None:
    """Mistake: a failed order is retried after later orders of the same customer."""
    invoicing, consumer = Invoicing(), _consumer(servers)
    producer = KafkaProducer(bootstrap_servers=servers)
    while not stop.is_set():
        failed = []
        for record in consumer:
            try:
                producer.send("invoices", invoicing.invoice(record.value), record.key).get(30)
            except PriceUnavailable:
                failed.append(record)
        for record in failed:
            invoice = invoicing.invoice_with_retries(record.value)
            producer.send("invoices", invoice, record.key).get(30)
        with suppress(KafkaError):
            consumer.commit()
    consumer.close()
    producer.close()


def is_too_slow_for_its_group(servers: str, stop: Stop) -> None:
    """Mistake: a batch takes longer than max.poll.interval.ms, so it is processed twice."""
    invoicing = Invoicing()
    consumer = _consumer(servers, max_poll_interval_ms=500, heartbeat_interval_ms=50)
    producer = KafkaProducer(bootstrap_servers=servers)
    while not stop.is_set():
        for records in consumer.poll(100).values():
            for record in records:
                time.sleep(0.1)
                invoice = invoicing.invoice_with_retries(record.value)
                producer.send("invoices", invoice, record.key).get(30)
        with suppress(KafkaError):
            consumer.commit()
    consumer.close()
    producer.close()
