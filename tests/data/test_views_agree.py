"""Two different records never give the same output without `raw` or a warning, and all views agree.

Each topic has two generated schemas. `TIDINGS_SCHEMAS` sets the number of topics for each format.
"""

import json
import os
from collections import defaultdict
from random import Random

import pyarrow as pa
import pytest

from tests.support import generated_records as generated
from tests.support.sweeps import sample
from tidings.data.columns.batches import RAW
from tidings.data.columns.cells import is_same, restored
from tidings.data.columns.column import ColumnPurpose
from tidings.data.columns.converter import Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder
from tidings.data.schemas.lookup import Origin
from tidings.data.schemas.parsed_schema import JsonDialect
from tidings.data.schemas.record_types import TYPE
from tidings.data.schemas.topic_records import SCHEMA, RecordKey, SchemaVersion

TOPICS = int(os.environ.get("TIDINGS_SCHEMAS", sample("8", sweep="25")))
RECORDS = 25


def renamed_copy(schema_type, text):
    """Return a schema with the same fields and other type names."""
    old, new = {"AVRO": ('"Top"', '"Other"'), "PROTOBUF": ("M0", "Other"), "JSON": ('"T', '"O')}[
        schema_type
    ]
    return text.replace(old, new) if old in text else text.replace('"R', '"Other')


@pytest.fixture(scope="module", params=["AVRO", "PROTOBUF", "JSON"])
def topics(request):
    """Return a decoder, and the distinct records of each topic by schema."""
    schema_type, rng, catalog = request.param, Random(request.param), Catalog()
    generate = {
        "AVRO": lambda: json.dumps(generated.avro_schema(rng)),
        "PROTOBUF": lambda: generated.protobuf_schema(rng),
        "JSON": lambda: json.dumps(generated.json_schema(rng)),
    }[schema_type]
    versions = []
    for number in range(TOPICS):
        text = generate()
        # Each second topic also has a type with the same fields under another name.
        for copy, variant in enumerate([text, renamed_copy(schema_type, text)][: 1 + number % 2]):
            subject = f"t{number}-Type{copy}"
            versions.append(SchemaVersion(subject, 1, len(versions) + 1, variant, schema_type))
    for record in catalog.records({RecordKey(SCHEMA, v.subject, 1): v for v in versions}):
        catalog.apply(*record)
    decoder = Decoder(catalog)
    decoder._parser.parse_all(versions)  # Run protoc only once.

    def payload(version):
        if schema_type == "AVRO":
            return generated.avro_payload(rng, json.loads(version.schema))
        if schema_type == "JSON":
            return generated.json_payload(rng, json.loads(version.schema))
        return generated.protobuf_payload(rng, decoder.parsed(version).message_type)

    records = defaultdict(dict)
    for version in versions:
        prefix = b"\0" + version.id.to_bytes(4)
        payloads = dict.fromkeys(payload(version) for _ in range(RECORDS))
        records[version.subject.partition("-")[0]][version] = [prefix + data for data in payloads]
    return decoder, records


@pytest.mark.parametrize("dialect", list(JsonDialect))
def test_json_differs_for_different_records_and_encodes_back(topics, dialect):
    decoder, records = topics
    exact_count = 0
    for topic, by_version in records.items():
        for version, values in by_version.items():
            decoded = {v: decoder.to_json(Origin(topic, "value"), v, None, dialect) for v in values}
            texts = {value: d.value for value, d in decoded.items() if not (d.reason or d.loss)}
            assert len(set(texts.values())) == len(texts), version.schema
            exact_count += len(texts)
            parsed = decoder.parsed(version)
            for value, text in texts.items():
                if version.schema_type == "JSON":
                    assert text.encode() == value[5:]
                elif version.schema_type == "AVRO" and dialect is JsonDialect.STANDARD:
                    assert parsed.from_avro_json(text) == value[5:], (version.schema, text)
                else:
                    assert parsed.encode(text, value[5:]) == value[5:], (version.schema, text)
    total = sum(len(values) for by_version in records.values() for values in by_version.values())
    assert exact_count > 0.8 * total, "warnings must be the exception"


@pytest.mark.extended
@pytest.mark.parametrize("target", list(ColumnPurpose))
def test_rows_differ_for_different_records_and_agree_with_filters(topics, target):
    decoder, records = topics
    schemas = Schemas(lambda: decoder.catalog)
    schemas.decoder = decoder
    exact_count = total = 0
    for topic, by_version in records.items():
        values = [value for group in by_version.values() for value in group]
        rows = [{"partition": 0, "offset": 0, "time": 0, "headers": [], "value": v} for v in values]
        batch = pa.RecordBatch.from_pylist(rows, RAW)
        converter = Converter(topic, schemas, target)
        converter.learn([batch[:3]])
        converted = converter.until_stable(lambda: [*converter.convert(batch)])  # noqa: B023
        outputs = {}
        for value, row in zip(values, pa.Table.from_batches(converted).to_pylist(), strict=True):
            total += 1
            if row.get("raw") is not None:
                assert row["raw"] == value
                continue
            exact_count += 1
            decoded = decoder.to_value(Origin(topic, "value"), value)
            # A message that two schemas share under one name is the same record.
            identity = decoded.record_type.name, value[5:]
            schema = decoded.schema.schema
            assert outputs.setdefault(repr(row["value"]), identity) == identity, (schema, row)
            cell = restored(row["value"], converter.columns[1].type)
            if isinstance(cell, dict) and TYPE in cell and TYPE not in decoded.value:
                assert cell.pop(TYPE) == decoded.record_type.name
            assert is_same(decoded.value, cell), (schema, decoded.value, cell)
    assert exact_count > 0.25 * total, "raw must not be the answer to everything"
