"""Measures a broker whose S3 requests take 100 ms, like those to a real object store."""

import time
from collections.abc import Mapping
from pathlib import Path
from random import Random
from statistics import median
from threading import Event, Thread

import clients
from confluent_kafka import KafkaError, Message, Producer
from measures import Figures

from cluster.brokers import Brokers, brokers_on
from cluster.loads import Load
from tests.support.servers.distant_s3 import set_conditions

LATENCY_S = 0.1
HANGING_SHARE = 0.03
INTERVAL_S = 0.02
"""The interval between the records of each producer."""

SMALL, LARGE = 100, 100_000
"""The record sizes in bytes. Only large records need a blob."""

BULK_RECORD_BYTES = 10_000
BULK_PARTITIONS = 6

HEALTHY, REFUSING = "S3 of 100 ms", "S3 of 100 ms that refuses 5 %"

BULK_CONDITIONS = (("S3 of 0 ms", 0.0, 0.0), (HEALTHY, LATENCY_S, 0.0), (REFUSING, LATENCY_S, 0.05))
"""The name, latency and share of refused requests. A client's error fails the measurement."""


def measure(urls: tuple[str, str], conditions: Path, load: Load) -> Figures:
    """Return latencies and rates with and without the S3 delay. `urls` point to the relay."""
    figures: Figures = {}
    topics = {}
    with brokers_on(urls, 1) as brokers:
        set_conditions(conditions, latency_s=LATENCY_S)
        alone = _latencies_s(brokers, [SMALL], load.seconds)
        puts_before = _put_count(brokers)
        mixed = _latencies_s(brokers, [SMALL, LARGE], load.seconds)
        puts = _put_count(brokers) - puts_before
        in_order = _latencies_s(brokers, [SMALL, LARGE], load.seconds, is_idempotent=False)
        set_conditions(conditions, latency_s=LATENCY_S, hanging_share=HANGING_SHARE)
        hanging = _latencies_s(brokers, [SMALL, LARGE], 2 * load.seconds)
        figures |= {
            "S3 of 100 ms: small record alone, p50 ms": 1e3 * median(alone[SMALL]),
            "S3 of 100 ms: small record beside large ones, p50 ms": 1e3 * median(mixed[SMALL]),
            "S3 of 100 ms: the same without idempotence, p50 ms": 1e3 * median(in_order[SMALL]),
            "S3 of 100 ms: large record, p50 ms": 1e3 * median(mixed[LARGE]),
            "S3 of 100 ms: PUTs per large record": puts / len(mixed[LARGE]),
            "3 % of PUTs hang: small record, maximum ms": 1e3 * max(hanging[SMALL]),
            "3 % of PUTs hang: large record, maximum ms": 1e3 * max(hanging[LARGE]),
        }
        for name, latency_s, refused_share in BULK_CONDITIONS:
            set_conditions(conditions, latency_s=latency_s, refused_share=refused_share)
            topic = topics[name] = brokers.new_topic(BULK_PARTITIONS)
            elapsed_s = clients.produce(brokers.address, topic, load.bulk, BULK_RECORD_BYTES)
            figures[f"{name}: bulk produce, MB/s"] = _mb_per_s(load, elapsed_s)
        set_conditions(conditions)
    # A new broker has nothing in its caches.
    with brokers_on(urls, 1) as brokers:
        for name, latency_s, refused_share in BULK_CONDITIONS:
            set_conditions(conditions, latency_s=latency_s, refused_share=refused_share)
            elapsed_s = clients.consume(brokers.address, topics[name], load.bulk, BULK_PARTITIONS)
            figures[f"{name}: catching up, MB/s"] = _mb_per_s(load, elapsed_s)
        set_conditions(conditions)
    for work in ("bulk produce", "catching up"):
        refusing, healthy = (figures[f"{name}: {work}, MB/s"] for name in (REFUSING, HEALTHY))
        figures[f"{REFUSING}: {work}, share of healthy"] = refusing / healthy
    return figures


def _mb_per_s(load: Load, elapsed_s: float) -> float:
    return load.bulk * BULK_RECORD_BYTES / elapsed_s / 1e6


def _put_count(brokers: Brokers) -> float:
    return brokers.store_counters().get(("calls", "blob", "put"), 0.0)


def _latencies_s(
    brokers: Brokers, sizes: list[int], seconds: float, *, is_idempotent: bool = True
) -> Mapping[int, list[float]]:
    """Run a producer for each record size, and return the time until each acknowledgement."""
    latencies_s: dict[int, list[float]] = {size: [] for size in sizes}
    topic = brokers.new_topic(1)
    stopped = Event()

    def on_delivery(error: KafkaError | None, record: Message) -> None:
        if error is None:
            latencies_s[len(record)].append(record.latency() or 0.0)

    def poll_callbacks(producer: Producer) -> None:
        while not stopped.is_set():
            producer.poll(0.1)

    config = {
        **clients.client_config(brokers.address),
        "linger.ms": 0,
        "enable.idempotence": is_idempotent,
    }
    producers = {Random(size).randbytes(size): Producer(config) for size in sizes}
    for value, producer in producers.items():
        producer.produce(topic, value)
        producer.flush(clients.WAIT_TIMEOUT_S)
    threads = [Thread(target=poll_callbacks, args=(producer,)) for producer in producers.values()]
    for thread in threads:
        thread.start()
    count = int(seconds / INTERVAL_S)
    for _ in range(count):
        for value, producer in producers.items():
            producer.produce(topic, value, on_delivery=on_delivery)
        time.sleep(INTERVAL_S)
    stopped.set()
    for thread, producer in zip(threads, producers.values(), strict=True):
        thread.join()
        producer.flush(clients.WAIT_TIMEOUT_S)
    if any(len(times_s) != count for times_s in latencies_s.values()):
        raise clients.MeasurementError("a record was not acknowledged")
    return latencies_s
