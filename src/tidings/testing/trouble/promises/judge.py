"""Judges one promise."""

from collections.abc import Sequence

from tidings.errors import InvalidRequest
from tidings.testing.trouble.history.events import Event, What
from tidings.testing.trouble.promises.commits import commits_of, judge_commits
from tidings.testing.trouble.promises.keys import fields_of, is_missing, key_of
from tidings.testing.trouble.promises.losses import judge_duplicates, judge_missing
from tidings.testing.trouble.promises.matching import Matched, match
from tidings.testing.trouble.promises.order import judge_order
from tidings.testing.trouble.promises.positions import GroupPositions
from tidings.testing.trouble.promises.promise import RECORD_KEY, Promise
from tidings.testing.trouble.promises.records import LoggedRecord, Topics
from tidings.testing.trouble.promises.verdict import Breach, Verdict

_NAMES_SHOWN_MAX = 10


def judge(promise: Promise, events: Sequence[Event]) -> Verdict:
    """Judge a promise by a complete history.

    Raises:
        InvalidRequest: No record has the promise's key.
    """
    topics = Topics(events)
    inputs, outputs = topics.records_of(promise.source), topics.records_of(promise.sink)
    _check_keys(inputs, promise.key, promise.source)
    _check_keys(outputs, promise.keys_of_sink, promise.sink)
    verdict = Verdict(
        source=promise.source,
        sink=promise.sink,
        inputs=sum(not record.is_withdrawn for record in inputs),
        outputs=sum(not record.is_withdrawn for record in outputs),
    )
    matches = match(promise, inputs, outputs)
    has_passed = GroupPositions(promise, events, topics).has_passed
    optional = superseded(topics, inputs)
    judge_missing(promise, events, matches, verdict, optional=optional, has_passed=has_passed)
    judge_duplicates(promise, matches, verdict)
    if promise.ordered:
        judge_order(promise, matches, verdict)
    if promise.offsets:
        _judge_offsets(promise, events, topics, matches, verdict)
    if not outputs and verdict.counts.keys() & {Breach.LOST, Breach.UNPROCESSED}:
        _remark_on_topics(promise, events, verdict)
    return verdict


def _judge_offsets(
    promise: Promise,
    events: Sequence[Event],
    topics: Topics,
    matches: Sequence[Matched],
    verdict: Verdict,
) -> None:
    groups = commits_of(events, topics, promise.source)
    if promise.group and promise.group not in groups:
        verdict.notes.append(f"offsets, because the group {promise.group} committed none")
    elif promise.group or len(groups) == 1:
        group = promise.group or next(iter(groups))
        judge_commits(promise, events, matches, groups[group], verdict)
    elif groups:
        verdict.notes.append(
            f"offsets, because {len(groups)} groups read {promise.source}: name the application's "
            f"group, one of {', '.join(sorted(groups)[:_NAMES_SHOWN_MAX])}"
        )


def _remark_on_topics(promise: Promise, events: Sequence[Event], verdict: Verdict) -> None:
    """Name the topics that clients used instead, in case the source or sink is misspelled."""
    read = [name for name in topics_with(What.FETCHED, events) if name != promise.sink]
    written = [name for name in topics_with(What.PRODUCED, events) if name != promise.source]
    if read and promise.source not in read:
        verdict.remarks.append(f"No client read {promise.source}. Clients read {', '.join(read)}.")
    elif written and promise.sink not in written:
        names = ", ".join(written)
        verdict.remarks.append(f"No client wrote to {promise.sink}. Clients wrote to {names}.")


def topics_with(what: What, events: Sequence[Event]) -> list[str]:
    """Return the topics that have events of a given type, sorted and truncated."""
    return sorted({event.topic for event in events if event.what is what})[:_NAMES_SHOWN_MAX]


def superseded(topics: Topics, inputs: Sequence[LoggedRecord]) -> set[int]:
    """Return the `id` of each input that compaction may have removed before it was read."""
    if not inputs or inputs[0].topic not in topics.compacted:
        return set()
    newest = {
        (record.partition, record.content.key): id(record)
        for record in inputs
        if not record.is_withdrawn
    }
    keyed = {id(record) for record in inputs if record.content.key is not None}
    return keyed - set(newest.values())


def _check_keys(records: Sequence[LoggedRecord], names: tuple[str, ...], topic: str) -> None:
    if not records or any(not is_missing(key_of(record.content, names)) for record in records):
        return
    if names == (RECORD_KEY,):
        raise InvalidRequest(
            f"the records of {topic} have no key: name a field of their values, or header:NAME"
        )
    fields = sorted({name for record in records for name in fields_of(record.content)})
    headers = sorted({name for record in records for name, _ in record.content.headers})
    available = [*fields, *(f"header:{name}" for name in headers)][:_NAMES_SHOWN_MAX]
    raise InvalidRequest(
        f"no record of {topic} has {' or '.join(names)}: there are "
        + (", ".join(available) or "no JSON objects or headers")
    )
