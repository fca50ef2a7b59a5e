"""Periodically probes the blob store, so that its state is always known.

The cheapest probe reads a nonexistent blob, which transfers no data and lists nothing. It does not
show whether the store accepts writes, so after a failed put the probe writes a few constant bytes.
Probes that can run at the same time have different names, because R2 and Google Cloud Storage
accept one write a second for each name. The state changes only after two consecutive failures or
successes.

After a failure, the broker asks its peers to test the store. A peer is a *witness* if its test has
succeeded between two failed probes of this broker. The store is then not down for everybody, and
has not just come back either, so this broker should leave its partitions to others.
"""

import asyncio
import logging
import math
from functools import partial
from random import Random

from tidings.deployment.admission import PROBE_BLOBS
from tidings.engine.retries import Retries, RetryingBlobStore
from tidings.engine.settings import Settings
from tidings.errors import TidingsError, Unavailable
from tidings.kafka.cluster.peer_heartbeats import PeerHeartbeats
from tidings.ports import BlobStore
from tidings.store_wrappers import HUNG_PUT_S, BlobStoreWrapper

logger = logging.getLogger(__name__)

INTERVAL_S = 10.0
"""The pause between two probes."""

RETRY_S = 3.0
"""The pause between two probes after a failure."""

TIMEOUT_S = 10.0
"""The timeout of a probe. Up to this delay, a store is slow but usable, as it is for a proof."""

RETRIES = Settings(blob_timeout_s=0.3)
"""A probe is retried briefly, because a healthy store refuses a few requests too."""

STATE_CHANGE_THRESHOLD = 2
"""The number of consecutive failures or successes that change the state."""

CONFIRMING_PROBES = 5
"""This many concurrent probes must all fail after a peer's report, to rule out chance."""

_PROBE_BYTES = b"Put to see whether anything can be put."


class BlobProbe:
    """Probes one blob store."""

    def __init__(self, blobs: BlobStore, node_id: int, rng: Random) -> None:
        self._prefix = f"{PROBE_BLOBS}/{node_id}-"
        self._blobs = RetryingBlobStore(blobs, Retries(RETRIES, rng))
        self.has_put_failed = False
        """Whether a put of the broker has failed, and no put has succeeded since."""
        self.witness: str | None = None
        """The incarnation of the latest witness, for as long as the store is unavailable."""
        # The number of consecutive probes whose outcome contradicts `trouble`.
        self._against = 0
        self.trouble: str | None = None
        """Why the store is unavailable, or None if it is available."""

    def watch(self, blobs: BlobStore) -> BlobStore:
        """Wrap the broker's blob store, so that this probe learns the outcome of each put."""
        return _WatchedBlobStore(blobs, self)

    async def run(self, peers: PeerHeartbeats) -> None:
        """Probe, and answer the peers, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(peers.answer_about_blobs(self._can_put_and_get))
            failed_at = math.inf
            while True:
                if await self.look(peers.blob_witness(failed_at)):
                    failed_at = math.inf
                else:
                    failed_at = min(failed_at, asyncio.get_running_loop().time())
                    peers.ask_about_blobs()
                is_healthy = self.trouble is None and not self._against and not self.has_put_failed
                await asyncio.sleep(INTERVAL_S if is_healthy else RETRY_S)

    async def look(self, reporter: str | None = None) -> bool:
        """Probe, and return whether the store works. `reporter` may become the witness."""
        count = 1 if reporter in (None, self.witness) else CONFIRMING_PROBES
        puts = self.has_put_failed
        async with asyncio.TaskGroup() as tasks:
            probes = [tasks.create_task(self._probe(n, puts=puts)) for n in range(count)]
        failures = [probe.result() for probe in probes]
        is_working = None in failures
        self._note(None if is_working else failures[0])
        if self.trouble is None:
            self.witness = None
        elif reporter and not is_working:
            self.witness = reporter
        return is_working

    async def _can_put_and_get(self) -> bool:
        probe = partial(self._probe, CONFIRMING_PROBES)
        return await probe(puts=True) is None and await probe(puts=False) is None

    async def _probe(self, number: int, *, puts: bool) -> str | None:
        """Return why the store is unavailable right now, or None. `number` selects the blob."""
        name = f"{self._prefix}{number}"
        try:
            async with asyncio.timeout(TIMEOUT_S):
                if puts:
                    await self._blobs.put(name, _PROBE_BYTES)
                    self.has_put_failed = False
                else:
                    await self._blobs.get(name)
        except TimeoutError:
            return f"no response within {TIMEOUT_S:g} s"
        except TidingsError as error:
            return str(error)
        return None

    def _note(self, failure: str | None) -> None:
        is_failing, was_failing = failure is not None, self.trouble is not None
        if is_failing == was_failing:
            self._against = 0
            self.trouble = failure
            return
        self._against += 1
        if self._against < STATE_CHANGE_THRESHOLD:
            return
        self._against = 0
        self.trouble = failure
        if failure is None:
            logger.info("the blob store is available again")
        else:
            logger.warning("the blob store is unavailable: %s", failure)


class _WatchedBlobStore(BlobStoreWrapper):
    def __init__(self, blobs: BlobStore, probe: BlobProbe) -> None:
        super().__init__(blobs)
        self._probe = probe
        self._now = asyncio.get_running_loop().time

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        begun_at = self._now()
        try:
            await self.inner.put(name, data)
        except Unavailable:
            self._probe.has_put_failed = True
            raise
        except asyncio.CancelledError:
            self._probe.has_put_failed |= self._now() - begun_at >= HUNG_PUT_S
            raise
        self._probe.has_put_failed = False
