"""Transaction markers: control batches that end a transaction in one partition (KIP-98).

A marker has one record. Key: version 0, then 0 for an abort or 1 for a commit. Value: version 0,
then the epoch of the coordinator, which is always 0 here. All numbers are big-endian.
"""

import struct

from tidings.protocol.batches.columns import RecordColumns, encode_records
from tidings.protocol.batches.record_batch import CONTROL, TRANSACTIONAL
from tidings.protocol.batches.records import decode_batch, with_header

_KEY = struct.Struct(">hh")
_VALUE = struct.Struct(">hi")
_VERSION = 0
_COORDINATOR_EPOCH = 0
_NO_SEQUENCE = -1


def _record(*, is_commit: bool) -> bytes:
    key, value = _KEY.pack(_VERSION, is_commit), _VALUE.pack(_VERSION, _COORDINATOR_EPOCH)
    return encode_records(RecordColumns([0], [key], [value], [()]), [0])[0]


_COMMIT, _ABORT = _record(is_commit=True), _record(is_commit=False)


def marker(producer_id: int, epoch: int, *, is_commit: bool, now_ms: int) -> bytes:
    """Encode a transaction marker in its stored form, with base offset 0."""
    record, producer = _COMMIT if is_commit else _ABORT, (producer_id, epoch, _NO_SEQUENCE)
    return with_header(record, 1, TRANSACTIONAL | CONTROL, (now_ms, now_ms), producer)


def is_abort(control_batch: bytes) -> bool:
    """Whether a control batch is an abort marker. Raises `InvalidRequest` if it is malformed."""
    abort_key = _KEY.pack(_VERSION, False)  # noqa: FBT003 -- the marker's type
    return any(record.fields.key == abort_key for record in decode_batch(control_batch))
