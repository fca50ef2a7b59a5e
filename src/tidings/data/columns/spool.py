"""Keeps records in memory or in a file until the types of their columns are known."""

from collections import deque
from collections.abc import Iterator
from pathlib import Path
from types import TracebackType

import pyarrow as pa


class MemorySpool:
    """Keeps batches in memory, each until it is read."""

    def __init__(self) -> None:
        self._batches: deque[pa.RecordBatch] = deque()

    def write(self, batch: pa.RecordBatch) -> None:
        """See `Spool`."""
        self._batches.append(batch)

    def read(self) -> Iterator[pa.RecordBatch]:
        """See `Spool`."""
        while self._batches:
            yield self._batches.popleft()


class FileSpool:
    """Keeps batches in a file, which is removed at the end."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._writer: pa.RecordBatchStreamWriter | None = None

    def __enter__(self) -> "FileSpool":
        return self

    def __exit__(
        self,
        _type: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        self._close()
        self._path.unlink(missing_ok=True)

    def write(self, batch: pa.RecordBatch) -> None:
        """See `Spool`."""
        if self._writer is None:
            options = pa.ipc.IpcWriteOptions(compression="lz4")
            self._writer = pa.ipc.new_stream(str(self._path), batch.schema, options=options)
        self._writer.write_batch(batch)

    def read(self) -> Iterator[pa.RecordBatch]:
        """See `Spool`."""
        if self._writer is None:
            return
        self._close()
        with pa.OSFile(str(self._path)) as file, pa.ipc.open_stream(file) as stream:
            yield from stream

    def _close(self) -> None:
        if self._writer is not None:
            self._writer.close()
