"""Admits a broker to its cluster's stores, and keeps it from writing to a store that was left.

A broker must be a member of the current generation for as long as it runs. It may lose that while
it is paused, so it confirms each put and deletion against a read of the generation that is at most
`LEASE_S` old. A new generation begins only after a longer silence. So no entry names a blob in a
store that the cluster has left, unless a broker stalls between that check and its append.
"""

import asyncio
import logging
import math
from collections.abc import Callable
from contextlib import suppress
from random import Random

from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.deployment.completeness import check_completeness
from tidings.deployment.decision import Address, Blobs, Claim, Evidence, Proof, Verdict, decide
from tidings.deployment.deletion_guard import MARKER_BLOB, DeletionGuard
from tidings.deployment.generation import PROOF_BLOBS, Generation, read_generation
from tidings.deployment.location import JOINT
from tidings.deployment.older_brokers import refuse_older_brokers
from tidings.deployment.ownership import (
    OWNER_BLOB,
    StorePair,
    WrongBlobStore,
    enforce,
    gather_evidence,
    read_owner,
    write_claim,
)
from tidings.deployment.proof import (
    BUSY_POLL_INTERVAL_S,
    LEASE_S,
    POLL_INTERVAL_S,
    RESPONSE_TIMEOUT_S,
    SILENCE_S,
    Finding,
    Inquiry,
    Responder,
)
from tidings.deployment.range_check import check_ranges
from tidings.deployment.retrying_stores import retrying
from tidings.errors import Corrupt, Unavailable
from tidings.ports import AccessDenied, BlobStore
from tidings.store_wrappers import (
    BlobStoreWrapper,
)

logger = logging.getLogger(__name__)

STARTUP_WAIT_S = 1.25 * POLL_INTERVAL_S
"""How long registrations that do not move delay a broker whose blob store is familiar."""

BUSY_S = 0.5
"""How long a broker polls quickly after the cell has changed."""

PROBE_BLOBS = "probe"
"""The prefix of the blobs with which running brokers test the blob store."""


def is_admission_blob(name: str) -> bool:
    """Whether a blob serves only to check the stores, so that no journal refers to it."""
    return name in (OWNER_BLOB, MARKER_BLOB) or name.startswith((PROOF_BLOBS, PROBE_BLOBS))


class Admission:
    """One broker's membership in the current generation."""

    def __init__(
        self,
        stores: StorePair,
        rng: Random,
        *,
        advertised: tuple[str, int] | None = None,
        page_format: PageFormat = IN_SEGMENTS,
    ) -> None:
        """`advertised` is the broker's address, whose former registration it will replace."""
        self._stores = retrying(stores, rng)
        self._rng = rng
        self._page_format = page_format
        self._lock = asyncio.Lock()
        # The id of the generation of which this broker was last known to be a member.
        self._id: str | None = None
        self._confirmed_at = -math.inf
        self._inquiry = Inquiry(self._stores, rng, advertised)
        self._has_just_joined = False
        self._is_complete = False
        self._serves_ranges = stores.address == JOINT
        self._refusal: WrongBlobStore | None = None
        self._guard = DeletionGuard(self._stores, rng)
        self._is_joint = stores.address == JOINT
        guarded = _GuardedBlobStore(stores.blobs, self, self._guard)
        self.blobs: BlobStore = stores.blobs if self._is_joint else guarded
        """The blob store in the form that the broker must use."""
        self.observers: list[Callable[[], None]] = []
        """Called when the cell has changed, which suggests that a broker is about to register."""

    @property
    def generation_id(self) -> str:
        """The generation that this broker last joined, or an empty string."""
        return self._id or ""

    async def start(self) -> None:
        """Check the stores of a starting broker.

        At a familiar address, the broker may start before it is a member; its puts then wait. So
        it starts promptly after a crash, and also while the blob store refuses writes.

        Raises:
            WrongBlobStore: The blob store is not the cluster's, or it ignores ranges.
            InvalidRequest: A broker of an unsupported version is running.
            Corrupt, Unavailable: A store is damaged or did not respond.
        """
        await self._start()
        await self._check_ranges(STARTUP_WAIT_S)

    async def _check_ranges(self, timeout_s: float) -> None:
        """An outage must not prevent a start, so `run` repeats this until the store responds."""
        if not self._serves_ranges:
            self._serves_ranges = await check_ranges(self._stores.blobs, OWNER_BLOB, timeout_s)

    async def _start(self) -> None:
        stores = self._stores
        await refuse_older_brokers(stores.order)
        generation = await read_generation(stores.order) if self._is_joint else None
        evidence = await gather_evidence(
            stores, self._page_format, Proof.PENDING, generation=generation
        )
        if enforce(evidence) is Verdict.WAIT:
            try:
                await self._confirm()
            except Unavailable:
                await self._inquiry.withdraw()
                raise
            await self._finish_join()
            return
        if evidence.claim is Claim.NONE:
            await write_claim(stores, stores.user.order)
        elif evidence.claim is Claim.OURS and generation and JOINT in generation.blob_addresses:
            # One database needs no proof, and the evidence for a join has just been gathered.
            self._begin(generation, Finding(generation))
            return
        for timeout_s in (STARTUP_WAIT_S, SILENCE_S):
            with suppress(TimeoutError, Unavailable):
                async with asyncio.timeout(timeout_s):
                    await self._confirm()
                    await self._finish_join()
            if self._id or not self._inquiry.has_seen_running_broker:
                break

    async def run(self) -> None:
        """Stay a member and respond to proof requests, until cancelled.

        Raises:
            WrongBlobStore: The cluster has moved to another blob store, or this one ignores ranges.
            Corrupt: A store is damaged.
        """
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow(Responder(self._stores, tasks)))
            if not self._is_joint:
                tasks.create_task(self._watch_marker())
            while not self._serves_ranges:
                await asyncio.sleep(POLL_INTERVAL_S)
                await self._check_ranges(RESPONSE_TIMEOUT_S)

    async def _follow(self, responder: Responder) -> None:
        loop = asyncio.get_running_loop()
        previous, busy_until = None, -math.inf
        while True:
            # The heartbeat and the blob store's own metrics report outages.
            with suppress(Unavailable):
                async with self._lock:
                    generation = await self._confirm()
                await self._finish_join()
                if previous not in (None, generation):
                    busy_until = loop.time() + BUSY_S
                    for observe in self.observers:
                        observe()
                previous = generation
                responder.respond(generation, may_delete=self._guard.may_delete)
            is_busy = loop.time() < busy_until
            await asyncio.sleep(2 * BUSY_POLL_INTERVAL_S if is_busy else POLL_INTERVAL_S)

    async def _watch_marker(self) -> None:
        while True:
            with suppress(Unavailable):
                await self.check()
                await self._guard.look()
            await asyncio.sleep(POLL_INTERVAL_S)

    async def check(self) -> None:
        """Return once this broker is known to be a member. Raises `Unavailable` otherwise."""
        loop = asyncio.get_running_loop()
        if loop.time() - self._confirmed_at <= LEASE_S:
            return
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S), self._lock:
                # A slow read may have outlived its lease by the time it returns.
                while loop.time() - self._confirmed_at > LEASE_S:
                    await self._confirm()
        except TimeoutError:
            if self._confirmed_at > -math.inf:
                raise Unavailable(
                    f"the order store does not respond within the lease on blobs, {LEASE_S:g} s"
                ) from None
            raise Unavailable("the other brokers have not confirmed this blob store yet") from None
        except WrongBlobStore as error:
            raise AccessDenied(str(error)) from error

    async def _confirm(self) -> Generation:
        """Read the generation, and become a member if this broker is none."""
        while self._refusal is None:
            read_at = asyncio.get_running_loop().time()
            generation = await read_generation(self._stores.order)
            if generation.id == self._id:
                self._confirmed_at, self._guard.generation = read_at, generation
                return generation
            self._confirmed_at = -math.inf
            try:
                await self._join()
            except WrongBlobStore as error:
                self._refusal = error
                await self._inquiry.withdraw()
        raise self._refusal

    async def _join(self) -> None:
        """Join the current generation or begin the next, unless another broker is faster."""
        stores, finding = self._stores, await self._inquiry.run()
        evidence = await gather_evidence(stores, self._page_format, finding.proof, finding.answer)
        enforce(evidence)
        is_silence_explained = finding.proof is Proof.UNANSWERED and finding.is_store_slow
        if finding.proof is Proof.UNSENT or is_silence_explained:
            raise Unavailable(decide(evidence).message(evidence.details))
        is_unproven = evidence.address is Address.NEW and finding.proof is not Proof.PASSED
        if is_unproven and not self._is_complete:
            await self._check_completeness(evidence)
            if finding.proof is not Proof.UNANSWERED:
                # That may have taken long enough for a silent member to return.
                return
        if finding.proof is Proof.UNANSWERED:
            # Once the leases have run out, the inquiry finds nobody, and the contents decide again.
            logger.warning("fencing uploads: %s", decide(evidence).message(evidence.details))
            await finding.fence(stores, self._rng)
        elif generation := await finding.enter(
            stores, self._rng, await self._order_addresses(finding)
        ):
            self._begin(generation, finding)

    async def _check_completeness(self, evidence: Evidence) -> None:
        """Refuse a copy of the bucket that lacks any blob, before the cluster moves to it."""
        stores = self._stores
        logger.info(
            "looking up every blob at the new address %s. `tidings adopt` accepts it without that",
            stores.address,
        )
        try:
            await check_completeness(stores.order, stores.blobs, self._page_format)
        except Corrupt as error:
            details = {**evidence.details, "contents": str(error)}
            enforce(evidence._replace(blobs=Blobs.MISSING, details=details))
        self._is_complete = True

    def _begin(self, generation: Generation, finding: Finding) -> None:
        self._id = generation.id
        verb = "joined" if self._id == finding.generation.id else "began"
        logger.info("%s store generation %s", verb, self._id)
        self._guard.begin(generation, is_trusted=finding.is_original or finding.is_vacant)
        self._has_just_joined = True

    async def _finish_join(self) -> None:
        """Do the part of a join for which uploads need not wait."""
        if self._has_just_joined:
            await self._inquiry.withdraw()
            with suppress(Unavailable):
                await self._guard.look_at_owner()
            self._has_just_joined = False

    async def _order_addresses(self, finding: Finding) -> tuple[str, ...]:
        """Return the addresses of the order store that are now known to be the cluster's."""
        user = self._stores.user
        owner = await read_owner(self._stores.blobs, user)
        listed = () if owner is None else owner.order
        # Versions without generations recorded addresses without the options that select a server.
        is_listed = owner is None or any(one.partition("?")[0] in listed for one in user.order)
        is_upgrade = not finding.generation.id and (finding.is_vacant or finding.has_running_broker)
        return listed + user.order if finding.is_original or (is_upgrade and is_listed) else listed


class _GuardedBlobStore(BlobStoreWrapper):
    """A blob store whose puts and deletions succeed only for a member of the generation."""

    def __init__(self, blobs: BlobStore, admission: Admission, guard: DeletionGuard) -> None:
        super().__init__(blobs)
        self._admission, self._guard = admission, guard

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        await super().put(name, data)
        await self._admission.check()

    async def delete(self, name: str) -> None:
        """See `BlobStore`. Raises `AccessDenied` if the blob may be another order store's."""
        await self._admission.check()
        await self._guard.wait()
        await self._admission.check()
        await super().delete(name)
