"""Once lost records are purged, `verify` says "sound", a backup works, and space is freed."""

import asyncio
from random import Random

import pytest

from tests.support.engine.single_node import make_log, running
from tests.support.virtual_time import on_virtual_time
from tidings.clock import SystemClock
from tidings.core.pages import PageFormat
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.errors import Corrupt
from tidings.maintenance.copy.copier import Copier
from tidings.simulator.faults.copy_faults import CopyEndpoint, CopyFaults, MemoryStores
from tidings.simulator.judges.backup_judge import verify_stores
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.types import Offset, TopicPartition

PAGES = PageFormat(6, 1000, 10**6, has_segments=True)
NAMES = [TopicPartition(topic, 0) for topic in ("busy", "quiet", "dropped")]
COLLECT_INTERVAL_S = 100
SETTINGS = Settings(linger_s=0, checkpoint_pages=1, collect_interval_s=COLLECT_INTERVAL_S)


def new_stores() -> MemoryStores:
    return MemoryStores(MemoryOrderStore(inline_bytes_max=5), MemoryBlobStore())


def node_on(stores: MemoryStores, life: int) -> Log:
    return make_log(stores.order, stores.blobs, settings=SETTINGS, page_format=PAGES, life=life)


async def fill(stores: MemoryStores, rng: Random) -> None:
    async with running(log := node_on(stores, 1)):
        for name in NAMES:
            await log.create_topic(name.topic)
        while log.state.durable_pages < 12:
            names = [NAMES[0], *(name for name in NAMES[1:] if rng.random() < 0.2)]
            await log.append_all([NewBatch(name, bytes(rng.choice((1, 9)))) for name in names])
        await asyncio.sleep(1)


def damage(blobs: dict[str, bytes], rng: Random, *, is_deleted: bool) -> list[str]:
    """Expire the oldest blobs or damage random ones; return the names of all others."""
    names = [name for name in blobs if not name.startswith("checkpoint/")]
    count = rng.randint(3, len(names) // 2)
    victims = names[:count] if rng.random() < 0.5 else rng.sample(names, count // 2)
    for name in victims:
        if is_deleted:
            del blobs[name]
        else:
            blobs[name] = bytes(reversed(b"?" + blobs[name][1:]))
    return [name for name in names if name not in victims]


async def back_up(source: MemoryStores, rng: Random) -> MemoryStores:
    backup, faults = new_stores(), CopyFaults(rng, 0.0, None)
    ends = CopyEndpoint("source", source, faults), CopyEndpoint("backup", backup, faults)
    await Copier(*ends, SystemClock(), rng, lambda _: None, page_format=PAGES).back_up()
    return backup


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(12))
@on_virtual_time
async def test_purged_stores_are_copied_and_collected(seed: int) -> None:
    rng, stores = Random(seed), new_stores()
    await fill(stores, rng)
    is_deleted = seed % 3 > 0
    intact = damage(stores.blobs._blobs, rng, is_deleted=is_deleted)
    lost = verify_stores(stores, PAGES).lost
    assert lost
    if is_deleted:
        with pytest.raises(Corrupt, match="has lost data"):
            await back_up(stores, rng)
    async with running(log := node_on(stores, 2)):
        await log.delete_topic("dropped")
        for name, ranges in lost.items():
            if name.topic != "dropped":
                await log.delete_records(name, Offset(ranges[-1][1] + 1))
    assert verify_stores(stores, PAGES).is_sound
    backup = await back_up(stores, rng)
    assert verify_stores(backup, PAGES).is_sound
    for restored in (stores, backup):
        async with running(log := node_on(restored, 3)):
            for name in NAMES[:2]:
                await log.delete_records(name, await log.end_offset(name))
            await asyncio.sleep(10 * COLLECT_INTERVAL_S)
        remaining = [name for name in intact if name in restored.blobs._blobs]
        assert not [name for name in remaining if name.startswith("index/")]
