"""The Maelstrom node: passes each message to its receiver and answers each request.

It does no I/O (see `tidings.challenge.node.stdio`): `receive` takes lines, and the function that it
is created with writes them. It calls the design through `tidings.challenge.node.design.Design`.

- N1  A request gets exactly one reply or error, or none once its client may have stopped waiting;
      nothing else gets any. Maelstrom reads no more of a node that answers a client it has closed.
- N2  An error is definite only if the design's failure is.
- N3  No message ends the node. Failed background work does: without it the node would look alive
      but make no progress.
"""

import asyncio
import logging
import math
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from tidings.challenge.node.design import Body, Design, Network, Transactional
from tidings.challenge.node.protocol import (
    KAFKA_REQUESTS,
    CommitOffsets,
    ErrorCode,
    Header,
    Init,
    KafkaRequest,
    ListCommittedOffsets,
    Malformed,
    Message,
    OutstandingCalls,
    Poll,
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
"""How long after it was sent a request is given up; its client is told that the outcome is unknown.
"""

ANSWER_TIMEOUT_S = 4.5
"""How long after it was sent a request may be answered. Its client waits for 5 s, and Maelstrom
needs a moment to read the answer."""

INIT_TIMEOUT_S = 9.5
"""The same for `init`, whose sender waits for 10 s."""

REQUESTS_IN_FLIGHT_MAX = 4_096
"""Client requests in progress; one more is refused with a definite error."""

FINISH_TIMEOUT_S = 1.0
"""How long a node that is asked to end waits for the requests in flight."""

LOGGED_LINE_BYTES_MAX = 200
"""How much of a malformed line is logged."""

MakeDesign = Callable[[Network, random.Random], Design]

WriteLine = Callable[[bytes, float], None]
"""Takes a line, and the time after which it must not be written any more."""

logger = logging.getLogger(__name__)


class Peers:
    """The `Network` of a design: calls and sends through the node's own lines."""

    def __init__(self, node_id: str, node_ids: Sequence[str], write_line: WriteLine) -> None:
        self.node_id = node_id
        self.node_ids = node_ids
        self._write_line = write_line
        self._calls: OutstandingCalls[asyncio.Future[Body]] = OutstandingCalls()

    async def call(self, destination: str, body: Body, *, timeout_s: float) -> Body:
        """Send a request and return the body of its reply; see `Network.call`.

        Raises:
            CallFailed: The reply was an error.
            Indeterminate: No reply came within `timeout_s` seconds.
            Unavailable: Too many calls are outstanding; this one was not sent.
        """
        loop = asyncio.get_running_loop()
        reply: asyncio.Future[Body] = loop.create_future()
        msg_id = self._calls.open(destination, reply)
        # Cheaper than `asyncio.timeout`, and there is a call for nearly each operation.
        patience = loop.call_later(timeout_s, _give_up, reply)
        try:
            self.send(destination, {**body, "msg_id": msg_id})
            return _checked(await reply)
        except _NoReply:
            raise Indeterminate(
                f"{destination} did not answer {body.get('type')} within {timeout_s:g} s"
            ) from None
        finally:
            patience.cancel()
            self._calls.close(msg_id)

    def send(self, destination: str, body: Body) -> None:
        """Send a message that expects no reply."""
        self._write_line(encode(self.node_id, destination, body), math.inf)

    def take_reply(self, source: str, in_reply_to: int, body: Body) -> None:
        """Pass a reply to the call that waits for it. A reply that comes too late is ignored."""
        reply = self._calls.match(source, in_reply_to)
        if reply is not None and not reply.done():
            reply.set_result(body)


class _NoReply(Exception):
    """No reply came in time."""


def _give_up(reply: asyncio.Future[Body]) -> None:
    if not reply.done():
        reply.set_exception(_NoReply())


def _checked(reply: Body) -> Body:
    if reply.get("type") != "error":
        return reply
    code = reply.get("code")
    if not isinstance(code, int) or isinstance(code, bool):
        code = ErrorCode.CRASH
    raise CallFailed(code, str(reply.get("text", "")))


@dataclass(frozen=True, slots=True)
class _Caller:
    """A client that waits for an answer, and until when."""

    request: Header
    answer_by_s: float


class Node:
    """One node. Enter `run`, give it lines with `receive`, end it with `finish`.

    Args:
        make_design: Creates the design when `init` comes.
        rng: For the design.
        write_line: Writes the node's messages.
        now_s: The time by which clients wait; the event loop's if there is none.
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
        self._peers: Peers | None = None
        self._design: Design | None = None
        # Where requests and background work run; None before `run` and after it.
        self._tasks: asyncio.TaskGroup | None = None
        self._background: asyncio.Task[None] | None = None
        # Client requests without a reply, each under its own number.
        self._in_flight: dict[int, asyncio.Task[None]] = {}
        self._request_count = 0
        self._idle = asyncio.Event()
        self._finishing = asyncio.Event()

    async def run(self) -> None:
        """Serve until `finish` was called and the requests in flight are answered or abandoned.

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
            logger.warning("gave up %d requests in flight", len(self._in_flight))

    def finish(self) -> None:
        """Make `run` return soon."""
        self._finishing.set()

    def receive(self, line: bytes, sent_s: float | None = None) -> None:
        """Take one line. Never raises.

        Args:
            line: A message.
            sent_s: The earliest time at which it can have been sent; now if it did not wait.
        """
        if sent_s is None:
            sent_s = self._now_s()
        try:
            message = decode(line)
        except Malformed as malformed:
            logger.warning("%s: %r", malformed, line[:LOGGED_LINE_BYTES_MAX])
            if malformed.request is not None:
                self._answer(
                    _Caller(malformed.request, sent_s + ANSWER_TIMEOUT_S),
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
            self._hand_to_design(message)
        elif request is None:
            logger.warning(
                "nothing to answer in %s from %s", message.type or "a message", message.src
            )
        else:
            self._handle_request(request, message, sent_s)

    def _is_from_peer(self, message: Message) -> bool:
        return (
            self._peers is not None
            and message.src in self._peers.node_ids
            and message.type not in KAFKA_REQUESTS
            and message.type != "init"
        )

    def _hand_to_design(self, message: Message) -> None:
        assert self._design is not None, "a node that knows its peers has a design"
        try:
            self._design.handle_message(message.src, message.body)
        except Exception:
            logger.exception("could not handle %s from %s", message.type, message.src)

    def _handle_request(self, request: Header, message: Message, sent_s: float) -> None:
        is_init = message.type == "init"
        caller = _Caller(request, sent_s + (INIT_TIMEOUT_S if is_init else ANSWER_TIMEOUT_S))
        try:
            if is_init:
                self._init(parse(message.body, Init))
                self._answer(caller, {"type": "init_ok"})
            elif message.type in KAFKA_REQUESTS:
                self._start(caller, parse(message.body, KAFKA_REQUESTS[message.type]), sent_s)
            else:
                self._answer(caller, _not_supported(message.body.get("type")))
        except TidingsError as failure:
            self._answer(caller, error_of(failure))
        except Exception as error:
            logger.exception("could not begin a request of type %s", message.type)
            self._answer(caller, _crash(error))

    def _init(self, init: Init) -> None:
        """Create the design, and start its background work."""
        if self._peers is not None:
            raise InvalidRequest(f"this node is {self._peers.node_id} already; init comes once")
        if self._tasks is None:
            raise Unavailable("this node is ending")
        peers = Peers(init.node_id, tuple(init.node_ids), self._write_line)
        self._design = self._make_design(peers, self._rng)
        self._peers = peers
        self._background = self._tasks.create_task(self._design.run())

    def _start(self, caller: _Caller, request: KafkaRequest, sent_s: float) -> None:
        if self._design is None:
            raise Unavailable("this node does not know who it is yet; send init first")
        if self._tasks is None:
            raise Unavailable("this node is ending; ask another one")
        if len(self._in_flight) >= REQUESTS_IN_FLIGHT_MAX:
            raise Unavailable(f"{REQUESTS_IN_FLIGHT_MAX} requests are in flight; try again later")
        waited_s = self._now_s() - sent_s
        if waited_s >= REQUEST_TIMEOUT_S:
            logger.warning(
                "%s gets no answer: its request may have waited for %.1f s before this node ran",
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
                reply = await _ask(design, request)
        except TimeoutError:
            reply = error_body(
                ErrorCode.TIMEOUT, f"not settled within {REQUEST_TIMEOUT_S} s; it may still happen"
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
        self._answer(caller, reply)

    def _answer(self, caller: _Caller, body: Body) -> None:
        request = caller.request
        source = self._peers.node_id if self._peers is not None else request.destination
        try:
            line = encode(source, request.source, {**body, "in_reply_to": request.msg_id})
        except Exception as error:
            logger.exception("could not write a reply to %s", request.source)
            crash = error_body(ErrorCode.CRASH, f"the reply could not be written: {error!r}")
            line = encode(source, request.source, {**crash, "in_reply_to": request.msg_id})
        self._write_line(line, caller.answer_by_s)


def _crash(error: Exception) -> Body:
    return error_body(ErrorCode.CRASH, f"unexpected failure: {error!r}")


async def _ask(design: Design, request: KafkaRequest) -> Body:
    match request:
        case Send(key, msg):
            return {"type": "send_ok", "offset": await design.send(key, msg)}
        case Poll(offsets):
            return {"type": "poll_ok", "msgs": await design.poll(offsets)}
        case CommitOffsets(offsets):
            await design.commit_offsets(offsets)
            return {"type": "commit_offsets_ok"}
        case ListCommittedOffsets(keys):
            found = await design.list_committed_offsets(keys)
            return {"type": "list_committed_offsets_ok", "offsets": found}
        case Transact():
            return await _transact(design, request)


async def _transact(design: Design, request: Transact) -> Body:
    if not isinstance(design, Transactional):
        return error_body(ErrorCode.NOT_SUPPORTED, "this design has no transactions")
    sends = [(step.key, step.msg) for step in request.txn if isinstance(step, SendStep)]
    poll_count = len(request.txn) - len(sends)
    offsets, polled = await design.transact(sends, poll_count, request.offsets)
    placed, read = iter(offsets), iter(polled)
    steps: list[Json] = [
        ["send", step.key, [next(placed), step.msg]]
        if isinstance(step, SendStep)
        else ["poll", next(read)]
        for step in request.txn
    ]
    return {"type": "txn_ok", "txn": steps}


def _not_supported(name: Json) -> Body:
    if not isinstance(name, str):
        return error_body(ErrorCode.MALFORMED_REQUEST, f"`type` must be a string, not {name!r:.80}")
    known = ", ".join(["init", *KAFKA_REQUESTS])
    return error_body(ErrorCode.NOT_SUPPORTED, f"no request type {name!r:.80}; known: {known}")
