"""Judges a history of a Kafka-style log, as `jepsen.tests.kafka` does.

The anomalies and their names are those of Jepsen's kafka workload; the module of each judge
explains its own. Verdicts agree with Jepsen's, with these exceptions:

- A message that no client sent makes Jepsen's checker stop with an error; here it is a `phantom`.
- A send that never completed still counts as sent: its message is no phantom.
- A history without any dependency to look for cycles in is not reported
  (`empty-transaction-graph`): the tallies show that hardly anything happened.

Cost is linear in the number of events and polled records, but for sorting each key's offsets.
"""

import itertools
from collections.abc import Collection, Sequence

from tidings.challenge.checker.cycles import judge_cycles
from tidings.challenge.checker.evidence import gather
from tidings.challenge.checker.history import Event
from tidings.challenge.checker.lag import worst_realtime_lag
from tidings.challenge.checker.operations import (
    TRANSFERS,
    UNKNOWN_OFFSET,
    Operation,
    read_operations,
)
from tidings.challenge.checker.polls import judge_polls
from tidings.challenge.checker.records import judge_records
from tidings.challenge.checker.sends import judge_sends
from tidings.challenge.checker.verdict import INSTANCES_MAX, Findings, Verdict, bad_names, tally
from tidings.errors import InvalidRequest


def check(
    history: Sequence[Event],
    *,
    sub_via: Collection[str] | None = None,
    ww_deps: bool = False,
) -> Verdict:
    """Judge a history.

    Args:
        history: Every event, in order of its index.
        sub_via: How clients took their keys: with "subscribe" among them, skips and steps back
            between polls are allowed. By default as the history shows.
        ww_deps: Whether the order of offsets counts as a dependency between sends; cycles through
            it are normal without isolation, and then allowed.

    Raises:
        InvalidRequest: The history cannot be judged; names the event and says why.
    """
    operations = read_operations(history)
    evidence = gather(operations)
    findings = Findings()
    judge_polls(evidence, findings)
    judge_sends(evidence, findings)
    judge_records(evidence, findings)
    judge_cycles(evidence, findings, ww_deps=ww_deps)
    if sub_via is None:
        sub_via = {operation.f: None for operation in operations}
    bad = bad_names(findings.counts, sub_via=sub_via, ww_deps=ww_deps)
    return Verdict(
        valid=not bad,
        bad=bad,
        anomalies=dict(sorted(findings.anomalies.items())),
        anomaly_counts=dict(sorted(findings.counts.items())),
        tallies=tally((operation.f, operation.type) for operation in operations),
        worst_realtime_lag=worst_realtime_lag(operations),
        unplaced_event_indexes=_unplaced(operations),
        event_count=len(history),
    )


def require_kafka_workload(history: Sequence[Event]) -> None:
    """Check that the history has sends, polls or transactions.

    Raises:
        InvalidRequest: It has none; the text says what it has instead.
    """
    kinds = dict.fromkeys(event.f for event in history if isinstance(event.process, int))
    if kinds.keys() & set(TRANSFERS):
        return
    if not kinds:
        raise InvalidRequest("the history has no operations of clients, so nothing can be judged")
    raise InvalidRequest(
        f"the history is not one of the kafka workload: its operations are {', '.join(kinds)}"
    )


def _unplaced(operations: Sequence[Operation]) -> list[int]:
    indexes = (
        operation.completion.index
        for operation in operations
        if operation.type == "ok"
        and any(
            UNKNOWN_OFFSET in batch.offsets
            for batch in (*operation.sends.values(), *operation.polls.values())
        )
    )
    return list(itertools.islice(indexes, INSTANCES_MAX))
