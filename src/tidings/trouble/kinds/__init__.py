"""The kinds of trouble, grouped by target.

`produce`, `fetch` and `transactions` hit those requests. `leaders` holds elections, `coordinators`
fails requests to coordinators, and `rebalances` changes a group's membership. `shares` makes share
groups redeliver. `restarts` interrupts the application's processes, `dependencies` hits their
requests to other servers, and `inputs` changes the layout of their input. `kind` has the base
classes, and `holds` the waits for commits.

Nothing may happen here that a Kafka cluster cannot cause, and each docstring says how it can. Where
a cluster would first wait for a timeout, the wait is skipped.
"""

from collections.abc import Iterable
from difflib import get_close_matches
from http import HTTPStatus

import tidings.protocol  # noqa: F401 -- before kio, which would otherwise load Hypothesis

# isort: split
from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.trouble.cluster.moments import At
from tidings.trouble.kinds import (
    coordinators,
    dependencies,
    fetch,
    inputs,
    leaders,
    produce,
    rebalances,
    restarts,
    shares,
    transactions,
)
from tidings.trouble.kinds.kind import ErrorKind, Kind

_ELECTION = (
    ErrorCode.not_leader_or_follower,
    ErrorCode.kafka_storage_error,
    ErrorCode.unknown_topic_or_partition,
    ErrorCode.unknown_topic_id,
)
_NOT_READY = (ErrorCode.coordinator_load_in_progress, ErrorCode.coordinator_not_available)


def _variants(kind: type[ErrorKind], at: At, *codes: ErrorCode) -> list[Kind]:
    return [kind(at, code) for code in codes]


INPUT_KINDS: tuple[Kind, ...] = (
    inputs.TransactionalInput(),
    inputs.AbortedInput(),
    inputs.DuplicateInput(),
    inputs.CompactedInput(),
    inputs.EmptyBatches(),
    inputs.LateInput(),
    inputs.MorePartitions(),
    inputs.ReturningPartition(),
    inputs.IdleRestart(),
    inputs.PacedInput(),
    inputs.SingleRecords(),
    inputs.MalformedInput(),
    inputs.NullInput(),
    inputs.LateBacklog(),
)

KINDS: tuple[Kind, ...] = (
    *INPUT_KINDS,
    produce.LostAcknowledgement(),
    produce.CutConnection(),
    produce.UnnoticedLoss(),
    produce.SlowAcknowledgement(),
    produce.Outage(),
    produce.FailedDelivery(),
    produce.RestartedBroker(fails_retry=False),
    produce.RestartedBroker(fails_retry=True),
    produce.RefusedWrite(At.PRODUCE, ErrorCode.not_enough_replicas),
    produce.RefusedWrite(At.PRODUCE, ErrorCode.concurrent_transactions),
    produce.RefusedWrite(At.PRODUCE, ErrorCode.corrupt_message),
    produce.UnconfirmedWrite(At.PRODUCE, ErrorCode.request_timed_out),
    produce.UnconfirmedWrite(At.PRODUCE, ErrorCode.not_enough_replicas_after_append),
    produce.UnconfirmedWrite(At.PRODUCE, ErrorCode.not_leader_or_follower),
    *_variants(leaders.NewLeaderForProducer, At.PRODUCE, *_ELECTION),
    *_variants(leaders.NewLeaderForConsumer, At.FETCH, *_ELECTION),
    leaders.NewLeaderForConsumer(At.FETCH, ErrorCode.fenced_leader_epoch),
    leaders.NewLeaderForConsumer(At.FETCH, ErrorCode.unknown_leader_epoch),
    fetch.LateRecords(),
    fetch.SmallBatches(),
    fetch.SplitRedelivery(),
    fetch.EvictedSession(),
    fetch.JustCompacted(),
    *(
        rebalances.SecondMemberJoins(at, sorts_first=sorts_first, holds_request=holds_request)
        for at, holds_request in (
            (At.PRODUCE, True),
            (At.FETCH, True),
            (At.FETCH, False),
            (At.COMMIT, False),
        )
        for sorts_first in (True, False)
    ),
    rebalances.SecondMemberJoinsAmidRecords(),
    rebalances.SecondMemberJoinsIdleGroup(),
    rebalances.EmptyRebalance(),
    rebalances.Eviction(),
    rebalances.LostCommit(),
    rebalances.EvictionAmidRecords(),
    *_variants(coordinators.RefusedCommit, At.COMMIT, *_NOT_READY),
    coordinators.RefusedCommit(At.COMMIT, ErrorCode.unknown_topic_or_partition),
    coordinators.UnconfirmedCommit(),
    coordinators.UnconfirmedCommit(ErrorCode.request_timed_out),
    *_variants(coordinators.RefusedGroupRequest, At.JOIN, *_NOT_READY),
    *_variants(coordinators.RefusedGroupRequest, At.HEARTBEAT, *_NOT_READY),
    *_variants(coordinators.RefusedGroupRequest, At.OFFSET_FETCH, *_NOT_READY),
    coordinators.RefusedGroupRequest(At.SYNC, ErrorCode.coordinator_not_available),
    coordinators.RefusedGroupRequest(At.FIND_COORDINATOR, ErrorCode.coordinator_not_available),
    *map(
        coordinators.MovedCoordinator, (At.JOIN, At.SYNC, At.HEARTBEAT, At.OFFSET_FETCH, At.COMMIT)
    ),
    *map(coordinators.CutJoin, (At.JOIN, At.SYNC)),
    *(
        coordinators.RefusedTransactionRequest(at, code)
        for at in (At.TRANSACTION, At.END)
        for code in (*_NOT_READY, ErrorCode.not_coordinator, ErrorCode.concurrent_transactions)
    ),
    transactions.AbortedTransaction(),
    transactions.UnconfirmedTransaction(),
    *map(transactions.TransactionTimeout, (At.PRODUCE, At.END)),
    *map(restarts.KilledApplication, (At.PRODUCE, At.COMMIT)),
    *(restarts.KilledApplication(at, is_before=True) for at in (At.PRODUCE, At.COMMIT)),
    *map(restarts.KilledAfterDelivery, restarts.KILL_DELAYS_MS),
    *map(restarts.StoppedApplication, (At.FETCH, At.PRODUCE)),
    *map(restarts.PausedInstance, restarts.PAUSE_DELAYS_MS),
    *map(restarts.RollingRestart, restarts.PAUSE_DELAYS_MS),
    *(dependencies.KilledAtRequest(is_executed=is_executed) for is_executed in (False, True)),
    *(dependencies.CutDependency(is_executed=is_executed) for is_executed in (False, True)),
    dependencies.SlowDependency(),
    dependencies.DependencyOutage(),
    dependencies.PausedAtRequest(),
    dependencies.FailingRequests(),
    dependencies.RejectedRequest(HTTPStatus.SERVICE_UNAVAILABLE),
    dependencies.RejectedRequest(HTTPStatus.TOO_MANY_REQUESTS),
    dependencies.ServerError(),
    dependencies.UnavailableServer(),
    dependencies.Deadlock(),
    dependencies.HungDependency(),
    dependencies.RegistryOutage(),
    dependencies.KilledBeforeTransaction(),
    *map(rebalances.EmptyRebalanceAmidRecords, (At.FETCH, At.PRODUCE)),
    rebalances.EmptyRebalanceAtCommit(),
    shares.ExpiredLock(),
    shares.LostShareAcknowledgement(),
)
"""All variants of all kinds."""

KIND_NAMES = tuple(dict.fromkeys(kind.name for kind in KINDS))

_SPECIAL_CASES = {
    restarts.KilledApplication.name: inputs.IdleRestart.name,
    restarts.StoppedApplication.name: inputs.ReturningPartition.name,
    rebalances.SecondMemberJoins.name: rebalances.EmptyRebalance.name,
    fetch.SmallBatches.name: fetch.SplitRedelivery.name,
    inputs.LateInput.name: inputs.LateBacklog.name,
}
"""Excluding a kind also excludes another that does the same to the application."""


def excluded_kinds(
    exclude: Iterable[str] = (), only: Iterable[str] = (), *, has_bad_records: bool = False
) -> frozenset[str]:
    """Return the names of the kinds that two options rule out. Hyphens may replace spaces.

    Bad records are ruled out too, unless they are in `only` or `has_bad_records` is set.

    Raises:
        InvalidRequest: A name is unknown, or no kind is left.
    """
    defaults = set(KIND_NAMES).difference(() if has_bad_records else inputs.BAD_RECORD_KINDS)
    allowed = set(map(_kind_name, only)) or defaults
    for name in map(_kind_name, exclude):
        allowed -= {name, _SPECIAL_CASES.get(name, name)}
    if not allowed:
        raise InvalidRequest("all kinds of trouble are excluded: leave at least one")
    return frozenset(KIND_NAMES) - allowed


def _kind_name(text: str) -> str:
    name = text.strip().lower().replace("-", " ").replace("_", " ")
    if name in KIND_NAMES:
        return name
    similar = get_close_matches(name, KIND_NAMES, 1)
    hint = f"did you mean {similar[0]!r}?" if similar else f"choose from {', '.join(KIND_NAMES)}"
    raise InvalidRequest(f"unknown kind of trouble {text!r}: {hint}")


__all__ = ["INPUT_KINDS", "KINDS", "KIND_NAMES", "Kind", "excluded_kinds"]
