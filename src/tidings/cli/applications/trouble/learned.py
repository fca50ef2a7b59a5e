"""Says what `tidings trouble` has learned from its baselines."""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from tidings.cli.output import counted
from tidings.testing.trouble.history.keys import describe_key
from tidings.testing.trouble.history.outputs import Medium, medium_of
from tidings.testing.trouble.promises.baseline import Baseline, Output
from tidings.testing.trouble.promises.flow import Flow
from tidings.testing.trouble.supervision.baselines import Learner

OUTPUTS_SHOWN_MAX = 12

NAMES_SHOWN_MAX = 12

_UNITS = {Medium.TOPIC: "record", Medium.REQUESTS: "request"}


def describe_learned(learner: Learner) -> str:
    """Return a few lines; none unless several baselines have been compared."""
    promise = learner.task.promise
    if promise is None or promise.baseline is None or not promise.baseline.is_confirmed:
        return ""
    baseline = promise.baseline
    lines = [f"source: {', '.join(promise.origins)}"]
    if baseline.generated_fields:
        lines[0] += f"; new in each run: {_listed(baseline.generated_fields)}"
    lines += [_describe_output(output) for output in baseline.outputs[:OUTPUTS_SHOWN_MAX]]
    if len(baseline.outputs) > OUTPUTS_SHOWN_MAX:
        lines.append(f"and {counted(len(baseline.outputs) - OUTPUTS_SHOWN_MAX, 'more output')}")
    lines += [f"ignored: {entry}" for entry in _by_reason(baseline.ignored)]
    if learner.task.rules is not None and learner.task.rules.ignored:
        lines.append(f"ignored: whatever matches {_listed(learner.task.rules.ignored)} (--ignore)")
    if promise.is_learned:
        lines += _describe_skipped(Flow(promise, learner.samples[0][1].details.history))
        if names := _listed(output.name for output in baseline.outputs if output.is_disordered):
            lines.append(
                f"out of order even without trouble: {names}. Check that this is intended."
            )
        has_offsets = promise.offsets and promise.source not in learner.task.listings
        lines += _describe_commits(baseline, is_judged=has_offsets)
    if learner.needs_one_partition:
        lines.append(
            "one partition only: the results depend on the order of records that have no key. "
            "Add --input-key to test several."
        )
    return "\n  ".join(("Learned from the runs without trouble:", *lines))


def _describe_output(output: Output) -> str:
    rows, *others = output.views
    is_exploded = any("[]" in column for column in rows.names)
    unit = "item" if is_exploded else _UNITS.get(medium_of(output.name), "row")
    count = counted(sum(row.least for row in rows.rows), unit)
    facts = [f"{count}, compared by {_listed((*rows.group, *rows.columns)) or 'their number'}"]
    for view in others:
        group = f" for each {_listed(view.group)}" if view.group else ""
        facts.append(f"{_listed(view.columns)} by its {view.reduction.value}{group}")
    facts += ["in order"] * output.is_ordered
    facts += [f"ignored: {', '.join(_by_reason(output.ignored))}"] * bool(output.ignored)
    return f"{output.name}: {'; '.join(facts)}"


def _describe_skipped(flow: Flow) -> Iterator[str]:
    """A record that every baseline drops looks filtered, and only the user knows if it is."""
    skipped = [matched for matched in flow.matches if not any(matched.outputs)]
    if 0 < len(skipped) < len(flow.matches):
        names = _listed(describe_key(flow.promise.key, matched.key) for matched in skipped)
        yield f"no output even without trouble: {names}. Check that this is intended."


def _describe_commits(baseline: Baseline, *, is_judged: bool) -> Iterator[str]:
    if not baseline.commits_all:
        yield "it leaves records uncommitted, so commits are not awaited"
    elif baseline.commits_after_output:
        yield f"commits: each follows an output with the record's {baseline.key}"
    elif baseline.key and is_judged:
        yield "commits: some precede their output, so only the results show whether that is safe"
    if baseline.ends_at_stop:
        yield "it writes some outputs only when it is stopped"


def _by_reason(ignored: Iterable[tuple[str, str]]) -> list[str]:
    names = defaultdict(list)
    for name, reason in ignored:
        names[reason].append(name)
    return [f"{_listed(names[reason])} ({reason})" for reason in names]


def _listed(names: Iterable[str]) -> str:
    listed = list(names)
    more = f" and {len(listed) - NAMES_SHOWN_MAX} more" * (len(listed) > NAMES_SHOWN_MAX)
    return ", ".join(listed[:NAMES_SHOWN_MAX]) + more
