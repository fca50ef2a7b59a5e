"""A transaction of an embedded log, buffered in memory and committed with one write."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from types import TracebackType
from typing import Literal

import msgspec

from tidings.embedded.arguments import text, whole
from tidings.embedded.records import Headers, NewRecord, Record
from tidings.errors import InvalidRequest

type CompressionName = Literal["none", "gzip", "snappy", "lz4", "zstd"]

type Commit = tuple[str, Record | Sequence[Record]]
"""A consumer group, and one or more records that it has processed."""


class NewRecords(msgspec.Struct, frozen=True):
    """The records passed to a single append, with its other arguments."""

    topic: str
    records: Iterable[NewRecord | bytes]
    partition: int | None
    compression: CompressionName
    ignores_retention: bool


Execute = Callable[[Sequence[NewRecords], Sequence[Commit]], Awaitable[list[Record]]]


class Transaction:
    """Records and offset commits that are written atomically; see `EmbeddedLog.transaction`.

    Leaving the block raises the same errors as `EmbeddedLog.append_many`. After `Indeterminate`,
    either everything was written or nothing.
    """

    def __init__(self, carry_out: Execute) -> None:
        """`carry_out` writes the buffered changes."""
        self._carry_out = carry_out
        self._changes: list[NewRecords] = []
        self._commits: list[Commit] = []
        self._is_open = False
        self.records: list[Record] = []
        """The appended records with their offsets, in call order. Set when the block exits."""

    def append(
        self,
        topic: str,
        value: bytes | None,
        *,
        key: bytes | None = None,
        headers: Headers = (),
        timestamp_ms: int | None = None,
        partition: int | None = None,
        ignore_retention: bool = False,
    ) -> None:
        """Add a record to the transaction."""
        record = NewRecord(value, key, headers, timestamp_ms)
        self.append_many(topic, [record], partition=partition, ignore_retention=ignore_retention)

    def append_many(
        self,
        topic: str,
        records: Iterable[NewRecord | bytes],
        *,
        partition: int | None = None,
        compression: CompressionName = "none",
        ignore_retention: bool = False,
    ) -> None:
        """Add records to the transaction."""
        self._check()
        topic = text(topic, "a topic's name")
        partition = None if partition is None else whole(partition, "partition")
        self._changes.append(
            NewRecords(topic, list(records), partition, compression, ignore_retention)
        )

    def commit(self, group: str, *records: Record) -> None:
        """Commit a group's offsets, marking these records and all earlier ones as processed."""
        self._check()
        self._commits.append((group, records))

    def _check(self) -> None:
        if not self._is_open:
            raise InvalidRequest("use a transaction inside `async with log.transaction() as …`")

    async def __aenter__(self) -> Transaction:
        """Start the transaction."""
        self._is_open = True
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        """Write the transaction, unless the block raised an error."""
        self._is_open = False
        if kind is None:
            self.records = await self._carry_out(self._changes, self._commits)
