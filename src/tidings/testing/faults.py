"""Faults that a test injects into the next requests of an API.

They wrap the broker's request handler, and exist only in test brokers.
"""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from types import TracebackType

from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.kafka.apis import APIS
from tidings.kafka.broker import Broker
from tidings.kafka.server.error_responses import check_has_errors, refuse
from tidings.kafka.server.request_handler import (
    REQUEST_HANDLER,
    InlineRequest,
    Peer,
    Pending,
    RequestHandler,
)
from tidings.protocol.wire.codec import Buffers

_MODULES = {api.module.replace("_", ""): api.module for api in APIS}


class FaultKind(Enum):
    """The effect of a fault on a request."""

    DELAY = auto()
    """The broker executes the request, and delays the response."""
    ERROR = auto()
    """The broker returns an error code instead of executing the request."""
    DROP = auto()
    """The broker ignores the request, and all later requests on that connection."""
    CUT = auto()
    """The broker closes the connection instead of executing the request."""
    CUT_BEFORE_REPLY = auto()
    """The broker executes the request, and closes the connection instead of responding."""


class Fault:
    """A fault for the next requests of an API. Leaving its `with` block ends it early."""

    def __init__(
        self,
        kind: FaultKind,
        api: str,
        times: int,
        end: Callable[[Fault], None],
        *,
        seconds: float = 0.0,
        code: ErrorCode = ErrorCode.none,
    ) -> None:
        """Prepare a fault; `end` removes it from the broker.

        Raises:
            InvalidRequest: The API is unknown, or cannot be given an error code.
        """
        self.kind = kind
        self.module = module_of(api)
        if kind is FaultKind.ERROR:
            check_has_errors(self.module)
        self.times_left = times
        self.seconds = seconds
        self.code = code
        self._end = end
        self._hits = 0
        self._changed = threading.Condition()

    @property
    def hits(self) -> int:
        """The number of requests that the fault has affected."""
        return self._hits

    def wait(self, hits: int = 1, *, timeout_s: float = 10.0) -> None:
        """Wait until the fault has affected this many requests.

        Raises:
            TimeoutError: Fewer requests arrived in time.
        """
        with self._changed:
            if not self._changed.wait_for(lambda: self._hits >= hits, timeout_s):
                raise TimeoutError(
                    f"expected {hits} {self.module} requests within {timeout_s} s, got {self._hits}"
                )

    def end(self) -> None:
        """End the fault."""
        self._end(self)

    def hit(self) -> None:
        """Count a request. The broker calls this."""
        with self._changed:
            self._hits += 1
            self._changed.notify_all()

    def __enter__(self) -> Fault:
        return self

    def __exit__(
        self,
        _type: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        self.end()


class Faults:
    """All faults of a broker. Use it in the broker's thread only."""

    def __init__(self) -> None:
        self.inner = REQUEST_HANDLER
        """Executes the requests that no fault blocks."""
        # The active faults, the oldest first.
        self._active: dict[Fault, None] = {}
        # The connections that get no more responses.
        self._silent: list[Peer] = []
        self._unpaused = asyncio.Event()
        self._unpaused.set()
        # The number of requests in `_answer`.
        self._in_progress = 0

    def add(self, fault: Fault) -> None:
        """Add a fault."""
        self._active[fault] = None

    def remove(self, fault: Fault) -> None:
        """Remove a fault."""
        self._active.pop(fault, None)

    def pause(self) -> None:
        """Hold back all requests."""
        self._unpaused.clear()

    def resume(self) -> None:
        """Execute the requests that were held back."""
        self._unpaused.set()

    def clear(self) -> None:
        """Remove all faults."""
        self._active.clear()
        self._silent.clear()
        self.resume()

    @property
    def request_handler(self) -> RequestHandler:
        """The broker's request handler, with faults."""
        return RequestHandler(self._answer, self._begin, self._allows_rounds)

    @property
    def _is_idle(self) -> bool:
        return not (self._active or self._silent or self._in_progress) and self._unpaused.is_set()

    def _allows_rounds(self, broker: Broker, peer: Peer) -> bool:
        return self._is_idle and self.inner.allows_rounds(broker, peer)

    def _begin(self, broker: Broker, peer: Peer, pending: Pending) -> InlineRequest | None:
        """Leave a request to `_answer` if a fault may hit it, or if it could overtake another."""
        begun = self.inner.begin(broker, peer, pending) if self._is_idle else None
        if begun is None:
            self._in_progress += 1
        return begun

    async def _answer(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        try:
            return await self._answer_or_fail(broker, peer, pending, answer_bytes_max)
        finally:
            self._in_progress -= 1

    async def _answer_or_fail(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        if any(peer is silent for silent in self._silent):
            await _never_respond()
        await self._unpaused.wait()
        fault = self._take(pending.api.module)
        if fault is None:
            return await self.inner.answer(broker, peer, pending, answer_bytes_max)
        if fault.kind is FaultKind.CUT_BEFORE_REPLY:
            with suppress(InvalidRequest):  # The extension may cut it first.
                await self.inner.answer(broker, peer, pending, answer_bytes_max)
        fault.hit()
        match fault.kind:
            case FaultKind.CUT | FaultKind.CUT_BEFORE_REPLY:
                raise InvalidRequest("a test's fault closed the connection")
            case FaultKind.DROP:
                self._silent.append(peer)
                return await _never_respond()
            case FaultKind.ERROR:
                return refuse(broker, peer, pending, fault.code)
            case FaultKind.DELAY:
                buffers = await self.inner.answer(broker, peer, pending, answer_bytes_max)
                await asyncio.sleep(fault.seconds)
                return buffers

    def _take(self, module: str) -> Fault | None:
        """Return the oldest active fault for an API, and decrement its remaining uses."""
        fault = next((fault for fault in self._active if fault.module == module), None)
        if fault is not None:
            fault.times_left -= 1
            if fault.times_left == 0:
                self.remove(fault)
        return fault


def module_of(api: str) -> str:
    """Return the module name for a Kafka API name, such as Produce or OffsetCommit.

    Raises:
        InvalidRequest: The API is unknown.
    """
    module = _MODULES.get(api.replace("_", "").lower())
    if module is None:
        raise InvalidRequest(
            f"unknown API {api!r}: use a name such as Produce, Fetch or OffsetCommit"
        )
    return module


def code_of_name(name: str) -> ErrorCode:
    """Return an error code by its Kafka name, such as NOT_LEADER_OR_FOLLOWER.

    Raises:
        InvalidRequest: There is no such code.
    """
    try:
        return ErrorCode[name.lower()]
    except KeyError:
        raise InvalidRequest(
            f"unknown Kafka error {name!r}: use a name such as NOT_LEADER_OR_FOLLOWER"
        ) from None


async def _never_respond() -> Buffers:
    """Wait until the connection closes, which cancels this task."""
    silence: asyncio.Future[Buffers] = asyncio.get_running_loop().create_future()
    return await silence
