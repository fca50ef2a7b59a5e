"""Finds the newest record of each key in uncompressed records, for compaction."""

from collections.abc import Mapping
from hashlib import blake2b

from tidings.compiled import memory
from tidings.compiled.memory import Bytes
from tidings.errors import InvalidRequest
from tidings.protocol.batches.walk import RecordCursor

KEY_BYTES_MAX = 32
"""Keys longer than this are replaced by a hash, which is one byte longer."""

KeptRecord = tuple[int, int, bool]
"""A record's start and end positions (including the length prefix), and whether it has a value."""


def note_keys(data: Bytes, count: int, base_offset: int, newest: dict[bytes, int]) -> bool:
    """Map the key of each of `count` records to its offset. Records without a key are skipped.

    If a record is malformed, nothing is recorded and the result is False.
    """
    cursor = RecordCursor(data)
    try:
        for _ in range(count):
            cursor.advance()
    except InvalidRequest:
        return False
    cursor.seek(0, len(cursor.data), 0)
    for _ in range(count):
        cursor.advance()
        if cursor.key_bytes >= 0:
            newest[_key(cursor)] = base_offset + cursor.offset_delta
    return True


def newest_records(
    data: Bytes, count: int, base_offset: int, newest: Mapping[bytes, int]
) -> list[KeptRecord] | None:
    """Return the records that are the latest for their key, or None if any record is malformed."""
    cursor, kept = RecordCursor(data), []
    try:
        for _ in range(count):
            cursor.advance()
            if cursor.key_bytes >= 0:
                offset = newest.get(_key(cursor))
                if offset is None or offset <= base_offset + cursor.offset_delta:
                    kept.append((cursor.start, cursor.end, cursor.value_bytes >= 0))
    except InvalidRequest:
        return None
    return kept


def _key(cursor: RecordCursor) -> bytes:
    key = memory.part(cursor.data, cursor.key_start, cursor.key_start + cursor.key_bytes)
    return digest_of(key) if cursor.key_bytes > KEY_BYTES_MAX else key


def digest_of(key: bytes) -> bytes:
    """Return the hash of a key that is longer than `KEY_BYTES_MAX`."""
    return blake2b(key, digest_size=KEY_BYTES_MAX + 1).digest()
