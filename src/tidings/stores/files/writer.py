"""Writes blobs into files and syncs them."""

from collections.abc import Iterable

from tidings.stores.files.system_calls import begin_writing_back, sync, write_at

STEP_BYTES = 1024 * 1024
"""The size of each write, so that the disk can start while later bytes are still being copied."""


def write_blob(file: int, position: int, header: bytes, data: bytes) -> None:
    """Write a blob at `position`, and sync it.

    Raises:
        OSError: The blob may be partially written.
    """
    view = memoryview(data)
    write_fully(file, position, header, view[:STEP_BYTES])
    for start in range(STEP_BYTES, len(data), STEP_BYTES):
        begin_writing_back(file)
        write_fully(file, position + len(header) + start, view[start : start + STEP_BYTES])
    sync(file)


def write_blobs(file: int, blobs: Iterable[tuple[int, bytes, bytes]]) -> None:
    """Write the header and the data of each blob at its position, with one sync for all.

    Raises:
        OSError: Any of the blobs may be partially written.
    """
    step_start = 0
    for position, header, data in blobs:
        if position - step_start >= STEP_BYTES:
            begin_writing_back(file)
            step_start = position
        write_fully(file, position, header, data)
    sync(file)


def write_fully(file: int, position: int, *parts: bytes | memoryview) -> None:
    """Write all parts at `position`, without a sync."""
    left = [memoryview(part) for part in parts if part]
    while left:
        written = write_at(file, left, position)
        position += written
        while left and written >= len(left[0]):
            written -= len(left.pop(0))
        if left:
            left[0] = left[0][written:]
