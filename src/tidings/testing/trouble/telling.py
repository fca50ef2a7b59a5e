"""Says in words what a failing run needs to fail."""

from collections.abc import Callable
from typing import Any

from tidings.testing.trouble.kinds import KINDS, RESTARTS, Kind
from tidings.testing.trouble.plan import Plan
from tidings.testing.trouble.search import Finding


def describe(finding: Finding[Any], runs: int, repeat: Callable[[Plan], str]) -> str:
    """Return the report of a run that failed; `repeat` returns the command that repeats a plan."""
    first, smallest = finding.first, finding.smallest
    count = len(smallest.happened)
    if not count:
        return (
            "It also fails without any trouble, though not each time. So the cause is elsewhere: "
            "time, for example, or what earlier tests left."
        )
    lines = []
    if runs > 1:
        lines.append(f"It passes without trouble, and fails with that of seed {first.plan.seed}.")
    enough = "this is" if count == 1 else "these are"
    if len(first.happened) > count:
        lines.append(f"Of {len(first.happened)} events, {enough} enough:")
    else:
        lines.append(f"{enough.capitalize()} enough:")
    lines += [f"  {number}. {event.words}" for number, event in enumerate(smallest.happened, 1)]
    if finding.failures < finding.repeats:
        lines.append(
            f"With the same events it failed in {finding.failures} of {finding.repeats} runs: "
            "something else matters as well, such as time or the order of threads."
        )
    lines += ["Repeat it with:", f"  {repeat(smallest.plan)}", "What helps:"]
    kinds = {event.kind for event in smallest.happened}
    every: list[type[Kind]] = [*map(type, KINDS), *RESTARTS]
    lines += dict.fromkeys(f"  {kind.advice}" for kind in every if kind.name in kinds)
    return "\n".join(lines)
