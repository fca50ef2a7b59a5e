"""confluent-kafka applications: correct ones, and ones with common mistakes."""

from contextlib import suppress

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from tests.programs.trouble.applications.orders import Invoicing, Stop

GROUP = "billing"


def _consumer(servers: str, **configs: object) -> Consumer:
    consumer = Consumer(
        {
            "bootstrap.servers": servers,
            "client.id": GROUP,
            "group.id": GROUP,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "reconnect.backoff.max.ms": 200,
            "log_level": 0,
            **configs,
        }
    )
    consumer.subscribe(["orders"])
    return consumer


def _producer(servers: str, **configs: object) -> Producer:
    common = {"client.id": GROUP, "linger.ms": 0, "reconnect.backoff.max.ms": 200, "log_level": 0}
    return Producer({"bootstrap.servers": servers, **common, **configs})


def _poll(consumer: Consumer) -> Message | None:
    message = consumer.poll(0.1)
    return None if message is None or message.error() else message


def _next_offset(message: Message) -> TopicPartition:
    return TopicPartition(message.topic(), message.partition(), message.offset() + 1)


def commits_after_processing(servers: str, stop: Stop) -> None:
    """Correct: at-least-once processing. A failed delivery causes a restart."""
    invoicing, consumer = Invoicing(), _consumer(servers)
    producer = _producer(servers, **{"enable.idempotence": True})
    while not stop.is_set():
        message = _poll(consumer)
        if message is None:
            continue
        _write(producer, invoicing.invoice_with_retries(message.value()), message.key())
        _commit(consumer, message)
    consumer.close()


def _write(producer: Producer, invoice: bytes, key: bytes | None) -> None:
    """Write an invoice; raise KafkaException unless it is acknowledged."""
    errors: list[KafkaError | None] = []
    producer.produce("invoices", invoice, key, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0] is not None:
        raise KafkaException(errors[0])


def _commit(consumer: Consumer, message: Message) -> None:
    # If the commit fails after a rebalance, the new owner reads the record again.
    with suppress(KafkaException):
        consumer.commit(offsets=[_next_offset(message)], asynchronous=False)


def exactly_once(servers: str, stop: Stop) -> None:
    """Correct: the invoices and the offsets are in one transaction. A failure causes a restart."""
    invoicing = Invoicing()
    consumer = _consumer(servers, **{"isolation.level": "read_committed"})
    try:
        producer = _transactional_producer(servers)
        while not stop.is_set():
            messages = [record for record in consumer.consume(5, 0.1) if not record.error()]
            if messages:
                _in_transaction(producer, consumer, messages, invoicing)
    finally:
        consumer.close()


def _transactional_producer(servers: str) -> Producer:
    producer = _producer(servers, **{"transactional.id": GROUP})
    producer.init_transactions()
    return producer


def _in_transaction(
    producer: Producer, consumer: Consumer, messages: list[Message], invoicing: Invoicing
) -> None:
    """Write invoices and commit offsets together.

    Raises:
        KafkaException: Neither happened. The next producer aborts the transaction.
    """
    producer.begin_transaction()
    for message in messages:
        producer.produce("invoices", invoicing.invoice_with_retries(message.value()), message.key())
    offsets = {(record.topic(), record.partition()): _next_offset(record) for record in messages}
    producer.send_offsets_to_transaction(list(offsets.values()), consumer.consumer_group_metadata())
    while True:
        try:
            producer.commit_transaction()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
        else:
            return


def commits_before_processing(servers: str, stop: Stop) -> None:
    """Mistake: a crash between the commit and the produce loses the order."""
    invoicing, consumer, producer = Invoicing(), _consumer(servers), _producer(servers)
    while not stop.is_set():
        message = _poll(consumer)
        if message is not None:
            _commit(consumer, message)
            producer.produce(
                "invoices", invoicing.invoice_with_retries(message.value()), message.key()
            )
            producer.flush()
    consumer.close()


def commits_by_itself_and_crashes(servers: str, stop: Stop) -> None:
    """Mistake: auto-commit on close includes the record whose processing failed."""
    invoicing, producer = Invoicing(), _producer(servers)
    consumer = _consumer(servers, **{"enable.auto.commit": True})
    try:
        while not stop.is_set():
            message = _poll(consumer)
            if message is not None:
                producer.produce("invoices", invoicing.invoice(message.value()), message.key())
                producer.flush()
    finally:
        consumer.close()


def forgets_to_flush(servers: str, stop: Stop) -> None:
    """Mistake: the invoice is still in the producer's queue when the offset is committed."""
    invoicing, consumer = Invoicing(), _consumer(servers)
    producer = _producer(servers, **{"linger.ms": 50})
    while not stop.is_set():
        message = _poll(consumer)
        if message is not None:
            producer.produce(
                "invoices", invoicing.invoice_with_retries(message.value()), message.key()
            )
            _commit(consumer, message)
    consumer.close()


def ignores_failed_deliveries(servers: str, stop: Stop) -> None:
    """Mistake: delivery errors are ignored."""
    invoicing, consumer = Invoicing(), _consumer(servers)
    producer = _producer(servers, retries=0)
    while not stop.is_set():
        message = _poll(consumer)
        if message is not None:
            producer.produce(
                "invoices", invoicing.invoice_with_retries(message.value()), message.key()
            )
            producer.flush()
            _commit(consumer, message)
    consumer.close()


def asks_for_no_acknowledgements(servers: str, stop: Stop) -> None:
    """Mistake: with `acks=0`, a write counts as delivered as soon as it is sent."""
    invoicing, consumer, producer = Invoicing(), _consumer(servers), _producer(servers, acks=0)
    while not stop.is_set():
        message = _poll(consumer)
        if message is not None:
            _write(producer, invoicing.invoice_with_retries(message.value()), message.key())
            _commit(consumer, message)
    consumer.close()


def commits_the_offset_of_the_record(servers: str, stop: Stop) -> None:
    """Mistake: commits the record's own offset instead of the next one."""
    invoicing, consumer, producer = Invoicing(), _consumer(servers), _producer(servers)
    while not stop.is_set():
        message = _poll(consumer)
        if message is not None:
            producer.produce(
                "invoices", invoicing.invoice_with_retries(message.value()), message.key()
            )
            producer.flush()
            partition = TopicPartition(message.topic(), message.partition(), message.offset())
            consumer.commit(offsets=[partition], asynchronous=False)
    consumer.close()


def keeps_its_batch_over_a_rebalance(servers: str, stop: Stop) -> None:
    """Mistake: an aborted batch stays buffered, and is also redelivered after the rebalance."""
    invoicing, buffered = Invoicing(), []
    consumer = _consumer(
        servers, **{"isolation.level": "read_committed", "group.protocol": "consumer"}
    )
    producer = _transactional_producer(servers)
    while not stop.is_set():
        buffered += [record for record in consumer.consume(5, 0.1) if not record.error()]
        if buffered:
            try:
                _in_transaction(producer, consumer, buffered, invoicing)
                buffered.clear()
            except KafkaException:
                producer.abort_transaction()
    consumer.close()
