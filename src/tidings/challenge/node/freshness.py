"""Makes seq-kv show its newest state.

seq-kv may answer a read from an old state. Before Maelstrom 0.2.3 it never showed the newest one to
a client that only reads. After a write by this node its reads see the newest state, so the node
writes a new value to a key that only it uses.
"""

import asyncio
import contextlib
import random

from tidings.challenge.node.design import Network
from tidings.challenge.node.layout import nonce_name
from tidings.errors import TidingsError
from tidings.stores.maelstrom_kv import KeyValue

RENEWAL_INTERVAL_S = 0.4
"""Time between two renewals in the background, while clients poll."""


class Freshness:
    """Renews this node's view of seq-kv, at once or soon."""

    def __init__(self, network: Network, kv: KeyValue, rng: random.Random) -> None:
        self._kv = kv
        self._key = nonce_name(network.node_id)
        # Tells this process from the one that had the same node id before it.
        self._incarnation = f"{rng.getrandbits(64):016x}"
        self._count = 0
        self._wanted = asyncio.Event()

    async def try_renew(self) -> None:
        """Let later reads see at least the present state of seq-kv, unless it does not answer."""
        self._count += 1
        with contextlib.suppress(TidingsError):
            await self._kv.write(self._key, f"{self._incarnation}-{self._count}")

    def want(self) -> None:
        """Ask for a renewal in the background, soon."""
        self._wanted.set()

    async def run(self) -> None:
        """Renew when wanted, every `RENEWAL_INTERVAL_S` at most, until cancelled."""
        while True:
            await self._wanted.wait()
            self._wanted.clear()
            await self.try_renew()
            await asyncio.sleep(RENEWAL_INTERVAL_S)
