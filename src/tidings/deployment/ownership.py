"""Binds a blob store to one cluster, and gathers the evidence that the stores hold.

The blob `owner` names the cluster, and a cell of the order store records that the cluster has
claimed a store. The blob is written first. It is not enough: an expiry rule deletes it, and a copy
of the bucket has it. So `decision` also weighs the `proof` and the `contents`.

Checks raise `WrongBlobStore` for a refusal, and `Corrupt` or `Unavailable` if a store fails.
"""

from contextlib import suppress
from typing import NamedTuple, Protocol

import msgspec

from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.deployment.cells import update_cell
from tidings.deployment.contents import Contents, holds_blobs, inspect_contents
from tidings.deployment.decision import Address, Blobs, Claim, Evidence, Proof, Verdict, decide
from tidings.deployment.generation import Generation, read_generation
from tidings.deployment.location import JOINT, ClusterLocation, without_credentials
from tidings.errors import Corrupt, InvalidRequest, Unavailable
from tidings.ports import BlobStore, OrderStore
from tidings.types import Slot

OWNER_BLOB = "owner"
CLAIM_CELL = "blob-store"


class WrongBlobStore(InvalidRequest):
    """The blob store is not the one of this cluster."""


class Owner(msgspec.Struct, frozen=True):
    """The contents of the blob `owner`, in JSON. Versions compare `claim` byte by byte."""

    cluster_id: str
    store: str = ""
    """The blob store's URL when it was claimed, which tells it from the cluster's copies."""
    order: tuple[str, ...] = ()
    """The addresses of the order store whose brokers may delete blobs."""

    @classmethod
    def at(cls, cluster_id: str, location: ClusterLocation) -> Owner:
        """Return the owner for a cluster's stores. That of a data folder has only the id."""
        return cls(cluster_id, without_credentials(location.blobs), location.order_addresses)

    @property
    def claim(self) -> bytes:
        """The value of the cell."""
        return msgspec.json.encode(Owner(self.cluster_id, self.store))

    def describe(self) -> str:
        """Name the cluster in a message."""
        order = f" (order store at {', '.join(self.order)})" if self.order else ""
        return f"cluster {self.cluster_id}{order}"

    def has_path_of(self, other: Owner) -> bool:
        """Whether both blob stores have the same bucket and path, or the same database name."""

        def path(url: str) -> str:
            scheme, _, rest = url.partition("://")
            return (rest.partition("/")[2] if scheme.startswith("postgres") else rest).strip("/")

        return path(self.store) == path(other.store)


class _Cells(Protocol):
    async def read_cell(self, name: str) -> bytes | None: ...


class _Blobs(Protocol):
    async def get(self, name: str) -> bytes | None: ...


class StorePair(NamedTuple):
    """A pair of stores, and the cluster that is about to use them."""

    order: OrderStore
    blobs: BlobStore
    user: Owner
    address: str = ""
    """See `ClusterLocation.blob_address`. A data folder has none."""

    @classmethod
    def at(
        cls, order: OrderStore, blobs: BlobStore, cluster_id: str, location: ClusterLocation
    ) -> StorePair:
        """Return the stores that were opened at a location."""
        return cls(order, blobs, Owner.at(cluster_id, location), location.blob_address)


def enforce(evidence: Evidence, *, may_wait: bool = True) -> Verdict:
    """Return the verdict, or raise it: `Unavailable` stands for a wait that is not allowed."""
    decision = decide(evidence)
    if decision.verdict is Verdict.REFUSE:
        raise WrongBlobStore(decision.message(evidence.details))
    if decision.verdict is Verdict.WAIT and not may_wait:
        raise Unavailable(decision.message(evidence.details))
    return decision.verdict


def claim_evidence(user: Owner, claimed: Owner | None, owner: Owner | None) -> Evidence:
    """Return the evidence of the cell and the blob, either of which may be missing."""
    others = [one for one in (owner, claimed) if one and one.cluster_id != user.cluster_id]
    if others:
        claim = Claim.OTHER_CLUSTER
    elif owner is None:
        claim = Claim.NONE if claimed is None else Claim.EXPIRED
    else:
        claim = Claim.OURS if (claimed or owner).claim == owner.claim else Claim.OTHER_COPY
    details = {
        "cluster": user.describe(),
        "store": f"the blob store {user.store}" if user.store else "the folder `blobs`",
        "owner": others[0].describe() if others else "",
        "claimed": (claimed and claimed.store) or "a blob store",
        "contents": Contents().problem,
    }
    return Evidence(claim, details=details)


async def read_claim(order: _Cells) -> Owner | None:
    """Return the claim in the order store, or None if the cluster has claimed no store."""
    return _decode(await order.read_cell(CLAIM_CELL), f"cell {CLAIM_CELL}")


async def read_owner(blobs: _Blobs, user: Owner, claimed: Owner | None = None) -> Owner | None:
    """Return the owner of a blob store, if any. Refuse one that contradicts `user` or `claimed`."""
    owner = _decode(await blobs.get(OWNER_BLOB), f"blob {OWNER_BLOB}")
    enforce(claim_evidence(user, claimed, owner))
    return owner


async def read_ownership(order: _Cells, blobs: _Blobs, user: Owner) -> tuple[Owner | None, ...]:
    """Return the checked contents of the cell and the blob."""
    # The cell is read first, because it is written last.
    claimed = await read_claim(order)
    return claimed, await read_owner(blobs, user, claimed)


async def check_owner(order: _Cells, blobs: _Blobs, user: Owner) -> None:
    """Check a data folder by its cell and blob alone."""
    evidence = claim_evidence(user, *await read_ownership(order, blobs, user))
    enforce(evidence._replace(address=Address.FOLDER))


async def read_address(stores: StorePair, generation: Generation | None = None) -> Address:
    """Return whether the cluster's brokers have last used the blob store at this address.

    `generation` saves a round trip if the caller has just read it.
    """
    if not stores.address:
        return Address.NEW if stores.user.store else Address.FOLDER
    generation = generation or await read_generation(stores.order)
    if generation.id:
        is_familiar = stores.address in generation.blob_addresses
    else:
        claimed = await read_claim(stores.order)
        is_familiar = not claimed or stores.address == JOINT or claimed.has_path_of(stores.user)
    if not is_familiar:
        return Address.NEW
    return Address.JOINT if stores.address == JOINT else Address.FAMILIAR


async def gather_evidence(
    stores: StorePair,
    page_format: PageFormat,
    proof: Proof,
    answer: str = "",
    *,
    generation: Generation | None = None,
) -> Evidence:
    """Add what the stores hold to the result of a proof, without writing to either store."""
    order, blobs, user, _ = stores
    while True:
        ownership = await read_ownership(order, blobs, user)
        claim, *_, details = claim_evidence(user, *ownership)
        details = {**details, "address": stores.address, "answer": answer}
        evidence = Evidence(claim, await read_address(stores, generation), proof, details=details)
        # An inspection reads the journal, so it is skipped unless it can change the decision.
        if len({decide(evidence._replace(blobs=kind)) for kind in Blobs}) == 1:
            return evidence
        if claim is Claim.NONE and await order.read(Slot(0), 1) == []:
            problem = "the cluster is new, but the store already holds blobs"
            contents = Contents(Blobs.FOREIGN, problem) if await holds_blobs(blobs) else Contents()
        else:
            contents = await inspect_contents(order, blobs, page_format)
        details["contents"] = contents.problem
        evidence = evidence._replace(blobs=contents.kind)
        # Another broker may have claimed the store meanwhile.
        is_refused = decide(evidence).verdict is Verdict.REFUSE
        if not is_refused or await read_ownership(order, blobs, user) == ownership:
            return evidence
        generation = None


async def check_store(stores: StorePair, page_format: PageFormat = IN_SEGMENTS) -> None:
    """Check that a blob store is the cluster's, without a proof and without writing."""
    enforce(await gather_evidence(stores, page_format, Proof.NOBODY))


async def claim_store(stores: StorePair, page_format: PageFormat = IN_SEGMENTS) -> None:
    """Like `check_store`, but then claim the store if it has no owner."""
    await check_store(stores, page_format)
    await write_claim(stores, stores.user.order)


async def write_claim(stores: StorePair, order_addresses: tuple[str, ...]) -> None:
    """Write the blob and the cell where they are missing, for a store that was checked.

    A new owner lists `order_addresses`. The loser of a race is refused.
    """
    order, blobs, user, _ = stores
    claimed, owner = await read_ownership(order, blobs, user)
    if owner is None:
        owner = Owner(user.cluster_id, (claimed or user).store, order_addresses)
        await blobs.put(OWNER_BLOB, msgspec.json.encode(owner))
        owner = await read_owner(blobs, user) or owner
    if claimed is None:
        await update_cell(order, CLAIM_CELL, lambda cell: cell or owner.claim)
        # Another broker may have claimed another store first.
        await read_ownership(order, blobs, user)


async def adopt_store(stores: StorePair) -> None:
    """Make a blob store the cluster's whatever it holds, and let `user`'s brokers delete blobs."""
    owner = user = stores.user
    with suppress(Corrupt, WrongBlobStore):
        owner = await read_owner(stores.blobs, user) or user
    owner = msgspec.structs.replace(owner, order=tuple(dict.fromkeys(owner.order + user.order)))
    await replace_blob(stores.blobs, OWNER_BLOB, msgspec.json.encode(owner))
    await update_cell(stores.order, CLAIM_CELL, lambda _: owner.claim)


async def replace_blob(blobs: BlobStore, name: str, data: bytes) -> None:
    """Store a blob that may exist with other contents, also where a second put has no effect."""
    await blobs.put(name, data)
    with suppress(Corrupt):
        if await blobs.get(name) == data:
            return
    await blobs.delete(name)
    await blobs.put(name, data)


def _decode(data: bytes | None, description: str) -> Owner | None:
    try:
        return None if data is None else msgspec.json.decode(data, type=Owner)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise Corrupt(f"{description} is damaged: {error}. `tidings adopt` replaces it") from error
