"""Whole numbers in a range."""

import pytest

from tidings.errors import InvalidRequest
from tidings.inputs.numbers import read_partition_count, read_replica_count, read_whole_number


@pytest.mark.parametrize(("text", "number"), [("1", 1), (" +3 ", 3), ("1_000", 1000), ("-5", -5)])
def test_whole_number_within_its_range_is_read(text, number):
    assert read_whole_number(text, -5, 1000) == number


@pytest.mark.parametrize("text", ["", "0", "-1", "1.5", "1e3", "²", "1_", str(2**31), "9" * 5000])
def test_invalid_partition_count_names_the_range(text):
    with pytest.raises(InvalidRequest, match="is not a whole number from 1 to 2,147,483,647"):
        read_partition_count(text)


def test_replica_count_must_fit_the_protocol():
    assert read_replica_count("32767") == 32767
    with pytest.raises(InvalidRequest):
        read_replica_count("32768")
