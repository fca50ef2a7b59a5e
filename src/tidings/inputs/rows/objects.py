"""Joins columns of JSON values to one JSON object for each row."""

import msgspec

from tidings.compiled import memory
from tidings.compiled.output import Output


def member_starts(names: list[str]) -> list[bytes]:
    """Return the JSON that precedes the value of each member, for `join_columns`."""
    return [
        (b"," if index else b"") + msgspec.json.encode(name) + b":"
        for index, name in enumerate(names)
    ]


class _Column:
    """Reads the lines of a column."""

    def __init__(self, start: bytes, lines: bytes) -> None:
        self._start, self._lines, self._position = start, lines, 0

    def add_next(self, out: Output) -> None:
        end = memory.find(self._lines, b"\n", self._position)
        assert end >= 0, "each column has a line for each row"
        out.add_bytes(self._start)
        out.add_piece(self._lines, self._position, end)
        self._position = end + 1


def join_columns(starts: list[bytes], columns: list[bytes], count: int) -> list[bytes]:
    """Return the objects of `count` rows. A column has one line of JSON for each row."""
    objects, readers, out = [], list(map(_Column, starts, columns)), Output(1024)
    for _ in range(count):
        out.add_bytes(b"{")
        for reader in readers:
            reader.add_next(out)
        out.add_bytes(b"}")
        objects.append(out.take())
    return objects
