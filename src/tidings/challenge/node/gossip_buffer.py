"""A bounded buffer of a `gossip` node's unsent updates. Losing them is harmless."""

import asyncio

from tidings.challenge.node.design import Body
from tidings.challenge.node.records import Record

BUFFERED_RECORDS_MAX = 4_096
"""Maximum number of buffered records. Beyond it, only each key's end offset is sent."""


class GossipBuffer:
    """Accumulates updates until `take` is called."""

    def __init__(self) -> None:
        self._records: dict[str, list[tuple[int, Record]]] = {}
        self._record_count = 0
        self._ends: dict[str, int] = {}
        self._committed: dict[str, int] = {}
        self._has_updates = asyncio.Event()

    def add_record(self, key: str, offset: int, record: Record) -> None:
        """Buffer a record that is stored at `offset`."""
        if self._record_count < BUFFERED_RECORDS_MAX:
            self._records.setdefault(key, []).append((offset, record))
            self._record_count += 1
        else:
            self._ends[key] = max(self._ends.get(key, 0), offset + 1)
        self._has_updates.set()

    def add_committed(self, key: str, offset: int) -> None:
        """Buffer a committed offset."""
        self._committed[key] = max(self._committed.get(key, 0), offset)
        self._has_updates.set()

    async def wait(self) -> None:
        """Wait until the buffer has an update."""
        await self._has_updates.wait()

    def take(self) -> Body:
        """Return the updates, and clear the buffer."""
        body = {"records": self._records, "ends": self._ends, "committed": self._committed}
        self._records, self._ends, self._committed = {}, {}, {}
        self._record_count = 0
        self._has_updates.clear()
        return {name: part for name, part in body.items() if part}
