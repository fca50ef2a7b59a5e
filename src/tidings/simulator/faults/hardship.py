"""Hardships: faults under which a cluster must still make progress.

Other faults end before progress is required. A hardship, such as an unreachable store or nodes that
live for two seconds, lasts until the nodes have made progress.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from random import Random
from typing import Final

from tidings.engine.log import NewBatch
from tidings.engine.write.blob_writer import NotStored
from tidings.engine.write.reserve import CHECK_INTERVAL_S, RESERVE_SHARE
from tidings.errors import TidingsError
from tidings.simulator.clients.recording import within
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.simulator.nodes.storage import UNBOUNDED
from tidings.simulator.world import between
from tidings.types import TopicPartition

PAGE_SLOTS_MAX: Final = 16
"""The maximum page size for hardships, because larger pages take too long to fill."""

PAGES: Final = 3

ENDURE_S: Final = 60.0

APPENDS: Final = 100

APPENDS_S: Final = 20.0
"""How long other nodes may take to append without the preferred publisher."""

APPEND_S: Final = 10.0
"""The time limit for a small append. It is shorter than the longest time that a large append waits
for its blob.
"""

ENTRIES: Final = 4
"""An append may have to wait for this many entries, including its own."""

PAUSE_S: Final = 0.01
"""The pause after each append, because some appends take no simulated time."""

LIFE_S: Final = 2.0

DISK_BYTES: Final = 100_000
"""The size of a small disk, on top of twice the space already in use."""

RECORD_BYTES: Final = 1000

AWAY_S: Final = 120.0
"""The duration of an outage, which is longer than any timeout."""

CALL_S: Final = 3.0
"""The timeout of calls to a node that is cut off from the stores."""

AFTERWARDS: Final = b"y"

SMALL: Final = b"x"

NAME: Final = TopicPartition("hardship", 0)
NEIGHBOR: Final = TopicPartition("hardship-neighbor", 0)

THIN_APPENDS: Final = 40
THIN_RECORD_BYTES: Final = 3000


async def endure(world: NodeWorld) -> None:
    """Apply the plan's hardship, and check that the nodes still append, write pages and trim.

    Raises:
        AssertionError: The nodes made no progress, or were too slow.
    """
    hardship = world.plan.hardship
    if hardship == "small-beside-large" and world.plan.inline_bytes_max > 0:
        await _append_mixed_sizes(world)
    if hardship == "long-away" and len(world.nodes) > 1:
        await _reconnect_late(world)
    if hardship == "small-disk":
        await _fill_the_disk(world)
    if hardship == "thin-garbage":
        await _free_thin_garbage(world)
    if hardship not in ("blobs-away", "order-away") or len(world.nodes) == 1:
        return
    world.trace.count(hardship)
    cut_off, node = _preferred(world)
    cut_off.running_life.lacks[hardship] = None
    if hardship == "order-away":
        timeout_s = APPENDS_S + APPENDS * _pace_s(world)
        async with within(timeout_s, f"{APPENDS} appends without {cut_off.node_id}"):
            for _ in range(APPENDS):
                await _append(node)
    else:
        log = node.running_log
        end = log.state.open_page + PAGES
        async with within(ENDURE_S, f"pages are written without {cut_off.node_id}"):
            while log.state.durable_pages < end:
                await _append(node)
        end_slot = log.state.next_slot
        async with within(ENDURE_S, f"slots are trimmed without {cut_off.node_id}"):
            while world.storage.entries(end_slot) is not None:
                await _append(node)
    cut_off.running_life.lacks.clear()


async def _append_mixed_sizes(world: NodeWorld) -> None:
    """Check that small records are stored while large ones keep failing."""
    world.trace.count("small-beside-large")
    node = world.nodes[-1]
    # A node that is behind the trim boundary needs a checkpoint, which is a blob.
    await node.running_log.barrier()
    for other in world.nodes:
        other.running_life.lacks["blobs-away"] = None
    large = bytes(world.plan.inline_bytes_max + 1)

    async def send_large() -> None:
        while True:
            assert not await _append(node, large), "a large record is stored without its blob"

    async with asyncio.TaskGroup() as tasks:
        clients = [tasks.create_task(send_large()) for _ in range(3)]
        pace_s = _pace_s(world)
        async with within(
            APPENDS_S + APPENDS * pace_s, f"{APPENDS} small appends beside large ones"
        ):
            stored = 0
            while stored < APPENDS:
                async with within(APPEND_S + pace_s, "a small append beside large ones"):
                    stored += await _append(node)
        for client in clients:
            client.cancel()
    for other in world.nodes:
        other.running_life.lacks.clear()


async def _fill_the_disk(world: NodeWorld) -> None:
    """Write until the disk is full, delete records, and check that writes succeed again."""
    assert world.memory is not None, "services have no disk"
    world.trace.count("small-disk")
    node, disk = world.nodes[0], world.memory.disk
    log = node.running_log
    used_bytes = sum(used() for used in disk.users)
    disk.total_bytes = 2 * used_bytes + DISK_BYTES
    # Let the nodes notice the new size first: a real disk does not shrink suddenly.
    await asyncio.sleep(CHECK_INTERVAL_S)
    async with within(ENDURE_S, "the disk fills up"):
        reserve_bytes = RESERVE_SHARE * disk.total_bytes
        while await _append(node, bytes(RECORD_BYTES)) or disk.room.free_bytes > reserve_bytes:
            pass
    async with within(ENDURE_S, "old records are deleted, and new ones are accepted"):
        while not await _append(node, bytes(RECORD_BYTES)):
            with contextlib.suppress(TidingsError):
                await log.delete_records(NAME, log.state.end_offset(NAME))
    disk.total_bytes = UNBOUNDED


async def _free_thin_garbage(world: NodeWorld) -> None:
    """Check that a full disk recovers, despite a crash, after a fifth of each blob is deleted."""
    assert world.memory is not None, "services have no disk"
    world.trace.count("thin-garbage")
    node, disk = world.nodes[0], world.memory.disk
    names, data = [NAME, *[NEIGHBOR] * 4], SMALL * THIN_RECORD_BYTES
    async with within(ENDURE_S, "pages with two topics are written"):
        for _ in range(THIN_APPENDS):
            with contextlib.suppress(TidingsError):
                for name in dict.fromkeys(names):
                    await node.running_log.create_topic(name.topic)
                await node.running_log.append_all([NewBatch(name, data) for name in names])
        # The records must have left the slots, or trimming alone would free enough.
        end_slot = node.running_log.state.next_slot
        while world.storage.entries(end_slot) is not None:
            await _append(node)
    used_bytes = sum(used() for used in disk.users)
    disk.total_bytes = int((used_bytes - THIN_APPENDS * len(data) // 3) / (1 - RESERVE_SHARE))
    await asyncio.sleep(2 * CHECK_INTERVAL_S)
    if not await _append(node):
        world.trace.count("disk filled")
    async with within(ENDURE_S, "a topic is deleted, and new records are accepted"):
        while NAME.topic in node.running_log.state.topics:
            with contextlib.suppress(TidingsError):
                await node.running_log.delete_topic(NAME.topic)
        await asyncio.sleep(Random(f"{world.plan.seed}/thin-garbage").uniform(0, 0.5))
        world.crash(_preferred(world)[0] if len(world.nodes) > 1 else node)
        world.start_all()
        await asyncio.sleep(LIFE_S)
        while not await _append(node, data):
            pass
    disk.total_bytes = UNBOUNDED


async def _reconnect_late(world: NodeWorld) -> None:
    """Request changes to a topic from an isolated node, and recreate the topic meanwhile.

    When the node is reconnected, its delayed changes must not affect the new topic.
    """
    world.trace.count("long-away")
    isolated, node = world.nodes[:2]
    log = node.running_log
    async with within(ENDURE_S, "a topic exists"):
        while not await _append(node) or NAME.topic not in isolated.running_log.state.topics:
            pass
    repair = world.cut(between([isolated.node_id], world.others(isolated)))
    isolated.running_life.is_cut_off = True
    for request in (
        isolated.running_log.append(NAME, b"late"),
        isolated.running_log.alter_topic(NAME.topic, {"retention.ms": "1"}),
        isolated.running_log.delete_topic(NAME.topic),
    ):
        with contextlib.suppress(TidingsError, TimeoutError):
            async with asyncio.timeout(CALL_S):
                await request
    async with within(ENDURE_S, "the topic is created again"):
        while NAME.topic in log.state.topics:
            with contextlib.suppress(TidingsError):
                await log.delete_topic(NAME.topic)
        while not await _append(node, AFTERWARDS):
            pass
    recreated = log.state.topics[NAME.topic]
    await asyncio.sleep(AWAY_S)
    repair()
    isolated.running_life.reach_stores()
    async with within(ENDURE_S, f"{isolated.node_id} recovers"):
        while not await _append(isolated, AFTERWARDS):
            pass
    await asyncio.sleep(CALL_S)
    assert log.state.topics.get(NAME.topic) == recreated, "a late call changed another topic"
    for batch in await log.fetch(NAME, log.state.log_start_offset(NAME), 10**6):
        assert batch.data == AFTERWARDS, f"a late {batch.data!r} is in another topic"


def _pace_s(world: NodeWorld) -> float:
    """Return how long an append may take without faults."""
    return ENTRIES * (world.plan.settings.linger_s + world.plan.latency_s)


def _preferred(world: NodeWorld) -> tuple[EngineNode, EngineNode]:
    """Return the preferred publisher, and another node."""
    preferred = world.nodes[0].running_log.preferred_publisher
    others = [node for node in world.nodes if node.node_id != preferred]
    return next(node for node in world.nodes if node.node_id == preferred), others[0]


async def _append(node: EngineNode, data: bytes = SMALL) -> bool:
    """Append a record through a node; return whether it is stored."""
    await asyncio.sleep(PAUSE_S)
    try:
        await node.running_log.append(NAME, data, create_topic=True)
    except NotStored:
        assert data != SMALL, "a small record was refused with a large one"
        return False
    except TidingsError:
        return False
    return True


@contextlib.asynccontextmanager
async def short_lives(world: NodeWorld) -> AsyncIterator[None]:
    """Restart all nodes every two seconds, if the plan's hardship is "short-lives"."""
    if world.plan.hardship != "short-lives":
        yield
        return
    world.trace.count("short-lives")
    node = world.nodes[0]
    log = node.running_log
    end = log.state.open_page + PAGES
    filling_s = PAGES * world.plan.page_slots * _pace_s(world)
    async with within(ENDURE_S + filling_s, "pages are written, and their topic is deleted"):
        while log.state.durable_pages < end:
            await _append(node)
        while NAME.topic in log.state.topics:
            with contextlib.suppress(TidingsError):
                await log.delete_topic(NAME.topic)

    async def restart() -> None:
        while True:
            await asyncio.sleep(LIFE_S)
            for node in world.nodes:
                world.crash(node)
            world.start_all()

    async with asyncio.TaskGroup() as tasks:
        restarts = tasks.create_task(restart())
        yield
        restarts.cancel()
    await asyncio.sleep(LIFE_S)
    for node in world.nodes:
        assert node.running_log is not None, f"{node.node_id} does not start"
        await node.running_log.wait_until_recovered()
