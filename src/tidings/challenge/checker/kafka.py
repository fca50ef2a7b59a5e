"""Checks a history of a Kafka-style log, as `jepsen.tests.kafka` does.

The anomalies and their names are those of Jepsen's kafka workload, and each module explains its
own. Verdicts agree with Jepsen's, with these exceptions:

- A message that no client sent crashes Jepsen's checker. Here it is a `phantom`.
- A send that never completed still counts as sent, so its message is not a phantom.
- A history without dependencies is not reported as `empty-transaction-graph`. The tallies already
  show that almost nothing happened.

The cost is linear in the number of events and polled records, apart from sorting offsets.
"""

import itertools
from collections.abc import Collection, Sequence

from tidings.challenge.checker.cycles import check_cycles
from tidings.challenge.checker.evidence import gather
from tidings.challenge.checker.history import Event
from tidings.challenge.checker.lag import worst_realtime_lag
from tidings.challenge.checker.operations import (
    TRANSFERS,
    UNKNOWN_OFFSET,
    Operation,
    read_operations,
)
from tidings.challenge.checker.polls import check_polls
from tidings.challenge.checker.records import check_records
from tidings.challenge.checker.sends import check_sends
from tidings.challenge.checker.verdict import INSTANCES_MAX, Findings, Verdict, bad_names, tally
from tidings.errors import InvalidRequest


def check(
    history: Sequence[Event],
    *,
    sub_via: Collection[str] | None = None,
    ww_deps: bool = False,
) -> Verdict:
    """Check a history.

    Args:
        history: All events, ordered by index.
        sub_via: How clients acquired their keys. If it includes "subscribe", skips and rewinds
            between polls are allowed. By default, it is inferred from the history.
        ww_deps: Whether offset order counts as a dependency between sends. Cycles through such
            dependencies are normal without isolation, and are then allowed.

    Raises:
        InvalidRequest: The history is malformed. The message names the event.
    """
    operations = read_operations(history)
    evidence = gather(operations)
    findings = Findings()
    check_polls(evidence, findings)
    check_sends(evidence, findings)
    check_records(evidence, findings)
    check_cycles(evidence, findings, ww_deps=ww_deps)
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
        InvalidRequest: The history has none. The message lists the operations found instead.
    """
    kinds = dict.fromkeys(event.f for event in history if isinstance(event.process, int))
    if kinds.keys() & set(TRANSFERS):
        return
    if not kinds:
        raise InvalidRequest("the history has no client operations to check")
    raise InvalidRequest(
        f"the history is not from the kafka workload: its operations are {', '.join(kinds)}"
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
