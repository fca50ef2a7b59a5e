"""The one test double for stores. It records calls, and delays, holds or fails them by rules.

    blobs = ScriptedBlobs()
    blobs.delay("put get", 0.1)
    outage = blobs.refuse("put", when=lambda request: request.subject.startswith("index/"))
    ...
    outage.is_active = False
    assert blobs.count("put") == 3

A rule names kinds of calls, as in `tidings.store_wrappers.Call`, and applies to all variants of a
kind: a rule for `append` also sees `append_after` and `append_anchored`. `swap_and_trim` is a
`swap_cell` with a `trim` inside it. A call passes the rules in the order of their creation.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from tidings.errors import Unavailable
from tidings.ports import Room
from tidings.store_wrappers import BlobStoreWrapper, Call, OrderStoreWrapper
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore


class Request(NamedTuple):
    """One call to a store."""

    kind: Call
    subject: int | str | None = None
    """The slot, or the name of the cell or blob."""
    size_bytes: int = 0
    """The number of bytes that are written, or the size of the range that is read."""
    data: bytes = b""
    """The bytes that are written. Recorded requests omit them."""
    method: str = ""
    """The variant of an append."""
    at_s: float = 0.0


Send = Callable[[], Awaitable]
Effect = Callable[[Request, Send], Awaitable]
"""Makes a call with `send`, or does not, and returns its result."""


@dataclass
class Rule:
    """An effect on some calls. A test may change its fields at any time."""

    kinds: list[Call]
    effect: Effect
    when: Callable[[Request], object] = lambda _request: True
    times: float = math.inf
    """The number of further calls to which the rule applies."""
    is_active: bool = True

    def takes(self, request: Request) -> bool:
        is_taken = self.is_active and request.kind in self.kinds and self.times > 0
        is_taken = is_taken and bool(self.when(request))
        self.times -= is_taken
        return is_taken


def _kinds(names: str) -> list[Call]:
    return list(Call) if names == "*" else [Call(name) for name in names.split()]


class Script:
    """The rules and the record of a scripted store.

    The methods that add a rule take the kinds of calls, separated by spaces, or `*`. Their keyword
    arguments are the fields of `Rule`.
    """

    def __init__(self) -> None:
        self.requests: list[Request] = []
        self._rules: list[Rule] = []
        self.is_down = False
        """Whether all calls are refused."""
        self.is_full = False
        """Whether all writes are refused."""
        self.lost_responses = 0
        """The number of further writes that take effect, but get no response."""

    def seen(self, kinds: str) -> list[Request]:
        """Return the recorded requests of some kinds."""
        wanted = _kinds(kinds)
        return [request for request in self.requests if request.kind in wanted]

    def count(self, kinds: str = "*") -> int:
        return len(self.seen(kinds))

    def on(self, kinds: str, effect: Effect, **limits) -> Rule:
        """Pass calls through any effect."""
        self._rules.append(Rule(_kinds(kinds), effect, **limits))
        return self._rules[-1]

    def before(self, kinds: str, action: Callable[[Request], object], **limits) -> Rule:
        """Call a function before each call, and wait for its result if that is awaitable."""

        async def effect(request, send):
            if isinstance(result := action(request), Awaitable):
                await result
            return await send()

        return self.on(kinds, effect, **limits)

    def after(self, kinds: str, action: Callable[[Request, object], object], **limits) -> Rule:
        """Like `before`, but once the call has taken effect. The function also gets the result."""

        async def effect(request, send):
            outcome = await send()
            if isinstance(result := action(request, outcome), Awaitable):
                await result
            return outcome

        return self.on(kinds, effect, **limits)

    def delay(self, kinds: str, delay_s: float, **limits) -> Rule:
        return self.before(kinds, lambda _request: asyncio.sleep(delay_s), **limits)

    def hang(self, kinds: str, **limits) -> Rule:
        return self.before(kinds, lambda _request: asyncio.Event().wait(), **limits)

    def hold(self, kinds: str, **limits) -> asyncio.Event:
        """Return an open gate. Calls wait while it is cleared."""
        gate = asyncio.Event()
        gate.set()
        self.before(kinds, lambda _request: gate.wait(), **limits)
        return gate

    def refuse(self, kinds: str, reason: str | Exception = "refused", **limits) -> Rule:
        """Fail calls without effect, with an exception or with `Unavailable`."""

        def fail(_request):
            raise Unavailable(reason) if isinstance(reason, str) else reason

        return self.before(kinds, fail, **limits)

    def time_out(self, kinds: str, after_s: float = 0, **limits) -> Rule:
        """Lose requests, so that their callers get what the port prescribes for a timeout."""

        async def effect(request, send):
            if after_s:
                await asyncio.sleep(after_s)
            return request.kind.without_response("no answer", send)

        return self.on(kinds, effect, **limits)

    def lose_response(self, kinds: str, **limits) -> Rule:
        """Like `time_out`, but the calls take effect."""
        return self.on(kinds, _lose_response, **limits)

    def respond(self, kinds: str, result: object, **limits) -> Rule:
        """Return a result without calling the store."""

        async def effect(_request, _send):
            return result

        return self.on(kinds, effect, **limits)

    async def _play(self, request: Request, send: Send):
        request = request._replace(
            size_bytes=request.size_bytes or len(request.data),
            at_s=asyncio.get_running_loop().time(),
        )
        self.requests.append(request._replace(data=b""))
        return await self._pass(0, request, send)

    async def _pass(self, start: int, request: Request, send: Send):
        for index, rule in enumerate(self._rules[start:], start):
            if rule.takes(request):
                return await rule.effect(request, partial(self._pass, index + 1, request, send))
        if self.is_down or (self.is_full and request.kind.is_write):
            raise Unavailable("away" if self.is_down else "no space")
        if self.lost_responses and request.kind.is_write:
            self.lost_responses -= 1
            return await _lose_response(request, send)
        return await send()


async def _lose_response(request: Request, send: Send):
    await send()
    return request.kind.without_response("no answer", send)


class ScriptedOrder(Script, OrderStoreWrapper):
    """A scripted order store, with all abilities of the store below it."""

    def __init__(self, inner=None, *, disk_bytes: int | None = None, **limits) -> None:
        """Wrap `inner`, or a new `MemoryOrderStore` with these limits.

        With `disk_bytes`, the store reports a disk of that size, of which `free_bytes` are free.
        """
        Script.__init__(self)
        OrderStoreWrapper.__init__(self, inner or MemoryOrderStore(**limits))
        if disk_bytes is not None:
            self.free_bytes = disk_bytes

            async def room() -> Room:
                return Room(self.free_bytes, disk_bytes)

            self.room = lambda: self._play(Request(Call.ROOM), room)

    def around_append(self, slot, entry, send):
        method = send.func.__name__.lstrip("_")
        return self._play(Request(Call.APPEND, slot, data=entry, method=method), send)

    def around_swap(self, swap, send):
        return self._play(Request(Call.SWAP, swap.name, data=swap.new), send)

    def around_trim(self, below, send):
        return self._play(Request(Call.TRIM, below), send)

    def read(self, start, count_max):
        return self._play(Request(Call.READ, start), partial(super().read, start, count_max))

    def read_cell(self, name):
        return self._play(Request(Call.READ_CELL, name), partial(super().read_cell, name))

    def _load(self, start, entries):
        return self._play(Request(Call.LOAD, start), partial(super()._load, start, entries))

    def _room(self):
        return self._play(Request(Call.ROOM), super()._room)


class ScriptedBlobs(Script, BlobStoreWrapper):
    """A scripted blob store, with all abilities of the store below it."""

    def __init__(self, inner=None) -> None:
        """Wrap `inner`, or a new `MemoryBlobStore`."""
        Script.__init__(self)
        BlobStoreWrapper.__init__(self, inner or MemoryBlobStore())

    @property
    def _blobs(self) -> dict[str, bytes]:
        """The contents of the memory store below, under the name that they have there."""
        return self.inner._blobs

    def around_get(self, name, span, send):
        if span is None:
            return self._play(Request(Call.GET, name), send)
        return self._play(Request(Call.GET_RANGE, name, span.stop - span.start), send)

    def put(self, name, data):
        return self._play(Request(Call.PUT, name, data=data), partial(super().put, name, data))

    def delete(self, name):
        return self._play(Request(Call.DELETE, name), partial(super().delete, name))

    def _is_empty(self):
        return self._play(Request(Call.IS_EMPTY), super()._is_empty)


class GatedOrder(ScriptedOrder):
    """An order store whose appends wait while `gate` is cleared."""

    def __init__(self, **limits) -> None:
        super().__init__(**limits)
        self.gate = self.hold("append")
