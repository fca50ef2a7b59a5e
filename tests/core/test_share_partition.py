"""Share partitions (KIP-932), checked against a model that tracks each record."""

from dataclasses import dataclass

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from tests.support.sweeps import sample
from tidings.core.share_partition import DEPARTURE_DELAY_MS_MAX, SharePartition
from tidings.core.share_parts import changes_of
from tidings.core.sharing import (
    Acknowledgement,
    AcknowledgeType,
    Acquired,
    Cause,
    Incident,
    RecordState,
    SharePartitionDocument,
    SharingRules,
    Tally,
    decode_share_partition,
    encode_share_partition,
)
from tidings.errors import Corrupt

RULES = SharingRules(lock_ms=1_000, deliveries_max=4, records_max=30)
BATCH_SIZES = (1, 5, 3, 8, 1, 2, 13)
"""Record counts of the log's batches, repeated cyclically."""


def batches_from(offset: int, end: int) -> list[tuple[int, int]]:
    """Return (first, last) offsets of the complete batches between `offset` and `end`."""
    batches, first, number = [], 0, 0
    while first < end:
        last = first + BATCH_SIZES[number % len(BATCH_SIZES)] - 1
        if last >= offset and last < end:
            batches.append((first, last))
        first, number = last + 1, number + 1
    return batches


def document_of(partition: SharePartition) -> SharePartitionDocument:
    return changes_of(partition, (), may_cut=False).head


def restored(document: SharePartitionDocument, rules: SharingRules = RULES) -> SharePartition:
    partition = SharePartition(document.start_offset)
    list(partition.restore([document], 0, rules))
    partition.expire(0, rules)
    return partition


@dataclass
class ModelRecord:
    """The model's state of one record."""

    state: RecordState = RecordState.AVAILABLE
    count: int = 0
    owner: str = ""
    until_ms: int = 0


class SharingMachine(RuleBasedStateMachine):
    """Members acquire and acknowledge records, locks expire, and the state is reloaded."""

    def __init__(self) -> None:
        super().__init__()
        self.partition = SharePartition(0)
        self.records: dict[int, ModelRecord] = {}
        self.now_ms = 0
        self.end = 40
        self.reads: dict[str, tuple[int, list[tuple[int, int]]]] = {}

    def read(self, member: str) -> None:
        """Start a fetch. Other steps may run before the member receives the batches."""
        offset = self.partition.first_available(RULES)
        if offset is not None:
            self.reads[member] = offset, batches_from(offset, self.end)

    @rule(member=st.sampled_from("abc"), count=st.integers(1, 12), is_strict=st.booleans())
    def acquire(self, member: str, count: int, is_strict: bool) -> None:
        if member not in self.reads:
            self.read(member)
        if member not in self.reads:
            return
        offset, batches = self.reads.pop(member)
        looked_to = batches[-1][1] if batches else -1
        acquired = self.partition.acquire(
            member,
            batches,
            count,
            self.now_ms,
            RULES,
            looked_from=offset,
            looked_to=looked_to,
            is_strict=is_strict,
        )
        total = 0
        for first, last, delivery_count in acquired:
            total += last - first + 1
            for number in range(first, last + 1):
                record = self.records.setdefault(number, ModelRecord())
                assert record.state is RecordState.AVAILABLE, f"M10, M11: {number} is {record}"
                assert delivery_count == record.count + 1 <= RULES.deliveries_max, f"M12: {number}"
                self.records[number] = ModelRecord(
                    RecordState.ACQUIRED, delivery_count, member, self.now_ms + RULES.lock_ms
                )
        assert not is_strict or total <= count
        final_deliveries = [
            span for span in acquired if span.delivery_count == RULES.deliveries_max
        ]
        assert not final_deliveries or (len(acquired) == total == 1)
        is_available = any(
            record.state is RecordState.AVAILABLE and offset <= number <= looked_to
            for number, record in self.records.items()
        )
        assert acquired or not is_available, "available records were not acquired"
        self.read(member)

    @rule(
        member=st.sampled_from("abc"),
        verdict=st.sampled_from(AcknowledgeType),
        size=st.integers(1, 9),
    )
    def acknowledge(self, member: str, verdict: AcknowledgeType, size: int) -> None:
        owned = [number for number, record in self.records.items() if record.owner == member]
        if owned:
            self.check_acknowledgement(
                member, Acknowledgement(owned[0], owned[0] + size - 1, [verdict])
            )

    @rule(
        member=st.sampled_from("abc"),
        verdicts=st.lists(st.sampled_from(AcknowledgeType), min_size=1),
    )
    def acknowledge_one_by_one(self, member: str, verdicts: list[AcknowledgeType]) -> None:
        owned = [number for number, record in self.records.items() if record.owner == member]
        if owned:
            self.check_acknowledgement(
                member, Acknowledgement(owned[-1], owned[-1] + len(verdicts) - 1, verdicts)
            )

    def check_acknowledgement(self, member: str, acknowledgement: Acknowledgement) -> None:
        numbers = range(acknowledgement.first, acknowledgement.last + 1)
        locked = [
            number < self.partition.start_offset
            or (
                (record := self.records.get(number, ModelRecord())).owner == member
                and record.until_ms > self.now_ms
            )
            for number in numbers
        ]
        assert self.partition.acknowledge(member, [acknowledgement], self.now_ms, RULES) == all(
            locked
        )
        if not all(locked):
            return
        verdicts = (
            acknowledgement.verdicts
            if len(acknowledgement.verdicts) > 1
            else list(acknowledgement.verdicts) * len(numbers)
        )
        for number, verdict in zip(numbers, verdicts, strict=True):
            record = self.records[number]
            if record.owner != member:
                continue
            if verdict is AcknowledgeType.RENEW:
                record.until_ms = self.now_ms + RULES.lock_ms
            elif verdict is AcknowledgeType.RELEASE:
                self.free(record)
            else:
                is_accepted = verdict is AcknowledgeType.ACCEPT
                state = RecordState.ACKNOWLEDGED if is_accepted else RecordState.ARCHIVED
                self.records[number] = ModelRecord(state, record.count)

    @staticmethod
    def free(record: ModelRecord) -> None:
        is_exhausted = record.count >= RULES.deliveries_max
        record.state = RecordState.ARCHIVED if is_exhausted else RecordState.AVAILABLE
        record.owner, record.until_ms = "", 0

    @rule(duration_ms=st.sampled_from([1, 400, 1_000]))
    def wait(self, duration_ms: int) -> None:
        self.now_ms += duration_ms
        expired = [
            span for span in self.records.values() if span.owner and span.until_ms <= self.now_ms
        ]
        assert self.partition.expire(self.now_ms, RULES) == bool(expired)
        for record in expired:
            self.free(record)

    @rule(member=st.sampled_from("abc"))
    def release(self, member: str) -> None:
        self.partition.release(member, 0, RULES, is_lost=True)
        for record in self.records.values():
            if record.owner == member:
                self.free(record)

    @rule()
    def reload(self) -> None:
        """Reload the stored state, which releases all locks."""
        self.reads.clear()
        stored = encode_share_partition(document_of(self.partition))
        self.partition = restored(decode_share_partition(stored))
        for record in self.records.values():
            if record.owner:
                record.state, record.owner, record.until_ms = RecordState.AVAILABLE, "", 0
        # A record that reached the delivery limit while it was locked is archived.
        for record in self.records.values():
            if record.state is RecordState.AVAILABLE and record.count >= RULES.deliveries_max:
                record.state = RecordState.ARCHIVED

    @precondition(lambda self: self.end < 200)
    @rule(count=st.integers(1, 20))
    def append(self, count: int) -> None:
        self.end += count

    @rule(count=st.integers(1, 5))
    def delete_records(self, count: int) -> None:
        offset = self.partition.start_offset + count
        if offset <= self.end:
            self.partition.drop_below(offset)
            for number in range(offset):
                if not self.records.get(number, ModelRecord()).owner:
                    self.records[number] = ModelRecord(RecordState.ARCHIVED)

    @invariant()
    def start_offset_is_the_first_unfinished_record(self) -> None:
        start = self.partition.start_offset
        done = (RecordState.ACKNOWLEDGED, RecordState.ARCHIVED)
        assert all(self.records[number].state in done for number in range(start))
        assert self.records.get(start, ModelRecord()).state not in done


TestSharingMachine = SharingMachine.TestCase
TestSharingMachine.settings = settings(max_examples=sample(35, sweep=150), stateful_step_count=40)


def test_poison_record_is_archived_without_its_neighbors() -> None:
    partition = SharePartition(0)
    poison_offset, now_ms, deliveries = 5, 0, 0
    for _ in range(60):
        acquired = partition.acquire("m", [(0, 9)], 100, now_ms, RULES, looked_from=0)
        for first, last, _count in acquired:
            if first <= poison_offset <= last:
                # The member crashes without acknowledging.
                deliveries += 1
                now_ms += RULES.lock_ms
                partition.expire(now_ms, RULES)
            else:
                acknowledgement = Acknowledgement(first, last, [AcknowledgeType.ACCEPT])
                assert partition.acknowledge("m", [acknowledgement], now_ms, RULES)
    assert (partition.start_offset, deliveries) == (10, RULES.deliveries_max)


def test_record_released_during_a_fetch_stays_available() -> None:
    partition = SharePartition(0)
    partition.acquire("m", [(0, 1)], 1, 0, RULES, looked_from=0)
    assert partition.first_available(RULES) == 2
    partition.release("m", 0, RULES, is_lost=True)
    assert partition.acquire("n", [(2, 3)], 9, 0, RULES, looked_from=2) == [Acquired(2, 3, 1)]
    assert partition.first_available(RULES) == 0


def test_redelivery_throttling_matches_kafka() -> None:
    """The numbers are from Kafka's integration test: 100 records, always released."""
    rules = RULES._replace(deliveries_max=5, records_max=200)
    partition = SharePartition(0)
    sizes = []
    while acquired := partition.acquire("m", [(0, 99)], 100, 0, rules, looked_from=0):
        sizes.append(sum(span.last - span.first + 1 for span in acquired))
        partition.release("m", 0, rules, is_lost=True)
    assert sizes == [100] * 3 + [50, *[1] * 50] * 2


def test_deleted_records_are_skipped() -> None:
    partition = SharePartition(0)
    acquired = partition.acquire("m", [(3, 4), (9, 9)], 100, 0, RULES, looked_from=0)
    assert acquired == [Acquired(3, 4, 1), Acquired(9, 9, 1)]
    assert partition.start_offset == 3
    assert partition.acknowledge("m", [Acknowledgement(3, 4, [AcknowledgeType.ACCEPT])], 0, RULES)
    assert partition.start_offset == 9


def test_encoded_share_partition_is_compact_and_detects_truncation() -> None:
    partition = SharePartition(0)
    partition.acquire("m", [(0, 19)], 100, 0, RULES, looked_from=0)
    partition.acknowledge("m", [Acknowledgement(0, 9, [AcknowledgeType.ACCEPT])], 0, RULES)
    stored = encode_share_partition(document_of(partition))
    assert len(stored) <= 10
    with pytest.raises(Corrupt, match="damaged"):
        decode_share_partition(stored[:-1])


def new_partition(*runs: tuple[int, RecordState, int]) -> SharePartition:
    """Return a partition at offset 0. Each run is a record count, state and delivery count."""
    return restored(SharePartitionDocument(0, list(runs)))


def test_in_flight_records_are_limited() -> None:
    partition = SharePartition(100)
    batches = [(100, 139), (140, 149)]
    assert partition.acquire("m", batches, 99, 0, RULES, looked_from=100) == [(100, 129, 1)]
    assert partition.first_available(RULES) is None
    assert partition.acknowledge(
        "m", [Acknowledgement(100, 100, [AcknowledgeType.ACCEPT])], 0, RULES
    )
    assert partition.first_available(RULES) == 130


def test_records_beyond_the_in_flight_limit_are_not_archived() -> None:
    partition = new_partition()
    partition.acquire("m", [(0, 30)], 99, 0, RULES, looked_from=0, looked_to=30)
    assert partition.runs.end_offset == RULES.records_max


@pytest.mark.parametrize(("is_strict", "last"), [(True, 14), (False, 16)])
def test_only_strict_acquisition_splits_a_batch(is_strict: bool, last: int) -> None:
    partition = SharePartition(10)
    batches = [(10, 12), (13, 16), (17, 19)]
    acquired = partition.acquire(
        "m", batches, 5, 0, RULES, looked_from=10, looked_to=19, is_strict=is_strict
    )
    assert acquired == [(10, 12, 1), (13, last, 1)]
    assert partition.first_available(RULES) == last + 1


def test_released_records_are_archived_if_compaction_removed_them() -> None:
    partition = new_partition((6, RecordState.AVAILABLE, 1))
    acquired = partition.acquire("m", [(0, 0), (3, 3)], 99, 0, RULES, looked_from=0, looked_to=8)
    assert acquired == [(0, 0, 2), (3, 3, 2)]
    assert partition.first_available(RULES) == 9


@pytest.mark.parametrize("batches", [[(0, 2)], [(0, 0), (1, 1), (2, 2)]])
def test_last_delivery_attempt_is_not_combined_with_other_records(
    batches: list[tuple[int, int]],
) -> None:
    last_attempt = (1, RecordState.AVAILABLE, RULES.deliveries_max - 1)
    released = (1, RecordState.AVAILABLE, 1)
    partition = new_partition(released, last_attempt, released)
    for expected in [(0, 0, 2), (1, 1, RULES.deliveries_max), (2, 2, 2)]:
        assert partition.acquire("m", batches, 99, 0, RULES, looked_from=0) == [expected]


def test_m12_reload_archives_records_at_the_delivery_limit() -> None:
    assert new_partition((3, RecordState.AVAILABLE, RULES.deliveries_max)).start_offset == 3


@pytest.mark.parametrize(("first", "last"), [(3, 5), (5, 5), (7, 8)])
def test_acknowledgement_beyond_the_acquired_records_is_rejected(first: int, last: int) -> None:
    partition = new_partition()
    partition.acquire("m", [(0, 4)], 99, 0, RULES, looked_from=0)
    before = document_of(partition)
    assert not partition.acknowledge(
        "m", [Acknowledgement(first, last, [AcknowledgeType.ACCEPT])], 0, RULES
    )
    partition.release("m", 0, RULES, is_lost=True)
    assert document_of(partition) == before


def test_per_offset_acknowledgement_applies_each_verdict() -> None:
    partition = SharePartition(10)
    partition.acquire("m", [(10, 15)], 99, 0, RULES, looked_from=10)
    verdicts = [
        AcknowledgeType.RELEASE,
        *[AcknowledgeType.ACCEPT] * 2,
        *[AcknowledgeType.RELEASE] * 2,
        AcknowledgeType.REJECT,
    ]
    assert partition.acknowledge("m", [Acknowledgement(10, 15, verdicts)], 0, RULES)
    assert document_of(partition).runs == [
        (1, RecordState.AVAILABLE, 1),
        (2, RecordState.ACKNOWLEDGED, 1),
        (2, RecordState.AVAILABLE, 1),
        (1, RecordState.ARCHIVED, 1),
    ]


def test_drop_below_keeps_the_state_of_the_remaining_records() -> None:
    done = (2, RecordState.ACKNOWLEDGED, 1)
    partition = new_partition((5, RecordState.AVAILABLE, 2), done)
    partition.drop_below(3)
    assert document_of(partition) == SharePartitionDocument(
        3, [(2, RecordState.AVAILABLE, 2), done]
    )
    partition.drop_below(5)
    assert document_of(partition) == SharePartitionDocument(7)


def test_gaps_do_not_count_as_records_in_flight() -> None:
    partition = new_partition()
    batches = [(offset, offset) for offset in range(0, 40_000, 1000)]
    acquired = partition.acquire("m", batches, 99, 0, RULES, looked_from=0, looked_to=39_000)
    assert [run.first for run in acquired] == [first for first, _ in batches[: RULES.records_max]]
    assert partition.first_available(RULES) is None
    assert partition.acknowledge("m", [Acknowledgement(0, 0, [AcknowledgeType.ACCEPT])], 0, RULES)
    assert partition.first_available(RULES) == 30_000


QUEUE = RULES._replace(member_locks_max=1, backoff_ms=100, has_dead_letters=True)


def take(partition: SharePartition, member: str, now_ms: int = 0) -> Acquired | None:
    """Acquire the next job of a queue whose log is one large batch."""
    if (offset := partition.first_available(QUEUE)) is None:
        return None
    batches = [(0, 10**6)]
    (job,) = partition.acquire(
        member, batches, 1, now_ms, QUEUE, looked_from=offset, is_strict=True
    )
    return job


def finish(partition: SharePartition, verdict: AcknowledgeType) -> None:
    job = take(partition, "m")
    assert job is not None
    assert partition.acknowledge("m", [Acknowledgement(*job[:2], [verdict])], 0, QUEUE)


def test_any_number_of_jobs_pass_a_running_one() -> None:
    partition = SharePartition(0)
    take(partition, "slow")
    for _ in range(10 * QUEUE.records_max):
        finish(partition, AcknowledgeType.ACCEPT)
    assert (len(partition.runs), partition.lag(1000)) == (2, 1000 - 10 * QUEUE.records_max)


def test_jobs_that_wait_for_a_retry_are_in_flight_only_beyond_their_own_limit() -> None:
    partition = SharePartition(0)
    partition.waiting_max = 100
    for _ in range(100 + QUEUE.records_max):
        finish(partition, AcknowledgeType.RELEASE)
    assert take(partition, "m") is None
    assert partition.tally == Tally(delayed=100 + QUEUE.records_max)
    partition.expire(QUEUE.backoff_ms, QUEUE)
    assert take(partition, "m") == (0, 0, 2)


def test_job_of_a_lost_member_gets_a_shorter_delay_than_that_of_an_expired_lock() -> None:
    partition, rules = SharePartition(0), QUEUE._replace(backoff_ms=10_000)
    take(partition, "lost")
    take(partition, "slow")
    partition.release("lost", 0, rules, is_lost=True)
    assert partition.first_available(rules) == 2
    partition.expire(DEPARTURE_DELAY_MS_MAX, rules)
    assert partition.incidents == [(Incident.ABANDONED, range(1)), (Incident.EXPIRED, range(1, 2))]
    assert partition.next_expiry_ms == rules.lock_ms + rules.backoff_ms
    assert take(partition, "next") == (0, 0, 2)


def test_deletion_spares_running_and_failed_jobs() -> None:
    partition = SharePartition(0)
    take(partition, "slow")
    finish(partition, AcknowledgeType.REJECT)
    finish(partition, AcknowledgeType.RELEASE)
    finish(partition, AcknowledgeType.ACCEPT)
    partition.incidents.clear()
    assert partition.drop_below(6)
    assert partition.incidents == [(Incident.DELETED, range(2, 3)), (Incident.DELETED, range(4, 6))]
    assert list(partition.failures()) == [(1, 1, Cause.REJECTED)]
    assert partition.acknowledge(
        "slow", [Acknowledgement(0, 0, [AcknowledgeType.ACCEPT])], 0, QUEUE
    )
    assert not partition.drop_below(6)


def test_m12_revoked_delivery_does_not_count() -> None:
    partition = new_partition((1, RecordState.AVAILABLE, 1))
    for _ in range(2 * RULES.deliveries_max):
        acquired = partition.acquire("m", [(0, 0)], 1, 0, RULES, looked_from=0)
        assert acquired == [(0, 0, 2)]
        partition.revoke("m", acquired)
