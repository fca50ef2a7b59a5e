"""Keeps the records of a file that has been checked, so that they are converted only once."""

from collections.abc import Iterator, Sequence
from typing import IO

import msgspec

from tidings.client.loading.outgoing import Outgoing, SimilarRecords

SPOOL_BYTES_MAX = 1024 * 1024 * 1024
"""The size of all spools of a load."""

_Columns = tuple[list[int], list[bytes | None], list[bytes | None]]

Counts = tuple[int, ...]
"""What the reader of the file had counted when it reached a chunk."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(tuple[Counts, list[Outgoing], _Columns | None]).decode


class Spool:
    """Chunks that have not been addressed yet, in a temporary file."""

    def __init__(self, file: IO[bytes], bytes_max: int) -> None:
        """`file` must be empty and unbuffered."""
        self._file = file
        self._bytes_max = bytes_max
        self._sizes: list[int] = []
        self.is_intact = True
        """False once a chunk could not be kept. The input must then be read again."""

    def add(self, chunk: Sequence[Outgoing], counts: Counts) -> None:
        """Keep the next chunk, if the limit and the disk allow it."""
        if not self.is_intact:
            return
        try:
            if isinstance(chunk, SimilarRecords):
                data = _encode((counts, [], ([*chunk.numbers], chunk.keys, chunk.values)))
            else:
                data = _encode((counts, chunk, None))
            fits = self._file.tell() + len(data) <= self._bytes_max
            self.is_intact = fits and self._file.write(data) == len(data)
            self._sizes.append(len(data))
        except OSError, TypeError, ValueError, OverflowError:
            # MessagePack has no larger integers than 64 bits, and only text in UTF-8.
            self.is_intact = False
        if not self.is_intact:
            self._file.close()

    def chunks(self, first: int = 0) -> Iterator[tuple[Sequence[Outgoing], Counts]]:
        """Yield the chunks from this position on."""
        self._file.seek(sum(self._sizes[:first]))
        for size in self._sizes[first:]:
            counts, records, columns = _decode(self._file.read(size))
            yield (records if columns is None else SimilarRecords(*columns)), counts
