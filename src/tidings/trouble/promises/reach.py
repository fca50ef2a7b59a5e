"""Doubts baselines in which the input does not reach the application's topics.

An outbox that stalls after two events does so in every run, so no comparison finds the stall. Only
the user knows whether the application filters or aggregates its input instead.
"""

from collections.abc import Collection, Sequence

from tidings.trouble.history.events import Content
from tidings.trouble.history.outputs import READING_METHODS, Medium, medium_of
from tidings.trouble.promises import names
from tidings.trouble.promises.baseline import Baseline, Output
from tidings.trouble.promises.results import Results
from tidings.trouble.promises.rows import rows_of
from tidings.trouble.promises.verdict import Doubts, and_more

SPARSE_OUTPUT = ("--sparse-output",)

NAMES_SHOWN_MAX = 5


def doubts_about_reach(
    baseline: Baseline, samples: Sequence[Results], restless: Collection[str]
) -> Doubts:
    """Return a doubt if most inputs reach no topic, or if any input reaches no named sink.

    The baseline with the most outputs decides, since batches may merge outputs.
    """
    rules, last = baseline.rules, samples[-1]
    if rules.is_sparse:
        return {}
    expected = [n for n in rules.topics if not (names.is_for_failures(n) or rules.ignores(n))]
    sinks = [output for output in baseline.outputs if output.name in rules.topics]
    if expected and not sinks:
        return {SPARSE_OUTPUT: f"even without trouble, the sink {expected[0]} got nothing"}
    topics = [
        output
        for output in baseline.outputs
        if medium_of(output.name) is Medium.TOPIC
        and not (output.precedes_input or _is_auxiliary(output.name, last))
        and (output.link or output.name not in restless)
    ]
    sentence = ""
    if expected and all(_is_traced(output, last) for output in sinks):
        sentence = _shortfall(sinks, samples, share_min=1)
    # A stated promise has already required an output for each input.
    if topics and not any(output.name in last.flow.promise.sinks for output in topics):
        outputs = [*topics, *(o for o in sinks if names.is_for_failures(o.name))]
        sentence = sentence or _shortfall(outputs, samples, share_min=0.5)
    return {SPARSE_OUTPUT: sentence} if sentence else {}


def _is_auxiliary(topic: str, sample: Results) -> bool:
    """Whether a topic holds state, dead letters, or inputs that the application will retry."""
    values = {record.content.value for record in sample.inputs}
    copies = (record.content.value in values for record in sample.flow.topics.records_of(topic))
    is_retried = topic in sample.read and all(copies)
    return is_retried or names.is_internal(topic) or names.is_for_failures(topic)


def _inputs(sample: Results) -> list[Content]:
    """Return the distinct inputs, without the requests that have failed or only read."""
    traits = sample.flow.promise.source_traits
    inputs = list(dict.fromkeys(record.content for record in sample.inputs))
    if traits.is_polled:
        return inputs
    failed = {record.content for record in sample.flow.topics.records_of(traits.failures)}
    writes = [c for c in inputs if str(c.key).partition(" ")[0] not in READING_METHODS]
    return [content for content in writes or inputs if content not in failed]


def _is_traced(output: Output, sample: Results) -> bool:
    """Whether each row names its input: one record, or for a join, one record of each source."""
    if output.link is None or any(output.link.column not in r for r in sample.rows[output.name]):
        return False
    groups = sample.fields.get(output.link.field, {}).values()
    covered = {record.content for group in groups for record in group}
    is_exact = all(len({record.topic for record in group}) == len(group) for group in groups)
    return is_exact and covered.issuperset(_inputs(sample))


def _shortfall(outputs: Sequence[Output], samples: Sequence[Results], *, share_min: float) -> str:
    """Describe the inputs without any output, unless a baseline has outputs for enough inputs."""
    sample = min(samples, key=lambda sample: _unreached(outputs, sample)[0])
    (count, candidates), total = _unreached(outputs, sample), len(_inputs(sample))
    if total - count >= share_min * total:
        return ""
    where = ", ".join(output.name for output in outputs[:NAMES_SHOWN_MAX])
    where += and_more(len(outputs) - NAMES_SHOWN_MAX)
    finding = f"the number of records in {where} is only {total - count}, for {total} inputs"
    if count == len(candidates) and (link := outputs[0].link):
        record = next(record for record in sample.inputs if record.content == candidates[0])
        value = next((row[link.field] for row in rows_of(record) if link.field in row), "")
        finding = f"{count} of {total} inputs led to nothing in {where}, first {link.field} {value}"
    return f"even without trouble, {finding}; the application is stuck, or filters or aggregates"


def _unreached(outputs: Sequence[Output], sample: Results) -> tuple[int, list[Content]]:
    """Return the least number of inputs without an output, and those that no output names.

    A record that cannot be traced may stand for any one input.
    """
    reached, untraced_count = set[Content](), 0
    for output in outputs:
        rows, link = sample.rows[output.name], output.link
        if link and _is_traced(output, sample):
            known = sample.fields[link.field]
            reached.update(r.content for row in rows for r in known.get(row[link.column], ()))
        else:
            untraced_count += len({sample.records[id(row)].location for row in rows})
    candidates = [content for content in _inputs(sample) if content not in reached]
    return max(0, len(candidates) - untraced_count), candidates
