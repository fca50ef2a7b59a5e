"""Forces seq-kv to show its latest state.

seq-kv may serve a read from a stale state. Before Maelstrom 0.2.3, a client that only read never
saw the latest state. A write moves the client to the latest state, so the node writes a new value
to a key that no other node uses.
"""

import asyncio
import contextlib
import random

from tidings.challenge.node.design import Network
from tidings.challenge.node.layout import nonce_name
from tidings.errors import TidingsError
from tidings.stores.maelstrom_kv import KeyValue

RENEWAL_INTERVAL_S = 0.4
"""The interval between background renewals while clients poll."""


class Freshness:
    """Renews this node's view of seq-kv, immediately or in the background."""

    def __init__(self, network: Network, kv: KeyValue, rng: random.Random) -> None:
        self._kv = kv
        self._key = nonce_name(network.node_id)
        # Distinguishes this process from earlier ones with the same node id.
        self._incarnation = f"{rng.getrandbits(64):016x}"
        self._count = 0
        self._wanted = asyncio.Event()

    async def try_renew(self) -> None:
        """Make later reads see at least the current state of seq-kv. Errors are ignored."""
        self._count += 1
        with contextlib.suppress(TidingsError):
            await self._kv.write(self._key, f"{self._incarnation}-{self._count}")

    def want(self) -> None:
        """Request a renewal in the background."""
        self._wanted.set()

    async def run(self) -> None:
        """Renew on request, at most once per `RENEWAL_INTERVAL_S`, until cancelled."""
        while True:
            await self._wanted.wait()
            self._wanted.clear()
            await self.try_renew()
            await asyncio.sleep(RENEWAL_INTERVAL_S)
