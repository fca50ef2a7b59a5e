"""The Java client resends a stored batch after it has written later ones to a new leader."""

import asyncio
import queue
from contextlib import ExitStack
from unittest.mock import Mock

import pytest

from tests.programs.chaos import java_clients
from tests.programs.chaos.judge import BLOCKED, IDEMPOTENT
from tests.support.cluster.real_cluster import (
    WAIT_TIMEOUT_S,
    RealCluster,
    all_know_broker_count,
    create_topic,
    leaders_of,
    wait_until,
)
from tests.support.servers import databases
from tests.support.servers.members import cluster_member
from tests.support.servers.ports import free_port
from tests.support.servers.relay import CHUNK_BYTES, Relay
from tests.support.servers.skipping import skip_if_missing, start_or_skip
from tests.support.trouble.scenarios import in_thread

SEQUENCE_ERROR = "OUT_OF_ORDER_SEQUENCE_NUMBER"

BATCH_BYTES = 1000
"""The size of each record too, so that no two records share a batch."""


class SilentRelay(Relay):
    """Drops responses while `is_silent` is set, and hides the end of the server."""

    is_silent = False
    dropped_count = 0

    async def carry(self, connection):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.carry_requests(connection))
            while data := await connection.responses.read(CHUNK_BYTES):
                if self.is_silent:
                    self.dropped_count += 1
                else:
                    connection.client.write(data)


class Deliveries:
    """A Java producer of one partition, and the offset or error of each record."""

    def __init__(self, address, partition, log, in_flight_max=5):
        config = {"bootstrap.servers": address, "delivery.timeout.ms": 900_000}
        config |= {"request.timeout.ms": 600_000, "enable.metrics.push": False}
        config["max.in.flight.requests.per.connection"] = in_flight_max
        config["batch.size"] = BATCH_BYTES
        self.producer = java_clients.JavaProducer(config, log)
        self.partition = partition
        self.results = {}

    def send(self, name, topic=IDEMPOTENT, partition=None):
        def on_delivery(error, record):
            self.results[name] = str(error) if error else record.offset()

        partition = self.partition if partition is None else partition
        self.producer.produce(topic, name.encode().ljust(BATCH_BYTES), partition, on_delivery)

    def deliver(self, name, **destination):
        self.send(name, **destination)
        self.wait_for(name)

    def wait_for(self, name):
        wait_until(lambda: self.producer.poll(0.1) >= 0 and name in self.results)


def overtake(deliveries, relay, cluster, unanswered_count, batch_count):
    """Lose the responses to stored batches, and send later batches to the next leader."""
    leader, successor = cluster.brokers
    # The client asks only connected brokers for metadata, so it needs a connection to both.
    leaders = leaders_of(cluster, IDEMPOTENT)
    elsewhere = next(number for number in leaders if leaders[number] == successor.address)
    deliveries.deliver("elsewhere", partition=elsewhere)
    deliveries.deliver("first")
    relay.is_silent = True
    for number in range(unanswered_count):
        deliveries.send(f"unanswered {number}")
        wait_until(lambda number=number: relay.dropped_count > number)
    leader.kill()
    cluster.brokers.remove(leader)
    wait_until(lambda: set(leaders_of(cluster, IDEMPOTENT).values()) == {successor.address})
    # The client asks for the metadata of a new topic, and so learns about the new leader.
    create_topic(cluster, "other")
    deliveries.deliver("refresh", topic="other", partition=0)
    for number in range(batch_count):
        deliveries.send(f"later {number}")
        # The client may hold that record back, so wait for one of another partition.
        deliveries.deliver(f"after {number}", topic="other", partition=0)


def start_cluster(stack, store, port):
    """Start two brokers, the first of which advertises the relay's port."""
    options = ["--store", databases.postgres_url(store.address)]
    brokers = [
        cluster_member(stack, [*options, "--advertise", f"127.0.0.1:{port}"]),
        cluster_member(stack, options),
    ]
    for broker in brokers:
        broker.start()
    return RealCluster(store, store, brokers, [])


def partition_led_by(cluster, address):
    wait_until(lambda: all_know_broker_count(cluster.brokers, 2))
    create_topic(cluster, IDEMPOTENT)
    wait_until(lambda: len(set(leaders_of(cluster, IDEMPOTENT).values())) == 2)
    leaders = leaders_of(cluster, IDEMPOTENT)
    return next(partition for partition, leader in leaders.items() if leader == address)


async def results_after(unanswered_count, batch_count, in_flight_max, cluster, port, log):
    successor = cluster.brokers[1]
    async with SilentRelay(cluster.brokers[0].address).listening(f"127.0.0.1:{port}") as relay:
        partition = await in_thread(partition_led_by, cluster, relay.address)
        deliveries = Deliveries(successor.address, partition, log, in_flight_max)
        try:
            await in_thread(overtake, deliveries, relay, cluster, unanswered_count, batch_count)
            if in_flight_max > 1:
                await in_thread(deliveries.wait_for, f"later {batch_count - 1}")
            relay.close_connections()
            await asyncio.sleep(0)
            is_remembered = unanswered_count + batch_count <= java_clients.REMEMBERED_BATCHES
            if is_remembered or in_flight_max == 1:
                deliveries.wait_for("unanswered 0")
            else:
                wait_until(lambda: SEQUENCE_ERROR in log.read_text())
                successor.pause()
            deliveries.send("last")
        finally:
            deliveries.producer.flush(WAIT_TIMEOUT_S)
    names = [*(f"unanswered {number}" for number in range(unanswered_count)), "last"]
    return [deliveries.results[name] for name in names]


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(
    ("unanswered_count", "batch_count", "in_flight_max", "expected"),
    [
        (1, 4, 5, [1, 6]),
        (1, 5, 5, [None, BLOCKED]),
        (1, 5, 1, [1, 7]),
        (4, 1, 5, [1, 2, 3, 4, 6]),
        (5, 1, 5, [*[None] * 5, BLOCKED]),
    ],
)
def test_delivery_is_inferred_only_for_a_batch_that_five_others_have_overtaken(
    unanswered_count, batch_count, in_flight_max, expected, tmp_path, monkeypatch
):
    monkeypatch.setattr(java_clients, "CLOSE_TIMEOUT_S", 1.0)
    with skip_if_missing():
        java_clients.java_command()
    port = free_port()
    with start_or_skip(databases.postgres) as store, ExitStack() as stack:
        cluster = start_cluster(stack, store, port)
        log = tmp_path / "java.log"
        results = asyncio.run(
            results_after(unanswered_count, batch_count, in_flight_max, cluster, port, log)
        )
    assert results == expected


@pytest.mark.parametrize(
    ("batch_sizes", "acknowledged", "is_error_logged", "is_inferred"),
    [
        ([2] * 5, range(1, 11), True, True),
        ([2] * 5, range(1, 11), False, False),
        ([3] * 4, range(1, 13), True, False),
        ([1] * 5, [5], True, True),
        ([1] * 5, [4], True, False),
    ],
)
def test_inference_needs_five_later_batches_and_the_error(
    batch_sizes, acknowledged, is_error_logged, is_inferred, tmp_path, monkeypatch
):
    process, log = Mock(replies=queue.SimpleQueue()), tmp_path / "java.log"
    monkeypatch.setattr(java_clients, "_Process", lambda *_: process)
    deliveries = Deliveries("", 0, log)
    error = f"topic-partition {IDEMPOTENT}-0, retrying (9 attempts left). Error: {SEQUENCE_ERROR}"
    log.write_text(error if is_error_logged else "")
    deliveries.send("overtaken")
    process.replies.put("queued 0 0")
    indexes = [index for size in batch_sizes for index in range(size)]
    for token, index in enumerate(indexes, start=1):
        deliveries.send(f"later {token}")
        process.replies.put(f"queued {token} {index}")
    for token in acknowledged:
        process.replies.put(f"ok {token} {token}")
    deliveries.wait_for(f"later {acknowledged[-1]}")
    deliveries.producer._give_up_stuck_partitions()
    assert ("overtaken" in deliveries.results) is is_inferred
