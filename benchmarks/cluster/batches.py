"""Record batches as clients send them."""

from random import Random

from tidings.clock import SystemClock
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch


def single_record_batch(value_bytes: int) -> bytes:
    """Return a batch with one record of incompressible bytes."""
    value = Random(value_bytes).randbytes(value_bytes)
    record = RecordFields(SystemClock().now_ms(), None, value, ())
    return encode_batch([record], Compression.NONE)
