"""Copies a Kafka cluster in rounds, each up to a snapshot of its offsets.

No broker starts on the destination before the last round. That round opens the destination anew, as
a broker will, and compares it with the source. It reads one batch of each partition, so its time
does not depend on the size of the history.

docs/decisions/0101-copying-from-kafka.md gives the reasons.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from random import Random
from typing import NamedTuple, Protocol

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client.errors import BrokerRefused
from tidings.deployment.stored_retention import (
    RETENTION_CELL,
    StoredRetention,
    encode_retention,
)
from tidings.engine.log import Log
from tidings.errors import Conflict, Indeterminate, InvalidRequest, Unavailable
from tidings.maintenance.copy.claim import (
    DestinationClaim,
    Mark,
    check_empty,
    decode_mark,
    random_id,
)
from tidings.maintenance.copy.destination_log import running_log
from tidings.maintenance.copy.stores import Destination, check_ranged_reads, set_cell, with_retries
from tidings.maintenance.kafka_copy import metadata
from tidings.maintenance.kafka_copy.account import Account
from tidings.maintenance.kafka_copy.accountant import Accountant
from tidings.maintenance.kafka_copy.configs import retention_defaults
from tidings.maintenance.kafka_copy.records import RecordCopier
from tidings.maintenance.kafka_copy.snapshot import LISTED_NAMES_MAX, Snapshot, describe, listed
from tidings.maintenance.kafka_copy.source import KafkaSource
from tidings.maintenance.kafka_copy.tombstones import check_tombstones
from tidings.ports import AccessDenied, Clock
from tidings.protocol.batches.fetched import OldFormat
from tidings.stores.transfer import CELL
from tidings.types import TopicPartition

PAUSE_S = 0.4
"""The pause between two rounds, and before a failed step is repeated."""

QUIET_S = 2.0
"""How long nothing may change at the source before a move ends."""

MEMBERS_WAIT_S_MAX = 60.0
"""How long a confirmed move waits for the members of groups to leave.

By default, Kafka lists a killed consumer for another 45 s.
"""

SHORT_ROUND_S = 1.0
"""The copy has caught up once a round is this short, or no shorter than the one before."""

FAILURE_S_MAX = 120.0
"""How long a step is repeated without any progress."""

REPORT_INTERVAL_S = 10.0
"""How often the reason for a wait is reported."""

SNAPSHOT_ROUNDS_MAX = 10
"""How many snapshots are tried to find one that is read before compaction reaches it."""


class Progress(NamedTuple):
    """What the destination holds, including the work of interrupted runs."""

    topic_count: int = 0
    group_count: int = 0
    size_bytes: int = 0
    copied_offsets: int = 0
    total_offsets: int = 0


class Operator(Protocol):
    """Decides when a move ends. No method is called before the copy has caught up."""

    @property
    def needs_account(self) -> bool:
        """Whether `ask` is due."""

    def ask(self, account: Account) -> None:
        """Show an account and ask for confirmation, without waiting for the answer."""

    def has_confirmed(self) -> bool:
        """Return whether the clients are stopped."""

    def accepts(self, account: Account) -> bool:
        """Return whether the move may end with this account. If not, `ask` is called with it."""


class _Round(NamedTuple):
    snapshot: Snapshot
    started_s: float
    read_s: float
    """The loop time at which the snapshot was complete."""
    compacted: list[str]
    """The topics in which the round may have come after compaction."""


_CopyRound = Callable[[], Awaitable[_Round]]


class KafkaCopier:
    """Runs one copy from Kafka, either from scratch or by resuming an interrupted one."""

    _accountant: Accountant
    """Set by `_begin`."""

    def __init__(
        self,
        source: KafkaSource,
        destination: Destination,
        clock: Clock,
        rng: Random,
        report: Callable[[str], None],
    ) -> None:
        """`report` receives messages for the user. `rng` must differ between processes."""
        self._source = source
        self._destination = destination
        self._clock = clock
        self._rng = rng
        self._report = report
        self._claim = DestinationClaim(destination.order, destination.place)
        self._now_s = asyncio.get_running_loop().time
        self._report_at_s = -math.inf
        # Set while the operator has confirmed.
        self._members_deadline_s: float | None = None
        self._latest: tuple[Log, Snapshot] | None = None

    @property
    def progress(self) -> Progress:
        """The progress towards the latest snapshot."""
        if self._latest is None:
            return Progress()
        log, snapshot = self._latest
        partitions = snapshot.partitions.items()
        return Progress(
            len(snapshot.topics),
            len(snapshot.groups) + len(snapshot.share_groups),
            sum(partition.size_bytes for partition in log.state.partitions.values()),
            sum(max(log.state.end_offset(name) - source.start, 0) for name, source in partitions),
            sum(source.stable - source.start for _, source in partitions),
        )

    async def run(self, operator: Operator | None, *, is_strict: bool) -> Account:
        """Copy the source, compare the result, and release the destination to brokers.

        Without an `operator`, the copy ends at a snapshot. If a move `is_strict` and incomplete, it
        does not release the destination, because brokers may be waiting there. It can be resumed.

        Raises:
            InvalidRequest: The destination holds other data.
            Diverged: A topic was truncated, recreated or compacted too far meanwhile.
            BrokerRefused, Unavailable, Corrupt: Either side failed. The copy can be resumed.
            Fenced: Another process has taken over this copy.
        """
        await self._begin(is_move=operator is not None)
        await self._with_retries(self._prepare)
        while True:
            async with running_log(self._destination, self._clock, self._rng) as log:
                groups = self._source.groups
                groups.seen = metadata.stored_groups(log) | groups.seen
                records = self._record_copier(log)
                # An interrupted run may have read past a missing tombstone.
                records.thinned.update(log.state.partitions)
                copy_round = partial(self._with_retries, partial(self._copy_round, log, records))
                if operator is None:
                    snapshot = await self._copy_snapshot(copy_round)
                else:
                    snapshot = await self._follow(log, copy_round, operator)
                await self._with_retries(partial(self._complete, log, records, snapshot))
            async with running_log(self._destination, self._clock, self._rng) as log:
                metadata.compare(log, snapshot)
                review = partial(self._review, log, snapshot, is_final=True)
                current, account = await self._with_retries(review)
            if operator is None:
                break
            if reason := next(self._activity(current, snapshot), None):
                await self._report_activity(reason, current, snapshot)
            elif operator.accepts(account):
                break
            else:
                operator.ask(msgspec.structs.replace(account, is_final=False))
        if operator is not None and is_strict and not account.is_complete:
            return account
        await with_retries(self._claim.check)
        await self._destination.release()
        await self._claim.release()
        return msgspec.structs.replace(account, is_released=True)

    async def _begin(self, *, is_move: bool) -> None:
        """Claim the destination, which must be empty or hold a copy of the same cluster."""
        source, destination = self._source, self._destination
        cluster_id = await source.identify()
        cell = await with_retries(destination.order.read_cell, CELL)
        mark = decode_mark(cell)
        if mark is None or mark.is_source:
            await check_empty(destination)
            mark = Mark(
                random_id(self._rng),
                source.place,
                msgspec.msgpack.encode(destination.identity),
                is_source=False,
                kafka_cluster_id=cluster_id,
                caught_up_ms=self._clock.now_ms(),
            )
        elif mark.kafka_cluster_id != cluster_id:
            raise InvalidRequest(
                f"{destination.place} holds an interrupted copy of another cluster, which was at "
                f"{mark.place}: finish that copy, or choose an empty destination"
            )
        await self._claim.take(cell, msgspec.structs.replace(mark, run=random_id(self._rng)))
        await check_ranged_reads(destination.blobs)
        self._accountant = Accountant(source, self._clock, cluster_id, is_move=is_move)
        self._report(f"Copying {source.place} to {destination.place}.")

    async def _prepare(self) -> None:
        """Store the source's retention defaults."""
        await self._accountant.read_settings()
        retention = StoredRetention(
            retention_defaults(self._accountant.broker_configs), is_backup=False
        )
        await set_cell(self._destination.order, RETENTION_CELL, encode_retention(retention))

    def _record_copier(self, log: Log) -> RecordCopier:
        return RecordCopier(self._source, log, self._accountant, self._claim.check)

    # Rounds -------------------------------------------------------------------------------------

    async def _copy_round(self, log: Log, records: RecordCopier) -> _Round:
        source, started_ms, started_s = self._source, self._clock.now_ms(), self._now_s()
        snapshot = await source.snapshot()
        self._latest, read_s = (log, snapshot), self._now_s()
        await self._claim.check()
        await metadata.create_topics(log, snapshot, source.selection)
        groups = source.groups
        relevant = [*groups.running, *snapshot.groups, *snapshot.share_groups]
        await metadata.remember_groups(log, {g: groups.seen[g] for g in relevant}, started_ms)
        await records.copy(snapshot)
        behind_ms = self._clock.now_ms() - self._claim.mark.caught_up_ms
        compacted = []
        for name in sorted(records.thinned & snapshot.partitions.keys()):
            lifetime_ms = _tombstone_lifetime_ms(log, snapshot, name)
            if lifetime_ms < math.inf:
                compacted.append(name.topic)
            if behind_ms >= lifetime_ms:
                await check_tombstones(source, log, name, snapshot.partitions[name].leader)
        await self._claim.update(caught_up_ms=started_ms)
        await metadata.update_configs(log, snapshot)
        await self._accountant.inspect(log)
        records.thinned.clear()
        return _Round(snapshot, started_s, read_s, compacted)

    async def _copy_snapshot(self, copy_round: _CopyRound) -> Snapshot:
        """Copy up to a snapshot that has a record for each of its keys."""
        latest = await copy_round()
        for _ in range(SNAPSHOT_ROUNDS_MAX):
            if not latest.compacted:
                return latest.snapshot
            # Compaction may have dropped a record for a newer one beyond the snapshot.
            latest = await copy_round()
        raise Unavailable(
            f"the source compacts {listed(set(latest.compacted))} faster than a snapshot can be "
            "copied. Raise min.compaction.lag.ms, and run the same command again"
        )

    async def _follow(self, log: Log, copy_round: _CopyRound, operator: Operator) -> Snapshot:
        """Copy until the operator has confirmed, and the source has stood still."""
        previous = await copy_round()
        previous_s, changed_s, has_caught_up = math.inf, previous.read_s, False
        while True:
            latest = await copy_round()
            duration_s = self._now_s() - latest.started_s
            has_caught_up |= not SHORT_ROUND_S < duration_s < previous_s
            if has_caught_up and operator.needs_account:
                operator.ask(
                    await self._with_retries(
                        partial(self._rehearse, log, latest.snapshot, duration_s)
                    )
                )
            may_end = has_caught_up and operator.has_confirmed()
            if not may_end:
                self._members_deadline_s = None
            elif self._members_deadline_s is None:
                self._members_deadline_s = self._now_s() + MEMBERS_WAIT_S_MAX
            if reason := next(self._activity(latest.snapshot, previous.snapshot), None):
                changed_s = latest.read_s
                if may_end:
                    await self._report_activity(reason, latest.snapshot, previous.snapshot)
            elif may_end and latest.started_s - changed_s >= QUIET_S:
                return latest.snapshot
            previous, previous_s = latest, duration_s
            await asyncio.sleep(max(PAUSE_S - duration_s, 0))

    def _activity(self, snapshot: Snapshot, earlier: Snapshot) -> Iterator[str]:
        """Describe each reason for a move to wait. Members that stay make it incomplete instead."""
        yield from snapshot.activity_since(earlier)
        left_s = (self._members_deadline_s or 0) - self._now_s()
        if snapshot.active_groups and left_s > 0:
            yield (
                f"the source still lists members of {listed(snapshot.active_groups)}. Stop them "
                f"within {math.ceil(left_s)} s"
            )

    async def _rehearse(self, log: Log, snapshot: Snapshot, round_s: float) -> Account:
        """Return the account so far. To estimate the pause, this runs the steps that end a move."""
        started_s = self._now_s()
        await metadata.replace_groups_and_documents(log, snapshot, self._clock.now_ms())
        _, account = await self._review(log, snapshot, is_final=False)
        # The round in progress, the one that finds the last records, and the one after the quiet.
        pause_s = 3 * max(round_s, PAUSE_S) + QUIET_S + self._now_s() - started_s
        return msgspec.structs.replace(account, estimated_pause_s=math.ceil(pause_s))

    async def _complete(self, log: Log, records: RecordCopier, snapshot: Snapshot) -> None:
        await records.extend({name: source.stable for name, source in snapshot.partitions.items()})
        await metadata.replace_groups_and_documents(log, snapshot, self._clock.now_ms())

    async def _review(
        self, log: Log, snapshot: Snapshot, *, is_final: bool
    ) -> tuple[Snapshot, Account]:
        """Compare the log with the source's records; return the source's state and the account."""
        current = await self._source.snapshot()
        metadata.check_topics(log, current, self._source.selection)
        await self._record_copier(log).compare_tails(current)
        partitions = {
            name: partition._replace(leader=current.partitions[name].leader)
            for name, partition in snapshot.partitions.items()
        }
        active = [*{*snapshot.active_groups, *current.active_groups}]
        copied = snapshot._replace(partitions=partitions, active_groups=active)
        return current, await self._accountant.account(log, copied, is_final=is_final)

    # Waiting ------------------------------------------------------------------------------------

    async def _with_retries[T](self, step: Callable[[], Awaitable[T]]) -> T:
        """Repeat a step, on new connections, while leaders move or either side is unavailable."""
        deadline_s, size_bytes = math.inf, -1
        while True:
            try:
                if deadline_s < math.inf:
                    await self._source.cluster.reconnect()
                return await step()
            except AccessDenied, OldFormat:
                raise
            except (BrokerRefused, Unavailable, Indeterminate, Conflict) as error:
                if isinstance(error, BrokerRefused) and not self._is_temporary(error.code):
                    raise
                if size_bytes != self.progress.size_bytes:
                    deadline_s, size_bytes = self._now_s() + FAILURE_S_MAX, self.progress.size_bytes
                elif self._now_s() > deadline_s:
                    raise Unavailable(f"{error}. Run the same command again to resume") from error
                else:
                    self._report_wait(str(error))
            await asyncio.sleep(PAUSE_S)

    def _is_temporary(self, code: ErrorCode) -> bool:
        login = self._source.cluster.security.login
        # The token in the file may be renewed a little after it has expired.
        is_renewed = login is not None and login.token_file is not None
        return code.retriable or (is_renewed and code is ErrorCode.sasl_authentication_failed)

    async def _report_activity(self, reason: str, snapshot: Snapshot, earlier: Snapshot) -> None:
        """Say why the move does not end, and which transactions hold it up."""
        if self._now_s() < self._report_at_s:
            return
        self._report_wait(reason)
        stuck = {
            name: partition
            for name, partition in snapshot.partitions.items()
            if name in earlier.partitions and partition.stable == earlier.partitions[name].stable
        }
        # If this fails, so does the next round, which is repeated.
        with suppress(BrokerRefused, Unavailable):
            remainders = await self._accountant.remainders(snapshot._replace(partitions=stuck))
            for name, remainder in islice(remainders.items(), LISTED_NAMES_MAX):
                if remainder.transaction:
                    self._report(f"  In {describe(name)}: {remainder.transaction.describe()}")

    def _report_wait(self, reason: str) -> None:
        if self._now_s() >= self._report_at_s:
            self._report_at_s = self._now_s() + REPORT_INTERVAL_S
            self._report(f"Waiting: {reason}.")


def _tombstone_lifetime_ms(log: Log, snapshot: Snapshot, name: TopicPartition) -> float:
    """Return the shorter `delete.retention.ms` of the last round and this one, if compacted."""
    before = log.state.topics[name.topic]
    now = msgspec.structs.replace(before, configs=snapshot.topics[name.topic].configs)
    configs = map(log.config_of, (before, now))
    return min(config.delete_retention_ms if config.compacts else math.inf for config in configs)
