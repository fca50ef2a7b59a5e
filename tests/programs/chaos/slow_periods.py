"""Long periods in which a store or a broker is slow, and the checks that writes continue.

Nothing fails, except that a broker restarts in some periods. Two librdkafka producers, one of them
idempotent, write to every partition of a topic of their own. No partition may wait longer than ten
times the delay plus five seconds, and writes must be quick again five seconds after the delay.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from confluent_kafka import Producer

from tests.programs.chaos.clients import create_topics
from tests.programs.chaos.cluster_figures import START, STOP
from tests.programs.chaos.cluster_nemesis import Nemesis
from tests.programs.chaos.cluster_servers import ETCD, POSTGRES, Cluster
from tests.programs.chaos.history import NEMESIS, Recorder
from tests.support.servers.distant_s3 import set_conditions
from tests.support.servers.relay import set_round_trip
from tidings.simulator.slowness_simulation import (
    QUICK_S,
    RECOVERY_S,
    ROUND_TRIPS_MAX,
    SLACK_S,
    THROTTLED_S,
)

TOPIC = "slowness"
PARTITIONS = 6

LARGE_BYTES = 100_000
"""The size of the records that need a blob.

Each partition gets them from one of the producers, so that every leader has to upload.
"""

SEND_INTERVAL_S = 0.5

HOLD_UP_S = 6.0
"""Longer than the order store's timeout, so that brokers must open new connections."""

RESTART_AFTER_S = 10.0

CALM_S = 10.0
"""How long writes are watched after the recovery."""

CHECK_INTERVAL_S = 0.1


@dataclass(frozen=True, slots=True)
class Period:
    """One period of slowness."""

    name: str
    order_s: float = 0.0
    """The time that is added to each round trip to the order store."""
    blobs_s: float = 0.0
    is_throttled: bool = False
    begins_with_hold_up: bool = False
    restarts: bool = False
    duration_s: float = 60.0

    @property
    def wait_s_max(self) -> float:
        """The longest time that a partition may wait for an acknowledgement."""
        delay_s = self.order_s + self.blobs_s + (THROTTLED_S if self.is_throttled else 0.0)
        # The relay still holds responses for that long after the hold-up.
        return ROUND_TRIPS_MAX * delay_s + SLACK_S + (HOLD_UP_S if self.begins_with_hold_up else 0)


_THROTTLED = Period("a broker alternately runs for 0.1 s and pauses for 0.9 s", is_throttled=True)

PERIODS = {
    POSTGRES: (
        Period("PostgreSQL takes 0.6 s", order_s=0.6),
        Period("PostgreSQL takes 0.6 s, after a hold-up", order_s=0.6, begins_with_hold_up=True),
        _THROTTLED,
        Period("PostgreSQL takes 1.5 s, and a broker restarts", 1.5, restarts=True, duration_s=120),
    ),
    ETCD: (
        Period("etcd takes 1 s", order_s=1.0),
        _THROTTLED,
        Period("etcd takes 1.5 s, and a broker restarts", 1.5, restarts=True, duration_s=120),
        Period("S3 takes 6 s, and a broker restarts", blobs_s=6.0, restarts=True, duration_s=180),
    ),
}


class SlowPeriods:
    """Slows a cluster down, and reports violations to the recorder."""

    def __init__(
        self,
        cluster: Cluster,
        nemesis: Nemesis,
        recorder: Recorder,
        print_line: Callable[[str], None],
    ) -> None:
        self._cluster = cluster
        self._nemesis = nemesis
        self._recorder = recorder
        self._print_line = print_line
        # The time of the latest acknowledgement, by idempotence and partition.
        self._acknowledged_s = {
            (is_idempotent, partition): 0.0
            for is_idempotent in (False, True)
            for partition in range(PARTITIONS)
        }

    def run(self, store: str) -> None:
        """Go through the periods that apply to this kind of cluster."""
        create_topics(self._cluster.address, [TOPIC], PARTITIONS)
        with _in_thread(partial(self._produce, False)), _in_thread(partial(self._produce, True)):
            for number, period in enumerate(PERIODS[store]):
                time.sleep(CALM_S)
                fault = {"number": number, "kind": period.name, "on": "all"}
                self._recorder.record_event("info", NEMESIS, START, fault)
                with self._slowed_down(period):
                    self._check_waits(period.name, period.duration_s, period.wait_s_max)
                self._recorder.record_event("info", NEMESIS, STOP, fault)
                time.sleep(RECOVERY_S)
                self._check_waits("afterwards", CALM_S, QUICK_S)
                self._nemesis.await_all()

    @contextmanager
    def _slowed_down(self, period: Period) -> Iterator[None]:
        cluster = self._cluster
        if period.begins_with_hold_up:
            set_round_trip(cluster.order_delay, HOLD_UP_S)
            time.sleep(HOLD_UP_S)
        set_round_trip(cluster.order_delay, period.order_s)
        set_conditions(cluster.s3_conditions, latency_s=period.blobs_s)
        try:
            with _in_thread(partial(self._disturb_broker, period)):
                yield
        finally:
            set_round_trip(cluster.order_delay, 0.0)
            set_conditions(cluster.s3_conditions)

    def _disturb_broker(self, period: Period, is_over: threading.Event) -> None:
        broker = self._cluster.members[-1].broker
        if period.restarts and not is_over.wait(RESTART_AFTER_S):
            broker.kill()
            broker.start()
        while period.is_throttled and not is_over.is_set():
            broker.let_run(1 - THROTTLED_S)
            broker.pause()
            time.sleep(THROTTLED_S)
            broker.resume()

    def _check_waits(self, name: str, duration_s: float, wait_s_max: float) -> None:
        """Watch for `duration_s`. A wait counts from now at the earliest."""
        begun_s, longest = time.perf_counter(), (0.0, (False, 0))
        while (now_s := time.perf_counter()) < begun_s + duration_s:
            waits = [
                (now_s - max(at_s, begun_s), key) for key, at_s in self._acknowledged_s.items()
            ]
            longest = max(longest, *waits)
            time.sleep(CHECK_INTERVAL_S)
        longest_s, (is_idempotent, partition) = longest
        summary = (
            f"{name}: partition {partition} waited {longest_s:.1f} s"
            f" {'with' if is_idempotent else 'without'} idempotence (limit: {wait_s_max:g} s)"
        )
        self._print_line(summary)
        if longest_s > wait_s_max:
            self._recorder.report_violation(summary)

    def _produce(self, is_idempotent: bool, is_over: threading.Event) -> None:
        """Keep one record in flight for each partition."""
        config = {"bootstrap.servers": self._cluster.address, "log_level": 0}
        producer = Producer({**config, "enable.idempotence": is_idempotent})
        in_flight: set[int] = set()

        def on_delivery(error, message) -> None:
            in_flight.remove(message.partition())
            if error is None:
                self._acknowledged_s[is_idempotent, message.partition()] = time.perf_counter()

        while not is_over.is_set():
            for partition in sorted(set(range(PARTITIONS)) - in_flight):
                in_flight.add(partition)
                value = bytes(LARGE_BYTES if partition % 2 == is_idempotent else 1)
                producer.produce(TOPIC, value, partition=partition, on_delivery=on_delivery)
            due_s = time.perf_counter() + SEND_INTERVAL_S
            while time.perf_counter() < due_s:
                producer.poll(CHECK_INTERVAL_S)
        producer.flush(CALM_S)


@contextmanager
def _in_thread(work: Callable[[threading.Event], None]) -> Iterator[None]:
    """Run `work` during the block. Its argument is set when the block ends."""
    is_over = threading.Event()
    thread = threading.Thread(target=work, args=(is_over,))
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
