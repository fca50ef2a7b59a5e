"""The base classes of an input that goes to the application itself, instead of to a topic.

No commit shows the progress of such an input, so its delivery records each input in the history.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import ClassVar

from msgspec.structs import replace

from tidings.embedded import NewRecord
from tidings.trouble.history.direct_inputs import InputHistory, failed_listing, sent_listing
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.promises import Promise
from tidings.trouble.promises.baseline import Baseline
from tidings.trouble.promises.promise import SourceTraits
from tidings.trouble.promises.verdict import Doubts
from tidings.trouble.supervision.inputs.source import Course, Delivery, InputSource, Recipient


def direct_traits(noun: str) -> SourceTraits:
    """Return the traits of an input that goes directly to the application."""
    return SourceTraits(
        noun=noun,
        failures=failed_listing(noun),
        is_uniform=False,
        is_polled=False,
        has_late_results=True,
    )


@dataclass(frozen=True, kw_only=True)
class DirectInput(InputSource):
    """A subclass sets `noun`, and implements `records` and `delivery`."""

    noun: ClassVar[str]
    """The noun for one input in messages, such as "request"."""

    settle_factor = 2
    remark_on_failed_restart = ""

    @property
    def records(self) -> Sequence[NewRecord]:
        """A record for each input. The key names it in messages, and the value has its data."""
        raise NotImplementedError

    @property
    def name(self) -> str:
        """The name of the source in a promise and in the history."""
        return sent_listing(self.noun)

    def applied_to(self, promise: Promise) -> Promise:
        """Return a promise whose source is `name`, with the traits of this input."""
        return replace(promise, source_traits=direct_traits(self.noun))

    @property
    def selectable(self) -> Sequence[Input]:
        """See `InputSource`."""
        return [Input(self.name, self.records)]

    @property
    def is_generated_in_run(self) -> bool:
        """See `InputSource`."""
        return True

    def has_visible_start(self, sources: Sequence[str], topics: Collection[str]) -> bool:  # noqa: ARG002
        """See `InputSource`."""
        return True

    def why_not_restarted(self, *, has_commands: bool) -> str:  # noqa: ARG002
        """See `InputSource`."""
        return "--no-restart is set"

    def doubts(self, promise: Promise, stages: Sequence[str]) -> Doubts:
        """Return a doubt if the application itself consumes all outputs of this input."""
        baseline = promise.baseline or Baseline()
        outputs = [output.name for output in baseline.outputs if not output.precedes_input]
        doubt = (
            f"the application reads {', '.join(outputs)}, but no result of that could be seen. If "
            "it has any, list them with --sink-command"
        )
        return {("--sink", name): doubt for name in outputs if set(outputs) <= set(stages)}


class DirectDelivery(Delivery):
    """A subclass implements `is_pending` and `steps`, and records each input in `history`."""

    def __init__(self, source: DirectInput, recipient: Recipient) -> None:
        self.recipient = recipient
        self.indexes = recipient.selection or range(len(source.records))
        """The inputs that this run gets, in order."""
        self.history = InputHistory(recipient.broker.record(), source.noun, source.records)

    @property
    def readiness_probe(self) -> Callable[[], bool]:
        """See `Delivery`."""
        return self.is_serving

    def is_serving(self) -> bool:
        """Whether the application can take an input. This is polled during each start."""
        return True

    def begin(self) -> None:
        """See `Delivery`."""
        self.recipient.note_end_of_start()

    def processed_count(self, course: Course) -> int:  # noqa: ARG002
        """Return 0. The first inputs may only log in or read, so they need no database."""
        return 0
