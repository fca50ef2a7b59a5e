"""The interface between a kind of input and the rest of a search."""

from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import IO, ClassVar, NamedTuple, Protocol, Self

from tidings.trouble.history import Event
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.http_input.listeners import Endpoint, Forwarding
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.promises import Promise
from tidings.trouble.promises.verdict import Doubts
from tidings.trouble.supervision.learning.learned import Learned
from tidings.trouble.supervision.learning.variations import Order
from tidings.trouble.supervision.result import End, Result
from tidings.trouble.supervision.shell import Shell

Steps = Iterator[End | None]
"""Yields None for as long as a wait lasts, or the reason to end the run."""


class Recipient(NamedTuple):
    """The application of one run, which has not started yet."""

    broker: HostedBroker
    learned: Learned
    selection: Sequence[int]
    """The indexes of the inputs that a baseline gets, in order. If empty, the run gets all."""
    now_s: Callable[[], float]
    has_started: Callable[[], bool]
    """Whether the containers are ready, and all consumers known from earlier runs are reading."""
    process_groups: Callable[[], Collection[int]] | None
    """Returns the process groups of the local processes; None if there are only containers."""
    forwardings: Mapping[Endpoint, Forwarding]
    port_of: Callable[[int], int]
    """Returns the port at which a local process listens if it has asked for a fixed port."""
    shell: Shell
    shell_variables: Callable[[], Mapping[str, str]]
    """Returns the variables of `InputSource.shell_command`, whose clients get no trouble."""
    output: IO[bytes]
    note_end_of_start: Callable[[], None]
    """Separates the database errors of the application's start from those of its input."""


class Course(Protocol):
    """The ways in which a delivery can wait during a run. A wait continues across a restart."""

    def await_reader(self) -> Steps:
        """Wait until the application reads its sources, if they are topics."""

    def await_turn(self) -> Generator[End | None, None, End | None]:
        """Wait until the application can take an input.

        After a timeout, return the reason to end the run.
        """

    def await_condition(self, is_met: Callable[[], bool]) -> Steps:
        """Wait for a condition, and keep reading the listings meanwhile."""

    def read_listings(self) -> None:
        """Add the rows outside Kafka to the history."""

    def has_input(self) -> bool:
        """Whether any record has reached a source."""

    def committed_count(self) -> int:
        """Return the number of committed records."""


class Delivery:
    """Delivers the input of one run that is not in `topics`. The base class has no such input."""

    @property
    def is_pending(self) -> bool:
        """Whether inputs are left, so that the results of a baseline are not due yet."""
        return False

    @property
    def notes(self) -> Sequence[str]:
        """Sentences about the inputs that have failed."""
        return ()

    @property
    def readiness_probe(self) -> Callable[[], bool] | None:
        """Tells whether the application has started; None if its requests to Kafka show that."""
        return None

    def begin(self) -> None:
        """Note that the application is ready for its first input."""

    def processed_count(self, course: Course) -> int:
        """Return the number of processed inputs that should have used a database."""
        return course.committed_count()

    def steps(self, course: Course) -> Steps:  # noqa: ARG002 -- for subclasses
        """Deliver the input. A step must not block, since the supervisor polls between steps."""
        return iter(())

    def close(self) -> None:
        """Abandon whatever is in progress."""


@dataclass(frozen=True, kw_only=True)
class InputSource:
    """The input of a search. It is immutable, and each run makes its own `Delivery` from it."""

    topics: Sequence[Input] = ()
    """The records that the `feeder` writes to topics."""

    settle_factor: ClassVar[int] = 1
    """Multiplies the time for which a baseline awaits results, if no commit shows their end."""

    remark_on_failed_restart: ClassVar[str] = (
        "After its restart, the application did not read its source again, so it had no chance to "
        "repeat its uncommitted records. If it needs longer, use {option}."
    )

    @property
    def selectable(self) -> Sequence[Input]:
        """The inputs of which a baseline can receive any subset of the records, in any order."""
        return self.topics

    @property
    def shell_command(self) -> str:
        """The shell command that writes to the sources while the application runs, if any."""
        return ""

    @property
    def is_generated_in_run(self) -> bool:
        """Whether input reaches the application from the search itself, besides `topics`."""
        return bool(self.shell_command)

    @property
    def endpoints(self) -> Sequence[Endpoint]:
        """The addresses of the application to which the delivery connects."""
        return ()

    def has_visible_start(self, sources: Sequence[str], topics: Collection[str]) -> bool:
        """Whether the search sees the application get its first input, given the broker's topics.

        Requests to dependencies before that moment belong to the application's start.
        """
        return any(name in topics for name in sources)

    def why_not_restarted(self, *, has_commands: bool) -> str:
        """Say why an application is not restarted, given whether it has set-up or listings."""
        if self.topics or self.shell_command or has_commands:
            return "it is not restarted: see --no-restart and --input"
        return "it writes its own input: use --input or --input-command instead"

    def doubts(self, promise: Promise, stages: Sequence[str]) -> Doubts:  # noqa: ARG002
        """Return the doubts about a learned promise, for an application that reads `stages`."""
        return {}

    def with_topics(self, topics: Sequence[Input]) -> Self:
        """Return the input with other records for topics."""
        return replace(self, topics=topics)

    def delivery(self, recipient: Recipient) -> Delivery:
        """Prepare the delivery for one run. Raises InvalidRequest if that is impossible."""
        raise NotImplementedError

    def second_half(self, order: Order) -> Order:
        """Return the order without the first half of each source's records."""
        topics = [[entry for entry in order if entry[0] == topic] for topic in dict(order)]
        kept = {entry for entries in topics for entry in entries[len(entries) // 2 :]}
        return tuple(entry for entry in order if entry in kept)

    def essential_inputs(
        self,
        plain: Sequence[Event],  # noqa: ARG002 -- for subclasses
        shifted: Sequence[Event],  # noqa: ARG002
        *,
        are_disputed: bool,  # noqa: ARG002
    ) -> Collection[int] | None:
        """Return `Learned.essential_inputs` if the input refers to generated ids; otherwise None.

        Args:
            plain: The history of a baseline with the databases' own ids.
            shifted: The history of a baseline whose databases have skipped ids.
            are_disputed: Whether the results of these baselines disagree.
        """
        return None

    def advice(self, result: Result) -> str | None:  # noqa: ARG002 -- for subclasses
        """Return the remedy for a run that got no input; None if the general advice applies."""
        return None
