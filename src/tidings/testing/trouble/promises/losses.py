"""Judges whether each input has an output, exactly one if that was promised, and no other has."""

from collections.abc import Sequence

from tidings.testing.trouble.promises.keys import told
from tidings.testing.trouble.promises.matching import Matched
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import Placed
from tidings.testing.trouble.promises.verdict import Breach, Broken, Verdict


def judge_losses(
    promise: Promise, matched: Sequence[Matched], optional: set[int], verdict: Verdict
) -> None:
    """Add what is lost, repeated, or of an aborted transaction.

    `optional` has the inputs, by the event and offset, that the application need not have seen.
    """
    for each in matched:
        _judge_lost(promise, each, optional, verdict)
        _judge_withdrawn(promise, each, verdict)
        if promise.once:
            _judge_repeated(promise, each, verdict)


def _judge_lost(promise: Promise, matched: Matched, optional: set[int], verdict: Verdict) -> None:
    for record, outputs in zip(matched.inputs, matched.outputs, strict=True):
        if outputs or record.is_withdrawn or id(record) in optional:
            continue
        same = sum(not each.is_withdrawn for each in matched.inputs)
        found = sum(map(len, matched.outputs))
        reason = "" if matched.is_exact else f": {same} records have that key, {found} outputs do"
        verdict.add(
            Broken(
                kind=Breach.LOST,
                sentence=f"{name_of(promise, matched, record)} has no output in {promise.sink}"
                f"{reason}",
                places=(record.place,),
                events=(record.event,),
            )
        )


def _judge_withdrawn(promise: Promise, matched: Matched, verdict: Verdict) -> None:
    withdrawn = [record for record in matched.inputs if record.is_withdrawn]
    if not withdrawn:
        return
    found = [
        (record, output)
        for record, outputs in zip(matched.inputs, matched.outputs, strict=True)
        if record.is_withdrawn
        for output in outputs
    ]
    if len(withdrawn) == len(matched.inputs) or promise.once:
        found += [(withdrawn[0], output) for output in matched.surplus]
    for record, output in found:
        verdict.add(
            Broken(
                kind=Breach.WITHDRAWN,
                sentence=f"{name_of(promise, matched, record)} was never committed by its "
                f"transaction, but has an output at {place_of(output)}: read with read_committed",
                places=(record.place, output.place),
                events=(record.event, output.event),
            )
        )


def _judge_repeated(promise: Promise, matched: Matched, verdict: Verdict) -> None:
    for record, outputs in zip(matched.inputs, matched.outputs, strict=True):
        if len(outputs) > 1 and not record.is_withdrawn:
            verdict.add(
                Broken(
                    kind=Breach.REPEATED,
                    sentence=f"{name_of(promise, matched, record)} has {len(outputs)} outputs: "
                    + ", ".join(place_of(each) for each in outputs),
                    places=(record.place, *(each.place for each in outputs)),
                    events=(record.event, *(each.event for each in outputs)),
                )
            )
    if matched.surplus and not any(record.is_withdrawn for record in matched.inputs):
        outputs = [*(each for found in matched.outputs for each in found), *matched.surplus]
        verdict.add(
            Broken(
                kind=Breach.REPEATED,
                sentence=f"{len(matched.inputs)} records with {told(promise.key, matched.key)} "
                f"have {len(outputs)} outputs, the last at {place_of(outputs[-1])}",
                places=tuple(each.place for each in (*matched.inputs, *matched.surplus)),
                events=tuple(each.event for each in (*matched.inputs, *matched.surplus)),
            )
        )


def name_of(promise: Promise, matched: Matched, record: Placed) -> str:
    """Return a record for people: its key and place."""
    return f"{told(promise.key, matched.key)} ({place_of(record)})"


def place_of(record: Placed) -> str:
    """Return the place of a record for people."""
    return f"{record.topic}/{record.partition} offset {record.offset}"
