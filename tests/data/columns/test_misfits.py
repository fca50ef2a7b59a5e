"""Records that do not fit their schema, among others of the same column."""

import logging
from uuid import UUID

import pyarrow as pa
import pytest

from tidings.data.columns.builder import Row, TableBuilder
from tidings.data.columns.registered import RegisteredValues
from tidings.data.columns.spool import MemorySpool
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.guids import guid_of
from tidings.data.schemas.topic_records import SCHEMA, Key, SchemaVersion

TEXT = (
    '{"type":"record","name":"C","fields":[{"name":"id","type":"int"},'
    '{"name":"ends","type":{"type":"int","logicalType":"date"}}]}'
)
CONTRACT = SchemaVersion("c", 1, 1, TEXT)
PREFIX = b"\0\0\0\0\1"
HEADERS = [("__value_schema_id", b"\1" + UUID(guid_of(CONTRACT)).bytes)]


def table_of(values, headers=()):
    catalog = Catalog()
    for record in catalog.records({Key(SCHEMA, "c", 1): CONTRACT}):
        catalog.apply(*record)
    builder = TableBuilder(MemorySpool(), RegisteredValues(catalog).decode)
    builder.add([Row(0, at, 0, None, value, headers) for at, value in enumerate(values)])
    return pa.Table.from_batches(builder.batches(), builder.schema())["value"]


def test_value_that_does_not_fit_is_null_and_told(caplog: pytest.LogCaptureFixture):
    """The second has a day that Python lacks, the third ends too early."""
    far = b"\4" + b"\xfe\xff\xff\xff\x0f"
    with caplog.at_level(logging.WARNING):
        column = table_of([PREFIX + b"\2\0", PREFIX + far, PREFIX, PREFIX + b"\6\0"])
    assert str(column.type) == "struct<id: int64, ends: date32[day]>"
    found = column.to_pylist()
    assert [each and each["id"] for each in found] == [1, 2, None, 3]
    assert found[1]["ends"] is None
    (message,) = caplog.messages
    assert "partition 0, offset 1: ends is a date or time beyond" in message
    assert "partition 0, offset 2: " in message


def test_value_without_a_prefix_has_the_schema_that_a_header_names():
    assert table_of([b"\2\0"], HEADERS).to_pylist()[0]["id"] == 1


def test_text_that_arrow_lacks_costs_no_other_value():
    column = table_of([b'{"a": "x"}', b'{"a": 123456789012345678901234567890}'])
    assert column.to_pylist() == [{"a": "x"}, {"a": "123456789012345678901234567890"}]
