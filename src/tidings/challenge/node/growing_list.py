"""Lists in seq-kv that only grow, by compare-and-swap.

No list ever returns to an earlier value. So a delayed swap from an old value cannot succeed, and
the longer of two values is the newer.
"""

import asyncio
import random

from tidings.challenge.node.committed_offsets import CALL_TIMEOUT_S
from tidings.challenge.node.design import Network
from tidings.challenge.node.freshness import Freshness
from tidings.errors import TidingsError
from tidings.stores.maelstrom_kv import KeyValue
from tidings.types import Json


class GrowingLists:
    """Reads and extends such lists. Every method raises Indeterminate or Unavailable."""

    def __init__(self, network: Network, rng: random.Random) -> None:
        self._kv = KeyValue(network, "seq-kv", timeout_s=CALL_TIMEOUT_S)
        self._freshness = Freshness(network, self._kv, rng)

    async def run(self) -> None:
        """Keep reads of seq-kv recent while clients poll."""
        await self._freshness.run()

    async def poll(self, name: str) -> list[Json]:
        """Return the list in some recent state; repeated polls eventually see every change."""
        self._freshness.want()
        return await self.read(name)

    async def read(self, name: str) -> list[Json]:
        """Return the list in some recent state; empty if it does not exist there."""
        found: list[Json] = await self._kv.read(name, default=[])
        return found

    async def read_newest(self, name: str) -> list[Json]:
        """Return the list, usually in its newest state.

        The renewal and the read travel together. When the read comes first, it may still be
        answered from an old state; waiting for the renewal would make the answer older as well.
        """
        found: list[list[Json]] = []
        failures: list[TidingsError] = []

        async def read() -> None:
            try:
                found.append(await self.read(name))
            except TidingsError as failure:
                failures.append(failure)

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._freshness.try_renew())
            tasks.create_task(read())
        if failures:
            raise failures[0]
        return found[0]

    async def extend(self, name: str, old: list[Json], new: list[Json]) -> bool:
        """Make the list `new` if it is still `old`; return whether that was done just now.

        After an attempt without an answer, False may mean that it was done before.
        """
        return await self._kv.compare_and_swap(name, old, new, create=not old)
