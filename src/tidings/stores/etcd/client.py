"""Sends requests to the members of an etcd cluster, with deadlines, and classifies their errors.

A request goes to the member that responded last. If that member accepts no connection within its
timeout (see `members`), nothing was sent, and the next member is tried. A request without a
response may have been executed, so it is sent to another member only if the caller allows retries.
"""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import grpc
import grpc.aio

from tidings.errors import Indeterminate, InvalidRequest, Unavailable
from tidings.ports import AccessDenied
from tidings.stores.etcd.address import EtcdAddress
from tidings.stores.etcd.channels import Channels
from tidings.stores.etcd.members import EtcdMembers
from tidings.stores.etcd.messages import AUTHENTICATE, WATCH, Fields, authenticate_request

_DENIALS = (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED)

LEARNER = "not supported for learner"
"""The error message of a member that does not vote yet.

Its code is UNAVAILABLE up to etcd 3.5, and FAILED_PRECONDITION from 3.6 on.
"""

REFUSALS = (
    grpc.StatusCode.INVALID_ARGUMENT,
    grpc.StatusCode.FAILED_PRECONDITION,
    grpc.StatusCode.OUT_OF_RANGE,
    grpc.StatusCode.NOT_FOUND,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.UNAUTHENTICATED,
    grpc.StatusCode.UNIMPLEMENTED,
    grpc.StatusCode.DATA_LOSS,
)
"""Status codes that prove that a request had no effect and never will.

etcd returns them before it proposes a request to the cluster, or when it rejects a request as
forbidden or invalid before changing anything. DATA_LOSS is the corruption alarm, during which etcd
applies nothing. Any other code leaves the outcome unknown: UNAVAILABLE (`no leader`, `request timed
out`), DEADLINE_EXCEEDED, CANCELLED, UNKNOWN and INTERNAL can occur while the proposal is in
progress. For RESOURCE_EXHAUSTED, see `REFUSED_TEXTS`.
"""

TOO_LARGE = ("request is too large", "received message larger than max")
REFUSED_TEXTS = (*TOO_LARGE, "too many requests", LEARNER)
"""Error messages that prove that a request was not executed, whatever the status code.

Other RESOURCE_EXHAUSTED errors are no proof: see `NO_SPACE`. A proxy also returns that code after
aborting a call.
"""

NO_SPACE = "database space exceeded"
"""etcd returns this message both for the request that exceeds the quota, which is applied, and for
later ones, which are not.
"""

OLD_TOKEN = ("invalid auth token", "revision of auth store is old")

ROUNDS = 2
"""Attempts per member for a retriable request, if its deadline allows."""

PAUSE_S_MIN = 0.25
"""If a timer is this late, the process was paused or lacked CPU time."""

_NO_SERIALIZER: Any = None
"""Requests and responses are already encoded, so gRPC needs no serializer."""


class OutOfSpace(Indeterminate):
    """etcd has exceeded its quota. The request has either been executed, or never will be."""


class _IsLearner(Exception):
    """The member is a learner, and did nothing."""


class _MemberTimer:
    """Ends a timeout after `timeout_s`, and at the latest at the loop time `deadline`.

    It begins again if it ends while this process is paused, because the response may be waiting in
    the socket.
    """

    def __init__(self, timeout: asyncio.Timeout, timeout_s: float, deadline: float) -> None:
        self._loop = asyncio.get_running_loop()
        self._timeout = timeout
        self._timeout_s = timeout_s
        self._deadline = deadline
        self._start()

    def cancel(self) -> None:
        self._handle.cancel()

    def _start(self) -> None:
        due_at = min(self._loop.time() + self._timeout_s, self._deadline)
        self._handle = self._loop.call_at(due_at, self._expire, due_at)

    def _expire(self, due_at: float) -> None:
        now = self._loop.time()
        if due_at + PAUSE_S_MIN < now < self._deadline:
            self._start()
        else:
            self._timeout.reschedule(now)


class EtcdClient:
    """A client of one cluster. Create it in the event loop that uses it, and close it after use."""

    def __init__(self, address: EtcdAddress, *, timeout_s: float) -> None:
        """Connects on first use.

        Args:
            address: The members and the credentials.
            timeout_s: The timeout of a call, including the time to connect.

        Raises:
            InvalidRequest: A TLS file cannot be used.
        """
        self._address = address
        self._timeout_s = timeout_s
        self._channels = Channels(address, timeout_s=timeout_s)
        self._now = asyncio.get_running_loop().time
        self._members = EtcdMembers(len(self._channels), timeout_s=timeout_s, now=self._now)
        self._token: str | None = None

    async def close(self) -> None:
        """Close all connections; pending calls fail."""
        await self._channels.close()

    async def call(self, method: str, request: bytes, *, may_repeat: bool = False) -> bytes:
        """Send a request to one member and return the response.

        With `may_repeat`, the request is retried on other members until one responds. The request
        must then be idempotent, even if an attempt arrives late.

        Raises:
            InvalidRequest: It is too large for the cluster, and was not executed.
            Unavailable: It was rejected, or no member is reachable. It was not executed, except
                perhaps by an earlier attempt.
            OutOfSpace: It has either been executed or never will be; a read shows which.
            Indeterminate: There was no response. It may have been executed, or may still be.
        """
        deadline = self._now() + self._timeout_s
        for _ in range(ROUNDS * len(self._channels) - 1 if may_repeat else 0):
            try:
                return await self._try(method, request, deadline)
            except OutOfSpace:
                raise
            except Indeterminate:
                if self._now() >= deadline:
                    raise
        return await self._try(method, request, deadline)

    async def _try(self, method: str, request: bytes, deadline: float) -> bytes:
        for _ in self._address.members:
            index = await self._ready(deadline)
            try:
                return await self._request(index, method, request, deadline)
            except _IsLearner:
                self._members.avoid(index)
        raise Unavailable(
            f"etcd's voting members cannot be reached: only learners at {self._address.members}"
        )

    async def _request(self, index: int, method: str, request: bytes, deadline: float) -> bytes:
        sent_at = self._now()
        try:
            async with self._member_timeout(index, deadline):
                response = await self._send(index, method, request)
        except TimeoutError:
            self._members.note_timeout(index, sent_at)
            member = self._address.members[index]
            raise Indeterminate(f"etcd at {member} did not respond in time") from None
        self._members.note_response(index, sent_at)
        return response

    @asynccontextmanager
    async def _member_timeout(self, index: int, deadline: float) -> AsyncIterator[None]:
        """Raise TimeoutError after a member's timeout, or at the loop time `deadline`."""
        async with asyncio.timeout(None) as timeout:
            timer = _MemberTimer(timeout, self._members.timeout_s(index), deadline)
            try:
                yield
            finally:
                timer.cancel()

    async def _send(self, index: int, method: str, request: bytes) -> bytes:
        try:
            return await self._send_once(index, method, request)
        except grpc.aio.AioRpcError as error:
            if _is_old_token(error) and self._address.user:
                # The request was rejected because of the token, so it was not executed.
                self._token = None
            else:
                raise self._failure(index, error) from error
        try:
            await self._authenticate(index)
            return await self._send_once(index, method, request)
        except grpc.aio.AioRpcError as error:
            raise self._failure(index, error) from error

    async def _send_once(self, index: int, method: str, request: bytes) -> bytes:
        stub = self._channels[index].unary_unary(method, _NO_SERIALIZER, _NO_SERIALIZER)
        response: bytes = await stub(request, metadata=self._metadata(), timeout=self._timeout_s)
        return response

    def _metadata(self) -> Sequence[tuple[str, str]]:
        return () if self._token is None else (("token", self._token),)

    async def _authenticate(self, index: int) -> None:
        request = authenticate_request(self._address.user, self._address.password)
        try:
            response = await self._send_once(index, AUTHENTICATE, request)
        except grpc.aio.AioRpcError as error:
            if _is_from_learner(error) or not _is_refusal(error):
                raise
            raise AccessDenied(f"etcd rejected the credentials: {error.details()}") from error
        self._token = Fields(response).one(2).decode()

    async def _ready(self, deadline: float) -> int:
        """Select a usable member as the current member, and return its index.

        Raises:
            Unavailable: No member is reachable, or the credentials are rejected.
        """
        for index in self._members.in_order():
            sent_at = self._now()
            try:
                async with self._member_timeout(index, deadline):
                    is_ready = await self._log_in(index)
            except TimeoutError:
                self._members.note_timeout(index, sent_at)
                if self._now() >= deadline:
                    break
            else:
                if is_ready:
                    self._members.move_to(index)
                    return index
        raise Unavailable(f"none of etcd's members can be reached: {self._address.members}")

    async def _log_in(self, index: int) -> bool:
        """Connect and authenticate to a member; return False if it is unreachable.

        Raises:
            Unavailable: It rejects the credentials.
        """
        if not await self._channels.connect(index):
            return False
        if self._address.user and self._token is None:
            try:
                await self._authenticate(index)
            except grpc.aio.AioRpcError as error:
                if _is_from_learner(error):
                    self._members.avoid(index)
                return False
        return True

    def move_on(self) -> None:
        """Switch to the next member, because the current one is lagging."""
        self._members.move_on(self._members.current)

    def _failure(self, index: int, error: grpc.aio.AioRpcError) -> Exception:
        details = error.details() or ""
        if _is_from_learner(error):
            return _IsLearner()
        if NO_SPACE in details:
            return OutOfSpace(
                "etcd is full: compact it, defragment every member, then disarm the alarm"
            )
        if not _is_refusal(error):
            self._members.move_on(index)
            return Indeterminate(f"etcd did not respond: {error.code().name}: {details}")
        if any(message in details for message in TOO_LARGE):
            return InvalidRequest(
                f"the request is too large for etcd ({details}): raise its --max-request-bytes"
            )
        kind = AccessDenied if error.code() in _DENIALS else Unavailable
        return kind(f"etcd refused: {details}")

    # Watching -----------------------------------------------------------------------------------

    @asynccontextmanager
    async def watch(self, request: bytes) -> AsyncIterator[tuple[int, AsyncIterable[bytes]]]:
        """Open a watch; yield the index of its member, and its stream of messages.

        The caller resumes a watch that ends. A member that hangs sends nothing; see
        `wait_for_switch`.

        Raises:
            Unavailable: The watch ended, or could not be opened.
        """
        index = await self._ready(self._now() + self._timeout_s)
        stub = self._channels[index].stream_stream(WATCH, _NO_SERIALIZER, _NO_SERIALIZER)
        call = stub(metadata=self._metadata())
        try:
            await call.write(request)
            yield index, call
        except grpc.aio.AioRpcError as error:
            if _is_from_learner(error):
                self._members.avoid(index)
            else:
                self._members.move_on(index)
            if _is_old_token(error):
                self._token = None
            raise Unavailable(f"the watch ended: {error.details()}") from error
        except asyncio.CancelledError:
            # gRPC raises this for a call on a channel that was replaced and closed.
            if (task := asyncio.current_task()) is None or task.cancelling():
                raise
            raise Unavailable("the watch ended: its connection was closed") from None
        finally:
            call.cancel()

    async def wait_for_switch(self, index: int) -> str:
        """Wait until the client has switched away from a member; return a message for the log."""
        await self._members.wait_for_switch(index)
        members = self._address.members
        current = members[self._members.current]
        return f"{members[index]} did not respond, switching to {current}"


def _is_refusal(error: grpc.aio.AioRpcError) -> bool:
    """Whether an error proves that the request was not executed, and never will be."""
    details = error.details() or ""
    return error.code() in REFUSALS or any(message in details for message in REFUSED_TEXTS)


def _is_from_learner(error: grpc.aio.AioRpcError) -> bool:
    return LEARNER in (error.details() or "")


def _is_old_token(error: grpc.aio.AioRpcError) -> bool:
    return any(message in (error.details() or "") for message in OLD_TOKEN)
