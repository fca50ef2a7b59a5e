"""The verdict on a promise, and its violations."""

from enum import Enum

import msgspec

from tidings.trouble.history.outputs import TABLE_PREFIX
from tidings.trouble.promises.records import Location

VIOLATIONS_MAX = 32
"""The number of violations of each kind that a verdict keeps. All are counted."""

SHOWN_MAX = 5
"""The number of violations of each kind in a verdict's text."""

Doubts = dict[tuple[str, ...], str]
"""A sentence for each doubt, keyed by the command-line option that would accept it."""


def ignoring(subject: str) -> tuple[str, ...]:
    """Return the option that accepts any difference in an output or a column."""
    return "--ignore", subject.removeprefix(TABLE_PREFIX)


class Breach(Enum):
    """The ways to break a promise."""

    LOST = "lost"
    """An input has no output, and the group has moved past it."""
    UNPROCESSED = "unprocessed"
    """An input has no output, but a restarted application would receive it again."""
    DIFFERENT = "different"
    """A row or record has other values than without trouble, or exists only with trouble."""
    REPEATED = "repeated"
    """An input has several outputs, although exactly one was promised."""
    DISORDERED = "out of order"
    """Outputs with the same key are not in the order of their inputs."""
    WITHDRAWN = "aborted"
    """A record of an aborted transaction has an output."""
    EARLY = "committed early"
    """An offset was committed before the output of a record below it was written."""
    LATE = "committed late"
    """The last commit excludes a record whose output had been written by then."""


class Violation(msgspec.Struct, frozen=True, kw_only=True):
    """One instance of a broken promise."""

    kind: Breach
    sentence: str
    """A description that names the records."""
    locations: tuple[Location, ...]
    """The records concerned."""
    events: tuple[int, ...]
    """The indexes of the history events that prove the violation, in order."""


class Verdict(msgspec.Struct, kw_only=True):
    """The result of judging one promise."""

    source: str
    sink: str
    inputs: int = 0
    outputs: int = 0
    output_counts: dict[str, int] = {}
    """The number of records or rows in each output, if baselines have shown several outputs."""
    violations: list[Violation] = []
    """The first `VIOLATIONS_MAX` of each kind."""
    counts: dict[Breach, int] = {}
    """The number of violations of each kind."""
    causes: set[Breach] = set()
    """The kinds of the violations, with the repeat or the loss in place of each wrong total."""
    overcounted: set[tuple[str, ...]] = set()
    """The doubts about totals that have counted something twice."""
    notes: list[str] = []
    """The checks that were skipped, each with its reason."""
    remarks: list[str] = []
    """Circumstances that may explain the violations."""
    warnings: dict[str, str] = {}
    """Differences from the baseline that break no promise, by subject."""
    doubts: Doubts = {}
    difference_count: int = 0
    """The number of violations that only the comparison with a baseline has found."""
    may_catch_up: bool = True
    """Whether an output may still follow after the commit of its input."""
    has_given_up: bool = False
    """Whether a row of the application says that it has stopped retrying a record."""

    @property
    def is_kept(self) -> bool:
        """Whether the promise was kept."""
        return not self.violations

    @property
    def has_missing_outputs(self) -> bool:
        """Whether any input is lost or unprocessed."""
        return bool(self.counts.keys() & {Breach.LOST, Breach.UNPROCESSED})

    def add(
        self, violation: Violation, *, is_difference: bool = False, cause: Breach | None = None
    ) -> None:
        """Add a violation. `cause` explains a wrong total."""
        self.causes.add(cause or violation.kind)
        count = self.counts.get(violation.kind, 0) + 1
        self.counts[violation.kind] = count
        if is_difference:
            self.difference_count += 1
        if count <= VIOLATIONS_MAX:
            self.violations.append(violation)

    def note_timeout(self, timeout_s: float, option: str) -> None:
        """Add a remark about a timeout, if waiting longer could have changed the verdict."""
        is_pending = self.counts.keys() & {Breach.UNPROCESSED, Breach.LATE}
        may_change = is_pending or (self.may_catch_up and Breach.LOST in self.counts)
        if may_change and not self.has_given_up:
            self.remarks.append(
                f"The judge gave up waiting after {timeout_s:g} s without progress. If the "
                f"application needs longer, use {option}."
            )

    def __str__(self) -> str:
        outcome = "kept" if self.is_kept else "broken"
        outputs = [f"{count} in {name}" for name, count in self.output_counts.items()]
        listed = ", ".join(outputs[:SHOWN_MAX]) + and_more(len(outputs) - SHOWN_MAX, ", ")
        counts = f"inputs: {self.inputs}, outputs: {listed or self.outputs}"
        lines = [f"{self.source} -> {self.sink}: promise {outcome}, {counts}"]
        for kind, count in self.counts.items():
            shown = [entry.sentence for entry in self.violations if entry.kind is kind][:SHOWN_MAX]
            lines += [f"  {kind.value}: {sentence}" for sentence in shown]
            if count > len(shown):
                lines.append(f"  {kind.value}: {count - len(shown)} more")
        lines += [f"  not judged: {note}" for note in self.notes]
        lines += [f"  {remark}" for remark in self.remarks]
        return "\n".join(lines)


class PromiseBroken(AssertionError):
    """An application broke a promise."""

    def __init__(self, verdicts: list[Verdict], message: str = "") -> None:
        broken = "\n".join(str(verdict) for verdict in verdicts if not verdict.is_kept)
        super().__init__(message or broken)
        self.verdicts = verdicts


def and_more(count: int, separator: str = " ") -> str:
    """Return the end of a list that leaves out `count` items; empty if it leaves out none."""
    return f"{separator}and {count} more" if count > 0 else ""
