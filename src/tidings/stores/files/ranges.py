"""Reads many ranges of files into one buffer.

After each read, a Python thread must take the GIL back from the event loop, which costs more than
reading a small range from the page cache. `_ranges.c` releases the GIL once for all the ranges.
"""

import os
from collections.abc import Callable
from itertools import groupby
from operator import itemgetter
from pathlib import Path

from tidings.stores.files.system_calls import READ, open_file, read_at

FileRange = tuple[bytes, int, int]
"""The encoded path of a file, a position in the file, and a size."""

_NATIVE_VERSION = 1
"""The version of `_ranges.c` that matches this module."""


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


def _load() -> Callable[[tuple[FileRange, ...]], bytes | None]:
    try:
        from tidings.stores.files import _ranges  # noqa: PLC0415 -- optional
    except ImportError:
        return read_ranges_in_python
    return _ranges.read_ranges if _ranges.VERSION == _NATIVE_VERSION else read_ranges_in_python


read_ranges = _load()
"""The C implementation if it is available, otherwise `read_ranges_in_python`.

The C implementation returns a bytearray, in which a response can set offsets without a copy.
"""
