"""A partitioner is recommended only if chance cannot explain its fit."""

import pytest

from tidings.client.loading.key_placement import placement_of_keys
from tidings.protocol.batches.partitioning import JAVA, PARTITIONERS, partition_by


def placed(partitioner, key_count, partitions, prefix=0):
    keys = [b"%d-customer-%d" % (prefix, number) for number in range(key_count)]
    return {(key, partition_by(partitioner, key, partitions)) for key in keys}


@pytest.mark.parametrize("partitioner", PARTITIONERS)
@pytest.mark.parametrize(("before", "after"), [(1, 2), (2, 3), (3, 6)])
def test_added_partitions_lead_to_no_wrong_recommendation(partitioner, before, after):
    for key_count in range(1, 64):
        keys = placed(partitioner, key_count, before, prefix=key_count)
        placement = placement_of_keys("t", keys, after)
        assert placement.recommended in (None, partitioner)
        if placement.recommended is None:
            assert not any("keys fit" in (placement.objection(name) or "") for name in PARTITIONERS)


@pytest.mark.parametrize("partitioner", PARTITIONERS)
@pytest.mark.parametrize(("key_count", "partitions"), [(14, 2), (6, 6), (512, 1000)])
def test_enough_keys_identify_their_partitioner(partitioner, key_count, partitions):
    keys = placed(partitioner, key_count, partitions)
    assert placement_of_keys("t", keys, partitions).recommended == partitioner


def test_few_keys_contradict_a_partitioner_without_identifying_another():
    placement = placement_of_keys("t", placed("consistent_random", 3, 6), 6)
    assert "too few" in placement.objection(JAVA)
