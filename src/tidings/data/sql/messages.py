"""What a process that runs a query says to the one that reads topics for it, and hears from it.

The child calls the methods of `Source`,
such as `Topics` and `Read`, and gets an `Answered` for each.
"""

import msgspec

MESSAGE_BYTES_MAX = 64 * 1024 * 1024
"""A child that sends more is ended."""

TOO_LARGE = "the query needs too much memory"

NOTHING = msgspec.Raw(b"\xc0")
"""None in MessagePack."""


class Question(msgspec.Struct, frozen=True):
    """The first message, to the child."""

    query: str = ""
    fields_of: str = ""
    """A topic whose fields are wanted, instead of a query."""
    time_zone: str = "UTC"
    download: str = ""
    """`csv` or `jsonl` for the whole result as a file, instead of its first rows."""


class Answered(msgspec.Struct, frozen=True):
    """What a method returned, or why it failed."""

    value: msgspec.Raw = NOTHING
    reason: str = ""


class Topics(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.topics`."""


class TopicId(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.topic_id`."""

    topic: str


class TypeHints(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.type_hints`."""

    topic: str


class Spans(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.spans`."""

    topic: str


class OffsetsAt(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.offsets_at`."""

    topic: str
    time_ms: int


class Read(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.read`."""

    topic: str
    positions: dict[int, int]
    size: int


class Progress(msgspec.Struct, tag=True, frozen=True):
    """How many records were read, of how many offsets."""

    read: int
    count: int


class Done(msgspec.Struct, tag=True, frozen=True):
    """The last message: the answer in JSON, or why there is none."""

    answer: bytes = b""
    reason: str = ""


Method = Topics | TopicId | TypeHints | Spans | OffsetsAt | Read
"""What a child calls."""

Said = Method | Progress | Done
"""What a child says."""
