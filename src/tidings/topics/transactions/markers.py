"""Transaction markers: control batches that end a transaction in one partition (KIP-98).

A marker has one record. Key: version 0, then 0 for an abort or 1 for a commit. Value: version 0,
then the epoch of the coordinator, which is always 0 here. All numbers are big-endian.
"""

import struct

from tidings.protocol.batches.record_batch import CONTROL, TRANSACTIONAL, Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

_KEY = struct.Struct(">hh")
_VALUE = struct.Struct(">hi")
_VERSION = 0
_COORDINATOR_EPOCH = 0
_NO_SEQUENCE = -1


def marker(producer_id: int, epoch: int, *, is_commit: bool, now_ms: int) -> bytes:
    """Encode a transaction marker in its stored form, with base offset 0."""
    key, value = _KEY.pack(_VERSION, is_commit), _VALUE.pack(_VERSION, _COORDINATOR_EPOCH)
    return encode_batch(
        [RecordFields(now_ms, key, value, ())],
        Compression.NONE,
        (producer_id, epoch, _NO_SEQUENCE),
        flags=TRANSACTIONAL | CONTROL,
    )
