"""A Java producer keeps its order when the broker of its zone stops."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from confluent_kafka.admin import NewTopic

from tests.programs.chaos.java_clients import JavaProducer, java_command
from tests.support.cluster.operator import NO_SERVICES, read
from tests.support.cluster.real_cluster import (
    WAIT_TIMEOUT_S,
    admin_of,
    all_know_broker_count,
    wait_until,
)
from tests.support.servers import databases
from tests.support.servers.members import cluster_member
from tests.support.servers.skipping import skip_if_missing, start_or_skip

pytestmark = pytest.mark.real


@pytest.fixture
def zones():
    """Yield a broker in zone a and one in zone b."""
    with skip_if_missing():
        java_command()
    with start_or_skip(databases.postgres) as postgres, ExitStack() as stack:
        options = [*NO_SERVICES, "--store", databases.postgres_url(postgres.address)]
        brokers = [cluster_member(stack, [*options, "--rack", zone]) for zone in "ab"]
        for broker in brokers:
            broker.start()
        wait_until(lambda: all_know_broker_count(brokers, 2))
        yield brokers


@pytest.mark.extended
def test_sigterm_keeps_the_order_of_the_first_idempotent_batches(zones, tmp_path):
    """The partition does not know the producer yet, so it would accept any sequence first (R4)."""
    stopping, other = zones
    admin = admin_of(other.address)
    topics = [NewTopic("events", 1, config={"blob.linger.ms": "5000"}), NewTopic("marker", 1)]
    for created in admin.create_topics(topics).values():
        created.result(WAIT_TIMEOUT_S)
    config = {"client.id": "app,tidings_az=a", "metadata.max.age.ms": 100}
    producer = JavaProducer({"bootstrap.servers": other.address, **config}, tmp_path / "log")
    sent, errors = [], []

    def send():
        sent.append(b"%d" % len(sent))
        producer.produce("events", sent[-1], 0, lambda error, _: errors.append(error))

    try:
        send()
        # The marker follows on the same connection, so the first batch lingers once it is stored.
        producer.produce("marker", b"marker", 0, lambda *_: None)
        wait_until(lambda: read(other.address, topic="marker"))
        with ThreadPoolExecutor(1) as pool:
            stopped = pool.submit(stopping.stop)
            wait_until(lambda: send() or stopped.done())
        stopped.result()
    finally:
        producer.flush(WAIT_TIMEOUT_S)
    assert errors == [None] * len(sent)
    assert list(read(other.address, topic="events").values()) == sent
