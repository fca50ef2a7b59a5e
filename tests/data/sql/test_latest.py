"""`latest` on Debezium's change events. `make queries` compares it with the real connector."""

import asyncio
import json
import re

import pytest

import tidings
from tests import ROOT
from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest

UNAVAILABLE = "__debezium_unavailable_value"

(QUERY,) = re.findall(
    r"^select .*latest.*op.*", (ROOT / "docs/guides/sql.md").read_text(), re.MULTILINE
)


def event(op, key=None, partition=0, **row):
    after = None if op in "dt" else {"id": key, **row}
    return partition, key and {"id": key}, {"after": after, "op": op}


def tombstone(key):
    return 0, {"id": key}, None


def current_rows(events, query=QUERY, *, key_types=None, hint=""):
    """Run a query on events of one millisecond. With `key_types`, they have embedded schemas."""

    def encoded(payload, schema):
        document = {"schema": schema, "payload": payload} if key_types else payload
        return payload and json.dumps(document).encode()

    async def main():
        async with tidings.open("memory:") as log:
            await log.create_topic("shop.public.users", 2, configs={"retention.ms": "-1"})
            for lsn, (partition, key, value) in enumerate(events):
                record = NewRecord(
                    encoded(value and value | {"source": {"lsn": lsn}}, {"type": "struct"}),
                    encoded(key, {"type": key_types and key_types[lsn]}),
                    timestamp_ms=1,
                )
                await log.append_many("shop.public.users", [record], partition=partition)
            text = query.replace("value.", "value.payload.") if key_types else query
            return (await log.sql(f"{hint} from ({text}) order by 1")).to_pylist()

    return asyncio.run(main())


def test_documented_query_returns_current_rows(caplog):
    events = [event("r", 1, n=1), event("c", 2, n=2), event("u", 1, n=3), event("d", 2)]
    assert current_rows(events) == [{"id": 1, "n": 3}]
    assert not caplog.text


def test_key_is_compared_without_its_embedded_schema(caplog):
    events = [event("c", 1, n=1), event("c", 2, n=2), event("u", 1, n=3), tombstone(2)]
    key_types = ["int32", "int32", "int64", "int64"]
    assert current_rows(events, key_types=key_types) == [{"id": 1, "n": 3}]
    assert not caplog.text


def test_truncate_removes_earlier_rows_of_all_partitions(caplog):
    events = [event("c", 1), event("t"), event("c", 2), event("c", 3, 1), event("t", None, 1)]
    assert current_rows([*events, event("c", 4), event("c", 5, 1)]) == [{"id": 4}, {"id": 5}]
    assert not caplog.text


@pytest.mark.parametrize("key_types", [None, ["int32"] * 6])
def test_unchanged_large_value_comes_from_earlier_event(caplog, key_types):
    events = [
        event("c", 1, text="old", tags=["a"]),
        event("u", 1, text="new", tags=[UNAVAILABLE]),
        event("u", 1, text=UNAVAILABLE, tags=[UNAVAILABLE]),
        event("c", 2, text=None, tags=[]),
        event("u", 2, text=UNAVAILABLE, tags=None),
        event("c", 3, text="small", tags=[]),
    ]
    assert current_rows(events, key_types=key_types) == [
        {"id": 1, "text": "new", "tags": ["a"]},
        {"id": 2, "text": None, "tags": None},
        {"id": 3, "text": "small", "tags": []},
    ]
    assert not caplog.text


@pytest.mark.parametrize(
    ("events", "warning"),
    [
        ([event("u", 1, text=UNAVAILABLE)], "placeholder in text in 1 row"),
        (
            [event("c", 1, text="other row"), event("d", 1), event("c", 1, text=UNAVAILABLE)],
            "placeholder in text in 1 row",
        ),
        ([event("c", 1, a="x"), event("u", 1, b=UNAVAILABLE)], "placeholder in b in 1 row"),
        ([event("c", n=1), event("t")], "omits the events without a key"),
        ([event("c", 1), event("c", 2, 1), event("c", 3, n=None)], "null in n in 2 rows"),
        ([event("c", 1, 1, n=1), event("c", 2), tombstone(2)], "column n, which was dropped"),
        ([event("c", 1), event("c", 2), event("u", "1")], "types of the primary key changed"),
    ],
)
def test_difference_from_source_table_is_reported(caplog, events, warning):
    nulls = "/*+ allow_null(value.after.id) */"
    if "dropped" not in warning:
        with pytest.raises(InvalidRequest, match=rf"{warning}.*allow_incomplete"):
            current_rows(events, hint=nulls)
    current_rows(events, hint=f"{nulls} /*+ allow_incomplete('shop.public.users') */")
    assert warning in caplog.text


def test_unknown_column_does_not_fail_a_query_of_the_others():
    events = [event("c", 1), event("c", 2, n=1, text=UNAVAILABLE)]
    query = "select value.after.id from latest('shop.public.users')"
    assert current_rows(events, query) == [{"id": 1}, {"id": 2}]


def test_flattened_event_with_null_payload_is_a_deletion():
    async def main():
        async with tidings.open("memory:") as log:
            await log.create_topic("t")
            for key, payload in (b"1", b'{"n":1}'), (b"2", b'{"n":2}'), (b"1", b"null"):
                await log.append(
                    "t", b'{"schema":{"type":"struct"},"payload":%s}' % payload, key=key
                )
            return await log.sql("select value.payload.n from latest('t')")

    assert asyncio.run(main()).to_pylist() == [{"n": 2}]


def latest_offsets(records):
    async def main():
        async with tidings.open("memory:") as log:
            await log.create_topic("t")
            for key, value in records:
                await log.append("t", json.dumps(value).encode(), key=json.dumps(key).encode())
            return await log.sql("select offset from latest('t') order by 1")

    return asyncio.run(main())["offset"].to_pylist()


@pytest.mark.parametrize(
    ("schemas", "offsets"),
    [
        (["eu", "us", "eu"], [1, 2]),
        ([1, 2], [0, 1]),
        ([{"name": "eu"}, {"name": "us"}], [0, 1]),
        ([{"name": "eu"}, {"name": "us"}, {"type": "int32"}, {"type": "int64"}], [0, 1, 3]),
        ([None, {"type": "int32"}], [1]),
        ([None, None], [1]),
    ],
)
def test_key_field_named_schema_is_ignored_only_in_envelopes(schemas, offsets):
    records = [({"schema": schema, "payload": 1}, {"n": 1}) for schema in schemas]
    assert latest_offsets(records) == offsets


def test_null_payload_outside_an_envelope_is_not_a_deletion():
    records = [(1, {"schema": "eu", "payload": None}), (2, {"schema": None, "payload": None})]
    assert latest_offsets(records) == [0]


@pytest.mark.parametrize("name", ["earlier", "shop.public.users"])
def test_latest_accepts_common_table_expression(name):
    query = (
        f'with "{name}" as (from shop.public.users where offset < 2) '
        f"select value.after.n from latest('{name}')"
    )
    assert current_rows([event("u", 1, n=n) for n in range(3)], query) == [{"n": 1}]
