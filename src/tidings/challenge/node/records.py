"""Individual records in seq-kv, stored as `<key>_<offset>` and never modified.

A record is `{"msg": …}`, plus `"by": tag` if several nodes may compete for its offset. A tombstone,
`{"tombstone": true}`, marks an offset that will never hold a record.
"""

import asyncio
from collections.abc import Iterable
from typing import Final

from tidings.challenge.node.committed_offsets import CALL_TIMEOUT_S
from tidings.challenge.node.concurrency import for_each
from tidings.challenge.node.layout import record_name
from tidings.challenge.node.lru_cache import LruCache
from tidings.errors import TidingsError
from tidings.stores.maelstrom_kv import Caller, KeyValue
from tidings.types import Json

RECORDS_CACHED_MAX = 32_768
"""Maximum number of cached records, across all keys."""

CONCURRENT_CALLS_MAX = 1_024
"""Maximum number of concurrent reads and creates."""

Record = dict[str, Json]

TOMBSTONE: Final[Record] = {"tombstone": True}


def message_records(records: Iterable[tuple[int, Record]]) -> list[tuple[int, Json]]:
    """Return the (offset, message) pairs of the records, without tombstones."""
    return [(offset, record["msg"]) for offset, record in records if "msg" in record]


class Records:
    """Reads and creates records, and caches them."""

    def __init__(self, caller: Caller) -> None:
        self._kv = KeyValue(caller, "seq-kv", timeout_s=CALL_TIMEOUT_S)
        self._cache: LruCache[tuple[str, int], Record] = LruCache(RECORDS_CACHED_MAX)
        self._call_slots = asyncio.Semaphore(CONCURRENT_CALLS_MAX)
        # The (key, offset) pairs that are being read.
        self._reading: dict[tuple[str, int], asyncio.Event] = {}

    def remember(self, key: str, offset: int, record: Record) -> None:
        """Cache a record that another node has stored."""
        self._cache.put((key, offset), record)

    async def create(self, key: str, offset: int, record: Record) -> bool:
        """Store `record` if its offset is free. Return whether the offset now holds it.

        Raises:
            Indeterminate: The call timed out, and the record may still be stored.
            Unavailable: seq-kv returned an error.
        """
        async with self._call_slots:
            created = await self._kv.create(record_name(key, offset), record)
        if created:
            self._cache.put((key, offset), record)
        return created

    async def read(self, key: str, offsets: Iterable[int]) -> dict[int, Record]:
        """Return the records found at these offsets. Missing records may still be stored later.

        Raises:
            Indeterminate: Nothing was found, and a read timed out.
            Unavailable: Nothing was found, and seq-kv returned an error.
        """
        records: dict[int, Record] = {}
        unread: list[int] = []
        failures: list[TidingsError] = []
        for offset in offsets:
            record = self._cache.get((key, offset))
            if record is None:
                unread.append(offset)
            else:
                records[offset] = record

        async def read_one(offset: int) -> None:
            try:
                record = await self._read_stored(key, offset)
            except TidingsError as failure:
                failures.append(failure)
                return
            if record is not None:
                records[offset] = record

        await for_each(unread, read_one)
        if failures and not records:
            raise failures[0]
        return records

    async def _read_stored(self, key: str, offset: int) -> Record | None:
        """Read a record. Concurrent callers share one read."""
        address = (key, offset)
        while (reading := self._reading.get(address)) is not None:
            await reading.wait()
            if (cached := self._cache.get(address)) is not None:
                return cached
        self._reading[address] = asyncio.Event()
        try:
            async with self._call_slots:
                record: Record | None = await self._kv.read(record_name(key, offset))
            if record is not None:
                self._cache.put(address, record)
            return record
        finally:
            self._reading.pop(address).set()


def gapless(offsets: Iterable[int], by_offset: dict[int, Record]) -> list[tuple[int, Record]]:
    """Return the records at `offsets` in order, stopping at the first gap."""
    records = []
    for offset in offsets:
        if offset not in by_offset:
            break
        records.append((offset, by_offset[offset]))
    return records
