"""A rebuild types existing rows the same way as new rows, and another rebuild can undo it."""

import json
from decimal import Decimal
from random import Random

import pytest

from tests.support.iceberg.in_memory_table import InMemoryTable
from tests.support.row_oracle import same
from tests.support.sweeps import sample
from tidings.data.columns.coercion import is_ambiguous

HINTS = [
    *("boolean", "long", "double", "decimal(10,2)", "binary", "list", "map", "list<double>"),
    *("date", "date(days)", "time", "timestamp(s)", "timestamptz", "timestamptz(ms)"),
]

VALUE_GROUPS = [
    ["1.10", "1.1", "5", "007", " 1", "1e3", "true", "null", "{}", "[1]", "", "x"],
    ["2026-01-31", "20260131", "10:00", "2026-01-31T10:00:00+02:00", "2026-01-31T10:00:00.000Z"],
    [0, 5, 19_753, -1, 1_700_000_000, 2**53 + 1],
    [0.5, 1.1, 1.125, 1e300],
    [True, False],
    [[], [1, 2], ["1.10"]],
    [{"a": 1}, {"a": "1.10"}, {"b": [1]}],
]


def random_values(rng: Random) -> list:
    """Return one group of values, a null, and possibly one value from another group."""
    typical, other = rng.choice(VALUE_GROUPS), rng.choice(VALUE_GROUPS)
    # A field that has widened to a string does not record whether "5" was a string.
    odd = [value for value in other if not (isinstance(value, str) and is_ambiguous(value))]
    return [*typical, *rng.sample(odd, rng.randrange(2)), None]


def build_table(values: list, hint: str = "") -> InMemoryTable:
    table = InMemoryTable()
    table.hints = hint and f"value.x:{hint}"
    table.append_json(*({"id": number, "x": value} for number, value in enumerate(values)))
    return table


def cells(table: InMemoryTable) -> list:
    return [row["value"]["x"] for row in table.rows()]


@pytest.mark.extended
@pytest.mark.parametrize("hint", [*HINTS, "string"])
def test_rebuilt_rows_equal_fresh_rows_regardless_of_earlier_hints(hint: str) -> None:
    rng = Random(hint)
    for _ in range(sample(1, sweep=3)):
        values = random_values(rng)
        table = build_table(values)
        earlier = rng.sample(HINTS, rng.randrange(3))
        for name in [*earlier, hint]:
            table.rebuild(f"value.x:{name}")
        expected = cells(build_table(values, hint))
        for value, cell, new_cell in zip(values, cells(table), expected, strict=True):
            # A numeric column does not record whether its number was written as 5 or as 5.0.
            is_number = hint == "string" and type(value) in (int, float)
            assert Decimal(cell) == Decimal(new_cell) if is_number else cell == new_cell, earlier
        for value, row in zip(values, table.rows(), strict=True):
            assert row["raw"] is None or same(value, json.loads(row["raw"]).get("x")), earlier


@pytest.mark.extended
@pytest.mark.parametrize("values", VALUE_GROUPS)
@pytest.mark.parametrize("hint", ["long", "map"])
def test_string_type_hint_is_reversible(values: list, hint: str) -> None:
    table = build_table(values, "string")
    assert {row["raw"] for row in table.rows()} == {None}
    table.rebuild(f"value.x:{hint}")
    assert cells(table) == cells(build_table(values, hint))


def test_rebuild_sets_raw_only_for_lossy_conversions() -> None:
    table = build_table(["2026-01-31", "20260131"])
    table.rebuild("value.x:date")
    assert table.column("raw") == [None, b'{"id":1,"x":"20260131"}']
    table.rebuild("value.x:string")
    assert (cells(table), table.column("raw")) == (["2026-01-31", "20260131"], [None, None])


@pytest.mark.parametrize("hint", ["string", "binary"])
def test_value_survives_rebuild_to_string_or_binary_and_back(hint: str) -> None:
    table = build_table(["1.10"])
    table.rebuild(f"value:{hint}")
    table.rebuild("value.x:string")
    assert (table.column("value"), table.column("raw")) == ([{"id": 0, "x": "1.10"}], [None])
