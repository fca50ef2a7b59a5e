"""Measures how long librdkafka's records wait for slow PUTs: `python benchmarks/producer_waits.py`.

A producer writes one record a second to each of 40 partitions with `blob.linger.ms`. The producers
mostly wait, so they run concurrently, each with its own broker, etcd and S3 server.
"""

import argparse
import os
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from multiprocessing.pool import ThreadPool
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

sys.path += [str(Path(__file__).parent.parent), str(Path(__file__).with_name("broker"))]

import clients
from cluster.zones import LINGER_MS
from confluent_kafka import KafkaError, Message, Producer, libversion
from harness import brokers, processes
from harness.session import MeasurementError, stopping_on_sigterm
from harness.table import markdown_table

from tests.support.servers import databases
from tests.support.servers.distant_s3 import set_conditions

TOPIC, PARTITIONS = "events", 40

PUT_TIMES_S = (1, 3)

BATCHES_IN_FLIGHT = 5
"""The limit of an idempotent librdkafka producer for each broker."""

DELIVERY_TIMEOUT_S = 900
"""Above librdkafka's default of 300 s, so that longer waits are measured too."""


def producer_configs(put_s: int) -> dict[str, dict[str, Any]]:
    """Return the settings of each row."""
    advised_linger_ms = 1000 * put_s * PARTITIONS // BATCHES_IN_FLIGHT
    return {
        "default linger.ms": {"enable.idempotence": True},
        "linger.ms of eight PUTs": {"enable.idempotence": True, "linger.ms": advised_linger_ms},
        "without idempotence": {"enable.idempotence": False},
    }


@contextmanager
def producer_with_slow_puts(put_s: int, config: dict[str, Any]) -> Iterator[Producer]:
    """Start a broker whose requests to S3 take `put_s`, and yield a connected producer."""
    with TemporaryDirectory() as folder, databases.etcd() as etcd, databases.s3() as s3:
        conditions = Path(folder) / "conditions"
        with (
            databases.s3_relay(s3, conditions) as relay,
            brokers.tidings(
                "--order", f"etcd://{etcd.address}", "--blobs", databases.s3_url(relay.address)
            ) as broker,
        ):
            topic_config = {"blob.linger.ms": str(LINGER_MS)}
            clients.create_topic(broker.address, TOPIC, PARTITIONS, topic_config)
            # librdkafka would log the broker's shutdown as an error.
            common = {"delivery.timeout.ms": 1000 * DELIVERY_TIMEOUT_S, "log_level": 0}
            producer = Producer(clients.client_config(broker.address) | common | config)
            # The first record also waits for the metadata and the producer id.
            producer.produce(TOPIC, b"warm-up")
            if producer.flush(clients.WAIT_TIMEOUT_S):
                raise MeasurementError("the first record was not acknowledged")
            set_conditions(conditions, latency_s=put_s)
            yield producer


def longest_wait_s(producer: Producer, seconds: int) -> float:
    """Produce for `seconds`, and return the longest time from `produce` to an acknowledgement."""
    waits_s: list[float] = []

    def on_delivery(sent_s: float, error: KafkaError | None, _message: Message) -> None:
        if error:
            raise MeasurementError(f"a record was not delivered: {error.str()}")
        waits_s.append(time.perf_counter() - sent_s)

    start_s, record_count = time.perf_counter(), seconds * PARTITIONS
    for number in range(record_count):
        while (early_s := start_s + number / PARTITIONS - time.perf_counter()) > 0:
            producer.poll(max(early_s, 0.001))
        callback = partial(on_delivery, time.perf_counter())
        producer.produce(TOPIC, bytes(100), partition=number % PARTITIONS, on_delivery=callback)
    # A flush would end the producer's linger early.
    while len(waits_s) < record_count:
        producer.poll(1)
    return max(waits_s)


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=300, help="how long the producers write")
    options = parser.parse_args()
    if options.seconds < 1:
        parser.error("--seconds must be at least 1")
    os.environ.update(databases.S3_ENVIRONMENT)
    with stopping_on_sigterm(), ExitStack() as stack:
        producers = [
            (row, stack.enter_context(producer_with_slow_puts(put_s, config)))
            for put_s in PUT_TIMES_S
            for row, config in producer_configs(put_s).items()
        ]
        print(f"The producers write for {options.seconds} s.\n", flush=True)
        start_s, start_idle_s = time.perf_counter(), processes.idle_s()
        # Unlike an executor, this pool does not wait for its threads after an interrupt.
        with ThreadPool(len(producers)) as pool:
            arguments = [(producer, options.seconds) for _, producer in producers]
            waits_s = pool.starmap(longest_wait_s, arguments)
        idle_cores = (processes.idle_s() - start_idle_s) / (time.perf_counter() - start_s)
    cells: dict[str, list[str]] = {}
    for (row, _), wait_s in zip(producers, waits_s, strict=True):
        cells.setdefault(row, [row]).append(f"{wait_s:.1f}")
    headings = ["longest wait, s", *(f"PUTs of {put_s} s" for put_s in PUT_TIMES_S)]
    print(markdown_table(headings, cells.values()))
    print(f"\nlibrdkafka {libversion()[0]}; {idle_cores:.1f} of {os.cpu_count()} cores were idle")


if __name__ == "__main__":
    main()
