"""The partitioner that a sample of keys leads to."""

import pytest

from tidings.client.loading.key_placement import placement_of_keys
from tidings.protocol.batches.partitioning import JAVA, PARTITIONERS, partition_by


def placed(partitioner, key_count, partitions, prefix=0):
    keys = [b"%d-customer-%d" % (prefix, number) for number in range(key_count)]
    return {(key, partition_by(partitioner, key, partitions)) for key in keys}


@pytest.mark.parametrize("partitioner", PARTITIONERS)
@pytest.mark.parametrize("partitions", [2, 3, 6, 1000])
def test_no_key_contradicts_the_partitioner_however_few_there_are(partitioner, partitions):
    for key_count in range(40):
        keys = placed(partitioner, key_count, partitions, prefix=key_count)
        placement = placement_of_keys("t", keys, partitions)
        assert placed(placement.best, key_count, partitions, prefix=key_count) == keys
        assert placement.objection(placement.best) is None
        if placed(JAVA, key_count, partitions, prefix=key_count) == keys:
            assert placement.best == JAVA


@pytest.mark.parametrize("partitioner", PARTITIONERS)
@pytest.mark.parametrize(("before", "after"), [(1, 2), (2, 3), (3, 6)])
def test_added_partitions_leave_a_doubt_and_suggest_no_unrelated_partitioner(
    partitioner, before, after
):
    for key_count in range(20, 64):
        keys = placed(partitioner, key_count, before, prefix=key_count)
        placement = placement_of_keys("t", keys, after)
        assert placement.best in (JAVA, partitioner)
        assert "No common partitioner fits" in placement.objection(placement.best)


@pytest.mark.parametrize(("stray_count", "fits"), [(5, True), (40, False)])
def test_partitioner_of_most_keys_is_used_although_others_were_placed_by_hand(stray_count, fits):
    strays = {(b"stray-%d" % number, 0) for number in range(stray_count)}
    placement = placement_of_keys("t", placed("consistent_random", 95, 6) | strays, 6)
    assert placement.best == "consistent_random"
    assert (placement.objection(placement.best) is None) == fits
    assert ("The keys fit consistent_random" in placement.objection(JAVA)) == fits
