"""Runs `aborter` alongside the other clients, and judges what `read_committed` returns.

The anomalies are those of Jepsen's analyses of Kafka-compatible systems: an *aborted read* returns
a record of a transaction that did not commit, a *torn transaction* is visible only in part, and a
*lost write* is a committed transaction that is not visible.
"""

import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from math import inf
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Producer, TopicPartition

from tests.programs.chaos.aborter import ORDERS, PARTITIONS
from tests.programs.chaos.clients import WAIT_TIMEOUT_S, ClientContext, open_consumer
from tests.programs.chaos.cluster_figures import START, STOP
from tests.programs.chaos.cluster_plan import CUT_CLIENTS, PAUSE_BROKERS
from tidings.challenge.checker.history import Event

PYTHON_ABORTER = (sys.executable, str(Path(__file__).with_name("aborter.py")))

RETRANSMISSION_NS = 15 * 10**9
"""How long after a fault TCP may still deliver a request that the fault has delayed."""


@dataclass(slots=True)
class Transaction:
    """What an application has reported about a transaction."""

    step: str
    """The latest of `begin`, `commit`, `committed` and `aborted`."""
    begin_ns: int
    end_ns: int


class AborterClient:
    """One instance of the application, which is restarted whenever it exits."""

    def __init__(
        self,
        context: ClientContext,
        name: str,
        command: Sequence[str],
        *,
        keeps_epoch: bool,
        request_timeout_ms: int,
    ) -> None:
        self.name = name
        self.keeps_epoch = keeps_epoch
        self.transactions: dict[str, Transaction] = {}
        self.start_count = 0
        self._context = context
        self._command = [*command, context.address, str(request_timeout_ms)]

    def run(self) -> None:
        """Run the application until stopped."""
        for number in count():
            if self._context.stop.wait(0.5):
                return
            self.start_count += 1
            command = [*self._command, f"{self.name}.{number}"]
            with subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
            ) as process:
                reader = threading.Thread(target=self._read, args=[process.stdout])
                reader.start()
                while process.poll() is None and not self._context.stop.wait(0.05):
                    pass
                process.kill()
                reader.join()

    def _read(self, lines: Iterable[str]) -> None:
        for line in lines:
            (step, name), now_ns = line.split(), self._context.recorder.now_ns()
            transaction = self.transactions.setdefault(name, Transaction(step, now_ns, now_ns))
            transaction.step, transaction.end_ns = step, now_ns


def wait_for_transactions(context: ClientContext, aborters: Sequence[AborterClient]) -> None:
    """Wait until each application has committed again, now that the faults have ended."""
    begin_ns, end_s = context.recorder.now_ns(), time.perf_counter() + WAIT_TIMEOUT_S
    for aborter in aborters:
        while not any(
            transaction.step == "committed" and transaction.end_ns > begin_ns
            for transaction in list(aborter.transactions.values())
        ):
            if time.perf_counter() > end_s:
                context.recorder.report_violation(
                    f"{aborter.name} committed no transaction within {WAIT_TIMEOUT_S} s"
                )
                break
            time.sleep(0.2)


def anomalies(steps: Mapping[str, str], values: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield each transaction with an anomaly, and its kind. `steps` has each one's latest step."""
    indexes: dict[str, list[int]] = {}
    counts: dict[str, int] = {}
    for value in values:
        name, index, record_count = value.split()
        indexes.setdefault(name, []).append(int(index))
        counts[name] = int(record_count)
    for name, step in steps.items():
        if name not in indexes:
            if step == "committed":
                yield name, "lost write"
        elif step not in ("commit", "committed"):
            yield name, "aborted read"
        elif len(set(indexes[name])) < counts[name]:
            yield name, "torn transaction"
        elif len(indexes[name]) > counts[name]:
            yield name, "duplicate record"


def check_transactions(context: ClientContext, aborters: Sequence[AborterClient]) -> Iterator[str]:
    """Report the anomalies of stopped applications as violations, and yield a summary."""
    recorder = context.recorder
    try:
        values = _committed_values(context.address, aborters)
    except (KafkaException, TimeoutError) as error:
        recorder.report_violation(f"the read of committed records failed: {error}")
        return
    delays = _request_delays(recorder.events())
    for aborter in aborters:
        steps = {name: transaction.step for name, transaction in aborter.transactions.items()}
        excused_count = 0
        for name, kind in anomalies(steps, values):
            transaction = aborter.transactions[name]
            if aborter.keeps_epoch and any(
                begin_ns <= transaction.end_ns and transaction.begin_ns <= end_ns
                for begin_ns, end_ns in delays
            ):
                excused_count += 1
            else:
                recorder.report_violation(f"{kind}: transaction {name}")
        counts = Counter(steps.values())
        yield (
            f"{aborter.name}: {counts['committed']:,} transactions committed and "
            f"{counts['aborted']:,} aborted in {aborter.start_count} runs; "
            f"{excused_count} anomalies while requests could arrive late"
        )


def _committed_values(address: str, aborters: Sequence[AborterClient]) -> list[str]:
    """Abort the open transactions, and read all committed records."""
    for aborter in aborters:
        config = {"bootstrap.servers": address, "transactional.id": aborter.name, "log_level": 0}
        Producer(config).init_transactions(WAIT_TIMEOUT_S)
    # Every broker knows those aborts by now.
    time.sleep(3)
    config = {"isolation.level": "read_committed", "enable.partition.eof": True}
    consumer = open_consumer(address, "judge", config)
    consumer.assign([TopicPartition(ORDERS, n, OFFSET_BEGINNING) for n in range(PARTITIONS)])
    values: list[str] = []
    ended: set[int] = set()
    while len(ended) < PARTITIONS:
        if (record := consumer.poll(WAIT_TIMEOUT_S)) is None:
            raise TimeoutError(f"no record within {WAIT_TIMEOUT_S} s")
        if record.error() is None:
            values.append(record.value().decode().strip())
        elif record.error().code() == KafkaError._PARTITION_EOF:
            ended.add(record.partition())
    consumer.close()
    return values


def _request_delays(history: Sequence[Event]) -> list[tuple[float, float]]:
    """Return the periods in which a request may reach a broker after its client gave up on it."""
    periods: dict[int, tuple[float, float]] = {}
    for event in history:
        if event.f in (START, STOP) and event.value["kind"] in (CUT_CLIENTS, PAUSE_BROKERS):
            begin_ns, _ = periods.setdefault(event.value["number"], (event.time, inf))
            if event.f == STOP:
                periods[event.value["number"]] = begin_ns, event.time + RETRANSMISSION_NS
    return list(periods.values())
