"""Measures the time from a broker's death until another broker acknowledges a record."""

import asyncio
import threading
import time
from statistics import median

import clients
from confluent_kafka import KafkaError, Message, Producer
from harness.brokers import Tidings
from measures import Figures

from cluster.batches import single_record_batch
from cluster.brokers import Brokers
from cluster.cross_broker_latency import leaders
from tidings.client.connection import connect

PARTITIONS = 12

INTERVAL_S = 0.005
"""The interval between records of the continuous producer."""

WARM_UP_S = 1.0

PRODUCE_TIMEOUT_MS = 30_000


def measure(brokers: Brokers, kills: int) -> Figures:
    """Repeatedly kill the publishing broker and start a replacement."""
    direct_s, client_s = [], []
    for _ in range(kills):
        direct, client = _kill_once(brokers)
        direct_s.append(direct)
        client_s.append(client)
        brokers.add_broker()
    return {
        "kill -9 until another broker acknowledges a record, s": median(direct_s),
        "kill -9 until librdkafka finds the partition's new leader, s": median(client_s),
    }


def _kill_once(brokers: Brokers) -> tuple[float, float]:
    victim = max(brokers.servers, key=brokers.published_entries)
    topic = brokers.new_topic(PARTITIONS)
    clients.warm_up_partitions(brokers.address, topic, PARTITIONS)
    victim_partition = leaders(brokers, topic).index(victim.address)
    survivor = next(server for server in brokers.servers if server is not victim)
    client = _Client(brokers.address, topic, victim_partition)
    client.start()
    try:
        time.sleep(WARM_UP_S)
        direct_s = asyncio.run(_produce_after_kill(brokers, victim, survivor, topic, client))
        return direct_s, client.await_acknowledged_s()
    finally:
        client.stop()


async def _produce_after_kill(
    brokers: Brokers, victim: Tidings, survivor: Tidings, topic: str, client: _Client
) -> float:
    """Kill a broker; return the seconds until another one acknowledges a record."""
    host, _, port = survivor.address.rpartition(":")
    async with await connect(host, int(port)) as connection:
        batch = single_record_batch(100)
        client.killed_s = time.perf_counter()
        brokers.kill(victim)
        started = time.perf_counter()
        response = await connection.ask(
            "produce",
            acks=-1,
            timeout=PRODUCE_TIMEOUT_MS,
            topic_data=[{"name": topic, "partition_data": [{"index": 0, "records": batch}]}],
        )
        elapsed_s = time.perf_counter() - started
    if code := response.responses[0].partition_responses[0].error_code:
        raise clients.MeasurementError(f"the surviving broker rejected a record: error code {code}")
    return elapsed_s


class _Client(threading.Thread):
    """A producer with librdkafka's defaults that writes to one partition continuously."""

    def __init__(self, address: str, topic: str, partition: int) -> None:
        super().__init__(daemon=True)
        # Disable logging, because connection errors are expected.
        self._producer = Producer({"bootstrap.servers": address, "log_level": 0})
        self._topic = topic
        self._partition = partition
        self._is_stopped = threading.Event()
        self._is_acknowledged = threading.Event()
        self._acknowledged_s = 0.0
        # The time at which the broker was killed; infinity until then.
        self.killed_s = float("inf")

    def run(self) -> None:
        """Produce until stopped."""
        while not self._is_stopped.is_set():
            self._produce(time.perf_counter())
            self._producer.poll(INTERVAL_S)

    def _produce(self, produced_s: float) -> None:
        def on_delivery(error: KafkaError | None, _: Message) -> None:
            if error is None and produced_s > self.killed_s and not self._is_acknowledged.is_set():
                self._acknowledged_s = time.perf_counter() - self.killed_s
                self._is_acknowledged.set()

        self._producer.produce(
            self._topic, bytes(100), partition=self._partition, on_delivery=on_delivery
        )

    def await_acknowledged_s(self) -> float:
        """Return the time from the kill to the first acknowledged record produced after it."""
        if not self._is_acknowledged.wait(clients.WAIT_TIMEOUT_S):
            raise clients.MeasurementError(
                "the producer did not recover after the broker was killed"
            )
        return self._acknowledged_s

    def stop(self) -> None:
        """Stop, and wait for in-flight records."""
        self._is_stopped.set()
        self.join()
        self._producer.flush(clients.WAIT_TIMEOUT_S)
