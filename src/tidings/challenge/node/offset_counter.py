"""Allocates offsets from a counter in lin-kv, stored as `next_<key>`."""

import random

from tidings.challenge.node.committed_offsets import CALL_TIMEOUT_S
from tidings.challenge.node.concurrency import Backoff
from tidings.challenge.node.layout import next_offset_name
from tidings.errors import TidingsError
from tidings.stores.maelstrom_kv import Caller, KeyValue


class OffsetCounter:
    """Allocates each offset once. Some offsets may never be used."""

    def __init__(self, caller: Caller, rng: random.Random) -> None:
        self._kv = KeyValue(caller, "lin-kv", timeout_s=CALL_TIMEOUT_S)
        self._rng = rng

    async def read(self, key: str) -> int:
        """Return the number of offsets allocated for `key`.

        Raises:
            Indeterminate: The read timed out.
            Unavailable: lin-kv returned an error.
        """
        end_offset: int = await self._kv.read(next_offset_name(key), default=0)
        return end_offset

    async def take(self, key: str, count: int, *, guess: int) -> range:
        """Allocate the next `count` offsets. This takes one call if `guess` is the counter's value.

        Retries until cancelled. If the reply to a swap is lost, its offsets stay unused.
        """
        backoff = Backoff(self._rng)
        start_offset = guess
        while True:
            try:
                if await self._swap(key, start_offset, start_offset + count):
                    return range(start_offset, start_offset + count)
            except TidingsError:
                pass
            await backoff.pause()
            start_offset = await self._read_with_retries(key, backoff)

    async def _swap(self, key: str, old: int, new: int) -> bool:
        absent = old == 0
        return await self._kv.compare_and_swap(
            next_offset_name(key), None if absent else old, new, create=absent
        )

    async def _read_with_retries(self, key: str, backoff: Backoff) -> int:
        while True:
            try:
                return await self.read(key)
            except TidingsError:
                await backoff.pause()
