"""Key partitioning matches Kafka's clients."""

from importlib import import_module

import pytest

from tests.support.forms import agreed
from tidings.protocol.batches import partitioning
from tidings.protocol.batches.partitioning import murmur2, partition_of

kafka_python_murmur2 = import_module("kafka.partitioner.default").murmur2

# Test vectors from Kafka's Java client, whose hashes are signed.
JAVA_HASHES = {
    b"21": -973932308,
    b"foobar": -790332482,
    b"a-little-bit-long-string": -985981536,
    b"a-little-bit-longer-string": -1486304829,
    b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8": -58897971,
    b"abc": 479470107,
}


@pytest.mark.parametrize("key", JAVA_HASHES)
def test_murmur2_matches_kafka(key: bytes) -> None:
    assert murmur2(key) == JAVA_HASHES[key] % 2**32


def test_murmur2_matches_kafka_python_for_lengths_up_to_39() -> None:
    for length in range(40):
        key = bytes(range(255, 255 - length, -1))
        assert murmur2(key) == kafka_python_murmur2(key) % 2**32


def test_partition_of_a_key_matches_java() -> None:
    assert partition_of(b"foobar", 7) == (JAVA_HASHES[b"foobar"] & 0x7FFFFFFF) % 7


@pytest.mark.parametrize("name", partitioning.PARTITIONER_NAMES)
def test_both_forms_group_keys_as_the_partitioner_places_them(name) -> None:
    keys = [None, b"", *(bytes([byte]) * size for byte in (0, 0x7F, 0xFF) for size in range(1, 9))]
    requested, partitions = [None] * len(keys), [10, 11, 12, 13, 14, 15, 16]
    requested[5] = 99
    arguments = keys, range(len(keys)), name, partitions, 13, requested
    groups = agreed(partitioning, lambda form: form.group_by_partition(*arguments))
    places = [partitioning.partition_by(name, key, 7) for key in keys]
    expected = {index: 13 if at is None else 10 + at for index, at in enumerate(places)} | {5: 99}
    assert {index: number for number, indexes in groups.items() for index in indexes} == expected
    assert all(indexes == sorted(indexes) for indexes in groups.values())
