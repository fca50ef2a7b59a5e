"""Builds catalogs and batches of records for tests of the converter."""

import json

import pyarrow as pa

from tidings.data.columns.batches import RAW
from tidings.data.columns.converter import Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.topic_records import SCHEMA, RecordKey, SchemaVersion


def catalog_of(*schemas, subject="t-value") -> Catalog:
    """Register versions with the ids 1, 2, …. A string is Protobuf; others are Avro or JSON."""
    versions = [
        SchemaVersion(subject, number, number, schema, "PROTOBUF")
        if isinstance(schema, str)
        else SchemaVersion(
            subject,
            number,
            number,
            json.dumps(schema),
            "JSON" if "properties" in schema else "AVRO",
        )
        for number, schema in enumerate(schemas, 1)
    ]
    catalog = Catalog()
    for record in catalog.records({RecordKey(SCHEMA, subject, v.version): v for v in versions}):
        catalog.apply(*record)
    return catalog


def framed(payload: bytes, schema_id: int = 1) -> bytes:
    return b"\0" + schema_id.to_bytes(4) + payload


def batch_of(values, headers=()) -> pa.RecordBatch:
    pairs = [{"key": name, "value": value} for name, value in headers]
    rows = [{"partition": 0, "offset": 0, "time": 0, "headers": pairs, "value": v} for v in values]
    return pa.RecordBatch.from_pylist(rows, RAW)


def converted(schemas: Schemas, batch, purpose, hints="", stored=None) -> pa.Table:
    """Return the rows of a batch of the topic `t`, with types from all its records."""
    converter = Converter("t", schemas, purpose, hints, stored)
    converter.learn([batch])
    return converter.until_stable(
        lambda: pa.Table.from_batches(converter.convert(batch), converter.schema)
    )
