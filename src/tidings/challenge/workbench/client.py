"""A client of the kafka workload: tracks its own offsets and validates each reply.

A client has one request in flight. After a crash, or a request with an unknown outcome, it is
replaced by a client with a new name and no assigned keys.

Source: Maelstrom's client.clj and workload/kafka.clj.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

import msgspec

from tidings.challenge.workbench.diagnostics import Diagnostics
from tidings.challenge.workbench.envelope import MalformedMessage
from tidings.challenge.workbench.network import Envelope
from tidings.challenge.workbench.operations import Completion, Recorder, WorkloadOperation
from tidings.challenge.workbench.replies import (
    CommitOk,
    CommittedOk,
    CompletedSend,
    PollOk,
    RecordsByKey,
    Reply,
    SendOk,
    TxnOk,
    parse_reply,
)
from tidings.types import Json

DEFINITE_ERRORS: Final = frozenset({1, 10, 11, 12, 14, 20, 21, 22, 30})
"""Error codes that guarantee that the request did not and will not take effect."""

LARGE_OFFSET: Final = 1_000_000
"""Offsets above this cause a warning, since Jepsen's checker allocates a slot per lower offset."""

_encode = msgspec.json.Encoder().encode
_decode_body = msgspec.json.Decoder(dict[str, Json]).decode


class RequestFailed(Exception):
    """A request timed out, or its reply was an error or malformed.

    Attributes:
        definite: Whether the request certainly did not and will not take effect.
    """

    def __init__(self, text: str, *, definite: bool) -> None:
        super().__init__(text)
        self.definite = definite


class MalformedReply(RequestFailed):
    """A reply violates its schema, so the outcome of the request is unknown."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"malformed reply: the node {problem}", definite=False)


class ClientNetwork(Protocol):
    """The subset of `tidings.challenge.workbench.network.Network` that clients use."""

    def attach_client(self, endpoint: Callable[[Envelope], None]) -> str:
        """Register a client and return its name. `endpoint` receives its messages."""

    def detach_client(self, name: str) -> None:
        """Close a client. Nodes must not send to it afterwards."""

    def send(self, message: Envelope) -> None:
        """Send a message."""


class NodeConnection:
    """Sends requests to one node, one at a time.

    Attributes:
        label: The names of the client and its node, such as `c5@n1`.
    """

    def __init__(
        self, network: ClientNetwork, node_id: str, diagnostics: Diagnostics | None = None
    ) -> None:
        self._network = network
        self._node_id = node_id
        self._diagnostics = diagnostics or Diagnostics()
        self._name = network.attach_client(self._receive)
        self.label = f"{self._name}@{node_id}"
        self._last_id = 0
        self._last_timed_out_id = 0
        # Resolves to the reply and its decoded body, or to None on timeout.
        self._pending: asyncio.Future[tuple[Envelope, dict[str, Json]] | None] | None = None

    async def request[AnyReply: Reply](
        self, body: dict[str, Json], reply_type: type[AnyReply], *, timeout_s: float
    ) -> AnyReply:
        """Send `body` and return the reply.

        Raises:
            RequestFailed: The request timed out, or the reply is an error or malformed.
        """
        self._last_id += 1
        raw_body = msgspec.Raw(_encode({**body, "msg_id": self._last_id}))
        request = Envelope(self._name, self._node_id, raw_body)
        loop = asyncio.get_running_loop()
        self._pending = loop.create_future()
        self._network.send(request)
        timer = loop.call_later(timeout_s, self._time_out)
        try:
            response = await self._pending
        finally:
            timer.cancel()
            self._pending = None
        if response is None:
            self._last_timed_out_id = self._last_id
            line = _encode(request)
            self._diagnostics.record_timeout(self._name, self._last_id, self._node_id, line)
            raise RequestFailed(f"{body['type']}: no reply in time", definite=False)
        return self._interpret(*response, reply_type)

    def close(self) -> None:
        """Disconnect from the network. A node that replies afterwards is muted."""
        self._network.detach_client(self._name)

    def _time_out(self) -> None:
        if self._pending is not None and not self._pending.done():
            self._pending.set_result(None)

    def _receive(self, message: Envelope) -> None:
        body = _decode_body(message.body)
        msg_id = body.get("in_reply_to")
        if msg_id is None:
            problem = 'sent a reply without "in_reply_to"'
        elif type(msg_id) is not int:
            problem = 'sent a reply whose "in_reply_to" is not an integer'
        elif msg_id == self._last_id and self._pending is not None and not self._pending.done():
            self._pending.set_result((message, body))
            return
        elif 0 < msg_id <= self._last_timed_out_id:
            return  # Late, which the history already shows as a timeout.
        else:
            problem = 'sent a reply whose "in_reply_to" matches no pending request'
        advice = 'Reply once to each request, and copy its "msg_id" unchanged to "in_reply_to".'
        self._report(problem, message, advice)

    def _interpret[AnyReply: Reply](
        self, message: Envelope, body: dict[str, Json], reply_type: type[AnyReply]
    ) -> AnyReply:
        if body.get("type") == "error":
            raise self._error(message, body)
        try:
            reply = parse_reply(body, reply_type)
        except MalformedMessage as error:
            self._report(error.problem, message, error.advice)
            raise MalformedReply(error.problem) from None
        if isinstance(reply, SendOk) and reply.offset > LARGE_OFFSET:
            self._report(
                f"assigned an offset above {LARGE_OFFSET:,}",
                message,
                "Count offsets from 0. Maelstrom's checker allocates memory for every lower offset "
                "of every key, and may run out of memory before it reaches a verdict.",
            )
        return reply

    def _error(self, message: Envelope, body: dict[str, Json]) -> RequestFailed:
        code = body.get("code")
        if type(code) is not int:
            self._report(
                'sent an error without an integer "code"',
                message,
                "Use 13 if the request may have taken effect, and 14 if it did not.",
            )
        is_definite = type(code) is int and code in DEFINITE_ERRORS
        return RequestFailed(f"error {code}: {body.get('text') or ''}", definite=is_definite)

    def _report(self, problem: str, message: Envelope, advice: str) -> None:
        self._diagnostics.report(self._node_id, problem, _encode(message), advice)


class KafkaClient:
    """Performs the workload's operations on one node.

    Args:
        connection: The connection to the node.
        timeout_s: The timeout of each request.
        commit_recorder: Records commits and lists for `tidings.challenge.checker.commits`.
    """

    def __init__(
        self,
        connection: NodeConnection,
        *,
        timeout_s: float,
        commit_recorder: Recorder | None = None,
    ) -> None:
        self._connection = connection
        self._timeout_s = timeout_s
        self._commit_recorder = commit_recorder
        # The next offset to read from each assigned key.
        self._offsets: dict[str, int] = {}
        # The offsets that the current operation asked for, of the keys that it got.
        self._requested: dict[str, int] = {}

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    async def perform(self, operation: WorkloadOperation) -> Completion:
        """Perform `operation` and return its outcome."""
        self._requested = {}
        try:
            match operation.f:
                case "send":
                    value = await self._send(operation)
                case "poll":
                    value = await self._poll()
                case "txn":
                    value = await self._transact(operation)
                case "assign":
                    value = await self._assign(operation)
                case "crash":
                    return Completion("info", operation.value)
                case unknown:
                    raise AssertionError(f"unknown operation: {unknown}")
        except MalformedReply as error:
            # Maelstrom's client crashes on a malformed reply, even during an assign.
            return Completion("info", operation.value, str(error))
        except RequestFailed as error:
            is_definite = error.definite or operation.f == "assign"
            return Completion("fail" if is_definite else "info", operation.value, str(error))
        return Completion("ok", value, requested_offsets=self._requested or None)

    async def list_committed_offsets(self, keys: list[str]) -> dict[str, int]:
        """Return the committed offsets of `keys`.

        Raises:
            RequestFailed: The request timed out, or the reply is an error or malformed.
        """

        async def request() -> dict[str, int]:
            body = {"keys": keys, "type": "list_committed_offsets"}
            return (await self._request(body, CommittedOk)).offsets

        return await self._record(WorkloadOperation("list", keys), request)

    async def _request[AnyReply: Reply](
        self, body: dict[str, Json], reply_type: type[AnyReply]
    ) -> AnyReply:
        return await self._connection.request(body, reply_type, timeout_s=self._timeout_s)

    async def _record(
        self, operation: WorkloadOperation, request: Callable[[], Awaitable[dict[str, int]]]
    ) -> dict[str, int]:
        """Call `request`, and record the call and its returned offsets in the commit history."""
        recorder, process = self._commit_recorder, self._connection.label
        if recorder is None:
            return await request()
        recorder.invoke(process, operation)
        try:
            offsets = await request()
        except RequestFailed as error:
            failure = Completion("fail" if error.definite else "info", operation.value, str(error))
            recorder.complete(process, operation, failure)
            raise
        recorder.complete(process, operation, Completion("ok", offsets))
        return offsets

    async def _send(self, operation: WorkloadOperation) -> Json:
        [[_, key, message]] = operation.value
        reply = await self._request({"key": key, "msg": message, "type": "send"}, SendOk)
        return [["send", key, [reply.offset, message]]]

    async def _poll(self) -> Json:
        reply = await self._request({"offsets": self._offsets, "type": "poll"}, PollOk)
        # Advance before committing: if the commit fails, the records are not read again.
        if highest := self._advance(reply.msgs):
            await self._commit(highest)
        return [_poll_step(reply.msgs)]

    def _advance(self, records_by_key: RecordsByKey) -> dict[str, int]:
        """Move past polled records, and return the offsets to commit.

        As in Maelstrom, every key in the reply becomes assigned, even one without records.
        """
        highest = {}
        for key, records in records_by_key.items():
            if key in self._offsets:
                self._requested.setdefault(key, self._offsets[key])
            last = max((offset for offset, _ in records or ()), default=-1)
            self._offsets[key] = max(self._offsets.get(key, 0), last + 1)
            if records:
                highest[key] = max(last, 0)
        return highest

    async def _commit(self, offsets: dict[str, int]) -> None:
        async def request() -> dict[str, int]:
            await self._request({"offsets": offsets, "type": "commit_offsets"}, CommitOk)
            return offsets

        await self._record(WorkloadOperation("commit", offsets), request)

    async def _transact(self, operation: WorkloadOperation) -> Json:
        """Perform a transaction in one request. The node commits the offsets that it polls."""
        steps: list[Json] = []

        async def request() -> dict[str, int]:
            body = {"type": "txn", "txn": operation.value, "offsets": self._offsets}
            committed: dict[str, int] = {}
            for step in (await self._request(body, TxnOk)).txn:
                if isinstance(step, CompletedSend):
                    steps.append(["send", step.key, list(step.record)])
                else:
                    steps.append(_poll_step(step.msgs))
                    committed |= self._advance(step.msgs)
            if list(map(_requested_step, steps)) != operation.value:
                raise MalformedReply(
                    f"replied with the steps of a different transaction: {steps!r:.200}"
                )
            return committed

        await self._record(WorkloadOperation("commit"), request)
        return steps

    async def _assign(self, operation: WorkloadOperation) -> Json:
        keys: list[str] = operation.value
        if operation.seek_to_beginning:
            self._offsets = dict.fromkeys(keys, 0)
        else:
            # Maelstrom 0.2.4 requests the committed offsets but, contrary to its documentation,
            # never uses them: a newly assigned key starts at 0.
            await self.list_committed_offsets(keys)
            self._offsets = {key: self._offsets.get(key, 0) for key in keys}
        return keys


def _poll_step(records_by_key: RecordsByKey) -> Json:
    """Convert a poll result to the history format."""
    return ["poll", {key: list(map(list, pairs or ())) for key, pairs in records_by_key.items()}]


def _requested_step(step: Json) -> Json:
    """Convert a completed transaction step back to its request form."""
    match step:
        case ["send", key, [_, message]]:
            return ["send", key, message]
        case _:
            return ["poll"]
