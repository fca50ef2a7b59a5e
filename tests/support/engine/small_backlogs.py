"""A broker with a backlog, whose pages and caches are about a thirtieth of their usual size."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from dataclasses import replace
from unittest import mock

import msgspec

from tests.support.kafka import backlogs
from tests.support.kafka.single_broker import single_broker
from tests.support.stores.scripted import ScriptedBlobs
from tidings.core.pages import IN_SEGMENTS
from tidings.deployment.shared import ENGINE
from tidings.deployment.standalone import FOLDER_ENGINE
from tidings.engine import log as log_module
from tidings.engine.settings import KIB
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.topics.compaction_keys import KeyedBatches

PAGES = msgspec.structs.replace(IN_SEGMENTS, batches_max=256)
SMALL = {"page_cache_bytes": 512 * KIB, "entry_cache_bytes": 1, "fresh_blob_bytes": 0}
STORES = {
    "local": replace(FOLDER_ENGINE, **SMALL, checkpoint_pages=1, index_entries_max=0),
    "remote": replace(ENGINE, **SMALL, checkpoint_pages=1, index_entries_max=0),
}


class Disk(MemoryBlobStore):
    """Reads scattered ranges like the blob files, and adds them to the counts of its wrapper."""

    counts: Counter

    async def get_ranges(self, spans):
        await asyncio.sleep(Counted.delay_s)
        self.counts.update(ranges=1, range_bytes=sum(size_bytes for _, _, size_bytes in spans))
        parts = [await self.get_range(*span) for span in spans]
        return None if None in parts else bytearray().join(parts)


class Counted(ScriptedBlobs):
    """Delays reads, and counts the loads of index pages and the reads of ranges."""

    delay_s = 0.001

    def __init__(self, inner):
        super().__init__(inner)
        self.counts = inner.counts = counts = Counter()
        self.before("get get_range", lambda _: asyncio.sleep(self.delay_s))
        self.before("get", lambda get: counts.update(pages=get.subject.startswith("index/")))
        self.after(
            "get_range", lambda _, data: counts.update(ranges=1, range_bytes=len(data or b""))
        )


@asynccontextmanager
async def written(store, shape, pages=PAGES, **settings):
    """Yield a broker with empty caches, what it holds, and its blob store."""
    blobs = Counted(Disk() if store == "local" else MemoryBlobStore())
    log_settings = replace(STORES[store], **settings)
    stores = {"order": MemoryOrderStore(), "blobs": blobs, "log_settings": log_settings}
    with mock.patch.object(log_module, "IN_SEGMENTS", pages):
        async with single_broker(**stores) as broker:
            backlog = await backlogs.write(await backlogs.connection_to(broker), shape)
            await asyncio.sleep(1)
        async with single_broker(**stores, seed="reader", batch_format=KeyedBatches()) as broker:
            await broker.log.wait_until_recovered()
            # Upkeep drops the recovered index entries from memory.
            await asyncio.sleep(1)
            blobs.counts.clear()
            yield broker, backlog, blobs
