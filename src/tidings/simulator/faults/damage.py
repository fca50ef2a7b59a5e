"""Makes one index page unreadable, and checks that all other garbage is still deleted."""

import asyncio
import contextlib
from random import Random
from typing import Final

from tidings.engine.log import Log
from tidings.engine.read.index_pages import blob_of
from tidings.errors import Indeterminate, Unavailable
from tidings.simulator.clients.churn import CHURN
from tidings.simulator.clients.recording import within
from tidings.simulator.nodes.node_world import NodeWorld
from tidings.types import TopicPartition

PAGES: Final = 4
"""How many pages are filled before one of them is damaged."""

PAGE_SLOTS_MAX: Final = 16
"""The maximum page size for this check, because larger pages take too long to fill."""

COLLECT_S: Final = 60.0

NAME: Final = TopicPartition(CHURN[0], 0)


async def collect_despite_damage(world: NodeWorld) -> None:
    """Damage a page, delete its records, and check that all other pages are deleted.

    Raises:
        AssertionError: Some pages were not deleted in time.
    """
    node, memory = world.nodes[0], world.memory
    assert memory is not None, "services cannot delete"
    log = node.running_log
    async with within(COLLECT_S, "a topic is created"):
        while NAME.topic not in log.state.topics:
            with contextlib.suppress(Indeterminate, Unavailable):
                await log.create_topic(NAME.topic)
    # From the next page on, these are the only records.
    begin = log.state.open_page + 1
    await _fill(log, begin + PAGES)
    older = [tree.page for tree in log.state.partitions[NAME].spine if tree.page < begin]
    page = Random(f"{world.plan.seed}/damage").choice([*range(begin, begin + PAGES), *older])
    damaged = blob_of(log.state.collection.document_of(page))
    memory.damaged[damaged] = None
    world.trace.count("page damaged")
    world.trace.add("world", "damages", damaged)
    await _delete_all_but(log, page)
    # Garbage that appears after collection has failed on the damaged page must be deleted too.
    await _fill(log, log.state.open_page + PAGES)
    await _delete_all_but(log, page)
    del memory.damaged[damaged]


async def _fill(log: Log, end_page: int) -> None:
    """Append until all pages below `end_page` are durable."""
    async with within(COLLECT_S, "pages end and are durable"):
        while log.state.durable_pages < end_page:
            await _append(log)


async def _delete_all_but(log: Log, damaged: int) -> None:
    """Delete all records, and check that all full pages except the damaged one are deleted."""
    sealed, end_page = log.state.partitions[NAME].sealed_offset, log.state.open_page
    end = log.state.end_offset(NAME)
    async with within(COLLECT_S, f"all but page {damaged} is collected"):
        while log.state.log_start_offset(NAME) < end:
            # Even on healthy stores, a node that lags may jump past the slot with its result.
            with contextlib.suppress(Indeterminate):
                await log.delete_records(NAME, end)
        while log.state.partitions[NAME].collected_offset < sealed or any(
            number < end_page and number != damaged for number in log.state.collection.dead_pages
        ):
            await _append(log)


async def _append(log: Log) -> None:
    with contextlib.suppress(Unavailable, Indeterminate):
        await log.append(NAME, b"beside what is damaged")
    await asyncio.sleep(0.01)
