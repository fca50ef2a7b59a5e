"""Judges one promise."""

from collections.abc import Sequence

from tidings.errors import InvalidRequest
from tidings.testing.trouble.history.events import Event
from tidings.testing.trouble.promises.commits import commits_of, judge_commits
from tidings.testing.trouble.promises.keys import fields_of, is_missing, key_of
from tidings.testing.trouble.promises.losses import judge_losses
from tidings.testing.trouble.promises.matching import Matched, match
from tidings.testing.trouble.promises.order import judge_order
from tidings.testing.trouble.promises.promise import RECORD_KEY, Promise
from tidings.testing.trouble.promises.records import Placed, Topics
from tidings.testing.trouble.promises.verdict import Verdict

_NAMES_SHOWN = 10


def judge(promise: Promise, events: Sequence[Event]) -> Verdict:
    """Judge a promise by a whole history.

    Raises:
        InvalidRequest: No record has the key, so that nothing can be judged.
    """
    topics = Topics(events)
    inputs, outputs = topics.records_of(promise.source), topics.records_of(promise.sink)
    _check_keys(inputs, promise.key, promise.source)
    _check_keys(outputs, promise.keys_of_sink, promise.sink)
    verdict = Verdict(
        source=promise.source,
        sink=promise.sink,
        inputs=sum(not each.is_withdrawn for each in inputs),
        outputs=sum(not each.is_withdrawn for each in outputs),
    )
    matched = match(promise, inputs, outputs)
    judge_losses(promise, matched, superseded(topics, inputs), verdict)
    if promise.ordered:
        judge_order(promise, matched, verdict)
    if promise.offsets:
        _judge_offsets(promise, events, topics, matched, verdict)
    return verdict


def _judge_offsets(
    promise: Promise,
    events: Sequence[Event],
    topics: Topics,
    matched: Sequence[Matched],
    verdict: Verdict,
) -> None:
    groups = commits_of(events, topics, promise.source)
    if promise.group and promise.group not in groups:
        verdict.notes.append(f"offsets, as the group {promise.group} has committed none")
    elif promise.group or len(groups) == 1:
        group = promise.group or next(iter(groups))
        judge_commits(promise, events, matched, groups[group], verdict)
    elif groups:
        verdict.notes.append(
            f"offsets, as {len(groups)} groups read {promise.source}: name the application's, one "
            f"of {', '.join(sorted(groups)[:_NAMES_SHOWN])}"
        )


def superseded(topics: Topics, inputs: Sequence[Placed]) -> set[int]:
    """Return the ids of the inputs that compaction may have removed before they were read."""
    if not inputs or inputs[0].topic not in topics.compacted:
        return set()
    newest = {(each.partition, each.content.key): each for each in inputs if not each.is_withdrawn}
    kept = {id(each) for each in newest.values()}
    return {id(each) for each in inputs if id(each) not in kept and each.content.key is not None}


def _check_keys(records: Sequence[Placed], names: tuple[str, ...], topic: str) -> None:
    if not records or any(not is_missing(key_of(each.content, names)) for each in records):
        return
    if names == (RECORD_KEY,):
        raise InvalidRequest(
            f"the records of {topic} have no key: name a field of their values, or header:NAME"
        )
    fields = sorted({name: None for each in records for name in fields_of(each.content)})
    headers = sorted({name: None for each in records for name, _ in each.content.headers})
    there = fields + [f"header:{name}" for name in headers]
    raise InvalidRequest(
        f"no record of {topic} has {' or '.join(names)}: there "
        + (f"are {', '.join(there[:_NAMES_SHOWN])}" if there else "are no JSON objects or headers")
    )
