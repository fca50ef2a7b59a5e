"""The cell that names the blob store in use, and carries requests for a proof of sharing it.

A *generation* is a set of brokers that have proven to share one blob store. A broker joins the
current generation with a proof from one of its members (`proof`). If no member is running, it
begins a new one. Members of the former generation that still run then need a proof too.
"""

from collections.abc import Callable

import msgspec

from tidings.deployment.cells import update_cell
from tidings.errors import Corrupt
from tidings.ports import OrderStore

CELL = "generation"

PROOF_BLOBS = "proof/"
"""The prefix of the blobs that are written for proofs."""

ADDRESSES_MAX = 32
"""The maximum number of remembered addresses of each store. The oldest are dropped."""

REQUESTS_MAX = 64
"""The maximum number of proof requests. The oldest are dropped, and their senders repeat them."""


class Response(msgspec.Struct, frozen=True):
    """A member's response to a proof request."""

    generation: str
    store: str
    """The address of the member's blob store."""
    may_delete: bool
    """Whether the member deletes blobs, so that it is known not to run on a clone."""
    is_found: bool = False
    """Whether the member's blob store has the blob of the request."""


class ProofRequest(msgspec.Struct, frozen=True):
    """Asks the members to look for a blob that was just written, and to write one in return."""

    nonce: str
    response: Response | None = None

    @property
    def blobs(self) -> tuple[str, str]:
        """The names of the requester's blob and of the member's."""
        return f"{PROOF_BLOBS}{self.nonce}-request", f"{PROOF_BLOBS}{self.nonce}-response"


class Generation(msgspec.Struct, frozen=True):
    """The contents of the cell, in JSON. New fields must have defaults."""

    id: str = ""
    """A random name; empty if only versions without generations have run."""
    former_id: str = ""
    blob_addresses: tuple[str, ...] = ()
    """The addresses under which brokers have reached the blob store in use."""
    order_addresses: tuple[str, ...] = ()
    """The addresses of the order store whose brokers may delete blobs."""
    requests: tuple[ProofRequest, ...] = ()
    is_original: bool = False
    """Whether a member reaches the order store at a recorded address."""

    def request(self, nonce: str) -> ProofRequest | None:
        """Return the request with this nonce, or None."""
        return next((request for request in self.requests if request.nonce == nonce), None)

    def with_request(self, request: ProofRequest) -> Generation:
        """Add a request, or replace the one with the same nonce."""
        requests = (*self.without_request(request.nonce).requests, request)
        return msgspec.structs.replace(self, requests=requests[-REQUESTS_MAX:])

    def without_request(self, nonce: str) -> Generation:
        """Remove a request, if it is there."""
        requests = tuple(request for request in self.requests if request.nonce != nonce)
        return msgspec.structs.replace(self, requests=requests)

    def with_addresses(self, blobs: tuple[str, ...], order: tuple[str, ...]) -> Generation:
        """Add addresses of the blob store and of the order store."""
        return msgspec.structs.replace(
            self,
            blob_addresses=tuple(dict.fromkeys(self.blob_addresses + blobs))[-ADDRESSES_MAX:],
            order_addresses=tuple(dict.fromkeys(self.order_addresses + order))[-ADDRESSES_MAX:],
        )

    def continued_as(self, new_id: str, blobs: str = "") -> Generation:
        """Return this generation or its successor, which keeps addresses only of the same store."""
        kept = self.blob_addresses if blobs in self.blob_addresses else ()
        successor = Generation(new_id, self.id, kept, self.order_addresses, self.requests)
        return self if new_id == self.id else successor


async def read_generation(order: OrderStore) -> Generation:
    """Return the contents of the cell. Raises `Unavailable` or `Corrupt` if it cannot be read."""
    return _decode(await order.read_cell(CELL))


async def update_generation(
    order: OrderStore, change: Callable[[Generation], Generation], *, if_id: str | None = None
) -> Generation:
    """Change the cell as `update_cell` does, unless its id is not `if_id`. Return its contents."""

    def change_cell(cell: bytes | None) -> bytes | None:
        old = _decode(cell)
        new = change(old) if if_id in (None, old.id) else old
        return None if new == old else msgspec.json.encode(new)

    return _decode(await update_cell(order, CELL, change_cell))


def _decode(cell: bytes | None) -> Generation:
    try:
        return Generation() if cell is None else msgspec.json.decode(cell, type=Generation)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise Corrupt(f"the cell {CELL} is damaged: {error}") from error
