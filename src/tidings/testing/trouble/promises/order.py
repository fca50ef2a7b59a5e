"""Judges whether outputs of the same key are in the order of their inputs.

Records have an order if they are in one partition and have the same key: Kafka's, or that of the
promise. Only the first output of each counts, because an application that goes back to its
committed offset writes some outputs again. Outputs in different partitions have no order.
"""

from collections import defaultdict
from collections.abc import Sequence

from tidings.testing.trouble.history.events import Data
from tidings.testing.trouble.promises.keys import is_missing
from tidings.testing.trouble.promises.losses import name_of, place_of
from tidings.testing.trouble.promises.matching import Matched
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import Placed
from tidings.testing.trouble.promises.verdict import Breach, Broken, Verdict

_Pair = tuple[Matched, Placed, Placed]
"""An input with its first output."""


def judge_order(promise: Promise, matched: Sequence[Matched], verdict: Verdict) -> None:
    """Add outputs that overtook others."""
    chains: dict[tuple[object, int, int], list[_Pair]] = defaultdict(list)
    for each in matched:
        if not each.is_exact:
            continue
        for record, outputs in zip(each.inputs, each.outputs, strict=True):
            if record.is_withdrawn or not outputs:
                continue
            chain: Data | tuple[str | None, ...] = record.content.key
            if chain is None:
                if is_missing(each.key):
                    continue
                chain = each.key
            first = outputs[0]
            chains[chain, record.partition, first.partition].append((each, record, first))
    for pairs in chains.values():
        _judge_chain(promise, pairs, verdict)


def _judge_chain(promise: Promise, pairs: list[_Pair], verdict: Verdict) -> None:
    pairs.sort(key=lambda pair: pair[1].offset)
    newest = pairs[0]
    for pair in pairs[1:]:
        if pair[2].offset > newest[2].offset:
            newest = pair
            continue
        _, late, late_output = pair
        matched, early, early_output = newest
        verdict.add(
            Broken(
                kind=Breach.DISORDERED,
                sentence=f"{name_of(promise, pair[0], late)} comes after "
                f"{name_of(promise, matched, early)}, but its output, {place_of(late_output)}, "
                f"comes before the other's, {place_of(early_output)}",
                places=(early.place, late.place, late_output.place, early_output.place),
                events=tuple(sorted({late_output.event, early_output.event})),
            )
        )
