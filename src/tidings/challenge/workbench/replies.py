"""The schemas of the replies that clients accept.

A reply has `type`, `in_reply_to`, the field of its class, and optionally an integer `msg_id`. Any
other field makes it malformed. `null` is accepted for a list of records, but not for an object.
Maelstrom has no schema for `init_ok` and `error`, so those may have any fields.

Source: Maelstrom's client.clj, db.clj and workload/kafka.clj.
"""

from typing import ClassVar, Final

import msgspec

from tidings.challenge.workbench.envelope import MalformedMessage, quote_names
from tidings.types import Json

_COMMON_FIELDS: Final = ("type", "in_reply_to", "msg_id")

RecordsByKey = dict[str, list[tuple[int, Json]] | None]
"""The (offset, message) pairs of each key. Go encodes an empty slice as null."""


class Reply(msgspec.Struct):
    """Base class of all replies."""

    example: ClassVar[str] = ""
    """A valid value of the reply's field, for error messages."""


class InitOk(Reply, tag="init_ok"):
    """The node is ready."""


class SendOk(Reply, tag="send_ok"):
    """The message is durable at `offset`."""

    example = "7"
    offset: int


class PollOk(Reply, tag="poll_ok"):
    """The records of a poll."""

    example = '{"k1": [[0, 9], [1, 5]]}'
    msgs: RecordsByKey


class CommitOk(Reply, tag="commit_offsets_ok"):
    """The offsets are committed."""


class CommittedOk(Reply, tag="list_committed_offsets_ok"):
    """The committed offset of each key that has one."""

    example = '{"k1": 7}'
    offsets: dict[str, int]


class CompletedSend(msgspec.Struct, array_like=True, tag="send"):
    """A send in a transaction, with its offset and message."""

    key: str
    record: tuple[int, Json]


class CompletedPoll(msgspec.Struct, array_like=True, tag="poll"):
    """A poll in a transaction, with its records."""

    msgs: RecordsByKey


class TxnOk(Reply, tag="txn_ok"):
    """All steps of a transaction, in order."""

    example = '[["send", "k1", [5, 7]], ["poll", {"k1": [[3, 4]]}]]'
    txn: list[CompletedSend | CompletedPoll]


def parse_reply[AnyReply: Reply](body: dict[str, Json], reply_type: type[AnyReply]) -> AnyReply:
    """Validate a body against the schema of `reply_type`, and convert it.

    Raises:
        MalformedMessage: Maelstrom would reject the reply.
    """
    name = str(reply_type.__struct_config__.tag)
    if body.get("type") != name:
        raise MalformedMessage(
            f"sent a reply of the wrong type to {name.removesuffix('_ok')}",
            f'Set "type" to "{name}".',
        )
    if reply_type is not InitOk:
        _check_field_names(body, name, reply_type)
    try:
        return msgspec.convert(body, reply_type)
    except msgspec.ValidationError as error:
        [field] = reply_type.__struct_fields__
        advice = f'Use the form "{field}": {reply_type.example}, with integers as offsets. '
        if body[field] is None and reply_type is not SendOk:
            advice += "An empty map must be {}, not null. In Go, create the map with make."
        else:
            advice += f"{error}."
        raise MalformedMessage(f'sent {name} with an invalid "{field}"', advice) from None


def _check_field_names(body: dict[str, Json], name: str, reply_type: type[Reply]) -> None:
    fields = reply_type.__struct_fields__
    for field in fields:
        if field not in body:
            raise MalformedMessage(
                f'sent {name} without "{field}"',
                f'Always include it, even if it is 0 or empty: "{field}": {reply_type.example}.',
            )
    if unexpected := [key for key in body if key not in fields and key not in _COMMON_FIELDS]:
        raise MalformedMessage(
            f"sent {name} with unexpected fields: {quote_names(unexpected)}",
            f"Maelstrom allows only {quote_names([*_COMMON_FIELDS, *fields])}, and counts null as "
            "a value. Build a new body instead of modifying the request.",
        )
    if type(body.get("msg_id", 0)) is not int:
        raise MalformedMessage(
            f'sent {name} with a "msg_id" that is not an integer',
            'Omit "msg_id" from replies, or make it an integer. With serde, use '
            'skip_serializing_if = "Option::is_none".',
        )
