"""The messages between the broker and its worker process.

The worker responds to each request with `Done` or `Failed`. Before that, it may request files and
send log records.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from tidings.services.iceberg.format import Names, StoredBatch, TopicInfo

MESSAGE_BYTES_MAX = 1024 * 1024 * 1024
"""Far more than a commit or a merged file."""


class _Message(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    """A message."""


class Learn(_Message, frozen=True):
    """Apply new records of the topic `_schemas`."""

    batches: Sequence[StoredBatch]


class Begin(_Message, frozen=True):
    """Begin to add rows to a table."""

    topic: TopicInfo
    base: bytes | None


class Add(_Message, frozen=True):
    """Add records to these rows."""

    batches: Sequence[StoredBatch]


class Close(_Message, frozen=True):
    """Write the rows into files."""

    names: Names


class Append(_Message, frozen=True):
    """Return the table with these rows."""

    base: bytes | None
    names: Names
    offsets: Sequence[int]
    now_ms: int


class Merge(_Message, frozen=True):
    """Merge small files of a table."""

    base: bytes
    names: Names


class Replace(_Message, frozen=True):
    """Return the table with the merged or rewritten files."""

    base: bytes
    names: Names
    now_ms: int


class BeginRebuild(_Message, frozen=True):
    """Begin to rewrite a table."""

    topic: TopicInfo
    base: bytes


class RewriteFile(_Message, frozen=True):
    """Rewrite its next data file."""

    names: Names


class Drop(_Message, frozen=True):
    """Return the table without files whose records are all older than a time."""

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


Request = (
    Learn
    | Begin
    | Add
    | Close
    | Append
    | Merge
    | Replace
    | BeginRebuild
    | RewriteFile
    | Drop
    | FilesOf
    | File
)


class Read(_Message, frozen=True):
    """Requests a file."""

    name: str


class LogRecord(_Message, frozen=True):
    """A log record."""

    level: int
    text: str


class Done(_Message, frozen=True):
    """The result of a request."""

    result: Any = None


class Failed(_Message, frozen=True):
    """The error of a request."""

    reason: str


WorkerMessage = Read | LogRecord | Done | Failed
