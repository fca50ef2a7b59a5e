"""The bulk parser of JSON leaves numbers that lose digits to the exact parser."""

import pyarrow as pa
import pytest

from tidings.data.columns.arrays import Irregular
from tidings.data.columns.json_records import parse_objects
from tidings.data.columns.types import DOUBLE, Struct


def parse(*numbers):
    records = pa.array([b'{"n":%s}' % number.encode() for number in numbers], pa.binary())
    return parse_objects(records, Struct({"n": DOUBLE})).field("n").to_pylist()


@pytest.mark.parametrize("whole_digits", range(16))
def test_eighteen_digits_are_irregular_wherever_the_point_is(whole_digits):
    digits = "123456789012345678"
    number = f"{digits[:whole_digits] or 0}.{digits[whole_digits:]}"
    assert parse("0.5", number[:-1]) == [0.5, float(number[:-1])]
    with pytest.raises(Irregular):
        parse("0.5", number)


@pytest.mark.parametrize("number", ["1234567890123456.78e-12", "1e-400", "9.99999999999999999"])
def test_exponent_or_rounding_does_not_hide_lost_digits(number):
    with pytest.raises(Irregular):
        parse(number)
