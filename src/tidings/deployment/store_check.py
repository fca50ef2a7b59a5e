"""Checks a cluster's stores for `tidings copy` and `tidings adopt`, as `admission` does.

Checks raise `WrongBlobStore` for a refusal, and `Corrupt` or `Unavailable` if a store fails.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.deployment import ownership
from tidings.deployment.contents import holds_blobs, inspect_contents
from tidings.deployment.decision import Address, Blobs, Claim, Evidence, Proof
from tidings.deployment.older_brokers import refuse_older_brokers
from tidings.deployment.ownership import StorePair, WrongBlobStore, enforce, read_address
from tidings.deployment.proof import Finding, Inquiry
from tidings.deployment.retrying_stores import retrying
from tidings.errors import Corrupt, Unavailable


async def check_source(stores: StorePair, rng: Random) -> None:
    """Check the stores that `tidings copy` reads. They may be read-only."""
    stores = retrying(stores, rng)
    await refuse_older_brokers(stores.order)
    await ownership.read_ownership(stores.order, stores.blobs, stores.user)
    async with _inquiry(stores, rng) as finding:
        proof = Proof.NOBODY if finding.proof is Proof.UNSENT else finding.proof
        evidence = await ownership.gather_evidence(stores, IN_SEGMENTS, proof, finding.answer)
    enforce(evidence, may_wait=False)


async def adopt(
    stores: StorePair,
    rng: Random,
    page_format: PageFormat = IN_SEGMENTS,
    *,
    is_forced: bool = False,
) -> None:
    """Make a blob store the cluster's although it may lack blobs, and let its brokers delete."""
    stores = retrying(stores, rng)
    await refuse_older_brokers(stores.order)
    await check_adoptable(stores, page_format, is_forced=is_forced)
    if not stores.address:
        await ownership.adopt_store(stores)
        return
    async with _inquiry(stores, rng) as finding:
        await _adopt_shared(stores, rng, page_format, finding)


async def _adopt_shared(
    stores: StorePair, rng: Random, page_format: PageFormat, finding: Finding
) -> None:
    details = {"address": stores.address, "answer": finding.answer}
    evidence = Evidence(Claim.OURS, await read_address(stores), finding.proof, details=details)
    if finding.has_running_broker:
        contents = await inspect_contents(stores.order, stores.blobs, page_format)
        details["contents"] = contents.problem
        if contents.kind is Blobs.MISSING and not contents.has_own:
            evidence = evidence._replace(proof=Proof.IMPLAUSIBLE)
    enforce(evidence, may_wait=False)
    await ownership.adopt_store(stores)
    if stores.address in finding.generation.blob_addresses:
        finding = finding._replace(proof=Proof.PASSED)
    if await finding.enter(stores, rng, stores.user.order) is None:
        raise Unavailable("a broker has just started. Run the command again")


@asynccontextmanager
async def _inquiry(stores: StorePair, rng: Random) -> AsyncIterator[Finding]:
    """Yield the finding while it is fresh, and clean up afterwards."""
    inquiry = Inquiry(stores, rng)
    finding = await inquiry.run()
    try:
        yield finding
    finally:
        await inquiry.withdraw()


async def check_adoptable(
    stores: StorePair, page_format: PageFormat = IN_SEGMENTS, *, is_forced: bool = False
) -> None:
    """Check that adopting a blob store takes it from no other cluster.

    With `is_forced`, a store without an owner is always accepted, and so is a store of another
    cluster that holds this cluster's newest blobs.
    """
    order, blobs, user, _ = stores
    try:
        if await ownership.read_owner(blobs, user) is not None:
            return
    except WrongBlobStore:
        contents = await inspect_contents(order, blobs, page_format)
        if not is_forced or contents.kind is not Blobs.FOUND:
            raise
    except Corrupt:
        pass
    if is_forced or not await holds_blobs(blobs):
        return
    contents = await inspect_contents(order, blobs, page_format)
    is_claimed = not stores.address or await order.read_cell(ownership.CLAIM_CELL) is not None
    is_known = is_claimed and await read_address(stores) is not Address.NEW
    if contents.kind is Blobs.FOREIGN or not (contents.has_own or is_known):
        details = {"cluster": user.describe(), "contents": contents.problem}
        enforce(Evidence(Claim.UNKNOWN, details=details))
