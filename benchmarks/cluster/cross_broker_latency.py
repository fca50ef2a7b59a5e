"""Measures end-to-end latency between a producer and a consumer on different brokers."""

import time

import clients
import measures
from confluent_kafka.admin import AdminClient
from measures import Figures, latencies

from cluster.brokers import Brokers
from cluster.loads import Load

UNREACHABLE = "127.0.0.1:1"
"""A closed port. Advertising it to peers disables gossip."""

WITHOUT_GOSSIP = ("--gossip-advertise", UNREACHABLE)

CONNECTIONS = 20
RATE = 25.0
"""Requests per second on each connection, low enough that requests do not queue."""


def measure(brokers: Brokers, load: Load, title: str, *, has_gossip: bool) -> Figures:
    """Consume from a partition leader that is not the publisher, and produce to another broker."""
    while True:
        topic = brokers.new_topic(1)
        clients.warm_up_partitions(brokers.address, topic, 1)
        leader = leaders(brokers, topic)[0]
        before = {server: brokers.published_entries(server) for server in brokers.servers}
        clients.produce_synchronously(brokers.address, topic, 10)
        publisher = max(
            before, key=lambda server: brokers.published_entries(server) - before[server]
        )
        if leader != publisher.address or not has_gossip:
            break
    producer_address = next(
        server.address for server in brokers.servers if server.address != leader
    )
    generator_output: dict[str, float] = {}

    def produce_records() -> None:
        generator_output.update(
            measures.generate_load(
                producer_address,
                topic,
                connections=CONNECTIONS,
                seconds=load.seconds,
                rate=RATE,
                partitions=1,
                has_timestamps=True,
            )
        )

    latencies_s = clients.consume_latencies(
        leader,
        topic,
        1,
        count=int(CONNECTIONS * RATE * load.seconds),
        seconds=load.seconds,
        produce_records=produce_records,
        clock_ns=time.time_ns,
    )
    figures = latencies(title, latencies_s)
    if has_gossip:
        figures[f"{title}, acknowledged, p50 ms"] = generator_output["p50_ms"]
    return figures


def leaders(brokers: Brokers, topic: str) -> list[str]:
    """Return the address of each partition's leader, according to the metadata."""
    admin = AdminClient({"bootstrap.servers": brokers.address})
    metadata = admin.list_topics(topic, timeout=clients.WAIT_TIMEOUT_S)
    addresses = {broker.id: f"{broker.host}:{broker.port}" for broker in metadata.brokers.values()}
    partitions = metadata.topics[topic].partitions
    return [addresses[partitions[number].leader] for number in range(len(partitions))]
