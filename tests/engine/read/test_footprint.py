"""Cache size estimates match actual memory use."""

import tracemalloc
from collections.abc import Callable

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import Append, Entry, InBlob, Inline, Submission, decode_entry, encode_entry
from tidings.core.pages import IndexEntry, Page, PageSection, Section, encode_page, split_page
from tidings.engine.cache import Cache
from tidings.engine.read.blob_cache import BlobCache
from tidings.engine.read.footprint import entry_footprint, page_footprint
from tidings.engine.settings import Settings
from tidings.stores.memory import MemoryBlobStore
from tidings.types import Offset, Slot, TopicPartition

RATIO_MIN, RATIO_MAX = 0.6, 1.25
"""Bounds of the ratio of actual to estimated size, which varies between Python versions."""


def entry_of_size(operation_count: int, record_bytes: int) -> bytes:
    appends = [
        Append(TopicPartition("topic", number), 1, Inline(bytes([number % 256]) * record_bytes))
        for number in range(operation_count)
    ]
    return encode_entry(Entry("n1/1", 1, [Submission("n1/1.0", 1, Slot(9), list(appends))]))


def page_of_size(section_count: int, batch_count: int) -> bytes:
    location = InBlob("segment/7", 1000, 100)
    batches = [
        IndexEntry(
            Offset(1000 + number), Offset(1000 + number), 10**12, location, 10**12, 10**12, 9
        )
        for number in range(batch_count)
    ]
    sections = [
        PageSection(TopicPartition(f"topic {number}", number), Section(batches, None, None))
        for number in range(section_count)
    ]
    return encode_page(Page(7, Slot(99), sections, []))


def cache_entry(cache: Cache[object, object], key: int, data: bytes) -> None:
    entry = decode_entry(data)
    cache.put(key, (data, entry), entry_footprint(data, entry))


def cache_page(cache: Cache[object, object], key: int, data: bytes) -> None:
    sections = split_page(data)
    cache.put(key, sections, page_footprint(data, sections))


@pytest.mark.parametrize(
    ("put", "data"),
    [
        *((cache_entry, entry_of_size(*sizes)) for sizes in ((1, 20), (10, 100), (1000, 100))),
        (cache_entry, entry_of_size(1, 10_000)),
        *((cache_page, page_of_size(*sizes)) for sizes in ((1, 100), (100, 1), (1000, 8))),
    ],
)
def test_estimated_size_matches_memory_use(
    put: Callable[[Cache[object, object], int, bytes], None], data: bytes
) -> None:
    cache: Cache[object, object] = Cache(10**9)
    tracemalloc.start()
    for key in range(1000, 1000 + max(3, 500_000 // len(data) // 4)):
        put(cache, key, bytes(bytearray(data)))
    allocated_bytes, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert RATIO_MIN * cache.size < allocated_bytes < RATIO_MAX * cache.size


@pytest.mark.parametrize("size_bytes", [1, 100, 10_000])
@on_virtual_time
async def test_estimated_size_of_blob_ranges_matches_memory_use(size_bytes: int) -> None:
    store, names = MemoryBlobStore(), [f"segment/{number}" for number in range(500)]
    for name in names:
        await store.put(name, bytes(1000 + size_bytes))
    cache = BlobCache(store, Settings())
    tracemalloc.start()
    for name in names:
        await cache.read([cache.add(InBlob(name, 1000, size_bytes), None)])
    allocated_bytes, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert RATIO_MIN * cache.size_bytes < allocated_bytes < RATIO_MAX * cache.size_bytes
