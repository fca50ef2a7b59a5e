"""Which type fits values of many kinds, and whether nothing is lost by it."""

from datetime import UTC, date, datetime, time
from decimal import Decimal

import msgspec
import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.data.columns.kinds import FIELDS_MAX, agree
from tidings.data.columns.shapes import Shape

NOW = datetime(2026, 1, 31, 12, tzinfo=UTC)
DEEP = [[]]
for _ in range(100):
    DEEP = [DEEP]


def column(values: list) -> pa.Array:
    shape = Shape()
    for value in values:
        shape.see(value)
    return shape.array(values)


@pytest.mark.parametrize(
    ("values", "kind", "expected"),
    [
        ([], "string", []),
        ([None, None], "string", [None, None]),
        ([1, None, -(2**63)], "int64", [1, None, -(2**63)]),
        ([1, 2**63], "string", ["1", str(2**63)]),
        ([1, 1.5], "double", [1.0, 1.5]),
        ([2**53 + 1, 1.5], "string", [str(2**53 + 1), "1.5"]),
        ([True, 1], "string", ["true", "1"]),
        ([True, None], "bool", [True, None]),
        (["a", 1, [1], {"b": None}], "string", ["a", "1", "[1]", '{"b":null}']),
        ([NOW, 1], "string", ["2026-01-31T12:00:00Z", "1"]),
        ([b"\xff"], "binary", [b"\xff"]),
        ([NOW], "timestamp[us, tz=UTC]", [NOW]),
        ([NOW.replace(tzinfo=None)], "timestamp[us]", [NOW.replace(tzinfo=None)]),
        ([date(2026, 1, 1)], "date32[day]", [date(2026, 1, 1)]),
        ([time(1, 2)], "time64[us]", [time(1, 2)]),
        ([Decimal("1.25"), Decimal(300)], "decimal128(5, 2)", [Decimal("1.25"), Decimal("300.00")]),
        ([[1], [], [2.5]], "list<item: double>", [[1.0], [], [2.5]]),
        ([{"a": 1}, {}], "struct<a: int64>", [{"a": 1}, {"a": None}]),
        ([{}, {}], "string", ["{}", "{}"]),
        ([{"a": {}}], "struct<a: string>", [{"a": "{}"}]),
    ],
    ids=str,
)  # fmt: skip
def test_type_fits_all_values(values: list, kind: str, expected: list) -> None:
    found = column(values)
    assert (str(found.type), found.to_pylist()) == (kind, expected)


def test_dictionaries_with_many_keys_become_text() -> None:
    values = [{f"user {n}": n} for n in range(FIELDS_MAX + 2)]
    assert column(values).to_pylist()[7] == '{"user 7":7}'


def test_what_is_too_deep_becomes_text() -> None:
    found = column([DEEP])
    while isinstance(found, pa.ListArray):
        found = found.values
    assert found.type == pa.string()
    assert msgspec.json.decode(found[0].as_py()) != []


NUMBERS = st.integers(-(2**70), 2**70) | st.floats(allow_nan=False)
NAMES = st.text(max_size=2)
JSON = st.recursive(
    st.none() | st.booleans() | NUMBERS | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=3),
    max_leaves=8,
)


@given(st.lists(JSON, max_size=5))
def test_every_json_value_has_a_place(values: list) -> None:
    found = column(values).to_pylist()
    assert [value is None for value in found] == [value is None for value in values]


def test_decimals_of_a_schema_go_with_those_of_some_values() -> None:
    assert agree(pa.decimal128(10, 2), pa.decimal128(4, 2))
    assert not agree(pa.decimal128(10, 2), pa.decimal128(10, 3))
