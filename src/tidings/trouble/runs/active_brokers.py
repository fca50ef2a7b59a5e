"""The test brokers of this process, which all inject the trouble of the current test."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from tidings.trouble.cluster.scope import UNLIMITED, Scope
from tidings.trouble.history import Event
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.seeds import Opportunity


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
        self._brokers: list[HostedBroker] = []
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
    def running(self, broker: HostedBroker) -> Iterator[None]:
        """Register a broker for the duration of the block."""
        if self._plan is not None:
            self._configure(broker)
            broker.restart(clear_data=False, quarantine_clients=False)
        self._brokers.append(broker)
        try:
            yield
        finally:
            self._brokers.remove(broker)
            self._collect(broker)

    @property
    def _is_recorded(self) -> bool:
        return self._plan is not None and bool(self._plan.only)

    def _configure(self, broker: HostedBroker) -> None:
        broker.begin_trouble(self._plan, records=self._is_recorded, scope=self._scope)

    def _collect(self, broker: HostedBroker) -> None:
        if self._plan is not None:
            self._observations.events += broker.trouble.events
            self._observations.opportunities += broker.opportunities()
        if self._is_recorded:
            self._observations.history += broker.history()


ACTIVE_BROKERS = ActiveBrokers()
