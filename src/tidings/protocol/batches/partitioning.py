"""Chooses the partition of a key, as the partitioners of Kafka's clients do."""

import zlib
from collections.abc import Sequence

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
_MASK = 0xFFFFFFFF

_ANY, _CRC32, _FNV1A, _MURMUR2 = -1, 0, 1, 2


class _Partitioner:
    """Maps keys to the numbers below a partition count."""

    def __init__(self, name: str, count: int) -> None:
        hashes = {"consistent": _CRC32, "fnv1a": _FNV1A, "murmur2": _MURMUR2, "random": _ANY}
        self._count = count
        self._hash = hashes[name.removesuffix("_random")]
        self._spreads_null = name.endswith("_random")
        self._spreads_empty = name == "consistent_random"

    def choose(self, key: bytes | None) -> int:
        """Return the partition of a key, or `_ANY`."""
        if self._hash == _ANY or (key is None and self._spreads_null):
            return _ANY
        if key is None:
            key = b""
        if self._spreads_empty and not key:
            return _ANY
        if self._count == 1:
            return 0
        if self._hash == _CRC32:
            return zlib.crc32(key) % self._count
        if self._hash == _FNV1A:
            return abs(_fnv1a(key)) % self._count
        return (murmur2(key) & 0x7FFFFFFF) % self._count


def partition_of(key: bytes, partition_count: int) -> int:
    """Return the partition to which Kafka's Java client sends all records with this key."""
    return _Partitioner(JAVA, partition_count).choose(key)


def partition_by(partitioner: str, key: bytes | None, partition_count: int) -> int | None:
    """Return the partition of a key, or None if the partitioner may choose any partition."""
    chosen = _Partitioner(partitioner, partition_count).choose(key)
    return None if chosen == _ANY else chosen


def group_by_partition(
    keys: list[bytes | None],
    indexes: range,
    partitioner: str,
    partitions: Sequence[int],
    keyless: int,
    requested: list[int | None] | None = None,
) -> dict[int, list[int]]:
    """Return the indexes of some records by partition.

    A record goes to the partition that it has `requested`, or else to the one among `partitions`
    that its key gets. If the partitioner may choose any, the record goes to `keyless`.
    """
    chooser = _Partitioner(partitioner, len(partitions))
    groups: dict[int, list[int]] = {}
    for index in range(indexes.start, indexes.stop):
        partition = None if requested is None else requested[index]
        if partition is None:
            chosen = chooser.choose(keys[index])
            partition = keyless if chosen == _ANY else partitions[chosen]
        group = groups.get(partition)
        if group is None:
            group = groups[partition] = []
        group.append(index)
    return groups


def _fnv1a(data: bytes) -> int:
    """Return the 32-bit FNV-1a hash as a signed integer, which is how Sarama reads it."""
    mixed = _FNV_OFFSET
    for byte in data:
        mixed = (mixed ^ byte) * _FNV_PRIME & _MASK
    low, sign = mixed & 0x7FFFFFFF, mixed & 0x80000000
    return low - sign


def murmur2(data: bytes) -> int:
    """Return the 32-bit MurmurHash2 of `data`, with Kafka's seed, as an unsigned integer."""
    mixed, word, shift = _SEED ^ len(data), 0, 0
    for byte in data:
        bits = byte
        word |= bits << shift
        shift += 8
        if shift == 32:
            word = word * _MULTIPLIER & _MASK
            word = (word ^ word >> 24) * _MULTIPLIER & _MASK
            mixed = mixed * _MULTIPLIER & _MASK ^ word
            word = shift = 0
    if shift:
        mixed = (mixed ^ word) * _MULTIPLIER & _MASK
    mixed = (mixed ^ mixed >> 13) * _MULTIPLIER & _MASK
    return mixed ^ mixed >> 15
