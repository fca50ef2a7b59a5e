"""Checks that outputs with the same key are in the order of their inputs.

Two inputs are ordered if they are in one partition and have the same record key or, lacking that,
the same promise key. Only the first output of each input counts, because an application that
returns to its committed offset writes some outputs again. Outputs in different partitions are not
ordered, and neither are records that took different paths, as when one of them passed through a
retry topic.
"""

from collections import defaultdict
from typing import NamedTuple

from tidings.trouble.history.keys import is_missing
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.losses import location_of, name_of
from tidings.trouble.promises.matching import Matched
from tidings.trouble.promises.promise import Promise
from tidings.trouble.promises.records import LoggedRecord
from tidings.trouble.promises.verdict import Breach, Verdict, Violation

UNSORTED_LISTING = "order, because the outputs are not known to be listed in the order of writing"


class _Pair(NamedTuple):
    """An input and its first output."""

    matched: Matched
    input: LoggedRecord
    output: LoggedRecord


def judge_order(flow: Flow, verdict: Verdict, sink: str = "") -> None:
    """Add a violation for each output that overtook the output of an earlier input.

    If no two outputs have a required order, add a note instead. If `sink` is given, only the
    outputs in that topic count.
    """
    promise = flow.promise
    if len({record.location[:2] for record in flow.transit.opaque}) > 1:
        name = flow.transit.opaque[0].topic
        verdict.notes.append(f"the order of outputs, because the records in {name} hide their key")
        return
    chains: dict[object, list[_Pair]] = defaultdict(list)
    for matched in flow.matches:
        path = tuple(copy.location[:2] for copy in flow.transit.copies.get(matched.key, ()))
        # A topic that was passed twice is a loop of retries, in which records overtake each other.
        if not matched.is_exact or len({topic for topic, _ in path}) < len(path):
            continue
        for record, all_outputs in matched.pairs():
            outputs = [output for output in all_outputs if sink in ("", output.topic)]
            has_key = record.content.key is not None or not is_missing(matched.key)
            if has_key and outputs and not record.is_withdrawn:
                key = matched.key if record.content.key is None else record.content.key
                chain = key, record.location[:2], path, outputs[0].location[:2]
                chains[chain].append(_Pair(matched, record, outputs[0]))
    ordered = [pairs for pairs in chains.values() if len(pairs) > 1]
    judged = [
        pairs for pairs in ordered if promise.listed_in_order or not pairs[0].output.is_listed
    ]
    for pairs in judged:
        _judge_chain(promise, pairs, verdict)
    if len(judged) < len(ordered):
        verdict.notes.append(UNSORTED_LISTING)
    elif min(verdict.inputs, verdict.outputs) > 1 and not ordered:
        verdict.notes.append(
            f"order, because no two distinguishable records of {verdict.source} share a record key"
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
