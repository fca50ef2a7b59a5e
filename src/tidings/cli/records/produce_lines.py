"""Reads the lines of `produce --json`, and looks for the unsent ones after a failure."""

import asyncio
import io
import select
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from typing import BinaryIO, cast

from tidings.client.loading.source_offsets import Source
from tidings.client.record_lines import RECORD_LINE_BYTES_MAX, joined_lines, source_of
from tidings.errors import InvalidRequest
from tidings.inputs.lines import read_lines

REST_TIMEOUT_S = 1.0
"""How long an unfinished load reads on. The writer of a pipe may never close it."""

_Batch = list[tuple[int, bytes]]


class RecordLines:
    """Batches of numbered lines, each of which has one record."""

    def __init__(self, source: BinaryIO, encoding: str | None) -> None:
        self._stream = _StreamWithDeadline(source)
        self._encoding = encoding
        self._batches = self._read()
        self._current: _Batch = []

    def __iter__(self) -> Iterator[_Batch]:
        for batch in self._batches:
            self._current = batch
            yield batch

    def rest(self) -> Iterator[Source]:
        """Yield the sources of the current batch, and of the lines that follow it in time."""
        self._stream.deadline_s = asyncio.get_running_loop().time() + REST_TIMEOUT_S
        with suppress(InvalidRequest, OSError):
            # A signal during a read has ended `_batches`, so a new reader follows it.
            for batch in chain([self._current], self._batches, self._read()):
                yield from filter(None, (source_of(line) for _, line in batch))

    def _read(self) -> Iterator[_Batch]:
        stream = cast("BinaryIO", self._stream)
        return joined_lines(read_lines(stream, self._encoding, RECORD_LINE_BYTES_MAX))


class _StreamWithDeadline:
    """Returns the available bytes of a stream, and ends early once it has a deadline."""

    def __init__(self, source: BinaryIO) -> None:
        self.deadline_s: float | None = None
        self._source = source

    def read1(self, size: int) -> bytes:
        if self.deadline_s is not None:
            left_s = self.deadline_s - asyncio.get_running_loop().time()
            with suppress(io.UnsupportedOperation):  # An in-memory stream never blocks.
                if left_s <= 0 or not select.select([self._source], [], [], left_s)[0]:
                    return b""
        return cast("io.BufferedIOBase", self._source).read1(size)
