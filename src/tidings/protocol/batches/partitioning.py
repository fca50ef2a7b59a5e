"""Chooses the partition of a key, as the partitioners of Kafka's clients do."""

import struct
import zlib

JAVA = "murmur2_random"

PARTITIONERS = {
    JAVA: "Java, kafka-python, aiokafka, franz-go and KafkaJS",
    "consistent_random": "librdkafka and confluent-kafka",
    "fnv1a_random": "Sarama",
}
"""The default partitioners of the common clients, by librdkafka's names."""

PARTITIONER_NAMES = (*PARTITIONERS, "murmur2", "consistent", "fnv1a", "random")
"""Without the suffix `_random`, a partitioner hashes a null key like an empty one."""

_FNV_OFFSET = 0x811C9DC5
_FNV_PRIME = 0x01000193
_SEED = 0x9747B28C
_MULTIPLIER = 0x5BD1E995
_SHIFT = 24
_MASK = 0xFFFFFFFF
_WORD = struct.Struct("<I")


def partition_of(key: bytes, partition_count: int) -> int:
    """Return the partition to which Kafka's Java client sends all records with this key."""
    return (murmur2(key) & 0x7FFFFFFF) % partition_count


def partition_by(partitioner: str, key: bytes | None, partition_count: int) -> int | None:
    """Return the partition of a key, or None if the partitioner may choose any partition."""
    if partitioner == "random" or (key is None and partitioner.endswith("_random")):
        return None
    if partitioner == "consistent_random" and not key:
        return None
    if partition_count == 1:
        return 0
    if partitioner.startswith("consistent"):
        return zlib.crc32(key or b"") % partition_count
    if partitioner.startswith("fnv1a"):
        return abs(_fnv1a(key or b"")) % partition_count
    return partition_of(key or b"", partition_count)


def _fnv1a(data: bytes) -> int:
    """Return the 32-bit FNV-1a hash as a signed integer, which is how Sarama reads it."""
    mixed = _FNV_OFFSET
    for byte in data:
        mixed = (mixed ^ byte) * _FNV_PRIME & _MASK
    return int.from_bytes(mixed.to_bytes(4), signed=True)


def murmur2(data: bytes) -> int:
    """Return the 32-bit MurmurHash2 of `data`, with Kafka's seed, as an unsigned integer."""
    mixed = _SEED ^ len(data)
    aligned_size = len(data) & ~3
    for (block,) in _WORD.iter_unpack(data[:aligned_size]):
        word = block * _MULTIPLIER & _MASK
        word = (word ^ word >> _SHIFT) * _MULTIPLIER & _MASK
        mixed = mixed * _MULTIPLIER & _MASK ^ word
    if aligned_size < len(data):
        mixed = (mixed ^ int.from_bytes(data[aligned_size:], "little")) * _MULTIPLIER & _MASK
    mixed = (mixed ^ mixed >> 13) * _MULTIPLIER & _MASK
    return mixed ^ mixed >> 15
