"""Reads many ranges of files into one buffer.

After each read, a Python thread must take the GIL back from the event loop, which costs more than
reading a small range from the page cache. `_ranges.c` releases the GIL once for all the ranges.
"""

import os
from itertools import groupby
from operator import itemgetter
from pathlib import Path

from tidings.compiled import IS_COMPILED
from tidings.stores.files.system_calls import READ, open_file, read_at

FileRange = tuple[bytes, int, int]
"""The encoded path of a file, a position in the file, and a size."""


def read_ranges_in_python(ranges: tuple[FileRange, ...], /) -> bytes | None:
    """Return the concatenated bytes of the ranges, or None if a range cannot be read completely."""
    parts: list[bytes] = []
    try:
        for path, of_file in groupby(ranges, itemgetter(0)):
            file = open_file(Path(os.fsdecode(path)), READ)
            try:
                parts += [read_at(file, size, position) for _, position, size in of_file]
            finally:
                os.close(file)
    except OSError:
        return None
    data = b"".join(parts)
    return data if len(data) == sum(map(itemgetter(2), ranges)) else None


if IS_COMPILED:
    from tidings.stores.files import _ranges

    read_ranges = _ranges.read_ranges
else:
    read_ranges = read_ranges_in_python
"""The C implementation if it is available, otherwise `read_ranges_in_python`.

The C implementation returns a bytearray, in which a response can set offsets without a copy.
"""
