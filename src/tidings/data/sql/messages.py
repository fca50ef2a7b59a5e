"""The messages between a query process and its parent.

The parent sends a `QueryRequest`. The child calls methods of `Source`, gets a `Response` to each
call, and finishes with `Done`.
"""

import msgspec

from tidings.data.schemas.protobuf.compiler import Job

MESSAGE_BYTES_MAX = 64 * 1024 * 1024
"""The maximum message size. A child process that sends a larger message is killed."""

TOO_LARGE = "the query needs too much memory"

NOTHING = msgspec.Raw(b"\xc0")
"""The MessagePack encoding of None."""


class QueryRequest(msgspec.Struct, frozen=True):
    """The first message to the child."""

    query: str = ""
    fields_of: str = ""
    """If set, return this topic's fields instead of running a query."""
    time_zone: str = "UTC"
    download: str = ""
    """`csv` or `jsonl` to return the whole result as a file. If empty, only the first rows are
    returned.
    """


class Response(msgspec.Struct, frozen=True):
    """The return value of a method, or its error message."""

    value: msgspec.Raw = NOTHING
    reason: str = ""


class Topics(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.topics`."""


class MayRead(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.may_read`."""

    topic: str


class TopicId(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.topic_id`."""

    topic: str


class Configs(msgspec.Struct, tag=True, frozen=True):
    """Calls `Source.column_configs`."""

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


class Compile(msgspec.Struct, tag=True, frozen=True):
    """Calls `protobuf.compiler.compile_all`, which writes files."""

    jobs: list[Job]


class Progress(msgspec.Struct, tag=True, frozen=True):
    """The number of records read so far, and the number of offsets in the topics."""

    read: int
    count: int


class Done(msgspec.Struct, tag=True, frozen=True):
    """The last message: the result in JSON, or an error message."""

    result: bytes = b""
    reason: str = ""


Method = Topics | MayRead | TopicId | Configs | Spans | OffsetsAt | Read | Compile
"""The calls that a child can make."""

ChildMessage = Method | Progress | Done
"""All messages that a child can send."""
