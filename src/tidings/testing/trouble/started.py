"""The test brokers of this process, which all cause the trouble of the test that runs."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Protocol

from tidings.testing.trouble.history import Event
from tidings.testing.trouble.maker import Happened
from tidings.testing.trouble.plan import Plan


class TroubledBroker(Protocol):
    """What is needed of a `tidings.testing.real_broker.RunningBroker`."""

    def begin_trouble(self, plan: Plan | None, *, records: bool = False) -> None:
        """Cause the trouble of a plan from the next reset on."""

    def trouble(self) -> list[Happened]:
        """Return the trouble since then."""

    def history(self) -> Sequence[Event]:
        """Return what clients did since then, if that is recorded."""

    def restart(self) -> None:
        """Start again with the stored data."""


class StartedBrokers:
    """All test brokers that run in this process. One test runs at a time."""

    def __init__(self) -> None:
        self._running: list[TroubledBroker] = []
        self._plan: Plan | None = None
        # What is known of brokers that have ended during the present run.
        self._happened: list[Happened] = []
        self._events: list[Event] = []

    def begin_run(self, plan: Plan | None) -> None:
        """Have all cause the trouble of a plan, also those that start later; None: no more."""
        self._plan, self._happened, self._events = plan, [], []
        for broker in self._running:
            broker.begin_trouble(plan, records=self._is_recorded)

    def end_run(self) -> tuple[Sequence[Happened], Sequence[Event]]:
        """Return the trouble of the run, and its history if that is recorded."""
        for broker in self._running:
            self._keep(broker)
        return self._happened, self._events

    @contextmanager
    def running(self, broker: TroubledBroker) -> Iterator[None]:
        """Note a broker while the block runs."""
        if self._plan is not None:
            broker.begin_trouble(self._plan, records=self._is_recorded)
            broker.restart()
        self._running.append(broker)
        try:
            yield
        finally:
            self._running.remove(broker)
            self._keep(broker)

    @property
    def _is_recorded(self) -> bool:
        """Whether the run makes a failing one smaller: only then its history is shown."""
        return self._plan is not None and bool(self._plan.only)

    def _keep(self, broker: TroubledBroker) -> None:
        if self._plan is not None:
            self._happened += broker.trouble()
        if self._is_recorded:
            self._events += broker.history()


STARTED = StartedBrokers()
"""Those of this process."""
