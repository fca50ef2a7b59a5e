"""Proves that a process has the same stores as the running brokers, by using both stores.

Addresses cannot settle this, because a store has many names, and neither can contents, because a
copy has the same. So the requester writes a blob with a random name, and announces it in the order
store. A broker looks for that blob, writes a second one, and responds in the order store. The
requester then looks for the second blob. Both directions are needed, since one bucket may be
replicated into another.

Each request to the blob store has its own deadline. The members' silence counts against them only
while the requester's own requests are quick: a slow store explains silence just as well.
"""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from random import Random
from typing import NamedTuple

import msgspec

from tidings.deployment.decision import Address, Proof
from tidings.deployment.generation import (
    REQUESTS_MAX,
    Generation,
    ProofRequest,
    Response,
    read_generation,
    update_generation,
)
from tidings.deployment.liveness import Life, Liveness
from tidings.deployment.location import JOINT
from tidings.deployment.ownership import StorePair, read_address
from tidings.deployment.registrations import CELL as BROKERS_CELL
from tidings.deployment.registrations import decode_brokers
from tidings.errors import Corrupt, Unavailable
from tidings.ports import BlobStore

POLL_INTERVAL_S = 1.0
"""How often a broker looks for requests and for a new generation."""

BUSY_POLL_INTERVAL_S = 0.05
"""How often a requester looks for the response."""

LEASE_S = 3.0
"""How long a broker relies on one read of the generation."""

SILENCE_S = LEASE_S + 1
"""A generation counts as ended once no registration of a member has moved for this long."""

RESPONSE_TIMEOUT_S = 10.0
"""How long either side tries one request to the blob store."""

UNANSWERED_S = 2 * RESPONSE_TIMEOUT_S
"""How long a requester waits for running members. One hanging request must not get them fenced."""

SLOW_S = RESPONSE_TIMEOUT_S / 4
"""A blob store is slow if a request takes this long, so that a member's requests may time out."""

TIMING_INTERVAL_S = 5.0
"""How often a waiting requester times the blob store."""

REQUEST_LIFETIME_S = 60.0
"""Brokers remove a request that has been in the cell for this long. Its sender has died."""

FAILED_PROOFS_MAX = 2
"""The stores differ after this many failed proofs. One may fail because of a store's failover."""

_CONTENT = b"Written to prove that two processes share this store."


class Finding(NamedTuple):
    """What an inquiry has found out about the brokers of the order store."""

    generation: Generation
    """The contents of the cell at the end of the inquiry."""
    proof: Proof = Proof.NOBODY
    answer: str = ""
    """Why the proof has not passed."""
    has_running_broker: bool = False
    is_original: bool = False
    """Whether the member that gave the proof deletes blobs, so that this is not a clone."""
    is_vacant: bool = False
    """Whether no broker is registered, as after a graceful shutdown."""
    is_store_slow: bool = False
    """Whether the blob store was slow or failed, so that healthy members may not have responded."""

    async def enter(
        self, stores: StorePair, rng: Random, order: tuple[str, ...]
    ) -> Generation | None:
        """Join the generation, or begin the next if no member has confirmed the blob store.

        `order` are addresses to record. Returns None if another process was faster.
        """
        current = self.generation
        is_joint = stores.address == JOINT and JOINT in current.blob_addresses
        new_id = current.id if self.proof is Proof.PASSED or is_joint else _new_id(rng)

        def change(old: Generation) -> Generation:
            return old.continued_as(new_id, stores.address).with_addresses((stores.address,), order)

        generation = await update_generation(stores.order, change, if_id=current.id)
        return generation if generation.id == new_id else None

    async def fence(self, stores: StorePair, rng: Random) -> None:
        """Begin a generation without members, in which no address is familiar."""
        await update_generation(
            stores.order, lambda old: old.continued_as(_new_id(rng)), if_id=self.generation.id
        )


def _new_id(rng: Random) -> str:
    return f"{rng.getrandbits(64):016x}"


class Inquiry:
    """One process's attempts to obtain a proof from the running brokers."""

    def __init__(
        self, stores: StorePair, rng: Random, advertised: tuple[str, int] | None = None
    ) -> None:
        """`advertised` is a broker's address, whose former run is not worth waiting for."""
        self._stores = stores
        self._rng = rng
        self._advertised = advertised
        self._generation_id: str | None = None
        # Whether the generation has just begun, so that its broker may not be registered yet.
        self._expects_member = False
        self._liveness = Liveness(asyncio.get_running_loop().time(), POLL_INTERVAL_S)
        self._since_s = 0.0
        # The request whose blob is stored.
        self._request: ProofRequest | None = None
        self._failures = 0
        self._error = ""
        # The duration of the slowest request to the blob store in this attempt.
        self._slowest_s = 0.0
        self._timing_due_s = 0.0
        self.has_seen_running_broker = False

    async def run(self) -> Finding:
        """Wait for a proof, or until none can be expected. Call `withdraw` afterwards.

        Until then, another call continues with the same request and its response.
        """
        generation = await read_generation(self._stores.order)
        address = await read_address(self._stores)
        if address is Address.JOINT:
            return Finding(generation)
        ignored = None if address is Address.NEW else self._advertised
        while (finding := await self._poll(ignored)) is None:  # noqa: ASYNC110 -- no notifications
            await asyncio.sleep(BUSY_POLL_INTERVAL_S)
        self._since_s, self._failures, self._slowest_s = self._liveness.now.readable_s, 0, 0.0
        return finding

    async def _poll(self, ignored: tuple[str, int] | None) -> Finding | None:
        order, liveness = self._stores.order, self._liveness
        registered = decode_brokers(await order.read_cell(BROKERS_CELL))
        registered = [broker for broker in registered if not broker.is_unregistered]
        generation = await read_generation(order)
        liveness.note(registered, asyncio.get_running_loop().time())
        if self._generation_id not in (None, generation.id):
            self._expects_member, self._since_s = True, liveness.now.readable_s
        self._generation_id = generation.id
        if finding := await self._check_response(generation):
            return finding
        lives = {
            broker: liveness.judge(broker.node_id, SILENCE_S)
            for broker in registered
            if broker.address != ignored
        }
        running = [broker for broker, life in lives.items() if life is Life.ALIVE]
        self.has_seen_running_broker |= bool(running)
        has_member = any(
            life is not Life.DEAD and broker.generation == generation.id != ""
            for broker, life in lives.items()
        )
        if self._expects_member or lives:
            timeout_s = RESPONSE_TIMEOUT_S if self._error else UNANSWERED_S + 2 * self._slowest_s
            if liveness.now.readable_s - self._since_s < (timeout_s if has_member else SILENCE_S):
                if self._request is None:
                    await self._send()
                elif liveness.now.readable_s >= self._timing_due_s and self._slowest_s < SLOW_S:
                    await self._time_store(self._request)
                return None
        proof = Proof.NOBODY
        if has_member:
            proof = Proof.UNSENT if self._error else Proof.UNANSWERED
        is_slow = self._slowest_s >= SLOW_S
        question = "Is it too slow for them?" if is_slow else "Can they reach it?"
        answer = self._error or f"they do not respond. {question}"
        return Finding(
            generation,
            proof,
            answer,
            bool(running),
            is_vacant=not registered,
            is_store_slow=is_slow,
        )

    async def _send(self) -> None:
        """Store a request. If that fails, the inquiry can still find that no broker is running."""
        request = ProofRequest(f"{self._rng.getrandbits(128):032x}")
        self._timing_due_s = self._liveness.now.readable_s + TIMING_INTERVAL_S
        try:
            await self._timed(self._stores.blobs.put(request.blobs[0], _CONTENT))
            self._request = request
            await update_generation(self._stores.order, lambda old: old.with_request(request))
        except Unavailable as error:
            self._error = str(error)
            await asyncio.sleep(POLL_INTERVAL_S)
        else:
            self._error = ""

    async def _time_store(self, request: ProofRequest) -> None:
        """Make the two requests that a member needs for its response."""
        self._timing_due_s = self._liveness.now.readable_s + TIMING_INTERVAL_S
        with suppress(Unavailable):
            await self._timed(_exists(self._stores.blobs, request.blobs[0]))
            if self._slowest_s < SLOW_S:
                await self._timed(self._stores.blobs.put(request.blobs[0], _CONTENT))

    async def _timed(self, request: Awaitable[object]) -> None:
        """Make a request to the blob store, and record its duration. A failure counts as slow."""
        loop = asyncio.get_running_loop()
        begun_at = loop.time()
        try:
            await _within_timeout(request)
        except Unavailable:
            self._slowest_s = RESPONSE_TIMEOUT_S
            raise
        self._slowest_s = max(self._slowest_s, loop.time() - begun_at)

    async def _check_response(self, generation: Generation) -> Finding | None:
        """Return the result of the proof, if any. Withdraw a request that failed or was lost."""
        request = None if self._request is None else generation.request(self._request.nonce)
        response = None if request is None else request.response
        if request is not None and response is None:
            self._error = ""
            return None
        if request is not None and response is not None and response.generation == generation.id:
            if response.is_found and await _exists(self._stores.blobs, request.blobs[1]):
                return Finding(generation, Proof.PASSED, is_original=response.may_delete)
            # The blobs of an expired request are deleted, but only after it has left the cell.
            if (await read_generation(self._stores.order)).request(request.nonce) is not None:
                self._failures += 1
                self._since_s = self._liveness.now.readable_s
            if self._failures >= FAILED_PROOFS_MAX:
                return Finding(generation, Proof.FAILED, _difference(self._stores, response))
        await self.withdraw()
        return None

    async def withdraw(self) -> None:
        """Remove the request, if there is one, so that the next proof begins with a new one."""
        if (request := self._request) is not None:
            await _remove(self._stores, request)
            if self._request is request:
                self._request = None


async def _within_timeout[T](request: Awaitable[T]) -> T:
    """Wait for one request to the blob store."""
    try:
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            return await request
    except TimeoutError:
        raise Unavailable("a request to the blob store timed out") from None


async def _exists(blobs: BlobStore, name: str) -> bool:
    try:
        return await blobs.get(name) is not None
    except Corrupt:
        # It was deleted while it was read. Only its name matters.
        return True


def _difference(stores: StorePair, response: Response) -> str:
    theirs = "which has the same URL" if response.store == stores.address else response.store
    if response.is_found:
        return f"{theirs}: a blob that they have just written is not here"
    return f"{theirs}: they cannot find a blob that was just written here"


async def _remove(stores: StorePair, request: ProofRequest) -> None:
    """Remove a request and its blobs, unless a store fails. They are tiny and harmless."""

    async def delete(name: str) -> None:
        with suppress(Unavailable):
            await _within_timeout(stores.blobs.delete(name))

    with suppress(Unavailable):
        await update_generation(stores.order, lambda old: old.without_request(request.nonce))
        async with asyncio.TaskGroup() as tasks:
            for name in request.blobs:
                tasks.create_task(delete(name))


class Responder:
    """A broker's side of the proofs."""

    def __init__(self, stores: StorePair, tasks: asyncio.TaskGroup) -> None:
        """Each request is handled in one of `tasks`, so that a slow one delays no other."""
        self._stores = stores
        self._tasks = tasks
        # When each request was first seen, and the latest task for it, by nonce.
        self._seen_at: dict[str, float] = {}
        self._handlers: dict[str, asyncio.Task[None]] = {}

    def respond(self, generation: Generation, *, may_delete: bool) -> None:
        """Respond to the open requests of this broker's generation, and remove expired ones."""
        now = asyncio.get_running_loop().time()
        nonces = [request.nonce for request in generation.requests]
        self._seen_at = {nonce: self._seen_at.get(nonce, now) for nonce in nonces}
        self._handlers = {nonce: task for nonce, task in self._handlers.items() if not task.done()}
        for request in generation.requests:
            if request.nonce in self._handlers or len(self._handlers) >= REQUESTS_MAX:
                continue
            if now - self._seen_at[request.nonce] >= REQUEST_LIFETIME_S:
                work = _remove(self._stores, request)
            elif request.response is None:
                work = self._respond(
                    request, Response(generation.id, self._stores.address, may_delete)
                )
            else:
                continue
            self._handlers[request.nonce] = self._tasks.create_task(work)

    async def _respond(self, request: ProofRequest, response: Response) -> None:
        def add_response(old: Generation) -> Generation:
            is_open = old.request(request.nonce) == request
            return old.with_request(ProofRequest(request.nonce, response)) if is_open else old

        order, blobs = self._stores.order, self._stores.blobs
        # After a failure, the request is still open at the next poll.
        with suppress(Unavailable):
            if await _within_timeout(_exists(blobs, request.blobs[0])):
                await _within_timeout(blobs.put(request.blobs[1], _CONTENT))
                response = msgspec.structs.replace(response, is_found=True)
            generation = await update_generation(order, add_response, if_id=response.generation)
            if response.is_found and generation.request(request.nonce) is None:
                # Another broker was faster, and the requester has cleaned up already.
                await _within_timeout(blobs.delete(request.blobs[1]))
