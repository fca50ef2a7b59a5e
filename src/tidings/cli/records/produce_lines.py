"""Reads the pipe of `produce`, and looks for the unsent lines of `--json` after a failure."""

import io
import select
import time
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

LINGER_S = 0.01
"""How long a read waits for more bytes. A pipe holds only 64 KiB, which makes small batches."""

_Batch = list[tuple[int, bytes]]


class RecordLines:
    """Batches of numbered lines, each of which has one record."""

    def __init__(self, stream: LingeringStream, encoding: str | None) -> None:
        self._stream = stream
        self._encoding = encoding
        self._batches = self._read()
        self._current: _Batch = []

    def __iter__(self) -> Iterator[_Batch]:
        for batch in self._batches:
            self._current = batch
            yield batch

    def rest(self) -> Iterator[Source]:
        """Yield the sources of the current batch, and of the lines that follow it in time."""
        self._stream.deadline_s = _now_s() + REST_TIMEOUT_S
        with suppress(InvalidRequest, OSError):
            # A signal during a read has ended `_batches`, so a new reader follows it.
            for batch in chain([self._current], self._batches, self._read()):
                yield from filter(None, (source_of(line) for _, line in batch))

    def _read(self) -> Iterator[_Batch]:
        stream = cast("BinaryIO", self._stream)
        return joined_lines(read_lines(stream, self._encoding, RECORD_LINE_BYTES_MAX))


class LingeringStream:
    """Returns the bytes that arrive close together, and ends early once it has a deadline."""

    def __init__(self, source: BinaryIO) -> None:
        self.deadline_s: float | None = None
        self._source = cast("io.BufferedIOBase", source)
        self._parts: list[bytes] = []
        """The bytes of the current read, which a signal may interrupt."""
        self._has_ended = False

    def is_ready(self) -> bool:
        """Return whether a read would not block, after a short wait."""
        return self._has_ended or self._arrives_by(_now_s() + LINGER_S)

    def read1(self, size: int) -> bytes:
        """Return up to `size` bytes, or none at the end."""
        until_s = self.deadline_s
        size -= sum(map(len, self._parts))
        while size > 0 and not self._has_ended and (until_s is None or self._arrives_by(until_s)):
            self._parts.append(self._source.read1(size))
            self._has_ended = not self._parts[-1]
            size -= len(self._parts[-1])
            until_s = until_s or _now_s() + LINGER_S
        parts, self._parts = self._parts, []
        return b"".join(parts)

    def _arrives_by(self, until_s: float) -> bool:
        left_s = until_s - _now_s()
        try:
            return left_s > 0 and bool(select.select([self._source], [], [], left_s)[0])
        except io.UnsupportedOperation:  # An in-memory stream never blocks.
            return True
        except OSError, ValueError:  # `select` takes no high descriptor, and on Windows no pipe.
            return False


def _now_s() -> float:
    return time.monotonic()  # noqa: TID251 -- a file is also read in a thread, which has no loop
