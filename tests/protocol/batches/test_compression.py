"""Compression by the broker."""

from tidings.protocol.batches.compression import compress
from tidings.protocol.batches.record_batch import Compression


def test_lz4_uses_the_fast_algorithm_by_default() -> None:
    data = b" ".join(b"%d" % (number**2 % 5000) for number in range(10_000))
    assert compress(Compression.LZ4, data) == compress(Compression.LZ4, data, 1)
    assert len(compress(Compression.LZ4, data)) > len(compress(Compression.LZ4, data, 10))
