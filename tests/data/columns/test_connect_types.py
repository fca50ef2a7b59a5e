"""Kafka Connect's decimals and embedded schemas. `make queries` uses the real connector."""

import json
from base64 import b64encode
from decimal import Decimal

import pyarrow as pa
import pytest

from tests.support.iceberg.in_memory_table import InMemoryTable
from tidings.data.columns.batches import RAW
from tidings.data.columns.column import Column, ColumnPurpose
from tidings.data.columns.converter import Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.catalog import Catalog

VARIABLE = {"type": "struct", "name": "io.debezium.data.VariableScaleDecimal"}
SERIAL = [{"type": "int32", "default": 0, "field": "id"}, {"default": "false", "field": "snapshot"}]


def unscaled(number):
    return b64encode(number.to_bytes(8, signed=True)).decode()


def fixed(scale):
    name = "org.apache.kafka.connect.data.Decimal"
    return {"type": "bytes", "name": name, "parameters": {"scale": str(scale)}}


def envelope(field, value):
    schema = {"fields": [*SERIAL, field | {"field": "x"}]}
    return json.dumps({"schema": schema, "payload": {"x": value}}).encode()


def convert(values, hints):
    """Return the rows of a query whose sample is the first record."""
    rows = [{"partition": 0, "offset": 0, "time": 0, "headers": [], "value": v} for v in values]
    batch = pa.RecordBatch.from_pylist(rows, RAW)
    converter = Converter("t", Schemas(Catalog), ColumnPurpose.QUERY, hints)
    converter.learn([batch[:1]])
    batches = converter.until_stable(lambda: [*converter.convert(batch)])
    return pa.Table.from_batches(batches).to_pylist()


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([(fixed(2), unscaled(150)), (fixed(4), unscaled(-12345))], ["1.5", "-1.2345"]),
        ([(fixed(-2), unscaled(3)), ({"type": "int32"}, 7)], ["300", "7"]),
        (
            [(VARIABLE, {"scale": s, "value": unscaled(125)}) for s in (0, 3, 20)],
            ["125", "0.125", "125e-20"],
        ),
        # After a change to a text column, "1234" is not base64.
        ([(fixed(0), unscaled(1)), ({"type": "string"}, "1234")], ["1", "1234"]),
    ],
)
def test_decimals_widen_to_fit_all_records(records, expected):
    rows = convert([envelope(*record) for record in records], "value:connect")
    assert [(row["value"]["payload"]["x"], row["raw"]) for row in rows] == [
        (Decimal(text), None) for text in expected
    ]


def test_hints_decode_decimals_without_schema():
    value = json.dumps({"a": unscaled(150), "b": {"scale": 3, "value": unscaled(125)}}).encode()
    (row,) = convert([value], "value.a:decimal(10,2,base64),value.b:decimal(20,5)")
    assert (row["value"], row["raw"]) == ({"a": Decimal("1.5"), "b": Decimal("0.125")}, None)


@pytest.mark.parametrize("hints", ["", "value:connect"])
def test_embedded_schema_is_kept_and_converted_once(monkeypatch, hints):
    decode_one, decoded = Column.decode_one, []
    monkeypatch.setattr(Column, "decode_one", lambda *a: decoded.append(a) or decode_one(*a))
    values = [envelope({"type": f"int{32 << n % 2}"}, n) for n in range(100)]
    rows = convert([*values, None], hints)[:-1]
    assert [(row["value"]["payload"]["x"], row["raw"]) for row in rows] == [
        (n, None) for n in range(100)
    ]
    assert [field["default"] for field in rows[0]["value"]["schema"]["fields"]] == [
        "0",
        "false",
        None,
    ]
    assert [row["value"]["schema"]["fields"][2]["type"] for row in rows] == ["int32", "int64"] * 50
    assert len(decoded) < 10


def test_malformed_envelope_has_raw():
    good = envelope({}, 1)
    bad = [good[:-3] + b"}", good[:-1] + b', "schema": {"fields": []}}']
    assert [row["raw"] for row in convert([good, *bad], "")] == [None, *bad]


def test_table_widens_its_scale_and_fits_any_variable_scale():
    table = InMemoryTable()
    table.hints = "value:connect"
    wider = envelope(fixed(4), unscaled(12345))
    table.append([envelope(fixed(2), unscaled(150))])
    table.append([wider])
    assert table.column("raw") == [None, None]
    assert [value["payload"]["x"] for value in table.column("value")] == [
        Decimal("1.5"),
        Decimal("1.2345"),
    ]

    table = InMemoryTable()
    table.hints = "value:connect"
    for scale in 0, 12:
        table.append([envelope(VARIABLE, {"scale": scale, "value": unscaled(5)})])
    assert [value["payload"]["x"] for value in table.column("value")] == [5, Decimal("5e-12")]
