"""Lets the subjects of a benchmark take turns, and keeps one failure from ending the run."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from confluent_kafka import KafkaException

from harness import processes
from tests.support.servers import databases, dependencies
from tidings.client.errors import BrokerRefused
from tidings.errors import TidingsError


class MeasurementError(Exception):
    """A measurement did not complete."""


FAILURES = (
    MeasurementError,
    dependencies.Missing,
    TidingsError,
    BrokerRefused,
    KafkaException,
    OSError,
    AssertionError,
    subprocess.SubprocessError,
)
"""Errors that fail one measurement without stopping the others."""


class Session:
    """One run of a benchmark. The machine's speed varies, so its subjects alternate."""

    def __init__(self, rounds: int) -> None:
        self._rounds = rounds
        self._load_averages = [processes.load_average()]
        self.failed: list[str] = []
        """The subject of each failed measurement."""

    def turns[T](self, title: str, subjects: Sequence[T]) -> Iterator[T]:
        """Yield each subject once in every round."""
        for number in range(self._rounds):
            for subject in subjects:
                # Kafka leaves its records in the page cache. When the kernel writes them back,
                # every sync on that disk waits, including those of the next broker.
                os.sync()
                yield subject
            self._load_averages.append(average := processes.load_average())
            print(f"{title}: round {number + 1} of {self._rounds}, load {average:.1f}", flush=True)

    @contextmanager
    def attempt(
        self,
        subject: str,
        scenario: str,
        record: Callable[[str, str, str], object],
        more_failures: tuple[type[Exception], ...] = (),
    ) -> Iterator[None]:
        """Run a measurement. If it fails, pass the subject, scenario and reason to `record`."""
        try:
            yield
        except* FAILURES + more_failures as errors:
            error: BaseException = errors
            while isinstance(error, BaseExceptionGroup):
                error = error.exceptions[0]
            reason = " ".join(str(error).split()) or repr(error)
            print(f"{subject}, {scenario}: {reason}", flush=True)
            self.failed.append(subject)
            record(subject, scenario, reason)

    def conditions(self) -> str:
        """Describe the number of rounds, and the load of the machine during them."""
        rounds = "1 round" if self._rounds == 1 else f"{self._rounds} rounds"
        lowest, highest = min(self._load_averages), max(self._load_averages)
        return f"{rounds}, load average {lowest:.1f} to {highest:.1f}"


@contextmanager
def stopping_on_sigterm() -> Iterator[None]:
    """Stop all servers and remove their data if SIGTERM ends the run."""
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit("terminated by SIGTERM"))
    try:
        yield
    except SystemExit:
        # The signal may have arrived while a process was starting, before it was registered.
        databases.kill_descendants()
        raise
