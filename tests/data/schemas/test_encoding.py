"""Encoding with a schema either preserves a value, reports the loss, or raises an error."""

import io
import json
import struct
from datetime import datetime, time
from decimal import Context, Decimal
from random import Random

import fastavro
import pytest

from tidings.data.schemas.avro.schema import AvroSchema
from tidings.data.schemas.parsed_schema import SchemaSource
from tidings.data.schemas.protobuf.schema import parse_all


def logical(kind: str, name: str, **attributes: int) -> dict:
    return {"type": kind, "logicalType": name, **attributes}


def random_number(rng: Random) -> str:
    integer = rng.choice(["0", "-7", "16777217", "9007199254740993", str(rng.getrandbits(40))])
    fraction = rng.choice(["", "", ".0", ".5", ".1", ".891", ".0000000000000000000001"])
    return integer + fraction + rng.choice(["", "", "", "", "e-50", "e2", "e400", "e-400"])


def random_time(rng: Random) -> str:
    fraction = rng.choice(["", ".123", ".123000", ".123999", ".123000001"])
    day = rng.choice(["", "1969-12-31T", "2024-01-01T"])
    return f'"{day}10:00:00{fraction}{rng.choice(["", "Z", "+02:00"])}"'


def is_same_number(text: str, stored: float | Decimal, *, is_float32: bool = False) -> bool:
    """Return whether `text` equals the stored number when printed at some precision."""
    if not isinstance(stored, float) or text.lstrip("-").isdecimal():
        return Decimal(text) == stored
    renderings = [Decimal(f"{stored:.{digits}e}") for digits in range(40)]
    if (
        len(Decimal(text).normalize(Context(99)).as_tuple().digits) <= 17
        and float(text) == stored != 0
    ):
        return True
    format_string = "<f" if is_float32 else "<d"
    return Decimal(text) in renderings and struct.pack(format_string, float(text)) == struct.pack(
        format_string, stored
    )


AVRO_NUMBERS = ["long", "float", "double", ["float", "double"], ["null", "double", "long"]]
AVRO_NUMBERS += [logical("bytes", "decimal", precision=10, scale=3)]
AVRO_TIMES = [logical("int", "time-millis"), logical("long", "time-micros")] + [
    logical("long", f"{local}timestamp-{unit}")
    for local in ("", "local-")
    for unit in ("millis", "micros")
]


@pytest.mark.parametrize("kind", AVRO_NUMBERS + AVRO_TIMES, ids=json.dumps)
def test_avro_reports_loss_only_when_value_changes(kind: object) -> None:
    rng, schema, outcomes = Random(0), AvroSchema(SchemaSource(json.dumps(kind))), set()
    for _ in range(300):
        text, losses = (random_number if kind in AVRO_NUMBERS else random_time)(rng), {}
        try:
            payload = schema.encode(text, None, losses)
        except ValueError:
            outcomes.add("refused")
            continue
        stored = fastavro.schemaless_reader(io.BytesIO(payload), kind)
        if isinstance(stored, datetime | time):
            is_same = stored == type(stored).fromisoformat(text[1:-1]) and "001" not in text
        else:
            is_same = is_same_number(text, stored, is_float32=kind == "float")
        assert is_same == (not losses), (text, stored, losses)
        outcomes.add(is_same)
    assert outcomes >= {True, "refused"}


@pytest.mark.parametrize("kind", ["int64", "float", "double", "google.protobuf.Value"])
def test_protobuf_reports_loss_only_when_number_changes(kind: str) -> None:
    import_line = 'import "google/protobuf/struct.proto";'
    (schema,) = parse_all(
        [SchemaSource(f'syntax = "proto3"; {import_line} message M {{ {kind} x = 1; }}')]
    )
    rng, outcomes = Random(0), set()
    for _ in range(300):
        text, losses = random_number(rng), {}
        try:
            stored = schema.decode(schema.encode(f'{{"x": {text}}}', None, losses))["x"]
        except ValueError:
            outcomes.add("refused")
            continue
        is_same = is_same_number(text, stored, is_float32=kind == "float")
        assert is_same == (not losses), (text, stored, losses)
        outcomes.add(is_same)
    assert outcomes >= {True, "refused"}


@pytest.mark.parametrize(
    ("union", "text", "index"),
    [
        (["float", "double"], "0.5", 0),
        (["float", "double"], "0.1", 1),
        (["float", "double"], '{"float": 0.1}', 0),
        (["double", "long"], "9007199254740993", 1),
    ],
)
def test_union_selects_branch_that_preserves_value(union: list, text: str, index: int) -> None:
    assert AvroSchema(SchemaSource(json.dumps(union))).encode(text)[0] == 2 * index


def test_decimal_exceeding_precision_is_rejected() -> None:
    schema = AvroSchema(SchemaSource(json.dumps(logical("bytes", "decimal", precision=4, scale=2))))
    assert schema.decode(schema.encode("99.99")) == Decimal("99.99")
    with pytest.raises(ValueError, match="more than 2 digits before the decimal point"):
        schema.encode("100")


@pytest.mark.parametrize(
    "text", ['{"a": 1, "b": 2}', '{"unit_price": 1, "unitPrice": 2}', '{"unit_price": true}']
)
def test_protobuf_rejects_conflicting_or_mistyped_fields(text: str) -> None:
    body = "oneof x { int32 a = 1; int32 b = 2; } double unit_price = 3;"
    (schema,) = parse_all([SchemaSource(f'syntax = "proto3"; message M {{ {body} }}')])
    with pytest.raises(ValueError, match=r"only one of|not of the type double"):
        schema.encode(text)
