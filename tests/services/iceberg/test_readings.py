"""After any formats, hints and rebuilds, a table has the values of its final settings.

`TIDINGS_TABLES` sets the number of generated histories for each kind of record.
"""

import json
import os
import struct
from datetime import date
from decimal import Decimal
from random import Random

import pytest

from tests.support.generated_records import zigzag
from tests.support.iceberg.in_memory_table import InMemoryTable
from tests.support.realistic_records import record
from tests.support.schema_catalogs import catalog_of, framed
from tidings.data.columns.registered.schemas import Schemas
from tidings.services.iceberg.format import RebuildRefused
from tidings.services.iceberg.worker import readings, upkeep

HISTORIES = int(os.environ.get("TIDINGS_TABLES", "4"))

ORDER = record("Order", id="int", quantity="int", price="int")
SHIFTED = record("Order", id="int", price="int", discount="int")
EXTENDED = record("Order", id="int", quantity="int", price="int", note=["null", "string"])
ORDERS = [zigzag(1) + zigzag(2) + zigzag(300), zigzag(7) + zigzag(0) + zigzag(5)]

CATALOG = catalog_of(
    *(ORDER, SHIFTED, EXTENDED),
    'syntax = "proto3"; message A { int64 price = 1; string s = 2; } message B { bool b = 1; }'
    "message C { sint32 price = 1; bytes s = 2; }",
    record("Event", a={"type": "int", "logicalType": "date"}, b="bytes", c="long"),
    subject="s",
)
SCHEMAS = Schemas(lambda: CATALOG, keeps_former_names=False)

DOUBLES = [struct.pack(">d", number) for number in (1.5, 20.25)]
UNITS = ["timestamptz(ms)", "timestamp(s)", "time(us)", "date(days)"]

KINDS = {
    "numbers": (
        [*DOUBLES, struct.pack(">q", -2), struct.pack(">q", 60_000), b"\0\0\0\7", None],
        ["long", "double", "bigint", "int", "float", "string", "windowed"],
        ["value:string", "value:binary", "value:map"],
    ),
    "windows": (
        [struct.pack(">qq", number, 60_000) for number in (5, 120_000)],
        ["windowed(long)", "windowed(double)", "session", "windowed-changelog(int)", "long"],
        ["value.key:string", "value.window_start:string"],
    ),
    "avro": (
        [*ORDERS, ORDERS[0] + b"\0", ORDERS[1] + b"\2\2x"],
        ["schema(s@1)", "schema(s@2)", "schema(s@3)", "schema(missing)", "int"],
        [f"value.price:{hint}" for hint in ("string", "boolean", "decimal(9,2)", *UNITS)],
    ),
    "protobuf": (
        [b"\x08\xac\2", b"\x08\1\x12\1x", b"", b"\x08\0"],
        [f"schema(s@4, {message})" for message in "ABC"],
        ["value.price:double", "value.s:string"],
    ),
    "schema ids": (
        [framed(zigzag(19_000) + b"\2\xff" + zigzag(5), 5)],
        [],
        [f"value.{n}:{hint}" for n in "abc" for hint in ("string", "long", "list", *UNITS[:2])],
    ),
    "json": (
        [json.dumps({"a": a, "b": 4.1, "c": "B88=", "d": [a]}).encode() for a in (5, 20_000)],
        [],
        [
            *(f"value.{name}:{hint}" for name in ("a", "d[]") for hint in ("boolean", *UNITS)),
            *(f"value.b:{hint}" for hint in ("float", "long", "decimal(9,2)", "string", "map")),
            *(f"value.c:decimal(9,{scale},base64)" for scale in (1, 2)),
        ],
    ),
}


def table_with(format_="", hints="", catalog=None):
    table = InMemoryTable()
    table.formats, table.hints = format_ and f"value:{format_}", hints
    table.schemas = SCHEMAS if catalog is None else Schemas(lambda: catalog)
    return table


def rebuilt(table, format_):
    table.formats = format_ and f"value:{format_}"
    table.rebuild(table.hints)
    return values_of(table)


def values_of(table):
    return [comparable(row.get("value")) for row in table.rows()]


def comparable(cell):
    if isinstance(cell, dict):
        # A table that has had two similar types goes on naming them.
        fields = {name: item for name, item in cell.items() if name != "@type"}
        return {name: comparable(item) for name, item in fields.items() if item is not None}
    return "NaN" if repr(cell) == "nan" else cell


@pytest.mark.extended
@pytest.mark.parametrize("kind", KINDS)
def test_rebuilt_table_equals_a_new_one_or_is_refused(kind, monkeypatch):
    monkeypatch.setattr(upkeep, "MERGED_FILES_MIN", 2)
    (pool, formats, hints), rng, refusals = KINDS[kind], Random(kind), 0
    for _ in range(HISTORIES):
        table, records, history = table_with(), [], []
        values = rng.sample(pool, min(len(pool), 3))
        for step in ["append", *rng.choices(["append", "rebuild", "merge"], k=3), "rebuild"]:
            format_, table.hints = rng.choice(["", *formats]), rng.choice(["", rng.choice(hints)])
            table.formats = format_ and f"value:{format_}"
            history.append((step, format_, table.hints))
            if step == "append":
                table.append(values)
                records += values
            elif step == "merge":
                table.merge()
            else:
                try:
                    table.rebuild(table.hints)
                except RebuildRefused:
                    refusals += 1
                    break
                (fresh := table_with(format_, table.hints)).append(records)
                assert values_of(table) == values_of(fresh), (values, history)
    assert refusals <= (0.75 * HISTORIES if formats else 0)


@pytest.mark.extended
@pytest.mark.parametrize("kind", [kind for kind, (_, formats, _) in KINDS.items() if formats])
def test_rebuild_with_a_wrong_format_can_always_be_undone(kind):
    values, formats, _ = KINDS[kind]
    table = table_with(hints="value:binary")
    table.append(values)
    table.hints = ""
    for format_ in formats:
        rebuilt(table, format_)
    table.hints = "value:binary"
    assert rebuilt(table, "") == values


@pytest.mark.parametrize(
    ("wrong", "data", "right"),
    [
        ("bigint", bytes(8), "double"),
        ("schema(s@4, B)", b"\x08\7", "schema(s@4, A)"),
        ("", b'{"a": 1}', "string"),
    ],
)
def test_rebuild_is_refused_if_a_cell_has_lost_bytes(wrong, data, right):
    table = table_with(wrong)
    table.append([data])
    before = values_of(table)
    with pytest.raises(RebuildRefused, match="their bytes cannot be recovered"):
        rebuilt(table, right)
    assert rebuilt(table, wrong) == before


def test_rows_without_a_reading_need_a_rebuild_in_their_own_format_first(monkeypatch):
    table = table_with("long")
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr(readings, "FOOTER_KEY", b"other")
        table.append(DOUBLES)
    with pytest.raises(RebuildRefused, match="did not record which"):
        rebuilt(table, "double")
    assert rebuilt(table, "long") == [*map(int.from_bytes, DOUBLES)]
    assert rebuilt(table, "double") == [1.5, 20.25]


def test_rows_that_an_earlier_release_read_with_the_wrong_version_are_corrected(monkeypatch):
    table = table_with(catalog=catalog_of(ORDER, SHIFTED))
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr(readings, "FOOTER_KEY", b"other")
        for version in 1, 2:
            table.formats = f"value:schema(t-value@{version})"
            table.append(ORDERS[:1])
    with pytest.raises(RebuildRefused, match="did not record which"):
        rebuilt(table, "schema(t-value@1)")
    assert [value["price"] for value in rebuilt(table, "schema(t-value)")] == [300, 2]
    assert [value["price"] for value in rebuilt(table, "schema(t-value@1)")] == [300, 300]


def test_bytes_are_recovered_after_old_files_were_dropped():
    table = table_with("long")
    for value in DOUBLES:
        table.now_ms += 1000
        table.append([value])
    assert table.drop(table.now_ms)
    assert rebuilt(table, "double") == [20.25]


@pytest.mark.parametrize("later", [SHIFTED, EXTENDED, record("Order", total="double", id="int")])
def test_later_version_does_not_change_stored_rows(later):
    table = table_with("schema(t-value)", catalog=catalog_of(ORDER))
    table.append(ORDERS)
    before, table.schemas = values_of(table), Schemas(lambda: catalog_of(ORDER, later))
    if later is SHIFTED:
        with pytest.raises(RebuildRefused, match="Name the right version"):
            table.rebuild("")
    else:
        assert rebuilt(table, "schema(t-value)") == before
    assert (rebuilt(table, "schema(t-value@1)"), table.column("raw")) == (before, [None] * 2)


def test_unit_cannot_change_if_counts_and_strings_were_mixed():
    table = table_with(hints="value.a:date(days)")
    table.append_json({"a": 1, "b": 1}, {"a": "1970-01-02", "b": 1})
    table.rebuild("value.a:date(days), value.b:decimal(3,1)")
    assert values_of(table) == [{"a": date(1970, 1, 2), "b": Decimal(1)}] * 2
    with pytest.raises(RebuildRefused, match=r"which values of value\.a"):
        table.rebuild("value.a:date(ms)")


def test_rebuild_applies_the_formats_of_headers():
    table = table_with()
    table.formats = "header.n:long"
    table.append([b"a"], headers=[("n", DOUBLES[0])])
    table.formats = "header.n:double"
    table.rebuild("")
    assert table.column("headers") == [[{"key": "n", "value": "1.5", "raw": DOUBLES[0]}]]
