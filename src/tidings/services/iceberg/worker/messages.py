"""The messages between the broker and its worker process.

The worker responds to each request with `Done` or `Failed`. Before that, it may request files and
send logging records.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from tidings.data.columns.type_order import Needs
from tidings.services.iceberg.format import Names, StoredBatch, TopicInfo

MESSAGE_BYTES_MAX = 1024 * 1024 * 1024
"""The message size limit, far above the size of any commit or merged file."""


class _Message(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    """The base class of all messages."""


class ApplySchemas(_Message, frozen=True):
    """Apply new records of the topic `_schemas`."""

    batches: Sequence[StoredBatch]


class Begin(_Message, frozen=True):
    """Start adding rows to a table."""

    topic: TopicInfo
    base: bytes | None


class Add(_Message, frozen=True):
    """Add records to the current append."""

    batches: Sequence[StoredBatch]


class Close(_Message, frozen=True):
    """Flush the rows of the current append to data files."""

    names: Names


class Append(_Message, frozen=True):
    """Return the change that commits the current append to the table."""

    base: bytes | None
    names: Names
    offsets: Sequence[int]
    now_ms: int


class Merge(_Message, frozen=True):
    """Merge small files of a table."""

    base: bytes
    names: Names


class Replace(_Message, frozen=True):
    """Return the change that swaps in the merged or rewritten files."""

    base: bytes
    names: Names
    now_ms: int


class BeginRebuild(_Message, frozen=True):
    """Start rewriting a table."""

    topic: TopicInfo
    base: bytes


class RewriteFile(_Message, frozen=True):
    """Rewrite the next data file of the current rebuild."""

    names: Names


class NarrowFields(_Message, frozen=True):
    """Return the fields that should widen for the current append."""


class BeginWidening(_Message, frozen=True):
    """Start widening a table."""

    topic: TopicInfo
    base: bytes
    needs: dict[str, Needs]


class WideningStep(_Message, frozen=True):
    """Take the next step of a table's widening."""

    topic_id: bytes
    names: Names


class EndWidening(_Message, frozen=True):
    """Return the change that swaps in the widened files."""

    topic_id: bytes
    base: bytes
    names: Names
    now_ms: int


class RawRows(_Message, frozen=True):
    """Count the rows of a table that did not convert exactly."""

    base: bytes


class Drop(_Message, frozen=True):
    """Return the change that drops files whose records are all older than `before_ms`."""

    base: bytes
    names: Names
    before_ms: int
    now_ms: int


class FilesOf(_Message, frozen=True):
    """Return the names of all files of a table."""

    base: bytes


class File(_Message, frozen=True):
    """A file that the worker requested, or None if it does not exist."""

    data: bytes | None


WorkerRequest = (
    ApplySchemas
    | Begin
    | Add
    | Close
    | Append
    | Merge
    | Replace
    | BeginRebuild
    | RewriteFile
    | NarrowFields
    | BeginWidening
    | WideningStep
    | EndWidening
    | RawRows
    | Drop
    | FilesOf
    | File
)


class Read(_Message, frozen=True):
    """The worker's request for a file's contents."""

    name: str


class LogRecord(_Message, frozen=True):
    """A logging record that the worker forwards to the broker."""

    level: int
    text: str


class Done(_Message, frozen=True):
    """The result of a request."""

    result: Any = None


class Failed(_Message, frozen=True):
    """The error from a failed request."""

    reason: str
    is_refusal: bool = False


WorkerMessage = Read | LogRecord | Done | Failed
