"""The broker on which a run happens: its thread, with the injector attached.

The members without a body are those of the test broker's `BrokerThread`. The others add trouble.
"""

from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Protocol

from tidings.embedded import EmbeddedLog
from tidings.kafka.broker import Broker, Turn
from tidings.kafka.server.listeners import Listening
from tidings.kafka.web.guard import WebAddress
from tidings.trouble.cluster.scope import UNLIMITED, Scope
from tidings.trouble.history import Event, Recorder, stored_events
from tidings.trouble.injection.injector import Setup, Trouble
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.seeds import Opportunity


class HostedBroker(Protocol):
    """A broker that runs in a thread of this process. Any other thread may call its methods."""

    host: str
    """The address at which this machine reaches `port`."""
    port: int
    listening: Sequence[Listening]
    parts: Mapping[str, WebAddress]
    """The addresses of the HTTP services, by name."""
    trouble: Trouble

    def restart(self, *, clear_data: bool, quarantine_clients: bool) -> None:
        """Stop the broker abruptly, and start it again.

        Open connections are closed, unless their clients are quarantined.
        """

    def with_log[T](self, work: Callable[[EmbeddedLog], Coroutine[Any, Any, T]]) -> T:
        """Run a coroutine function with the log, in the broker's thread; return its result."""

    def with_broker[T](self, work: Callable[[Broker], Coroutine[Any, Any, T]]) -> T:
        """Run a coroutine function with the broker, in its thread; return its result."""

    def call(self, function: Callable[[], None]) -> None:
        """Call a function in the broker's thread, and wait until it returns."""

    def has_clients(self, ports: Sequence[int] | None = None) -> bool:
        """Whether a client that is not quarantined is connected, to `ports` if given."""

    def turns_at(self, ports: Sequence[int]) -> set[Turn]:
        """Return the open connections to some ports, each identified by its `Turn`."""

    def own_turns_at(self, ports: Sequence[int]) -> set[Turn]:
        """Return those of `turns_at` that are known to come from the broker's own process."""

    def has_had_clients(self) -> bool:
        """Whether any client has connected since the broker was last started.

        A reset that a client requests does not count as a start.
        """

    def registry_port(self) -> int:
        """Return the port of the schema registry. The first call starts the registry.

        Raises:
            InvalidRequest: The `registry` extra is not installed.
        """

    def reset_url(self) -> str:
        """Return the URL at which a test suite resets the broker. The first call starts serving."""

    @property
    def recorder(self) -> Recorder | None:
        """Records what clients do, from the first call of `record` to the next reset."""
        return self.trouble.recorder

    def record(self) -> Recorder:
        """Return the recorder. The first call starts the recording."""

        async def start(log: EmbeddedLog) -> Recorder:
            recorder = self.trouble.record()
            recorder.note(*await stored_events(log, ()))
            return recorder

        return self.recorder or self.with_log(start)

    def history(self) -> list[Event]:
        """Return the recorded events, preceded by the records that were stored earlier."""
        return self.with_broker(self.record().complete)

    def begin_trouble(
        self, plan: Plan | None, *, records: bool = False, scope: Scope = UNLIMITED
    ) -> None:
        """Inject the trouble of a plan from the next reset on. A plan of None ends the trouble.

        If `records` is true, that reset also starts recording the history.
        """
        self.call(lambda: self.trouble.configure(Setup(plan, scope, records)))

    @contextmanager
    def without_trouble(self) -> Iterator[None]:
        """Exempt all clients from new trouble inside the block."""
        previous = self.trouble.is_suspended
        self.call(lambda: self.trouble.suspend(is_suspended=True))
        try:
            yield
        finally:
            self.call(lambda: self.trouble.suspend(is_suspended=previous))

    def opportunities(self) -> list[Opportunity]:
        """Return the opportunities for trouble that a baseline run has had so far."""

        async def read(_: Broker) -> list[Opportunity]:
            return self.trouble.opportunities

        return self.with_broker(read)
