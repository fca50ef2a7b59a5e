"""The test brokers of this process, which all inject the trouble of the current test."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Protocol

from tidings.trouble.cluster.scope import UNLIMITED, Scope
from tidings.trouble.history import Event
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.seeds import Opportunity


class TestBroker(Protocol):
    """The methods of `RunningBroker` that a run needs."""

    def begin_trouble(self, plan: Plan | None, *, records: bool, scope: Scope) -> None:
        """Inject the trouble of a plan, starting with the next reset."""

    def restart(self) -> None:
        """Restart with the stored data."""

    def trouble(self) -> Sequence[TroubleEvent]:
        """Return the events since the last reset."""

    def opportunities(self) -> Sequence[Opportunity]:
        """Return the opportunities of a baseline run."""

    def history(self) -> Sequence[Event]:
        """Return the recorded events."""


@dataclass(slots=True)
class Observations:
    """The observations of all brokers in one run."""

    events: list[TroubleEvent] = field(default_factory=list)
    opportunities: list[Opportunity] = field(default_factory=list)
    history: list[Event] = field(default_factory=list)
    """The history. It is recorded only while a failure is being shrunk, for the HTML report."""


class ActiveBrokers:
    """The test brokers that run in this process. One test runs at a time."""

    def __init__(self) -> None:
        self._brokers: list[TestBroker] = []
        self._plan: Plan | None = None
        self._scope = UNLIMITED
        self._observations = Observations()

    def begin_run(self, plan: Plan | None, scope: Scope = UNLIMITED) -> None:
        """Apply a plan to all brokers, including those that start later. None ends the trouble."""
        self._plan, self._scope, self._observations = plan, scope, Observations()
        for broker in self._brokers:
            self._configure(broker)

    def end_run(self) -> Observations:
        """Return the observations of all brokers during the run."""
        for broker in self._brokers:
            self._collect(broker)
        return self._observations

    @contextmanager
    def running(self, broker: TestBroker) -> Iterator[None]:
        """Register a broker for the duration of the block."""
        if self._plan is not None:
            self._configure(broker)
            broker.restart()
        self._brokers.append(broker)
        try:
            yield
        finally:
            self._brokers.remove(broker)
            self._collect(broker)

    @property
    def _is_recorded(self) -> bool:
        return self._plan is not None and bool(self._plan.only)

    def _configure(self, broker: TestBroker) -> None:
        broker.begin_trouble(self._plan, records=self._is_recorded, scope=self._scope)

    def _collect(self, broker: TestBroker) -> None:
        if self._plan is not None:
            self._observations.events += broker.trouble()
            self._observations.opportunities += broker.opportunities()
        if self._is_recorded:
            self._observations.history += broker.history()


ACTIVE_BROKERS = ActiveBrokers()
