"""Append-only lists in seq-kv, updated by compare-and-swap.

A list never returns to an earlier value. A delayed swap from an old value therefore cannot succeed,
and the longer of two values is the newer one.
"""

import asyncio
import random

from tidings.challenge.node.committed_offsets import CALL_TIMEOUT_S
from tidings.challenge.node.design import Network
from tidings.challenge.node.freshness import Freshness
from tidings.errors import TidingsError
from tidings.stores.maelstrom_kv import KeyValue
from tidings.types import Json


class AppendOnlyLists:
    """Reads and extends append-only lists. Every method can raise Indeterminate or Unavailable."""

    def __init__(self, network: Network, rng: random.Random) -> None:
        self._kv = KeyValue(network, "seq-kv", timeout_s=CALL_TIMEOUT_S)
        self._freshness = Freshness(network, self._kv, rng)

    async def run(self) -> None:
        """Keep the view of seq-kv fresh while clients poll."""
        await self._freshness.run()

    async def poll(self, name: str) -> list[Json]:
        """Return a possibly stale list. Repeated polls eventually see every change."""
        self._freshness.want()
        return await self.read(name)

    async def read(self, name: str) -> list[Json]:
        """Return a possibly stale list, which is empty if the key is not found."""
        items: list[Json] = await self._kv.read(name, default=[])
        return items

    async def read_newest(self, name: str) -> list[Json]:
        """Return the list, usually in its latest state.

        The view is renewed concurrently with the read, so the read may still be stale if it arrives
        first. Waiting for the renewal would also make the result older.
        """
        results: list[list[Json]] = []
        failures: list[TidingsError] = []

        async def read() -> None:
            try:
                results.append(await self.read(name))
            except TidingsError as failure:
                failures.append(failure)

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._freshness.try_renew())
            tasks.create_task(read())
        if failures:
            raise failures[0]
        return results[0]

    async def extend(self, name: str, old: list[Json], new: list[Json]) -> bool:
        """Replace the list with `new` if it is still `old`. Return whether this call did so.

        After an attempt that timed out, False may mean that the earlier attempt succeeded.
        """
        return await self._kv.compare_and_swap(name, old, new, create=not old)
