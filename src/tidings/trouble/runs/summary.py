"""Report texts: the events behind a failure, and the kinds of trouble that occurred."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from tidings.trouble.injection.consequences import (
    ADVICE_ON_DUPLICATES,
    ADVICE_ON_LOSSES,
    REPEAT_WRITES,
)
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.kinds.produce import Outage
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises import Verdict
from tidings.trouble.promises.verdict import Breach
from tidings.trouble.runs.search import Finding, Run

_ONLY_AN_OUTAGE = "It needs only an outage."
_GIVING_UP = (
    "Giving up is correct if the outage outlasts a delivery timeout or a test's own timeout: in "
    "that case, shorten the outage or do without it."
)


def describe_run(run: Run[Any], command: Callable[[Plan], str]) -> str:
    """Return the report of a failure that has not been shrunk."""
    heading = (
        f"It failed with seed {run.plan.seed}, {'after:' if run.events else 'without trouble.'}"
    )
    lines = [heading, *_numbered(run.events)]
    if len(run.events) > 1:
        lines.append("Any of these may be the cause. Only shrinking shows which.")
    return "\n".join((*lines, "Repeat it with:", f"  {command(run.exact_plan)}"))


def _numbered(events: Sequence[TroubleEvent]) -> list[str]:
    return [f"  {n}. {event.words} [{event.kind}]" for n, event in enumerate(events, 1)]


def describe_finding(
    finding: Finding[Any], command: Callable[[Plan], str], verdicts: Sequence[Verdict] = ()
) -> str:
    """Return the report of a failure.

    Args:
        finding: The result of shrinking.
        command: Returns the command line that repeats a plan.
        verdicts: The verdicts of the smallest run, if the application made promises.
    """
    return "\n".join(_lines(finding, command, verdicts))


def _lines(
    finding: Finding[Any], command: Callable[[Plan], str], verdicts: Sequence[Verdict]
) -> Iterator[str]:
    first, smallest, tally, control = (
        finding.first,
        finding.smallest,
        finding.tally,
        finding.control,
    )
    if control.failures or not smallest.events:
        yield (
            f"It failed with seed {first.plan.seed}, but it also fails without any trouble. Look "
            "for another cause, such as timing or state from an earlier run."
        )
        return
    if not finding.has_recurred:
        yield (
            f"It failed only once, with seed {first.plan.seed}, and passed when that run was "
            f"repeated {tally.runs - 1} times. The cause may be timing rather than these events:"
        )
    else:
        yield f"It passes without trouble, and fails with seed {first.plan.seed}."
        yield _heading(len(first.events), len(smallest.events), is_minimal=finding.is_minimal)
    yield from _numbered(smallest.events)
    if finding.has_recurred and {event.kind for event in smallest.events} == {Outage.name}:
        is_broken = any(verdict.counts for verdict in verdicts)
        yield _ONLY_AN_OUTAGE if is_broken else f"{_ONLY_AN_OUTAGE} {_GIVING_UP}"
    if tally.failures > 1:
        counts = f"When repeated, it failed in {tally.failures} of {tally.runs} runs"
        if tally.failures == tally.runs:
            yield f"{counts}."
        else:
            yield f"{counts}, and in 0 of {control.runs} without trouble: timing matters too."
    yield "Repeat it with:"
    yield f"  {command(smallest.exact_plan)}"
    advice = _advice(finding, verdicts) if finding.has_recurred else []
    if advice:
        yield "What helps:"
        yield from (f"  {line}" for line in advice)


def _heading(original_count: int, count: int, *, is_minimal: bool) -> str:
    if not is_minimal and count > 1:
        return "These events are enough, but some of them may not be needed:"
    enough = "this one is enough:" if count == 1 else "these are enough:"
    if original_count > count:
        return f"Of {original_count} events, {enough}"
    return "This event is enough:" if count == 1 else "These events are enough:"


def _advice(finding: Finding[Any], verdicts: Sequence[Verdict]) -> list[str]:
    """Return the advice of a finding's events, omitting advice on violations that did not occur."""
    breaches = {breach for verdict in verdicts for breach in verdict.causes}
    irrelevant: list[str] = []
    if breaches and Breach.REPEATED not in breaches:
        irrelevant += ADVICE_ON_DUPLICATES
    if verdicts and not breaches & {Breach.LOST, Breach.UNPROCESSED}:
        irrelevant += ADVICE_ON_LOSSES
    elif verdicts and Breach.LOST not in breaches:
        irrelevant.append(REPEAT_WRITES)  # It has not gone past the record, but is stuck at it.
    advice = dict.fromkeys(event.advice for event in finding.smallest.events)
    return [line for line in advice if line and line not in irrelevant]


def describe_kinds(counts: Mapping[str, int]) -> str:
    """List the kinds of trouble that occurred, the most frequent first."""
    ranked = sorted(counts, key=lambda name: (-counts[name], name))
    return ", ".join(f"{name} ({counts[name]})" for name in ranked) or "none"
