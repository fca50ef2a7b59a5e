"""Pairs a history's events into operations, with their outcomes and sent or polled messages.

Malformed histories are rejected here, so the checks need no validation. A message may be any JSON
value. An unhashable value is represented by its JSON encoding.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from tidings.challenge.checker.history import Event, EventType
from tidings.errors import InvalidRequest
from tidings.types import Json


class Composite(NamedTuple):
    """A message that is neither an integer nor a string, compared by its JSON encoding."""

    text: str


type MessageValue = int | str | Composite
"""A message in a form that can be compared and hashed: JSON's 1, 1.0, "1" and true differ."""


UNKNOWN_OFFSET = -1


@dataclass(slots=True)
class Batch:
    """The records that one operation sent to or polled from one key, as parallel lists."""

    offsets: list[int] = field(default_factory=list)
    """`UNKNOWN_OFFSET` where the offset is missing or negative."""
    messages: list[MessageValue] = field(default_factory=list)

    def highest_offset(self) -> int:
        """Return the highest known offset, or `UNKNOWN_OFFSET`."""
        return max(self.offsets, default=UNKNOWN_OFFSET)

    def offset_of(self, message: MessageValue) -> list[int]:
        """Return a message's offset as a one-element list, or an empty list if it is unknown."""
        offset = self.offsets[self.messages.index(message)]
        return [] if offset == UNKNOWN_OFFSET else [offset]


@dataclass(slots=True, eq=False)
class Operation:
    """One operation of one client."""

    invocation: Event
    completion: Event
    """The completion event, or the invocation if the operation never completed."""
    invoked_at: int
    """The invocation's position in the history."""
    completed_at: int
    """The completion's position, or one past the end if the operation never completed."""
    type: EventType
    """The outcome: ok, fail or info. An operation that never completed is info."""
    process: int
    f: str
    sends: dict[str, Batch] = field(default_factory=dict)
    """The sent messages by key, whether or not they took effect."""
    polls: dict[str, Batch] = field(default_factory=dict)
    """The polled records by key. A batch may be empty."""
    assigned: dict[str, None] = field(default_factory=dict)
    """The keys of an assign or subscribe."""


TRANSFERS = ("send", "poll", "txn")
"""The kinds of operations that send or poll messages."""

_SEQUENCES = (list, tuple)
_SUBSCRIPTIONS = ("assign", "subscribe")


def read_operations(history: Sequence[Event]) -> list[Operation]:
    """Return the client operations in order of completion, then the unfinished ones.

    Events whose process is not an integer (the nemesis) are skipped.

    Raises:
        InvalidRequest: An event is out of order, unpaired, or has a malformed value. The message
            names it.
    """
    operations = []
    open_at: dict[int, int] = {}
    last_index = -1
    for position, event in enumerate(history):
        if event.index <= last_index:
            raise InvalidRequest(
                f"event {event.index} comes after event {last_index}: indexes must be strictly "
                "increasing; sort the history by index and remove repeated events"
            )
        last_index = event.index
        if not isinstance(event.process, int):
            continue
        if event.type == "invoke":
            if event.process in open_at:
                raise _invalid_event(event, "its process has not completed its last operation")
            open_at[event.process] = position
        else:
            invoked_at = open_at.pop(event.process, None)
            if invoked_at is None:
                raise _invalid_event(event, "its process has no pending operation to complete")
            operations.append(_complete(history, invoked_at, position))
    for unfinished, invoked_at in enumerate(open_at.values()):
        operations.append(_leave_open(history[invoked_at], invoked_at, len(history) + unfinished))
    return operations


def describe(message: MessageValue) -> str:
    """Return a message as truncated JSON, for use in a sentence."""
    text = message.text if isinstance(message, Composite) else msgspec.json.encode(message).decode()
    return text if len(text) <= 40 else text[:37] + "…"


def hashable_message(value: Json) -> MessageValue:
    """Return a JSON value as a message that can be compared and hashed."""
    if type(value) is int or type(value) is str:
        return value
    return Composite(msgspec.json.encode(value, order="deterministic").decode())


def plain(message: MessageValue) -> Json:
    """Return a message as its original JSON value."""
    return msgspec.json.decode(message.text) if isinstance(message, Composite) else message


def _complete(history: Sequence[Event], invoked_at: int, completed_at: int) -> Operation:
    invocation, completion = history[invoked_at], history[completed_at]
    if invocation.f != completion.f:
        raise _invalid_event(completion, f"its process invoked {invocation.f!r} before")
    assert isinstance(completion.process, int), "only clients have operations"
    operation = Operation(
        invocation=invocation,
        completion=completion,
        invoked_at=invoked_at,
        completed_at=completed_at,
        type=completion.type,
        process=completion.process,
        f=completion.f,
    )
    _read_value(operation, completion if completion.value is not None else invocation)
    return operation


def _leave_open(invocation: Event, invoked_at: int, completed_at: int) -> Operation:
    assert isinstance(invocation.process, int), "only clients have operations"
    operation = Operation(
        invocation=invocation,
        completion=invocation,
        invoked_at=invoked_at,
        completed_at=completed_at,
        type="info",
        process=invocation.process,
        f=invocation.f,
    )
    _read_value(operation, invocation)
    return operation


def _read_value(operation: Operation, event: Event) -> None:
    """Fill in the operation's sends, polls or assigned keys from `event`."""
    if operation.f in TRANSFERS:
        for micro_operation in _read_list(event, event.value, "micro-operations"):
            _read_micro_operation(operation, event, micro_operation)
    elif operation.f in _SUBSCRIPTIONS:
        keys = _read_list(event, event.value, "keys")
        operation.assigned = {_read_key(event, key): None for key in keys}


def _read_micro_operation(operation: Operation, event: Event, micro_operation: Json) -> None:
    f = operation.f
    match micro_operation:
        case ["poll", dict() as polled] if f != "send":
            for key, records in polled.items():
                batch = operation.polls.setdefault(_read_key(event, key), Batch())
                _read_records(event, key, records, batch)
        case ["send", key, payload] if f != "poll":
            batch = operation.sends.setdefault(_read_key(event, key), Batch())
            offset, message = _read_payload(event, payload)
            batch.offsets.append(offset)
            batch.messages.append(message)
        case ["poll"] | ["poll", None] if f != "send":
            pass
        case _:
            raise _invalid_event(
                event,
                f"{_abridge(micro_operation)} does not belong in a {f}; expected "
                '["send", key, message], ["send", key, [offset, message]], ["poll"] or '
                '["poll", {key: [[offset, message], …]}]',
            )


def _read_payload(event: Event, payload: Json) -> tuple[int, MessageValue]:
    """Parse the third element of a send: [offset, message], or just the message."""
    if isinstance(payload, _SEQUENCES) and len(payload) == 2:
        offset, message = payload
        if event.type == "ok" or (event.type != "invoke" and _may_be_offset(offset)):
            return _read_offset(event, offset), _read_message(event, message)
    if event.type == "ok":
        raise _invalid_event(event, f"{_abridge(payload)} is not [offset, message]")
    return UNKNOWN_OFFSET, _read_message(event, payload)


def _read_records(event: Event, key: Json, records: Json, batch: Batch) -> None:
    # Go encodes an empty slice as null, which Maelstrom accepts and saves as nil.
    if records is None:
        return
    for record in _read_list(event, records, "records"):
        if not isinstance(record, _SEQUENCES) or len(record) != 2:
            raise _invalid_event(
                event, f"{_abridge(record)} in key {_abridge(key)} is not [offset, message]"
            )
        offset, message = record
        # The common case is inlined, because a history has many more records than events.
        if type(offset) is not int or offset < 0:
            offset = _read_offset(event, offset)
        if type(message) is not int:
            message = _read_message(event, message)
        batch.offsets.append(offset)
        batch.messages.append(message)


def _may_be_offset(value: Json) -> bool:
    return value is None or type(value) is int


def _read_offset(event: Event, offset: Json) -> int:
    if not _may_be_offset(offset):
        raise _invalid_event(event, f"the offset {_abridge(offset)} is not an integer")
    return offset if offset is not None and offset >= 0 else UNKNOWN_OFFSET


def _read_message(event: Event, message: Json) -> MessageValue:
    try:
        hashable = hashable_message(message)
        # An anomaly decodes the message again, and the decoder accepts less nesting.
        plain(hashable)
    except (TypeError, ValueError, OverflowError, RecursionError) as error:
        raise _invalid_event(event, f"a message cannot be expressed in JSON: {error}") from error
    return hashable


def _read_key(event: Event, key: Json) -> str:
    # Jepsen's own keys are integers; JSON's object names can only be strings.
    if type(key) is int:
        return str(key)
    if type(key) is not str:
        raise _invalid_event(event, f"the key {_abridge(key)} is neither a string nor an integer")
    return key


def _read_list(event: Event, value: Json, items: str) -> Sequence[Json]:
    if not isinstance(value, _SEQUENCES):
        raise _invalid_event(event, f"expected a list of {items}, not {_abridge(value)}")
    return value


def _abridge(value: Json) -> str:
    try:
        text = repr(value)
    except RecursionError:
        return "(a value nested too deeply to show)"
    return text if len(text) <= 80 else text[:79] + "…"


def _invalid_event(event: Event, problem: str) -> InvalidRequest:
    return InvalidRequest(
        f"event {event.index} (process {event.process}, {event.type} {event.f}) cannot be checked: "
        f"{problem}; correct the event or the program that recorded it"
    )
