"""The Maelstrom node: dispatches messages and replies to requests.

It does no I/O (see `tidings.challenge.node.stdio`): `receive` takes lines, and a callback writes
them. It calls the design through `tidings.challenge.node.design.Design`.

- N1  A request gets exactly one reply or error, or none if its client may have timed out. Other
      messages get none. Maelstrom stops reading from a node that replies to a closed client.
      The age of a request that was sent before `init` is unknown, so it gets none.
- N2  An error is definite only if the design's failure is.
- N3  No message can stop the node. A failure of background work does, because otherwise the node
      would look alive but make no progress.
"""

import asyncio
import logging
import math
import random
from collections.abc import Callable, Sequence
from copy import copy
from dataclasses import dataclass

from tidings.challenge.node.design import Body, Design, Network, Transactional
from tidings.challenge.node.protocol import (
    KAFKA_REQUESTS,
    CommitOffsets,
    ErrorCode,
    Init,
    KafkaRequest,
    ListCommittedOffsets,
    Malformed,
    Message,
    OutstandingCalls,
    Poll,
    RequestHeader,
    Send,
    SendStep,
    Transact,
    decode,
    encode,
    error_body,
    error_of,
    parse,
)
from tidings.errors import Indeterminate, InvalidRequest, TidingsError, Unavailable
from tidings.stores.maelstrom_kv import CallFailed
from tidings.types import Json

REQUEST_TIMEOUT_S = 4.4
"""The age at which a request is abandoned and its outcome reported as unknown."""

REPLY_TIMEOUT_S = 4.5
"""The age after which a request must not get a reply.

Its client waits for 5 s, and Maelstrom needs a moment to read the reply.
"""

INIT_TIMEOUT_S = 9.5
"""Like `REPLY_TIMEOUT_S`, but for `init`, whose sender waits for 10 s."""

REQUESTS_IN_FLIGHT_MAX = 4_096
"""Maximum number of concurrent client requests. Additional requests get a definite error."""

FINISH_TIMEOUT_S = 1.0
"""How long a stopping node waits for requests in flight."""

LOGGED_LINE_BYTES_MAX = 200
"""How much of a malformed line is logged."""

MakeDesign = Callable[[Network, random.Random], Design]

WriteLine = Callable[[bytes, float], None]
"""A callback that writes a line, or drops it if the given deadline passes first."""

logger = logging.getLogger(__name__)


class StdioNetwork:
    """Implements a design's `Network` on the node's input and output."""

    def __init__(
        self, node_id: str, node_ids: Sequence[str], write_line: WriteLine, rng: random.Random
    ) -> None:
        self.node_id = node_id
        self.node_ids = node_ids
        self._write_line = write_line
        self._calls: OutstandingCalls[asyncio.Future[Body]] = OutstandingCalls(rng)

    async def call(self, destination: str, body: Body, *, timeout_s: float) -> Body:
        """Send a request and return the body of its reply; see `Network.call`.

        Raises:
            CallFailed: The reply was an error.
            Indeterminate: No reply arrived within `timeout_s` seconds.
            Unavailable: Too many calls are outstanding; this one was not sent.
        """
        loop = asyncio.get_running_loop()
        reply: asyncio.Future[Body] = loop.create_future()
        msg_id = self._calls.open(destination, reply)
        # Cheaper than `asyncio.timeout`, and nearly every operation makes a call.
        timer = loop.call_later(timeout_s, _time_out, reply)
        try:
            self.send(destination, {**body, "msg_id": msg_id})
            return _raise_if_error(await reply)
        except _NoReply:
            raise Indeterminate(
                f"{destination} did not reply to {body.get('type')} within {timeout_s:g} s"
            ) from None
        finally:
            timer.cancel()
            self._calls.close(msg_id)

    def send(self, destination: str, body: Body) -> None:
        """Send a message that expects no reply."""
        self._write_line(encode(self.node_id, destination, body), math.inf)

    def take_reply(self, source: str, in_reply_to: int, body: Body) -> None:
        """Pass a reply to the call that awaits it. Late replies are ignored."""
        reply = self._calls.match(source, in_reply_to)
        if reply is not None and not reply.done():
            reply.set_result(body)


class _NoReply(Exception):
    """A call timed out."""


def _time_out(reply: asyncio.Future[Body]) -> None:
    if not reply.done():
        reply.set_exception(_NoReply())


def _raise_if_error(reply: Body) -> Body:
    if reply.get("type") != "error":
        return reply
    code = reply.get("code")
    if not isinstance(code, int) or isinstance(code, bool):
        code = ErrorCode.CRASH
    raise CallFailed(code, str(reply.get("text", "")))


@dataclass(frozen=True, slots=True)
class _Caller:
    """A client that awaits a reply, and the reply deadline."""

    request: RequestHeader
    reply_by_s: float


class Node:
    """One node. Start `run`, feed it lines with `receive`, and stop it with `finish`.

    Args:
        make_design: Creates the design when `init` arrives.
        rng: The source of randomness for message ids and the design.
        write_line: Writes the node's messages.
        now_s: The clock for client timeouts. Defaults to the event loop's time.
    """

    def __init__(
        self,
        make_design: MakeDesign,
        rng: random.Random,
        write_line: WriteLine,
        now_s: Callable[[], float] | None = None,
    ) -> None:
        self._make_design = make_design
        self._rng = rng
        self._write_line = write_line
        self._now_s = now_s or asyncio.get_running_loop().time
        # Both are None until `init`, and never change after it.
        self._peers: StdioNetwork | None = None
        self._design: Design | None = None
        self._init_envelope_id: int | None = None
        # Where requests and background work run; None before `run` and after it.
        self._tasks: asyncio.TaskGroup | None = None
        self._background: asyncio.Task[None] | None = None
        # Client requests without a reply yet, by sequence number.
        self._in_flight: dict[int, asyncio.Task[None]] = {}
        self._request_count = 0
        self._idle = asyncio.Event()
        self._finishing = asyncio.Event()

    async def run(self) -> None:
        """Serve until `finish` is called and all in-flight requests are answered or abandoned.

        Raises:
            ExceptionGroup: The design's background work failed.
        """
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            await self._finishing.wait()
            await self._await_requests()
            self._tasks = None
            for task in self._in_flight.values():
                task.cancel()
            if self._background is not None:
                self._background.cancel()

    async def _await_requests(self) -> None:
        if not self._in_flight:
            return
        self._idle.clear()
        try:
            async with asyncio.timeout(FINISH_TIMEOUT_S):
                await self._idle.wait()
        except TimeoutError:
            logger.warning("abandoned %d requests in flight", len(self._in_flight))

    def finish(self) -> None:
        """Make `run` return soon."""
        self._finishing.set()

    def receive(self, line: bytes, sent_s: float | None = None) -> None:
        """Handle one line. Never raises.

        Args:
            line: A message.
            sent_s: The earliest time at which it could have been sent. Defaults to now.
        """
        if sent_s is None:
            sent_s = self._now_s()
        try:
            message = decode(line)
        except Malformed as malformed:
            logger.warning("%s: %r", malformed, line[:LOGGED_LINE_BYTES_MAX])
            if malformed.request is not None and not self._precedes_init(malformed.request):
                self._reply(
                    _Caller(malformed.request, sent_s + REPLY_TIMEOUT_S),
                    error_body(ErrorCode.MALFORMED_REQUEST, str(malformed)),
                )
            return
        self._dispatch(message, sent_s)

    def _dispatch(self, message: Message, sent_s: float) -> None:
        request = message.request
        if message.in_reply_to is not None:
            if self._peers is not None:
                self._peers.take_reply(message.src, message.in_reply_to, message.body)
        elif self._is_from_peer(message):
            self._pass_to_design(message)
        elif request is None:
            logger.warning(
                "ignoring %s from %s: it has no msg_id", message.type or "a message", message.src
            )
        elif self._precedes_init(request):
            logger.warning("not replying to %s: its request was sent before init", request.source)
        else:
            self._handle_request(request, message, sent_s)

    def _precedes_init(self, request: RequestHeader) -> bool:
        """Whether Maelstrom kept a request while this node was down, for however long."""
        own, first = request.envelope_id, self._init_envelope_id
        return own is not None and first is not None and own < first

    def _is_from_peer(self, message: Message) -> bool:
        return (
            self._peers is not None
            and message.src in self._peers.node_ids
            and message.type not in KAFKA_REQUESTS
            and message.type != "init"
        )

    def _pass_to_design(self, message: Message) -> None:
        assert self._design is not None, "a node that knows its peers has a design"
        try:
            self._design.handle_message(message.src, message.body)
        except Exception:
            logger.exception("could not handle %s from %s", message.type, message.src)

    def _handle_request(self, request: RequestHeader, message: Message, sent_s: float) -> None:
        is_init = message.type == "init"
        caller = _Caller(request, sent_s + (INIT_TIMEOUT_S if is_init else REPLY_TIMEOUT_S))
        try:
            if is_init:
                self._init(parse(message.body, Init))
                self._init_envelope_id = request.envelope_id
                self._reply(caller, {"type": "init_ok"})
            elif message.type in KAFKA_REQUESTS:
                self._start(caller, parse(message.body, KAFKA_REQUESTS[message.type]), sent_s)
            else:
                self._reply(caller, _not_supported(message.body.get("type")))
        except TidingsError as failure:
            self._reply(caller, error_of(failure))
        except Exception as error:
            logger.exception("could not start a request of type %s", message.type)
            self._reply(caller, _crash(error))

    def _init(self, init: Init) -> None:
        """Create the design, and start its background work."""
        if self._peers is not None:
            raise InvalidRequest(f"this node is already initialized as {self._peers.node_id}")
        if self._tasks is None:
            raise Unavailable("this node is shutting down")
        # With a copy, message ids do not affect what a seed of the simulator makes the design do.
        peers = StdioNetwork(init.node_id, tuple(init.node_ids), self._write_line, copy(self._rng))
        self._design = self._make_design(peers, self._rng)
        self._peers = peers
        self._background = self._tasks.create_task(self._design.run())

    def _start(self, caller: _Caller, request: KafkaRequest, sent_s: float) -> None:
        if self._design is None:
            raise Unavailable("this node is not initialized; send init first")
        if self._tasks is None:
            raise Unavailable("this node is shutting down; try another one")
        if len(self._in_flight) >= REQUESTS_IN_FLIGHT_MAX:
            raise Unavailable(f"{REQUESTS_IN_FLIGHT_MAX} requests are in flight; try again later")
        waited_s = self._now_s() - sent_s
        if waited_s >= REQUEST_TIMEOUT_S:
            logger.warning(
                "not replying to %s: its request may have waited %.1f s for this node",
                caller.request.source,
                waited_s,
            )
            return
        self._request_count += 1
        number = self._request_count
        self._in_flight[number] = self._tasks.create_task(
            self._serve(number, self._design, caller, request, REQUEST_TIMEOUT_S - waited_s)
        )

    async def _serve(
        self,
        number: int,
        design: Design,
        caller: _Caller,
        request: KafkaRequest,
        timeout_s: float,
    ) -> None:
        try:
            async with asyncio.timeout(timeout_s):
                reply = await _execute(design, request)
        except TimeoutError:
            reply = error_body(
                ErrorCode.TIMEOUT, f"timed out after {REQUEST_TIMEOUT_S} s; the outcome is unknown"
            )
        except TidingsError as failure:
            reply = error_of(failure)
        except Exception as error:
            logger.exception("a %s request failed", type(request).__name__)
            reply = _crash(error)
        finally:
            del self._in_flight[number]
            if not self._in_flight:
                self._idle.set()
        self._reply(caller, reply)

    def _reply(self, caller: _Caller, body: Body) -> None:
        request = caller.request
        source = self._peers.node_id if self._peers is not None else request.destination
        try:
            line = encode(source, request.source, {**body, "in_reply_to": request.msg_id})
        except Exception as error:
            logger.exception("could not write a reply to %s", request.source)
            crash = error_body(ErrorCode.CRASH, f"the reply could not be written: {error!r}")
            line = encode(source, request.source, {**crash, "in_reply_to": request.msg_id})
        self._write_line(line, caller.reply_by_s)


def _crash(error: Exception) -> Body:
    return error_body(ErrorCode.CRASH, f"unexpected failure: {error!r}")


async def _execute(design: Design, request: KafkaRequest) -> Body:
    match request:
        case Send(key, msg):
            return {"type": "send_ok", "offset": await design.send(key, msg)}
        case Poll(offsets):
            return {"type": "poll_ok", "msgs": await design.poll(offsets)}
        case CommitOffsets(offsets):
            await design.commit_offsets(offsets)
            return {"type": "commit_offsets_ok"}
        case ListCommittedOffsets(keys):
            offsets = await design.list_committed_offsets(keys)
            return {"type": "list_committed_offsets_ok", "offsets": offsets}
        case Transact():
            return await _transact(design, request)


async def _transact(design: Design, request: Transact) -> Body:
    if not isinstance(design, Transactional):
        return error_body(ErrorCode.NOT_SUPPORTED, "this design does not support transactions")
    sends = [(step.key, step.msg) for step in request.txn if isinstance(step, SendStep)]
    poll_count = len(request.txn) - len(sends)
    offsets, polled = await design.transact(sends, poll_count, request.offsets)
    next_offsets, next_results = iter(offsets), iter(polled)
    steps: list[Json] = [
        ["send", step.key, [next(next_offsets), step.msg]]
        if isinstance(step, SendStep)
        else ["poll", next(next_results)]
        for step in request.txn
    ]
    return {"type": "txn_ok", "txn": steps}


def _not_supported(name: Json) -> Body:
    if not isinstance(name, str):
        return error_body(ErrorCode.MALFORMED_REQUEST, f"`type` must be a string, not {name!r:.80}")
    supported = ", ".join(["init", *KAFKA_REQUESTS])
    return error_body(ErrorCode.NOT_SUPPORTED, f"unknown type {name!r:.80}; use one of {supported}")
