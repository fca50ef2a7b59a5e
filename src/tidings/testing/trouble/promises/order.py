"""Checks that outputs with the same key are in the order of their inputs.

Two inputs are ordered if they are in one partition and have the same record key or, lacking that,
the same promise key. Only the first output of each counts, because an application that returns to
its committed offset writes some outputs again. Outputs in different partitions are not ordered.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from tidings.testing.trouble.promises.keys import is_missing
from tidings.testing.trouble.promises.losses import location_of, name_of
from tidings.testing.trouble.promises.matching import Matched
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import LoggedRecord
from tidings.testing.trouble.promises.verdict import Breach, Verdict, Violation


class _Pair(NamedTuple):
    """An input and its first output."""

    matched: Matched
    input: LoggedRecord
    output: LoggedRecord


def judge_order(promise: Promise, matches: Sequence[Matched], verdict: Verdict) -> None:
    """Add the outputs that overtook others, or a note if no two outputs have an order."""
    chains: dict[tuple[object, int, int], list[_Pair]] = defaultdict(list)
    for matched in matches:
        for record, outputs in matched.pairs():
            if not matched.is_exact or record.is_withdrawn or not outputs:
                continue
            if record.content.key is not None or not is_missing(matched.key):
                key = matched.key if record.content.key is None else record.content.key
                pair = _Pair(matched, record, outputs[0])
                chains[key, record.partition, pair.output.partition].append(pair)
    for pairs in chains.values():
        _judge_chain(promise, pairs, verdict)
    if min(verdict.inputs, verdict.outputs) > 1 and not any(pairs[1:] for pairs in chains.values()):
        verdict.notes.append(
            f"order, because no two distinguishable records of {promise.source} share a record key"
        )


def _judge_chain(promise: Promise, pairs: list[_Pair], verdict: Verdict) -> None:
    pairs.sort(key=lambda pair: pair.input.offset)
    earlier = pairs[0]
    for later in pairs[1:]:
        if later.output.offset > earlier.output.offset:
            earlier = later
            continue
        records = earlier.input, later.input, later.output, earlier.output
        verdict.add(
            Violation(
                kind=Breach.DISORDERED,
                sentence=f"{name_of(promise, later.matched, later.input)} comes after "
                f"{name_of(promise, earlier.matched, earlier.input)}, but its output, "
                f"{location_of(later.output)}, comes before the other's, "
                f"{location_of(earlier.output)}",
                locations=tuple(record.location for record in records),
                events=tuple(sorted({later.output.event, earlier.output.event})),
            )
        )
