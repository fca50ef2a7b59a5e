"""Tests for the offset counter, the offset index, committed offsets and storage key names."""

import asyncio
from random import Random
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from tests.support.challenge.scripted_services import Loss, ScriptedNetwork, Services, lose_first
from tests.support.virtual_time import on_virtual_time
from tidings.challenge.node import gossip_buffer, layout, offset_index
from tidings.challenge.node.committed_offsets import CommittedOffsets
from tidings.challenge.node.design import Body
from tidings.challenge.node.gossip_buffer import GossipBuffer
from tidings.challenge.node.lru_cache import LruCache
from tidings.challenge.node.offset_counter import OffsetCounter
from tidings.challenge.node.offset_index import HOLE_TIMEOUT_S, OffsetIndex
from tidings.errors import Indeterminate


def call_types(network: ScriptedNetwork) -> list[Any]:
    return [body["type"] for _, body in network.calls]


@on_virtual_time
async def test_counter_with_correct_guess_needs_one_call() -> None:
    network = ScriptedNetwork(Services())
    counter = OffsetCounter(network, Random(0))
    assert await counter.take("k", 3, guess=0) == range(3)
    assert await counter.take("k", 2, guess=3) == range(3, 5)
    assert call_types(network) == ["cas", "cas"]
    assert await counter.read("k") == 5
    assert await counter.read("other") == 0


@pytest.mark.parametrize("guess", [0, 1, 9])
@on_virtual_time
async def test_counter_recovers_from_wrong_guess(guess: int) -> None:
    services = Services()
    services.put("lin-kv", "next_k", 4)
    counter = OffsetCounter(ScriptedNetwork(services), Random(0))
    assert await counter.take("k", 2, guess=guess) == range(4, 6)


@pytest.mark.parametrize("loss", [Loss.REQUEST, Loss.REPLY])
@on_virtual_time
async def test_counter_allocates_unique_offsets_across_nodes(loss: Loss) -> None:
    services = Services()
    allocated: list[int] = []

    async def allocate(number: int) -> None:
        network = ScriptedNetwork(services, f"n{number}")
        network.lose = lose_first("lin-kv", "cas", loss)
        counter = OffsetCounter(network, Random(number))
        for _ in range(3):
            allocated.extend(await counter.take("k", 2, guess=len(allocated)))

    async with asyncio.TaskGroup() as tasks:
        for number in range(4):
            tasks.create_task(allocate(number))
    assert len(allocated) == len(set(allocated)) == 24


@on_virtual_time
async def test_committed_offsets_never_decrease() -> None:
    services = Services()
    first = CommittedOffsets(ScriptedNetwork(services, "n0"), Random(0))
    second = CommittedOffsets(ScriptedNetwork(services, "n1"), Random(1))
    await first.commit({"k": 7, "z": 0})
    await second.commit({"k": 3})
    assert await first.list(["k", "z", "unknown"]) == {"k": 7, "z": 0}
    await second.commit({"k": 9})
    await first.commit({"k": 8})
    assert await second.list(["k"]) == {"k": 9}
    assert services.value("lin-kv", "co_k") == 9


@on_virtual_time
async def test_each_new_committed_offset_costs_one_call() -> None:
    network = ScriptedNetwork(Services())
    committed = CommittedOffsets(network, Random(0))
    for offset in (1, 2, 2, 1, 5):
        await committed.commit({"k": offset})
    assert call_types(network) == ["cas", "cas", "cas"]


@pytest.mark.parametrize("loss", [Loss.REQUEST, Loss.REPLY])
@on_virtual_time
async def test_committed_offset_survives_a_lost_response(loss: Loss) -> None:
    network = ScriptedNetwork(Services())
    network.lose = lose_first("lin-kv", "cas", loss)
    committed = CommittedOffsets(network, Random(0))
    await committed.commit({"k": 4})
    assert await committed.list(["k"]) == {"k": 4}


@on_virtual_time
async def test_partly_failed_commit_is_indeterminate() -> None:
    network = ScriptedNetwork(Services())

    def lose(service: str, body: Body) -> Loss:
        del service
        return Loss.REQUEST if body["key"] == "co_bad" else Loss.NOTHING

    network.lose = lose
    committed = CommittedOffsets(network, Random(0))
    with pytest.raises(Indeterminate):
        await committed.commit({"bad": 4, "good": 5})
    assert await committed.list(["good"]) == {"good": 5}
    with pytest.raises(Indeterminate):
        await committed.list(["good", "bad"])


def test_missing_offset_is_overdue_only_after_the_timeout() -> None:
    index = OffsetIndex()
    index.add(2)
    assert index.overdue([0, 1], now=100) == []
    assert index.overdue([0, 1], now=100 + HOLE_TIMEOUT_S - 0.1) == []
    assert index.overdue([0, 1], now=100 + HOLE_TIMEOUT_S) == [0, 1]


def test_each_missing_offset_has_its_own_timeout() -> None:
    index = OffsetIndex()
    index.learn_end(2)
    assert index.overdue([1], now=100) == []
    index.learn_end(4)
    assert index.overdue([1, 2, 3], now=101.5) == [1]
    assert index.overdue([2, 3], now=101.6) == []
    assert index.overdue([2, 3], now=103.2) == [2, 3]


def test_indexed_offset_is_never_overdue() -> None:
    index = OffsetIndex()
    index.add(0)
    index.add(3)
    assert index.overdue([0, 1], now=100) == []
    assert index.overdue([0, 1, 2], now=200) == [1, 2]
    assert index.overdue([0], now=300) == []


def test_pruned_offsets_cannot_be_added_again() -> None:
    index = OffsetIndex()
    for offset in (5, 1, 3, 3):
        index.add(offset)
    assert len(index) == 3
    index.prune(3)
    index.add(1)
    index.prune(2)
    assert len(index) == 2
    assert index.end_offset == 6


def test_index_without_commits_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(offset_index, "KNOWN_OFFSETS_MAX", 10)
    index = OffsetIndex()
    for offset in range(100):
        index.add(offset)
    assert len(index) == 10
    assert index.pruned_offset == 90


def test_full_gossip_buffer_sends_only_end_offsets(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(gossip_buffer, "BUFFERED_RECORDS_MAX", 1)
    buffer = GossipBuffer()
    buffer.add_record("k", 4, {"msg": 1})
    buffer.add_record("k", 5, {"msg": 2})
    buffer.add_committed("k", 3)
    buffer.add_committed("k", 2)
    assert buffer.take() == {
        "records": {"k": [(4, {"msg": 1})]},
        "ends": {"k": 6},
        "committed": {"k": 3},
    }
    assert buffer.take() == {}
    buffer.add_record("k", 6, {"msg": 3})
    assert buffer.take() == {"records": {"k": [(6, {"msg": 3})]}}


def test_cache_evicts_the_least_recently_used_entry() -> None:
    cache: LruCache[str, int] = LruCache(2)
    cache.put("a", 1)
    cache.put("b", 2)
    assert cache.get("a") == 1
    cache.put("c", 3)
    assert cache.get("b") is None
    assert cache.newest(5) == [("c", 3), ("a", 1)]
    assert len(cache) == 2


tricky_keys = st.text(st.sampled_from("~olnce_01"), max_size=7) | st.text(max_size=4)


@example("ol", "7", 7, 0)
@example("nonce", "3", 3, 0)
@example("nonce_n0", "n0", 0, 0)
@example("ol", "~ol", 0, 0)
@given(tricky_keys, tricky_keys, st.integers(0, 12), st.integers(0, 12))
def test_stored_key_names_are_distinct(
    key: str, other: str, offset: int, other_offset: int
) -> None:
    if (key, offset) != (other, other_offset):
        assert layout.record_name(key, offset) != layout.record_name(other, other_offset)
    if key != other:
        assert layout.log_name(key) != layout.log_name(other)
    # The seq-kv keys of one design never collide.
    assert layout.offset_list_name(other) != layout.record_name(key, offset)
    for name in (layout.record_name(key, offset), layout.log_name(key)):
        assert name != layout.nonce_name(other)
    assert layout.offset_list_name(key) != layout.nonce_name(other)
    assert layout.committed_name(key) != layout.next_offset_name(other)


def test_ordinary_keys_have_the_documented_names() -> None:
    assert layout.committed_name("7") == "co_7"
    assert layout.offset_list_name("7") == "ol_7"
    assert layout.record_name("7", 3) == "7_3"
    assert layout.log_name("7") == "7"
