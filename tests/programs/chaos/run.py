"""Kills a broker at random times while real clients use it, and checks their history.

    python -m tests.programs.chaos.run [--kills 200] [--seed 1] [--rate 60] [--small-pages]
        [--keep FOLDER]

The broker gets SIGKILL under load, right after startup, and during recovery. Meanwhile
confluent-kafka clients produce and consume, and the project's checker and `judge` check their
history. A transactional application is killed too, and `copies` checks its output. On a violation
the exit status is 1, and the folder is kept.

SIGKILL leaves the page cache intact, so this does not show that data was synced to disk.
"""

import argparse
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from random import Random
from statistics import median

from confluent_kafka import KafkaException

from tests.programs.chaos import copies as chaos_copies
from tests.programs.chaos.broker import SMALL_PAGES, START_TIMEOUT_S, TIDINGS, FolderBroker
from tests.programs.chaos.clients import (
    PARTITIONS,
    TOPICS,
    ClientContext,
    create_topics,
    read_all_partitions,
)
from tests.programs.chaos.command import outcomes, print_line, run_in_folder, verdict
from tests.programs.chaos.copier import COPIES
from tests.programs.chaos.copies import PYTHON_COPIER, copiers, finish
from tests.programs.chaos.history import NEMESIS, Recorder
from tests.programs.chaos.judge import Judgement, judge
from tests.programs.chaos.load import Load, running_clients, wait_for_commit
from tidings.challenge.checker.history import save_history

UNDER_LOAD, WHEN_READY, STARTING = "under load", "when ready", "starting"

KILLS_PER_VERIFY = 20
"""The number of kills between runs of `tidings verify`."""

KILLS_PER_REST = 10
REST_S = 8.0
"""An occasional longer uptime, which lets a dead member's session expire.

As in Kafka, sessions restart with the broker.
"""

COPIER_LIFETIME_S = 4.0
"""The mean time between kills of a copier."""

_TRACEBACK = "Traceback (most recent call last)"


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of one run."""

    kills: int
    folder: Path
    load: Load
    uptime_s: float = 1.0
    """The approximate uptime before a kill under load."""
    small_pages: bool = False
    """Whether to use small pages, so that upkeep runs constantly."""


class Chaos:
    """One chaos run."""

    def __init__(self, settings: Settings, print_line: Callable[[str], None]) -> None:
        self._settings = settings
        self._print_line = print_line
        self._rng = Random(f"{settings.load.seed}/kills")
        self._recorder = Recorder()
        self._log = settings.folder / "broker.log"
        self._broker = FolderBroker(
            settings.folder / "data", self._log, SMALL_PAGES if settings.small_pages else TIDINGS
        )
        self._startup_times_s: list[float] = []
        self._verify_count = 0
        self._verify_output = ""

    def run(self) -> Judgement:
        """Execute the run and check its history."""
        self._start()
        create_topics(self._broker.address, [*TOPICS, COPIES], PARTITIONS)
        context = ClientContext(self._broker.address, self._recorder, threading.Event())
        seed = self._settings.load.seed
        copier_clients = copiers(context, seed, COPIER_LIFETIME_S, [PYTHON_COPIER] * 2)
        with running_clients(context, self._settings.load, copier_clients):
            try:
                self._kill_repeatedly()
            except KeyboardInterrupt:
                self._print_line("interrupted; checking the history so far")
                self._broker.kill()
            self._start()
            wait_for_commit(self._recorder)
        finish(context, copier_clients)
        try:
            read_all_partitions(context)
        except KafkaException as error:
            self._recorder.report_violation(f"the final read failed: {error}")
        self._shut_down()
        return self._judge()

    def _kill_repeatedly(self) -> None:
        for number in range(1, self._settings.kills + 1):
            self._kill(number)
            if number % KILLS_PER_VERIFY == 0 or number == self._settings.kills:
                self._verify()
            if number % KILLS_PER_VERIFY == 0:
                self._print_line(f"{number} kills, {len(self._recorder.events()):,} events")

    def _kill(self, number: int) -> None:
        """Start the broker if it is down, and kill it in a randomly chosen phase."""
        phase = self._rng.choices([UNDER_LOAD, WHEN_READY, STARTING], [6, 2, 2])[0]
        is_after_rest = number % KILLS_PER_REST == 0
        if is_after_rest:
            phase = UNDER_LOAD
        if number > 1:
            if phase == STARTING:
                self._broker.start()
                median_s = median(self._startup_times_s)
                self._broker.is_ready_within(self._rng.uniform(0, 1.2 * median_s))
            else:
                self._start()
        if phase == UNDER_LOAD:
            rest_s = REST_S if is_after_rest else 0.0
            time.sleep(rest_s + self._rng.uniform(0.1, 1.9) * self._settings.uptime_s)
        elif phase == WHEN_READY:
            time.sleep(self._rng.uniform(0, 0.1))
        self._report_unexpected_exit()
        self._broker.kill()
        self._recorder.record_event("info", NEMESIS, "kill", phase)

    def _start(self) -> None:
        begin_s = time.perf_counter()
        self._broker.start()
        if not self._broker.is_ready_within(START_TIMEOUT_S):
            self._recorder.report_violation(f"the broker was not ready within {START_TIMEOUT_S} s")
        self._startup_times_s.append(time.perf_counter() - begin_s)

    def _report_unexpected_exit(self) -> None:
        status = self._broker.exit_status()
        if status is not None:
            self._recorder.report_violation(f"the broker exited with {status}; see {self._log}")

    def _verify(self) -> None:
        is_intact, output = self._broker.verify()
        self._verify_count += 1
        self._verify_output = output
        if not is_intact:
            self._recorder.report_violation(f"tidings verify failed: {output}")

    def _shut_down(self) -> None:
        self._report_unexpected_exit()
        status = self._broker.terminate()
        if status != 0:
            self._recorder.report_violation(f"the broker exited with {status} after SIGTERM")
        self._verify()
        if _TRACEBACK in self._log.read_text(errors="replace"):
            self._recorder.report_violation(f"traceback in {self._log}")

    def _judge(self) -> Judgement:
        judgement = judge(self._recorder.events())
        save_history(self._settings.folder / "history.jsonl.gz", judgement.history)
        for line in self._summary(judgement):
            self._print_line(line)
        return judgement

    def _summary(self, judgement: Judgement) -> Iterator[str]:
        events = self._recorder.events()
        kills = Counter(event.value for event in events if event.f == "kill")
        yield f"kills       {kills.total():9,}  " + ", ".join(
            f"{count} {phase}" for phase, count in sorted(kills.items())
        )
        starts = sorted(self._startup_times_s)
        times = f"median {median(starts):.2f} s, slowest {starts[-1]:.2f} s"
        yield f"starts      {len(starts):9,}  {times}"
        yield f"verified    {self._verify_count:9,}  times"
        yield from outcomes(events, judgement)
        yield from chaos_copies.lines(events)
        yield from self._verify_output.splitlines()
        yield from verdict(judgement)


def main() -> int:
    """Execute one run; return the exit status."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--kills", type=int, default=200, help="number of kills")
    parser.add_argument("--seed", type=int, default=1, help="seed of the kill schedule")
    parser.add_argument("--rate", type=float, default=60, help="records/s per producer")
    parser.add_argument("--keep", type=Path, help="run in this new folder and keep it")
    parser.add_argument(
        "--small-pages",
        action="store_true",
        help="use tiny index pages, so that the broker constantly checkpoints and trims",
    )
    arguments = parser.parse_args()

    def run(folder: Path) -> Judgement:
        settings = Settings(
            kills=arguments.kills,
            folder=folder,
            load=Load(seed=arguments.seed, rate=arguments.rate),
            small_pages=arguments.small_pages,
        )
        return Chaos(settings, print_line).run()

    return run_in_folder(arguments.keep, run)


if __name__ == "__main__":
    sys.exit(main())
