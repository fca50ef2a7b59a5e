"""Schemas as applications write them, with records from fastavro and from Protobuf's library."""

import io
import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Any, NamedTuple
from uuid import UUID

import fastavro
from google.protobuf.message_factory import GetMessageClass

from tidings.data.schemas.parsed_schema import SchemaSource
from tidings.data.schemas.protobuf.schema import parse_all

START = datetime(2026, 1, 1, tzinfo=UTC)
STATUSES = ["NEW", "PAID", "SENT"]
CITIES = ["Ulm", "Lyon", "Kraków", "Porto"]


class Topic(NamedTuple):
    """A schema and its records."""

    schema_type: str
    schema: str
    value: Callable[[Random, int], dict[str, Any]]
    field: str = "status"
    """The path of a string field for a query."""

    def message_class(self) -> Any:
        (parsed,) = parse_all([SchemaSource(self.schema)])
        return GetMessageClass(parsed.message_type(b"\0"))

    def payloads(self, count: int) -> Iterator[bytes]:
        """Yield records without the prefix that has the schema id."""
        rng = Random(0)
        values = (self.value(rng, number) for number in range(count))
        if self.schema_type == "PROTOBUF":
            kind = self.message_class()
            yield from (b"\0" + kind(**value).SerializeToString() for value in values)
        elif self.schema_type == "AVRO":
            schema = fastavro.parse_schema(json.loads(self.schema))
            for value in values:
                fastavro.schemaless_writer(output := io.BytesIO(), schema, value)
                yield output.getvalue()
        else:
            yield from (json.dumps(value).encode() for value in values)


def record(name, /, **fields):
    definitions = [{"name": field, "type": kind} for field, kind in fields.items()]
    return {"type": "record", "name": name, "fields": definitions}


def avro(schema, value, field="status") -> Topic:
    return Topic("AVRO", json.dumps(schema), value, field)


def flat_order(rng, number):
    return {
        "id": number,
        "status": rng.choice(STATUSES),
        "total": rng.randrange(100_000),
        "name": f"customer {rng.randrange(1000)}",
        "city": rng.choice(CITIES),
    }


FLAT = {"id": "long", "status": "string", "total": "long", "name": "string", "city": "string"}
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}
STATUS = {"type": "enum", "name": "Status", "symbols": STATUSES}
MILLIS = {"type": "long", "logicalType": "timestamp-millis"}


def money(rng):
    return Decimal(rng.randrange(100_000)).scaleb(-2)


def payment(rng, number):
    return flat_order(rng, number) | {
        "id": UUID(int=rng.getrandbits(128)),
        "total": money(rng),
        "at": START + timedelta(milliseconds=number),
    }


NESTED = record(
    "Order",
    id="long",
    status=STATUS,
    address=["null", record("Address", city="string", zip=["null", "string"])],
    items={"type": "array", "items": record("Item", sku="string", count="int", price=MONEY)},
    labels={"type": "map", "values": ["null", "string", "long", "double", "boolean"]},
    paid_by=[record("Card", digits="string"), record("Invoice", days="int")],
)


def nested_order(rng, number):
    items = [
        {"sku": f"sku-{rng.randrange(500)}", "count": rng.randrange(1, 5), "price": money(rng)}
        for _ in range(rng.randrange(1, 4))
    ]
    return {
        "id": number,
        "status": rng.choice(STATUSES),
        "address": rng.choice([None, {"city": rng.choice(CITIES), "zip": f"{number % 9999:05}"}]),
        "items": items,
        "labels": {"channel": "web", "score": rng.random(), "visits": rng.randrange(99)},
        "paid_by": rng.choice([{"digits": f"{number % 9999:04}"}, {"days": 30}]),
    }


ROW = record(
    "Value",
    id="int",
    status="string",
    name=["null", "string"],
    total=["null", MONEY | {"connect.name": "org.apache.kafka.connect.data.Decimal"}],
    updated=["null", {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}],
)
SOURCE = record(
    "Source",
    **dict.fromkeys(("version", "connector", "name", "db", "schema", "table"), "string"),
    ts_ms="long",
    snapshot=["string", "null"],
    txId=["null", "long"],
    lsn=["null", "long"],
    xmin=["null", "long"],
)
ENVELOPE = record(
    "Envelope",
    before=["null", ROW],
    after=["null", "Value"],
    source=SOURCE,
    transaction=["null", record("block", id="string", total_order="long")],
    op="string",
    ts_ms=["null", "long"],
)


def change_event(rng, number):
    now_ms = 1_767_225_600_000 + number

    def row():
        name, status = f"customer {rng.randrange(1000)}", rng.choice(STATUSES)
        return {
            "id": number,
            "status": status,
            "name": name,
            "total": money(rng),
            "updated": now_ms * 1000,
        }

    op = rng.choice("cuuud")
    source = {"version": "3.3.0.Final", "connector": "postgresql", "name": "shop", "db": "shop"}
    source |= {"schema": "public", "table": "orders", "ts_ms": now_ms, "snapshot": "false"}
    return {
        "before": None if op == "c" else row(),
        "after": None if op == "d" else row(),
        "source": source | {"txId": number // 3, "lsn": 200 * number, "xmin": None},
        "transaction": None,
        "op": op,
        "ts_ms": now_ms + 5,
    }


FLAT_PROTO = """syntax = "proto3";
message Order {
  int64 id = 1; string status = 2; int64 total = 3; string name = 4; string city = 5;
}
"""

SHIPMENT_PROTO = """syntax = "proto3";
import "google/protobuf/duration.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
import "google/type/money.proto";
message Shipment {
  enum Status { NEW = 0; PAID = 1; SENT = 2; }
  fixed64 id = 1;
  Status status = 2;
  google.type.Money price = 3;
  map<string, string> labels = 4;
  google.protobuf.Timestamp at = 5;
  google.protobuf.Duration took = 6;
  google.protobuf.StringValue note = 7;
  oneof place { string city = 8; int32 locker = 9; }
  float weight = 10;
}
"""


def shipment(rng, number):
    return {
        "id": rng.getrandbits(64),
        "status": rng.choice(STATUSES),
        "price": {"currency_code": "EUR", "units": rng.randrange(999), "nanos": 990_000_000},
        "labels": {"channel": "web", "customer": str(rng.randrange(1000))},
        "at": {"seconds": 1_767_225_600 + number, "nanos": rng.randrange(10**6) * 1000},
        "took": {"seconds": rng.randrange(9999), "nanos": rng.randrange(1000) * 10**6},
        "note": rng.choice([None, {"value": "fragile"}]),
        "weight": rng.randrange(999) / 10,
        **rng.choice([{"city": rng.choice(CITIES)}, {"locker": number % 50}]),
    }


TRACES_PROTO = """syntax = "proto3";
// The part of OpenTelemetry's trace format that these records use.
message TracesData { repeated ResourceSpans resource_spans = 1; }
message ResourceSpans { Resource resource = 1; repeated ScopeSpans scope_spans = 2; }
message Resource { repeated KeyValue attributes = 1; uint32 dropped_attributes_count = 2; }
message ScopeSpans { Scope scope = 1; repeated Span spans = 2; }
message Scope { string name = 1; string version = 2; repeated KeyValue attributes = 3; }
message Span {
  enum Kind { UNSPECIFIED = 0; INTERNAL = 1; SERVER = 2; CLIENT = 3; }
  message Event { fixed64 time_unix_nano = 1; string name = 2; repeated KeyValue attributes = 3; }
  bytes trace_id = 1;
  bytes span_id = 2;
  bytes parent_span_id = 4;
  fixed32 flags = 16;
  string name = 5;
  Kind kind = 6;
  fixed64 start_time_unix_nano = 7;
  fixed64 end_time_unix_nano = 8;
  repeated KeyValue attributes = 9;
  repeated Event events = 11;
}
message KeyValue { string key = 1; AnyValue value = 2; }
message AnyValue {
  oneof value {
    string string_value = 1;
    bool bool_value = 2;
    int64 int_value = 3;
    double double_value = 4;
    ArrayValue array_value = 5;
    KeyValueList kvlist_value = 6;
    bytes bytes_value = 7;
  }
}
message ArrayValue { repeated AnyValue values = 1; }
message KeyValueList { repeated KeyValue values = 1; }
"""


def traces(rng, number):
    def attribute(key, **value):
        return {"key": key, "value": value}

    start_ns, trace_id = 1_767_225_600 * 10**9 + number * 10**6, rng.randbytes(16)
    accepted = {"values": [{"string_value": rng.choice(["text/html", "application/json"])}]}
    spans = [
        {
            "trace_id": trace_id,
            "span_id": rng.randbytes(8),
            "name": rng.choice(["GET /orders", "SELECT orders"]),
            "kind": rng.choice(["SERVER", "CLIENT"]),
            "start_time_unix_nano": start_ns,
            "end_time_unix_nano": start_ns + rng.randrange(10**9),
            "attributes": [
                attribute("url.path", string_value=f"/orders/{number}"),
                attribute("http.response.status_code", int_value=200),
                attribute("http.request.header.accept", array_value=accepted),
            ],
        }
        for _ in range(rng.randrange(1, 4))
    ]
    resource = {"attributes": [attribute("service.name", string_value="shop")]}
    scope_spans = [{"scope": {"name": rng.choice(STATUSES)}, "spans": spans}]
    return {"resource_spans": [{"resource": resource, "scope_spans": scope_spans}]}


PAYMENT = FLAT | {"id": {"type": "string", "logicalType": "uuid"}, "status": STATUS, "total": MONEY}

TOPICS = {
    "json": Topic("", "", flat_order),
    "avro_flat": avro(record("Order", **FLAT), flat_order),
    "avro_money": avro(record("Payment", **PAYMENT, at=MILLIS), payment),
    "avro_nested": avro(NESTED, nested_order),
    "avro_debezium": avro(ENVELOPE, change_event, "after.status"),
    "protobuf_flat": Topic("PROTOBUF", FLAT_PROTO, flat_order),
    "protobuf_map": Topic("PROTOBUF", SHIPMENT_PROTO, shipment),
    "protobuf_traces": Topic(
        "PROTOBUF", TRACES_PROTO, traces, "resource_spans[1].scope_spans[1].scope.name"
    ),
}
