"""Keeps a clone of the order store from deleting the blobs of its original, and the reverse.

Brokers delete only if one of their generation reaches the order store at a recorded address. That
protects a stopped original. But a clone may have the same address, as in another namespace.
So these brokers also keep their generation's id in the blob `in-use`. Two clusters on one store
keep overwriting each other's id, and neither deletes until the blob has stopped changing.

After a crash, a cluster cannot know that it is not a clone, so it first watches the blob as well.
"""

import asyncio
import logging
import math
from contextlib import suppress
from random import Random

import msgspec

from tidings.deployment.decision import (
    WATCHING,
    Address,
    Claim,
    Evidence,
    Proof,
    Rival,
    Verdict,
    decide,
)
from tidings.deployment.generation import Generation, update_generation
from tidings.deployment.ownership import StorePair, WrongBlobStore, replace_blob, write_claim
from tidings.errors import Corrupt, Unavailable
from tidings.ports import AccessDenied

logger = logging.getLogger(__name__)

MARKER_BLOB = "in-use"

LOOK_INTERVAL_S = 10.0
"""How often a broker reads the marker."""

QUIET_LOOKS = 3
"""How many consecutive reads must find the marker unchanged before deletions resume."""

OWNER_INTERVAL_S = 60.0
"""How often a broker reads the owner, and restores it if it has expired."""


class DeletionGuard:
    """Gathers the evidence on whether a member may delete blobs."""

    def __init__(self, stores: StorePair, rng: Random) -> None:
        self._stores = stores
        self._rng = rng
        self._lock = asyncio.Lock()
        self.generation = Generation()
        """The newest contents of the cell, while this broker is a member."""
        self._owner_problem = ""
        # The generation in which this broker has recorded its addresses.
        self._recorded_in = ""
        self._owner_due_at = self._marker_due_at = -math.inf
        # The marker after the last look.
        self._marker: bytes | None = None
        self._has_looked = False
        self._quiet_looks = 0
        self._is_contested = False
        self._logged = ""

    def begin(self, generation: Generation, *, is_trusted: bool) -> None:
        """Start as a member. `is_trusted` means that nothing suggests a running original."""
        self.generation = generation
        self._has_looked, self._marker_due_at = False, -math.inf
        self._quiet_looks = QUIET_LOOKS if is_trusted else 0

    @property
    def may_delete(self) -> bool:
        """Whether deletions were allowed at the last look."""
        return decide(self._evidence()).verdict is Verdict.SERVE_AND_DELETE

    async def wait(self) -> None:
        """Return once a blob may be deleted, which takes up to a minute after a crash.

        Raises:
            AccessDenied: The blob may be another order store's.
            Unavailable: The blob store did not respond.
        """
        for _ in range(2 * QUIET_LOOKS):
            await self.look()
            if self.may_delete:
                return
            if decide(self._evidence()) is not WATCHING:
                break
            await asyncio.sleep(self._marker_due_at - asyncio.get_running_loop().time())
        raise AccessDenied(_refusal(self._evidence()))

    async def look(self) -> None:
        """Read the owner and the marker, if they are due. Raises `Unavailable` if a store fails."""
        async with self._lock:
            await self.look_at_owner()
            now = asyncio.get_running_loop().time()
            if self._evidence().is_recorded and not self._owner_problem:
                await self._record_addresses()
                if now >= self._marker_due_at:
                    await self._look_at_marker()
                    self._marker_due_at = now + LOOK_INTERVAL_S
            self._log_refusal()

    async def look_at_owner(self) -> None:
        """Read the owner if that is due, and write it again if it has expired."""
        now = asyncio.get_running_loop().time()
        if now < self._owner_due_at:
            return
        try:
            await write_claim(self._stores, self.generation.order_addresses)
        except (WrongBlobStore, Corrupt) as error:
            self._owner_problem = str(error)
        else:
            self._owner_problem = ""
        self._owner_due_at = now + OWNER_INTERVAL_S

    async def _record_addresses(self) -> None:
        """Members share the order store, so all their addresses are as good as a recorded one."""
        (order, _, user, _), current = self._stores, self.generation

        def record(old: Generation) -> Generation:
            return msgspec.structs.replace(old.with_addresses((), user.order), is_original=True)

        if not current.is_original or self._recorded_in != current.id:
            # A full store must still allow deletions.
            with suppress(Unavailable):
                await update_generation(order, record, if_id=current.id)
                self._recorded_in = current.id

    async def _look_at_marker(self) -> None:
        blobs, generation = self._stores.blobs, self.generation
        plain = generation.id.encode()
        try:
            marker = await blobs.get(MARKER_BLOB)
        except Corrupt:
            marker = b"damaged"
        writer = (marker or b"").partition(b" ")[0]
        was_own = (self._marker or b"").startswith(plain)
        is_first, self._has_looked = not self._has_looked, True
        if is_first and self.may_delete and writer in (b"", plain, generation.former_id.encode()):
            self._marker = marker
            if writer != plain:
                await self._replace_marker(plain)
        elif writer == plain and marker in (plain, self._marker):
            self._quiet_looks, self._marker = self._quiet_looks + 1, marker
            self._is_contested &= self._quiet_looks < QUIET_LOOKS
        elif marker == self._marker and self.may_delete:
            # The last put was refused.
            await self._replace_marker(plain)
        else:
            self._quiet_looks, self._marker = 0, marker
            if writer != plain:
                self._is_contested |= was_own and marker is not None
                # The nonce shows the conflict to the other brokers of this generation.
                await self._replace_marker(b"%s %016x" % (plain, self._rng.getrandbits(64)))

    async def _replace_marker(self, marker: bytes) -> None:
        # A full store must still allow deletions. The next look tries again.
        with suppress(Unavailable):
            await replace_blob(self._stores.blobs, MARKER_BLOB, marker)
            self._marker = marker

    def _evidence(self) -> Evidence:
        own, recorded = self._stores.user.order, self.generation.order_addresses
        is_recorded = self.generation.is_original or any(address in recorded for address in own)
        if self._owner_problem or self._is_contested:
            rival = Rival.OWNER if self._owner_problem else Rival.CLONE
        else:
            rival = Rival.NONE if self._quiet_looks >= QUIET_LOOKS else Rival.UNKNOWN
        details = {
            "address": self._stores.address,
            "order": ", ".join(own),
            "recorded": ", ".join(recorded) or "an unknown address",
            "change": self._owner_problem,
        }
        member = Evidence(Claim.OURS, Address.FAMILIAR, Proof.PASSED, details=details)
        return member._replace(is_recorded=is_recorded, rival=rival)

    def _log_refusal(self) -> None:
        evidence = self._evidence()
        refusal = "" if self.may_delete or decide(evidence) is WATCHING else _refusal(evidence)
        if refusal and refusal != self._logged:
            logger.warning("%s", refusal)
        elif self._logged and not refusal:
            logger.info("this broker deletes blobs again")
        self._logged = refusal


def _refusal(evidence: Evidence) -> str:
    return f"this broker deletes no blobs: {decide(evidence).message(evidence.details)}"
