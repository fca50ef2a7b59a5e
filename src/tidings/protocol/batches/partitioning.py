"""Chooses the partition of a key, like Kafka's Java client (murmur2).

kafka-python, aiokafka and franz-go do the same, and so does librdkafka with
`partitioner=murmur2_random`.
"""

_SEED = 0x9747B28C
_MULTIPLIER = 0x5BD1E995
_SHIFT = 24
_MASK = 0xFFFFFFFF


def partition_of(key: bytes, partition_count: int) -> int:
    """Return the partition that all records with this key go to."""
    return (murmur2(key) & 0x7FFFFFFF) % partition_count


def murmur2(data: bytes) -> int:
    """Return the 32-bit MurmurHash2 of `data`, with Kafka's seed, as an unsigned integer."""
    mixed = _SEED ^ len(data)
    aligned_size = len(data) & ~3
    for start in range(0, aligned_size, 4):
        word = int.from_bytes(data[start : start + 4], "little") * _MULTIPLIER & _MASK
        word = (word ^ word >> _SHIFT) * _MULTIPLIER & _MASK
        mixed = mixed * _MULTIPLIER & _MASK ^ word
    if aligned_size < len(data):
        mixed = (mixed ^ int.from_bytes(data[aligned_size:], "little")) * _MULTIPLIER & _MASK
    mixed = (mixed ^ mixed >> 13) * _MULTIPLIER & _MASK
    return mixed ^ mixed >> 15
