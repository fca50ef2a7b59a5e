"""Checks the steps between consecutively polled or sent records for skips and rewinds.

A step leads from one record of a key to the next, within an operation or between consecutive
operations.

A step is judged by the version order, which has one offset for each message. If replies disagree
about an offset, the step's own operations may show another one. The sentence then names only the
messages of the step, and says where each of them was seen.
"""

import itertools
from collections.abc import Iterator, Sequence

from tidings.challenge.checker.operations import (
    UNKNOWN_OFFSET,
    MessageValue,
    Operation,
    describe,
    plain,
)
from tidings.challenge.checker.verdict import Anomaly, Findings
from tidings.challenge.checker.version_order import VersionOrder

RECORDS_SHOWN_MAX = 32
"""How many skipped records an anomaly lists."""

_RECORDS_NAMED_MAX = 3


def unusual_steps(
    order: VersionOrder, messages: list[MessageValue]
) -> Iterator[tuple[MessageValue, MessageValue, int]]:
    """Yield (from, to, delta) for adjacent `messages` that are not adjacent in the log."""
    ranks = [order.rank_of.get(message) for message in messages]
    first = ranks[0] if ranks else None
    if first is not None and ranks == list(range(first, first + len(ranks))):
        return
    for earlier, later in itertools.pairwise(messages):
        delta = order.delta(earlier, later)
        if delta != 1:
            yield earlier, later, delta


def check_within(
    findings: Findings,
    names: tuple[str, str],
    key: str,
    order: VersionOrder,
    operation: Operation,
    *,
    messages: list[MessageValue],
) -> None:
    """Report the skips and backward steps within one operation.

    `names` holds the anomaly names for a skip and for a backward step.
    """
    for earlier, later, delta in unusual_steps(order, messages):
        name, describe_step = (names[0], skip) if delta > 1 else (names[1], step_back)
        if findings.admit(name):
            findings.keep(describe_step(name, key, order, (earlier, later), [operation]))


def skip(
    name: str,
    key: str,
    order: VersionOrder,
    step: tuple[MessageValue, MessageValue],
    operations: list[Operation],
) -> Anomaly:
    """Describe a step that skips records known to exist."""
    earlier, later = (order.rank_of[message] for message in step)
    skipped = range(earlier + 1, later)
    named = skipped[:_RECORDS_NAMED_MAX]
    records = list(_records_of(operations, name, key))
    skipped_messages = set(order.messages[earlier + 1 : later])
    has_skipped_record = any(
        order.offsets[earlier] < offset < order.offsets[later] or message in skipped_messages
        for offset, message in records
    )
    if has_skipped_record or _disagree(records, order, step):
        cited = [earlier, skipped[0], later]
        between = order.messages[skipped[0]]
        problem = "has several offsets" if between in step else "lies between them in the log"
        sentence = (
            f"{_name_step(name, key, step, operations)}, but message {describe(between)} "
            f"{problem}: {_name_sightings(order, cited)}"
        )
    else:
        cited = [earlier, *named, later]
        descriptions = [_name_record(order, rank) for rank in named]
        if len(skipped) > len(named):
            descriptions.append(f"{len(skipped) - len(named)} more")
        sentence = (
            f"{_name_action(name, key, operations)} at offset {order.offsets[earlier]} and next at "
            f"{order.offsets[later]}: {', '.join(descriptions)} "
            f"{'was' if len(skipped) == 1 else 'were'} skipped"
        )
    unproven = [
        rank for rank in cited if (order.offsets[rank], order.messages[rank]) not in records
    ]
    return Anomaly(
        name=name,
        key=key,
        sentence=sentence,
        offsets=[order.offsets[rank] for rank in skipped[:RECORDS_SHOWN_MAX]],
        messages=[plain(order.messages[rank]) for rank in skipped[:RECORDS_SHOWN_MAX]],
        nearby_messages=[plain(message) for message in step],
        event_indexes=_indexes(operations, order, [skipped[0], *unproven]),
    )


def step_back(
    name: str,
    key: str,
    order: VersionOrder,
    step: tuple[MessageValue, MessageValue],
    operations: list[Operation],
) -> Anomaly:
    """Describe a step to a record at the same offset or a lower one."""
    earlier, later = (order.rank_of[message] for message in step)
    if not _disagree(list(_records_of(operations, name, key)), order, step):
        sentence = (
            f"{_name_action(name, key, operations)}: "
            f"{_name_record(order, earlier)}, then {_name_record(order, later)}, which "
            f"{'is the same' if earlier == later else 'comes before it'} in the log"
        )
    elif earlier == later:
        sentence = f"{_name_step(name, key, step, operations)} again"
    else:
        sentence = (
            f"{_name_step(name, key, step, operations)}, but the log has them in the opposite "
            f"order: {_name_sightings(order, [later, earlier])}"
        )
    return Anomaly(
        name=name,
        key=key,
        sentence=sentence,
        offsets=[order.offsets[earlier], order.offsets[later]],
        messages=[plain(message) for message in step],
        event_indexes=_indexes(operations, order, [earlier, later]),
    )


def _is_about_sends(name: str) -> bool:
    return "send" in name.split("-")


def _records_of(
    operations: list[Operation], name: str, key: str
) -> Iterator[tuple[int, MessageValue]]:
    """Yield the offsets and messages that a step's own operations sent or polled."""
    for operation in operations:
        batch = (operation.sends if _is_about_sends(name) else operation.polls)[key]
        yield from zip(batch.offsets, batch.messages, strict=True)


def _disagree(
    records: Sequence[tuple[int, MessageValue]], order: VersionOrder, step: Sequence[MessageValue]
) -> bool:
    """Whether `records` has a message of the step at another offset than the version order."""
    return any(
        offset not in (UNKNOWN_OFFSET, order.offsets[order.rank_of[message]])
        for offset, message in records
        if message in step
    )


def _name_action(name: str, key: str, operations: list[Operation]) -> str:
    verb = "sent to" if _is_about_sends(name) else "polled"
    return f"process {operations[-1].process} {verb} key {describe(key)}"


def _name_step(
    name: str, key: str, step: tuple[MessageValue, MessageValue], operations: list[Operation]
) -> str:
    first, second = map(describe, step)
    return f"{_name_action(name, key, operations)}: message {first}, then message {second}"


def _name_record(order: VersionOrder, rank: int) -> str:
    return f"offset {order.offsets[rank]} (message {describe(order.messages[rank])})"


def _name_sightings(order: VersionOrder, ranks: list[int]) -> str:
    return "clients saw " + ", ".join(_name_record(order, rank) for rank in ranks)


def _indexes(operations: list[Operation], order: VersionOrder, ranks: list[int]) -> list[int]:
    """Return the indexes of a step's events, and of the events that reveal its records' offsets."""
    step_indexes = [operation.completion.index for operation in operations]
    return list(dict.fromkeys(step_indexes + [order.witness(rank) for rank in ranks]))
