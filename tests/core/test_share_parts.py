"""The documents of a share partition always add up to its state, and a save writes few of them."""

from random import Random

import pytest

from tests.support.sweeps import sample
from tidings.core import share_parts
from tidings.core.share_partition import RUNS_PER_STEP, SharePartition
from tidings.core.share_parts import changes_of
from tidings.core.share_runs import FINISHED, STORED_STATES
from tidings.core.sharing import (
    Acknowledgement,
    AcknowledgeType,
    RecordState,
    SharePartitionDocument,
    SharingRules,
    encode_share_partition,
)

RULES = SharingRules(
    lock_ms=500, deliveries_max=4, records_max=20, backoff_ms=200, has_dead_letters=True
)
END = 10**6


class Store:
    """A partition with its stored documents."""

    def __init__(self) -> None:
        self.partition = SharePartition(0)
        self.partition.waiting_max = END
        self.head = SharePartitionDocument(0)
        self.parts: dict[int, SharePartitionDocument] = {}

    @property
    def cuts(self) -> list[int]:
        return self.head.parts.cuts if self.head.parts else []

    def save(self) -> int:
        """Return the number of bytes that were written."""
        self.head, parts = changes_of(self.partition, self.cuts, may_cut=True)
        self.partition.runs.changed.clear()
        for cut, part in parts.items():
            if part is None:
                del self.parts[cut]
            else:
                self.parts[cut] = part
        written = (self.head, *filter(None, parts.values()))
        return sum(len(encode_share_partition(document)) for document in written)

    def load(self) -> SharePartition:
        partition = SharePartition(self.head.start_offset)
        documents = [*(self.parts[cut] for cut in self.cuts[:-1]), self.head]
        list(partition.restore(documents, 0, RULES))
        return partition

    def take(self, member: str, count: int, now_ms: int) -> None:
        if (offset := self.partition.first_available(RULES)) is not None:
            self.partition.acquire(
                member, [(0, END)], count, now_ms, RULES, looked_from=offset, is_strict=True
            )

    def finish(self, member: str, verdict: AcknowledgeType, now_ms: int) -> None:
        for run in list(self.partition.locks_of(member))[:1]:
            acknowledgement = Acknowledgement(run.first, run.first, [verdict])
            self.partition.acknowledge(member, [acknowledgement], now_ms, RULES)


def unfinished(partition: SharePartition) -> dict[int, tuple[int, object]]:
    """Return the delivery count and the cause of failure of each unfinished record."""
    return {
        offset: (run.count, run.cause)
        for run in partition.runs.overlapping(0, END)
        if STORED_STATES[run.state] is RecordState.AVAILABLE
        for offset in range(run.first, run.last + 1)
    }


def check_indexes(partition: SharePartition) -> None:
    runs = partition.runs
    every = runs.overlapping(0, END)
    assert [run.first for run in every] == [runs.start_offset, *(r.last + 1 for r in every)][:-1]
    assert not every or (every[0].state not in FINISHED and every[-1].last + 1 == runs.end_offset)
    for state, firsts in runs.firsts.items():
        own = [run for run in every if run.state is state]
        assert firsts == [run.first for run in own]
        assert runs.sizes[state] == sum(run.last - run.first + 1 for run in own)
    for state, ends in (
        (RecordState.ACQUIRED, runs.lock_ends),
        (RecordState.DELAYED, runs.delay_ends),
    ):
        assert ends == sorted((run.until_ms, run.first) for run in every if run.state is state)
    assert sorted(run.first for run in partition.locks()) == runs.firsts[RecordState.ACQUIRED]


@pytest.mark.parametrize("seed", range(sample(3, sweep=400)))
def test_stored_documents_restore_the_partition_after_every_save(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(share_parts, "HEAD_RUNS_MAX", 4)
    monkeypatch.setattr(share_parts, "PART_RUNS_MAX", 8)
    rng, store, now_ms, parts_max = Random(seed), Store(), 1, 0
    partition, save_share = store.partition, rng.choice((0.02, 0.1, 0.3))
    for step in range(1500):
        member = rng.choice("abc")
        # First the waiting records pile up, and then they are retried.
        now_ms += rng.choice((0, 0, 10, 60)) if step > 700 else 0
        partition.expire(now_ms, RULES)
        store.take(member, rng.randint(1, 3), now_ms)
        for verdict in rng.choices(list(AcknowledgeType), (1, 10, 10, 1, 1), k=2):
            store.finish(member, verdict, now_ms)
        match rng.randrange(100):
            case 0:
                partition.drop_below(partition.start_offset + rng.randrange(30))
            case 1:
                partition.release(member, now_ms, RULES, is_lost=True)
            case number if number < 20:
                partition.begin_letters([failure.offset for failure in partition.failures()][:5])
                partition.end_letters(RULES, are_stored=number > 5)
        if rng.random() < save_share:
            store.save()
            check_indexes(partition)
            assert sorted(store.parts) == store.cuts[:-1]
            loaded = store.load()
            assert loaded.runs.end_offset == partition.runs.end_offset
            assert unfinished(loaded) == unfinished(partition)
            assert store.head.lag(0, END) == partition.lag(END)
            assert store.head.tally(RULES).failed == partition.tally.failed
            assert all(len(part.runs) <= 8 for part in store.parts.values())
            parts_max = max(parts_max, len(store.parts))
    assert parts_max > 5
    while partition.drop_below(END) or partition.locks() or partition.has_failures:
        partition.expire(END, RULES)
        partition.archive([failure.offset for failure in partition.failures()], RULES)
    store.save()
    assert (store.head, store.parts) == (SharePartitionDocument(END), {})


def test_save_of_a_healthy_job_stays_small_beside_many_that_wait() -> None:
    store = Store()
    for _ in range(3000):
        for verdict in (AcknowledgeType.RELEASE, AcknowledgeType.ACCEPT):
            store.take("m", 1, 1)
            store.finish("m", verdict, 1)
    assert store.save() > 20_000
    store.take("m", 1, 1)
    store.finish("m", AcknowledgeType.ACCEPT, 1)
    assert store.save() < 500


def test_level_10_gets_one_document_of_any_size() -> None:
    store = Store()
    for verdict in (AcknowledgeType.RELEASE, AcknowledgeType.ACCEPT) * 500:
        store.take("m", 1, 1)
        store.finish("m", verdict, 1)
    head, parts = changes_of(store.partition, (), may_cut=False)
    assert (len(head.runs), head.parts, parts) == (1000, None, {})


def test_one_delivery_retries_a_bounded_number_of_many_scattered_records() -> None:
    store = Store()
    for verdict in (AcknowledgeType.RELEASE, AcknowledgeType.ACCEPT) * 500:
        store.take("m", 1, 1)
        store.finish("m", verdict, 1)
    while store.partition.expire(END, RULES):
        pass
    rules = RULES._replace(records_max=500)
    acquired = store.partition.acquire("m", [(0, END)], 500, END, rules, looked_from=0)
    assert len(acquired) == RUNS_PER_STEP
