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


def join_columns(starts: list[bytes], columns: list[bytes], count: int) -> list[bytes]:
    """Return the objects of `count` rows. A column has one line of JSON for each row."""
    objects, positions, out = [], [0] * len(columns), Output(1024)
    for _ in range(count):
        out.add_bytes(b"{")
        for index in range(len(columns)):
            column = columns[index]
            start = positions[index]
            end = memory.find(column, b"\n", start)
            assert end >= 0, "each column has a line for each row"
            out.add_bytes(starts[index])
            out.add_piece(column, start, end)
            positions[index] = end + 1
        out.add_bytes(b"}")
        objects.append(out.take())
    return objects
