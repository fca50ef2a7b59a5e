"""Says what `tidings trouble` has learned from its baselines."""

from collections.abc import Iterable, Iterator

from tidings.inputs.quantities import counted
from tidings.trouble.history.keys import describe_key
from tidings.trouble.history.outputs import Medium, medium_of
from tidings.trouble.promises.baseline import Baseline, Output
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.promise import Commits, Promise
from tidings.trouble.promises.verdict import and_more
from tidings.trouble.supervision.learning.baselines import Baselines

OUTPUTS_SHOWN_MAX = 12

NAMES_SHOWN_MAX = 12

_UNITS = {Medium.TOPIC: "record", Medium.REQUESTS: "request"}


def describe_learned(baselines: Baselines) -> str:
    """Return a few lines; none unless several baselines have been compared."""
    task, samples = baselines.task, baselines.learned.samples
    promise = baselines.learned.promise
    if promise is None or promise.baseline is None or len(samples) < 2:
        return ""
    baseline = promise.baseline
    lines = [f"source: {', '.join(promise.origins)}"]
    if baseline.generated_fields:
        lines[0] += f"; new in each run: {_listed(baseline.generated_fields)}"
    lines += [_describe_output(output) for output in baseline.outputs[:OUTPUTS_SHOWN_MAX]]
    if len(baseline.outputs) > OUTPUTS_SHOWN_MAX:
        lines.append(f"and {counted(len(baseline.outputs) - OUTPUTS_SHOWN_MAX, 'more output')}")
    if baseline.rules.ignored:
        lines.append(f"ignored: whatever matches {_listed(baseline.rules.ignored)} (--ignore)")
    if baselines.learned.essential_inputs:
        lines.append("the requests seem to name generated ids, so none follows one that has failed")
    if baseline.key:
        lines += _describe_skipped(Flow(promise, samples[0].details.history))
    lines += _describe_commits(promise, baseline, is_listed=promise.source in task.listings)
    return "\n  ".join(("Learned from the runs without trouble:", *lines))


def _describe_output(output: Output) -> str:
    if output.precedes_input:
        return f"{output.name}: written before any input"
    is_exploded = any("[]" in column for column in output.columns)
    unit = "item" if is_exploded else _UNITS.get(medium_of(output.name), "row")
    special = {
        "generated": list(output.generated),
        "by the final value": output.running if output.has_updates else (),
        "by the sum": output.summed,
        "not compared": output.unstable,
    }
    plain = [c for c in output.columns if not any(c in columns for columns in special.values())]
    facts = [f"{counted(len(output.rows), unit)}, compared by {_listed(plain) or 'their number'}"]
    if output.is_ordered:
        facts.append("in order")
    facts += [f"{how}: {_listed(columns)}" for how, columns in special.items() if columns]
    facts += [
        f"{reference.column} refers to {reference.targets[0][0]}"
        for reference in output.references
        if reference.targets[0] != (output.name, reference.column)
    ]
    return f"{output.name}: {'; '.join(facts)}"


def _describe_skipped(flow: Flow) -> Iterator[str]:
    """Name the records without output. Only the user knows whether they are filtered on purpose."""
    skipped = [matched for matched in flow.matches if not any(matched.outputs)]
    if 0 < len(skipped) < len(flow.matches):
        names = _listed(describe_key(flow.promise.key, matched.key) for matched in skipped)
        yield f"no output even without trouble: {names}. Check that this is intended."


def _describe_commits(promise: Promise, baseline: Baseline, *, is_listed: bool) -> Iterator[str]:
    if promise.commits is Commits.OPTIONAL:
        yield "it leaves records uncommitted, so commits are not awaited"
    elif baseline.key and promise.forbids_early_commits:
        yield f"commits: each follows an output with the record's {baseline.key}"
    elif baseline.key and promise.offsets and not is_listed:
        yield "commits: some precede their output, so only the results show whether that is safe"
    if baseline.ends_at_stop:
        yield "it writes some outputs only when it is stopped"


def _listed(names: Iterable[str]) -> str:
    listed = list(names)
    more = and_more(len(listed) - NAMES_SHOWN_MAX)
    return ", ".join(listed[:NAMES_SHOWN_MAX]) + more
