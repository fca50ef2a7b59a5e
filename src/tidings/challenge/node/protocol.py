"""Maelstrom's protocol without I/O: encoding and decoding, error codes and limits.

A line is `{"src": …, "dest": …, "body": {…}}`. There are three kinds of body:

    request        has `msg_id` but no `in_reply_to`, and gets exactly one reply or error
    reply          has `in_reply_to`
    notification   has neither, and gets no reply

`tidings.challenge.node.node` acts on them.
"""

from dataclasses import dataclass
from enum import IntEnum
from random import Random
from typing import Annotated

import msgspec

from tidings.errors import (
    Conflict,
    Corrupt,
    Fenced,
    Indeterminate,
    InvalidRequest,
    NoTransaction,
    OffsetOutOfRange,
    OutOfOrderSequence,
    ProducerFenced,
    TidingsError,
    Unavailable,
    UnknownProducer,
    UnknownTopicOrPartition,
)
from tidings.types import Json

LINE_BYTES_MAX = 16 * 1024 * 1024
"""Maximum line length; longer lines are skipped. Workload and service messages are far smaller."""

FIRST_MSG_ID_MAX = 2**52
"""The range of a process's first `msg_id`. A JSON parser that uses doubles keeps all later ones."""

CALLS_OUTSTANDING_MAX = 65_536
"""Maximum number of this node's requests that await a reply."""

STEPS_MAX = 1_000
"""Maximum number of sends and polls in one transaction."""

OFFSET_MAX = 2**63 - 1

Body = dict[str, Json]


class ErrorCode(IntEnum):
    """The protocol's error codes."""

    TIMEOUT = 0
    NODE_NOT_FOUND = 1
    NOT_SUPPORTED = 10
    TEMPORARILY_UNAVAILABLE = 11
    MALFORMED_REQUEST = 12
    CRASH = 13
    ABORT = 14
    KEY_DOES_NOT_EXIST = 20
    KEY_ALREADY_EXISTS = 21
    PRECONDITION_FAILED = 22
    TXN_CONFLICT = 30

    @property
    def definite(self) -> bool:
        """Whether the request certainly did not and will not take effect."""
        return self not in (ErrorCode.TIMEOUT, ErrorCode.CRASH)


CODE_OF_ERROR: dict[type[TidingsError], ErrorCode] = {
    InvalidRequest: ErrorCode.MALFORMED_REQUEST,
    UnknownTopicOrPartition: ErrorCode.KEY_DOES_NOT_EXIST,
    OffsetOutOfRange: ErrorCode.PRECONDITION_FAILED,
    Conflict: ErrorCode.PRECONDITION_FAILED,
    Fenced: ErrorCode.ABORT,
    OutOfOrderSequence: ErrorCode.PRECONDITION_FAILED,
    UnknownProducer: ErrorCode.ABORT,
    ProducerFenced: ErrorCode.ABORT,
    NoTransaction: ErrorCode.PRECONDITION_FAILED,
    Unavailable: ErrorCode.TEMPORARILY_UNAVAILABLE,
    Indeterminate: ErrorCode.TIMEOUT,
    Corrupt: ErrorCode.CRASH,
}
"""The error code for each exception type. Other exceptions map to `CRASH`, which is indefinite."""


class Malformed(Exception):
    """A line that is not a message, or a request whose body does not fit its type.

    Attributes:
        request: The header, if the line is a request and so must get an error reply.
    """

    def __init__(self, text: str, request: RequestHeader | None = None) -> None:
        super().__init__(text)
        self.request = request


@dataclass(frozen=True, slots=True)
class RequestHeader:
    """The addresses and `msg_id` of a request, which are needed to reply."""

    source: str
    destination: str
    msg_id: int
    envelope_id: int | None = None
    """Maelstrom numbers all messages of a run in the order in which they were sent."""


class Message(msgspec.Struct, frozen=True):
    """A decoded message."""

    src: str
    dest: str
    body: Body
    id: Json = None

    @property
    def type(self) -> str:
        """The body's type, or "" if it is missing or not a string."""
        name = self.body.get("type")
        return name if isinstance(name, str) else ""

    @property
    def in_reply_to(self) -> int | None:
        """The `msg_id` that this message answers."""
        return _integer(self.body.get("in_reply_to"))

    @property
    def request(self) -> RequestHeader | None:
        """The header, if the sender waits for a reply to this message."""
        msg_id = _integer(self.body.get("msg_id"))
        if msg_id is None or self.body.get("in_reply_to") is not None:
            return None
        return RequestHeader(self.src, self.dest, msg_id, _integer(self.id))


class _Outline(msgspec.Struct):
    """The parts of a message that are needed to send an error reply."""

    class Body(msgspec.Struct):
        msg_id: int
        in_reply_to: Json = None

    src: str
    dest: str
    body: Body
    id: Json = None


class Init(msgspec.Struct, frozen=True):
    """The first request. It carries this node's id and the ids of all nodes."""

    node_id: str
    node_ids: list[str]


_Offset = Annotated[int, msgspec.Meta(ge=0, le=OFFSET_MAX)]


class Send(msgspec.Struct, frozen=True):
    """Append `msg` to `key`."""

    key: str
    msg: Json


class Poll(msgspec.Struct, frozen=True):
    """Read each key, starting at the given offset."""

    offsets: dict[str, _Offset]


class CommitOffsets(msgspec.Struct, frozen=True):
    """Store the highest processed offset of each key."""

    offsets: dict[str, _Offset]


class ListCommittedOffsets(msgspec.Struct, frozen=True):
    """Return the committed offset of each key."""

    keys: list[str]


class SendStep(msgspec.Struct, frozen=True, array_like=True, tag="send"):
    """`["send", key, msg]`: a step of a transaction that appends."""

    key: str
    msg: Json


class PollStep(msgspec.Struct, frozen=True, array_like=True, tag="poll"):
    """`["poll"]`: a step of a transaction that reads."""


class Transact(msgspec.Struct, frozen=True):
    """Send, poll and commit atomically. This is an extension of Maelstrom's kafka workload."""

    txn: Annotated[list[SendStep | PollStep], msgspec.Meta(max_length=STEPS_MAX)]
    offsets: dict[str, _Offset] = {}
    """The keys to read, and the offsets at which the first poll starts."""


KafkaRequest = Send | Poll | CommitOffsets | ListCommittedOffsets | Transact

KAFKA_REQUESTS: dict[str, type[KafkaRequest]] = {
    "send": Send,
    "poll": Poll,
    "commit_offsets": CommitOffsets,
    "list_committed_offsets": ListCommittedOffsets,
    "txn": Transact,
}
"""The requests of the kafka workload by their `type`."""


_decoder = msgspec.json.Decoder(Message)
_outline_decoder = msgspec.json.Decoder(_Outline)
_encoder = msgspec.json.Encoder()


def decode(line: bytes) -> Message:
    """Decode a line into a message.

    Raises:
        Malformed: The line is not a message. The exception has the request's header, if readable.
    """
    try:
        return _decoder.decode(line)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"not a message: {error}", _outline(line)) from error


def _outline(line: bytes) -> RequestHeader | None:
    try:
        message = _outline_decoder.decode(line)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return None
    if message.body.in_reply_to is not None:
        return None
    return RequestHeader(message.src, message.dest, message.body.msg_id, _integer(message.id))


def parse[Shape: msgspec.Struct](body: Body, shape: type[Shape]) -> Shape:
    """Convert a request's body to `shape`, ignoring unknown fields.

    Raises:
        InvalidRequest: A field is missing or has an invalid type or value.
    """
    try:
        return msgspec.convert(body, shape)
    except (msgspec.ValidationError, RecursionError) as error:
        raise InvalidRequest(f"malformed {body.get('type')} request: {error}") from error


def encode(source: str, destination: str, body: Body) -> bytes:
    """Encode a message as a line, including the trailing newline."""
    return _encoder.encode({"src": source, "dest": destination, "body": body}) + b"\n"


def error_body(code: int, text: str) -> Body:
    """Return the body of an error."""
    return {"type": "error", "code": int(code), "text": text}


def error_of(failure: TidingsError) -> Body:
    """Return the error body for `failure`, with a definite code only if the failure is definite."""
    # Stores raise subclasses of these.
    codes = [
        CODE_OF_ERROR[error_type]
        for error_type in type(failure).__mro__
        if error_type in CODE_OF_ERROR
    ]
    code = codes[0] if codes else ErrorCode.CRASH
    return error_body(code, str(failure))


class LineSplitter:
    """Splits a stream of bytes into lines.

    Lines longer than `LINE_BYTES_MAX` are dropped, and counted in `overlong_count`.
    """

    def __init__(self, line_bytes_max: int = LINE_BYTES_MAX) -> None:
        self._line_bytes_max = line_bytes_max
        # The pieces of the unfinished line, and their size.
        self._pieces: list[bytes] = []
        self._size_bytes = 0
        self.overlong_count = 0

    def feed(self, data: bytes) -> list[bytes]:
        """Add bytes, and return the completed lines without their newlines."""
        *ends, rest = data.split(b"\n")
        lines = []
        for end in ends:
            self._append(end)
            line = self.finish()
            if line:
                lines.append(line)
        self._append(rest)
        return lines

    def finish(self) -> bytes:
        """Return the unfinished line, or empty bytes if there is none."""
        overlong = self._size_bytes > self._line_bytes_max
        self.overlong_count += overlong
        line = b"" if overlong else b"".join(self._pieces).strip()
        self._pieces.clear()
        self._size_bytes = 0
        return line

    def _append(self, piece: bytes) -> None:
        self._size_bytes += len(piece)
        if self._size_bytes > self._line_bytes_max:
            self._pieces.clear()
        elif piece:
            self._pieces.append(piece)


class OutstandingCalls[Waiter]:
    """Matches replies to this node's own requests by `msg_id`.

    A restarted node gets replies to the requests of its predecessor. So each process begins at a
    random `msg_id`.
    """

    def __init__(self, rng: Random) -> None:
        self._waiters: dict[int, tuple[str, Waiter]] = {}
        self._last_msg_id = rng.randrange(FIRST_MSG_ID_MAX)

    def open(self, destination: str, waiter: Waiter) -> int:
        """Register a call to `destination`; return the request's `msg_id`.

        Raises:
            Unavailable: `CALLS_OUTSTANDING_MAX` calls are waiting.
        """
        if len(self._waiters) >= CALLS_OUTSTANDING_MAX:
            raise Unavailable(
                f"{CALLS_OUTSTANDING_MAX} calls are waiting for replies; try again later"
            )
        self._last_msg_id += 1
        self._waiters[self._last_msg_id] = (destination, waiter)
        return self._last_msg_id

    def match(self, source: str, in_reply_to: int) -> Waiter | None:
        """Remove and return the call that awaits this reply, or None."""
        destination, waiter = self._waiters.get(in_reply_to, ("", None))
        if waiter is None or destination != source:
            return None
        del self._waiters[in_reply_to]
        return waiter

    def close(self, msg_id: int) -> None:
        """Remove a call, whether or not it got a reply."""
        self._waiters.pop(msg_id, None)


def _integer(value: Json) -> int | None:
    return value if isinstance(value, int) and not isinstance(value, bool) else None
