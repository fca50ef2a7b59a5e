"""A real producer recovers after its first batch expires (guarantee 13)."""

import pytest
from kafka import KafkaProducer
from kafka.errors import KafkaError

from tidings import testing


@pytest.mark.guarantee(name="refused-batches")
@pytest.mark.real
def test_kafka_python_can_abort_after_first_batch_expires():
    with testing.broker() as broker:
        broker.create_topic("orders")
        producer = KafkaProducer(
            bootstrap_servers=broker.bootstrap_servers,
            transactional_id="billing",
            request_timeout_ms=2000,
            delivery_timeout_ms=2500,
        )
        try:
            producer.init_transactions()
            producer.begin_transaction()
            outage = broker.fail("produce", "KAFKA_STORAGE_ERROR", times=10**6)
            with outage, pytest.raises(KafkaError):
                producer.send("orders", b"expires").get(60)
            producer.send("orders", b"aborted").get(60)
            producer.abort_transaction()
            producer.begin_transaction()
            producer.send("orders", b"committed")
            producer.commit_transaction()
        finally:
            producer.close(10)
        assert [record.value for record in broker.records("orders")] == [b"committed"]
