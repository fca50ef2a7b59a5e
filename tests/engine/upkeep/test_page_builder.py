"""Pages are built in steps, with the same result, and as fast as they are sealed."""

import asyncio
import math
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.support.engine.single_node import A, make_log, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import InBlob
from tidings.core.pages import (
    IN_SEGMENTS,
    IndexEntry,
    InEntry,
    Page,
    PageSection,
    Section,
    decode_page_in_steps,
    encode_page,
    encode_page_in_steps,
)
from tidings.core.segments import SegmentMove, move_to_segment
from tidings.core.steps import ENTRIES_PER_STEP, SECTION_COST, run_steps
from tidings.engine.log import NewBatch
from tidings.engine.settings import Settings
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.types import TopicPartition


def page_with(section_sizes):
    def entry(offset):
        where = InEntry(offset, 0, 0, 3) if offset % 5 else InBlob("data/n0/1/1", offset, 3)
        return IndexEntry(offset, offset, 7, where, 7, 7, 3 * offset + 3)

    sections = [
        PageSection(TopicPartition("a", number), Section(list(map(entry, range(size))), None, None))
        for number, size in enumerate(section_sizes)
    ]
    return Page(0, 99, sections, ["data/n0/1/1"])


@given(st.lists(st.integers(1, 40), max_size=5), st.integers(1, 20))
def test_steps_do_not_change_the_stored_page(section_sizes, count):
    page = page_with(section_sizes)
    move, step_count = SegmentMove(page), 1
    while move.step(count):
        step_count += 1
    fewest = max(1, math.ceil(sum(section_sizes) / count))
    assert fewest <= step_count <= fewest + math.ceil(SECTION_COST * len(section_sizes[1:]) / count)
    stored = move.finish()
    assert stored == move_to_segment(page)

    def steps_then_document():
        yield (yield from encode_page_in_steps(stored, count))

    *steps, document = steps_then_document()
    assert len(steps) >= sum(section_sizes) // (2 * count)
    assert document == encode_page(stored)
    assert run_steps(decode_page_in_steps(document)) == stored
    outline = run_steps(decode_page_in_steps(document, with_sections=False))
    assert outline == replace(stored, sections=[])


def test_many_small_sections_take_more_steps_than_one_large_section():
    def step_counts(page):
        move = SegmentMove(page)
        moves = 1 + sum(iter(lambda: move.step(ENTRIES_PER_STEP), False))
        return moves, len(list(encode_page_in_steps(page)))

    assert step_counts(page_with([ENTRIES_PER_STEP])) == (1, 1)
    assert min(step_counts(page_with([1] * ENTRIES_PER_STEP))) >= SECTION_COST


def test_page_is_decoded_in_steps():
    document = encode_page(page_with([ENTRIES_PER_STEP // 2] * 6))
    assert len(list(decode_page_in_steps(document))) == 3


def new_log():
    stores = MemoryOrderStore(), MemoryBlobStore()
    return make_log(*stores, settings=Settings(linger_s=0), page_format=IN_SEGMENTS)


async def append_pages(log, page_count, batches_at_once):
    """Append without a pause, and return the highest number of unwritten pages."""
    await log.create_topic(A.topic)
    backlog = 0
    while log.state.open_page < page_count:
        await log.append_all([NewBatch(A, b"x", 1)] * batches_at_once)
        backlog = max(backlog, len(log.state.unwritten))
    return backlog


@pytest.mark.parametrize(("batches_at_once", "backlog_max"), [(500, 2), (1000, 4)])
@on_virtual_time
async def test_writer_keeps_up_with_bulk_load(batches_at_once, backlog_max):
    log = new_log()
    async with running(log):
        assert await append_pages(log, 10, batches_at_once) <= backlog_max


@on_virtual_time
async def test_writer_that_keeps_up_takes_one_step_per_iteration(monkeypatch):
    log, loop = new_log(), asyncio.get_running_loop()
    iteration, steps, step = 0, Counter(), SegmentMove.step

    def count_iteration():
        nonlocal iteration
        iteration += 1
        if log.state.open_page < 3:
            loop.call_soon(count_iteration)

    def counted_step(move, count):
        if count == ENTRIES_PER_STEP and log.state.open_page < 3:
            steps[iteration] += 1
        return step(move, count)

    monkeypatch.setattr(SegmentMove, "step", counted_step)
    async with running(log):
        loop.call_soon(count_iteration)
        assert await append_pages(log, 3, 50) == 1
    assert max(steps.values()) == 1


@on_virtual_time
async def test_requests_complete_between_the_steps_of_a_page(monkeypatch):
    log = new_log()
    slots_at_steps, step = [], SegmentMove.step

    def observed_step(move, count):
        slots_at_steps.append(log.state.next_slot)
        return step(move, count)

    monkeypatch.setattr(SegmentMove, "step", observed_step)
    async with running(log):
        await append_pages(log, 1, 1024)
        while not log.state.durable_pages:
            await log.append(A, b"x")
            await asyncio.sleep(0)
    assert len(set(slots_at_steps)) >= IN_SEGMENTS.batches_max // ENTRIES_PER_STEP // 2
