"""Runs `copier` alongside the other clients, kills it repeatedly, and checks its output.

Despite all kills, each input record must have exactly one copy, in order.
"""

import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from random import Random

from confluent_kafka import OFFSET_BEGINNING, KafkaException, TopicPartition

from tests.programs.chaos.clients import (
    PARTITIONS,
    WAIT_TIMEOUT_S,
    ClientContext,
    end_offset,
    open_consumer,
)
from tests.programs.chaos.copier import COPIES, GROUP, SOURCE
from tests.programs.chaos.history import NEMESIS
from tidings.challenge.checker.history import Event

PYTHON_COPIER = (sys.executable, str(Path(__file__).with_name("copier.py")))

IDLE_TIMEOUT_S = 15
"""The timeout for the next copy, which exceeds the transaction timeout."""

FINISH_TIMEOUT_S = 2 * WAIT_TIMEOUT_S
"""The timeout for copying the remaining records after the last kill."""


class CopierClient:
    """One instance of the application."""

    def __init__(
        self,
        context: ClientContext,
        name: str,
        command: Sequence[str],
        rng: Random,
        lifetime_s: float,
    ):
        """Run `command`, killing it after about `lifetime_s`."""
        self._work = context
        self._command = [*command, context.address, name]
        self._rng = rng
        self._life_s = lifetime_s

    def run(self) -> None:
        """Start and kill the application until stopped."""
        while not self._work.stop.is_set():
            self.run_for(self._work.stop, self._life_s * self._rng.random() * 2)
            self._work.recorder.record_event("info", NEMESIS, "kill-copier", self._command[-1])

    def run_for(self, stop: threading.Event, seconds: float) -> None:
        """Run the application for the given time or until stopped, restarting it if it exits."""
        end_s = time.perf_counter() + seconds
        while not stop.is_set() and time.perf_counter() < end_s:
            process = subprocess.Popen(
                self._command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
            )
            try:
                while process.poll() is None and time.perf_counter() < end_s:
                    if stop.wait(0.05):
                        break
            finally:
                process.kill()
                process.wait()


def copiers(
    context: ClientContext, seed: int, lifetime_s: float, commands: Sequence[Sequence[str]]
) -> list[CopierClient]:
    """Return a copier for each command."""
    return [
        CopierClient(
            context, f"copier-{number}", command, Random(f"{seed}/copier/{number}"), lifetime_s
        )
        for number, command in enumerate(commands)
    ]


def finish(context: ClientContext, copiers: Sequence[CopierClient]) -> None:
    """Let the application copy the remaining records; report a timeout or wrong copies."""
    stop = threading.Event()
    threads = [
        threading.Thread(target=copier.run_for, args=[stop, FINISH_TIMEOUT_S]) for copier in copiers
    ]
    for thread in threads:
        thread.start()
    consumer = open_consumer(context.address, GROUP, {"isolation.level": "read_committed"})
    partitions = [TopicPartition(SOURCE, number) for number in range(PARTITIONS)]
    ends = {
        partition.partition: end_offset(consumer, (SOURCE, partition.partition))
        for partition in partitions
    }
    end_s = time.perf_counter() + FINISH_TIMEOUT_S
    committed: Mapping[int, int] = {}
    while committed != ends and time.perf_counter() < end_s:
        time.sleep(0.2)
        try:
            offsets = consumer.committed(partitions, WAIT_TIMEOUT_S)
        except KafkaException:
            continue
        committed = {partition.partition: max(0, partition.offset) for partition in offsets}
    stop.set()
    for thread in threads:
        thread.join()
    if committed != ends:
        context.recorder.report_violation(f"the copier committed {committed}, expected {ends}")
    consumer.close()
    by_partition = read_copies(context.address, sum(ends.values()))
    context.recorder.record_event("info", NEMESIS, "copied", sum(map(len, by_partition.values())))
    for text in copy_errors(by_partition, ends):
        context.recorder.report_violation(text)


def read_copies(address: str, expected_count: int) -> dict[int, list[int]]:
    """Read the committed copies of each partition, expecting `expected_count` in total."""
    consumer = open_consumer(address, "judge", {"isolation.level": "read_committed"})
    consumer.assign([TopicPartition(COPIES, n, OFFSET_BEGINNING) for n in range(PARTITIONS)])
    by_partition: dict[int, list[int]] = {number: [] for number in range(PARTITIONS)}
    idle_s = 0
    # Once all have arrived, one more poll detects duplicates.
    while idle_s < (
        1 if sum(map(len, by_partition.values())) >= expected_count else IDLE_TIMEOUT_S
    ):
        records = consumer.consume(1000, 1.0)
        idle_s = 0 if records else idle_s + 1
        for record in records:
            if record.error() is None:
                by_partition[record.partition()].append(int(record.value()))
    consumer.close()
    return by_partition


def lines(history: Sequence[Event]) -> Iterator[str]:
    """Summarize the numbers of copies and kills."""
    kills = sum(event.f == "kill-copier" for event in history)
    copied = sum(event.value for event in history if event.f == "copied")
    yield f"copied      {copied:9,}  records in transactions; {kills} copier kills"


def copy_errors(by_partition: Mapping[int, Sequence[int]], ends: Mapping[int, int]) -> list[str]:
    """Describe missing, duplicate and reordered copies."""
    return [
        f"copies: partition {partition} has {len(copies)} copies of {ends[partition]} records; "
        f"the first wrong copy is {position}: {copies[position : position + 3]}"
        for partition, copies in by_partition.items()
        if list(copies) != list(range(ends[partition]))
        for position in [
            next(
                (index for index, copy in enumerate(copies) if copy != index),
                min(len(copies), ends[partition]),
            )
        ]
    ]
