"""SQL queries on an embedded log: column types, name resolution and filter pushdown."""

import asyncio
from collections.abc import Mapping, Sequence
from datetime import date as date_

import pyarrow as pa
import pytest

import tidings
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.topic_records import SCHEMA, RecordKey, SchemaVersion
from tidings.data.sql import reader, table
from tidings.data.sql.async_session import open_session
from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest, UnknownTopicOrPartition

HOUR_MS = 3_600_000


def run_queries(
    topics: Mapping[str, Sequence[NewRecord | bytes]], *queries: str
) -> list[list[dict]]:
    """Create the topics with the given records; return the rows of each query."""

    async def main() -> list[list[dict]]:
        async with tidings.open("memory:") as log:
            for topic, records in topics.items():
                await log.create_topic(topic)
                if records:
                    await log.append_many(topic, records)
            return [(await log.sql(query)).to_pylist() for query in queries]

    return asyncio.run(main())


ORDERS = [b'{"id": 1, "total": 4, "to": {"city": "Ulm"}}', b'{"id": 2, "total": 7.5, "gift": true}']


def test_json_fields_become_typed_columns() -> None:
    (rows,) = run_queries(
        {"orders": ORDERS},
        "select value.id, value.total * 2 as twice, value.to.city, value.gift "
        "from orders order by 1",
    )
    assert rows == [
        {"id": 1, "twice": 8.0, "city": "Ulm", "gift": None},
        {"id": 2, "twice": 15.0, "city": None, "gift": True},
    ]


def test_record_metadata_is_available_as_columns() -> None:
    record = NewRecord(b"hello", b"ada", [("trace", b"7"), ("odd", b"\xff")], 1_700_000_000_123)
    (rows,) = run_queries(
        {"news": [record]},
        'select partition, "offset", epoch_ms(time) as ms, key, value, '
        "header(headers, 'trace') as t, header(headers, 'odd') as odd from news",
    )
    assert rows == [
        {"partition": 0, "offset": 0, "ms": 1_700_000_000_123, "key": "ada", "value": "hello"}
        | {"t": "7", "odd": r"\xff"}
    ]


def test_binary_key_is_shown_escaped() -> None:
    records = [NewRecord(None, key) for key in (b"ada", b"bob", b"\xff")]
    assert run_queries(
        {"people": records},
        "select key from people order by offset",
    ) == [[{"key": "ada"}, {"key": "bob"}, {"key": r"\xff"}]]


def test_out_of_range_time_is_null_on_request() -> None:
    """Covers a timestamp sent in microseconds, and one that DuckDB cannot represent at all."""
    times = [1_700_000_000_000, 1_700_000_000_000_000, 2**62]

    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic(
                "clock", configs={"message.timestamp.after.max.ms": str(2**63 - 1)}
            )
            for time in times:  # one batch each, because filters use batch timestamps
                await log.append_many("clock", [NewRecord(b"x", timestamp_ms=time)])
            for condition, offsets in {
                "time is null": [1, 2],
                "time < '2030-01-01'": [0],
                "time is null or time > '2030-01-01'": [1, 2],
            }.items():
                query = f"select offset from clock where {condition} order by 1"
                result = await log.sql(f"/*+ allow_null(time) */ {query}")
                assert result["offset"].to_pylist() == offsets

    asyncio.run(main())


def test_value_of_unexpected_type_is_kept_in_raw() -> None:
    unexpected = [b"poison", b'{"id": "seven"}', b'{"id": 7.5}', NewRecord(None)]
    (rows,) = run_queries(
        {"orders": [*ORDERS * 50, *unexpected]},
        "select value.id, raw, value is null as n from orders "
        'where "offset" >= 100 order by "offset"',
    )
    assert rows == [
        {"id": None, "raw": b"poison", "n": True},
        {"id": None, "raw": b'{"id": "seven"}', "n": False},
        {"id": 7.5, "raw": None, "n": False},
        {"id": None, "raw": None, "n": True},
    ]


def test_column_types_come_from_registered_schemas() -> None:
    """The second version of the Avro schema adds a field."""
    date = '{"name":"ends","type":{"type":"int","logicalType":"date"}}'
    fields = [date, f'{date},{{"name":"city","type":"string"}}']
    schemas = {
        RecordKey(SCHEMA, "contracts-value", version): SchemaVersion(
            "contracts-value",
            version,
            version,
            f'{{"type":"record","name":"C","fields":[{field_list}]}}',
        )
        for version, field_list in enumerate(fields, 1)
    }
    schema_records = [NewRecord(value, key) for key, value in Catalog().records(schemas)]
    contracts = [b"\0\0\0\0\1\2", b"\0\0\0\0\2\4\6Ulm", b"\0\0\0\0\2"]
    (rows,) = run_queries(
        {"_schemas": schema_records, "contracts": contracts},
        'select value.ends + 1 as later, value.city, raw from contracts order by "offset"',
    )
    assert rows == [
        {"later": date_(1970, 1, 3), "city": None, "raw": None},
        {"later": date_(1970, 1, 4), "city": "Ulm", "raw": None},
        {"later": None, "city": None, "raw": contracts[2]},
    ]


def test_types_widen_for_records_outside_sample(monkeypatch: pytest.MonkeyPatch) -> None:
    """The sample covers both ends of the topic; only the middle has a float and `note`."""
    monkeypatch.setattr(table, "FIRST_BYTES", 1)
    monkeypatch.setattr(table, "SAMPLED_RECORDS", 1)
    batches = [
        [b'{"id": 1}', b'{"id": 2}'],
        [b'{"id": 0.5, "note": {"by": "ada"}}'],
        [b'{"id": 3}'],
    ]

    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic("orders")
            for records in batches:
                await log.append_many("orders", records)
            total = await log.sql("select sum(value.id) as n, count(raw) as raw from orders")
            assert total.to_pylist() == [{"n": 6.5, "raw": 0}]
            notes = await log.sql("select value.note.by from orders where value.note is not null")
            assert notes.to_pylist() == [{"by": "ada"}]
            session = await open_session(log.source())
            for query in (
                "create table kept as select 1.0 as id",
                "insert into kept select value.id from orders",
            ):
                await session.execute_async(query, lambda rows: rows.read_all())
            row_count = await session.execute_async(
                "select count(*) as n from kept", lambda rows: rows.read_all()
            )
            session.close()
            assert row_count.to_pylist() == [{"n": 5}], "the restart inserted duplicates"
            all_values = await log.sql("select value from orders order by value.id")
            assert all_values.to_pylist()[0] == {"value": {"id": 0.5, "note": {"by": "ada"}}}

    asyncio.run(main())


@pytest.mark.parametrize("topic", ["my-topic", "orders.v1", "Orders", "order", "left", "x.csv"])
def test_topic_name_needs_no_quotes(topic: str) -> None:
    (rows,) = run_queries(
        {topic: [b"1"], "other": []}, f"select value from {topic} -- from {topic}"
    )
    assert rows == [{"value": "1"}]


def test_multiple_statements_duplicate_columns_and_pivot_are_supported() -> None:
    assert run_queries(
        {"orders": ORDERS},
        "create temp table ids as select value.id from orders; select sum(id)::int as n from ids",
        "select a.value.id, b.value.id from orders a join orders b on a.offset < b.offset",
        "pivot (select value.id from orders) on id using count(*)",
        "select $$from my-topic$$ as a, e'it\\'s offset' as b from orders--it's\nlimit 1",
    ) == [
        [{"n": 3}],
        [{"id": 1, "id_1": 2}],
        [{"1": 1, "2": 1}],
        [{"a": "from my-topic", "b": "it's offset"}],
    ]


def test_offset_needs_no_quotes() -> None:
    (rows,) = run_queries(
        {"orders": ORDERS},
        "select offset, max(o.offset) as m, 'offset' as t from orders o "
        "where offset >= 0 group by offset order by offset limit 1 offset 1",
    )
    assert rows == [{"offset": 1, "m": 1, "t": "offset"}]


@pytest.mark.parametrize("records", [[], [NewRecord(None, b"deleted")]])
def test_empty_topic_accepts_any_field_name(records: Sequence[NewRecord]) -> None:
    """Otherwise a dashboard's queries would fail until the topic has records."""
    assert run_queries(
        {"empty": records},
        "from empty where value is not null",
        "select value.to.city, sum(value.total) from empty where value.total > 5 group by 1",
        "select count(*)::int as n from empty",
    ) == [[], [], [{"n": len(records)}]]


def test_fields_differing_only_in_case_are_distinct() -> None:
    """SQL identifiers are case-insensitive, so both names would select the first field."""
    records = [b'{"userId": 1, "userid": 2}', b'{"userid": 3, "at": {"X": 4, "x": 5}}']
    assert run_queries(
        {"logins": records, "users": [b'{"userId": 3}']},
        'select value."userId" as a, value.userid as b, value.at.x as x from logins',
        "from logins select value where offset = 1",
        "select u.value.userId id from logins l join users u on u.value.userId = l.value.userid_1",
    ) == [
        [{"a": 1, "b": 2, "x": None}, {"a": None, "b": 3, "x": 5}],
        [{"value": {"userId": None, "userid_1": 3, "at": {"X": 4, "x_1": 5}}}],
        [{"id": 3}],
    ]


def test_number_function_decodes_big_endian_keys() -> None:
    """Small integers are also valid UTF-8, so the keys could be mistaken for strings."""
    numbers = [7, 0, 2**40, -1]
    keys = [NewRecord(b"x", number.to_bytes(8, "big", signed=True)) for number in numbers]
    (rows,) = run_queries({"users": keys}, "select number(key) as id from users order by offset")
    assert [row["id"] for row in rows] == numbers


def test_topics_can_be_listed_and_joined() -> None:
    tables, joined = run_queries(
        {"orders": ORDERS, "payments": [b'{"order": 2}']},
        "show tables",
        "select o.value.id from orders o join payments p on o.value.id = p.value.order",
    )
    assert [row["topic"] for row in tables] == ["orders", "payments"]
    assert joined == [{"id": 2}]


def test_unknown_topic_error_suggests_similar_names() -> None:
    with pytest.raises(
        UnknownTopicOrPartition, match=r"topic ordres does not exist\. Did you mean orders\?"
    ):
        run_queries({"orders": ORDERS}, "from ordres")


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("selec 1", 'syntax error at or near "selec"'),
        ("select value.idd from orders", '^there is no field idd.*"id"'),
        ("select city from orders", r'^there is no column city\. Did you mean value\."to"\.city\?'),
        ("begin; from orders; commit", "^BEGIN, COMMIT and ROLLBACK are not supported"),
        ("select * from orders, Orders", "cannot distinguish the topic names Orders and orders"),
        ("select error('Table with name orders does not exist') from orders", "^Table with name"),
        ("from read_csv('orders')", "No files found"),
    ],
)
def test_invalid_query_is_rejected_with_reason(query: str, reason: str) -> None:
    with pytest.raises(InvalidRequest, match=reason):
        run_queries({"orders": ORDERS, "Orders": ORDERS}, query)


def surround(typical: bytes, *rare: bytes) -> list[bytes]:
    """Surround the rare records with typical ones, so that the sample misses them."""
    return [*[typical] * 3, *rare, *[typical] * 3]


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("select value.before.id from t where value.op = 'd'", [7]),
        ("select sum(value.refund) from t", [5]),
        ("select count(*) from t where value.refund > 4.5", [1]),
        ("select max(coalesce(value.refund, 0)) from t", [5]),
        ("select max(value.tags[1].name) from t", ["x"]),
        ("select max(value.extra.n) from t", [1]),
        ("select count(value.never.id) + count(value.never + 1) from t", [0]),
        ("select count(*) from t where value.never.id = 1 or value.never is null", [7]),
        ("select count(*) from t where value.never is null and value.never.id is null", [7]),
        ("select count(raw_key) + count(raw_time) + count(raw) from t", [0]),
    ],
)
def test_field_that_is_null_in_sample_gets_type_from_later_records(
    query: str, expected: list, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(table, "FIRST_BYTES", 1)
    monkeypatch.setattr(table, "SAMPLED_RECORDS", 1)
    typical = b'{"op":"c","before":null,"refund":null,"tags":[],"extra":{},"never":null}'
    rare = b'{"op":"d","before":{"id":7},"refund":5,"tags":[{"name":"x"}],"extra":{"n":1}}'

    async def main() -> list:
        async with tidings.open("memory:") as log:
            await log.create_topic("t")
            for record in surround(typical, rare):
                await log.append("t", record)
            return (await log.sql(query))[0].to_pylist()

    assert asyncio.run(main()) == expected


def test_time_filter_has_microsecond_precision() -> None:
    records = [NewRecord(b"x", timestamp_ms=1000 + number) for number in range(5)]
    moment = "timestamptz '1970-01-01 00:00:01.0015+00'"
    operators = ("<", "<=", "=", ">=", ">")
    results = run_queries(
        {"t": records}, *(f"from t where time {operator} {moment}" for operator in operators)
    )
    assert [len(rows) for rows in results] == [2, 2, 0, 3, 3]


def test_mismatched_key_goes_to_raw_key_with_warning(caplog: pytest.LogCaptureFixture) -> None:
    keys = [b'{"id": 1}', b'{"id": 2}', b'{"id": "a"}']
    records = [NewRecord(b"x", key) for key in keys]
    assert run_queries({"t": records}, "select key.id, raw_key from t where offset = 2") == [
        [{"id": None, "raw_key": keys[2]}]
    ]
    assert "1 key of t did not fit the column's type in key.id" in caplog.text


def test_fields_with_unusual_names_can_be_selected_and_filtered() -> None:
    record = b'{"": 1, "user-agent": "curl", "a.b": 2, "a": {"b": 3}, "stock": {"x\\u0000": 4}}'
    query = (
        'select value._1 as e, value."user-agent" as u, map_values(value.stock) as s from t '
        'where value."a.b" = 2 and value.a.b = 3'
    )
    assert run_queries({"t": [record]}, query) == [[{"e": 1, "u": "curl", "s": [4]}]]


def test_type_hints_apply_to_queries_and_exports() -> None:
    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic("t", configs={"table.types": "value.n:double,value.by:map"})
            await log.append("t", b'{"n": 1, "by": {"ada": 2}}')
            rows = await log.sql("select typeof(value.n) as n, value.by.ada from t")
            assert rows.to_pylist() == [{"n": "DOUBLE", "ada": 2}]
            assert (await log.table("t"))["value"].to_pylist() == [{"n": 1, "by": [("ada", 2)]}]
            with pytest.raises(InvalidRequest, match="'real' is not a type"):
                await log.create_topic("u", configs={"table.types": "value.n:real"})

    asyncio.run(main())


def test_query_restarts_early_when_type_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the first rows of a large topic would take as long as a full scan."""
    monkeypatch.setattr(table, "FIRST_BYTES", 1)
    monkeypatch.setattr(table, "SAMPLED_RECORDS", 1)
    monkeypatch.setattr(table, "GROWTH_RECORDS", 10)
    monkeypatch.setattr(reader, "FIRST_BYTES", 1)
    monkeypatch.setattr(reader, "MOST_BYTES", 1)

    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic("orders")
            for number in range(60):
                record = b'{"id": 1}' if number != 1 else b'{"id": 1, "note": "x"}'
                await log.append("orders", record)
            session = await open_session(log.source())
            counts = []

            def record_counts(rows: pa.RecordBatchReader) -> None:
                counts.append(len(rows.read_all()))
                counts.append(session.tables["orders"].records_read)

            await session.execute_async("select value from orders", record_counts)
            session.close()
            assert counts[1] < 20
            assert counts[-2:] == [60, 60]

    asyncio.run(main())


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("select count(*) from a, a-b", [2]),
        ("select a-b from (select 5 as a, 3 as b)", [2]),
        ("select 2 is distinct from a-b from (select 5 as a, 3 as b)", [False]),
        ("select 1 is distinct from a.b from (select 1 as b) a", [False]),
        ("select count(*) from /* é */ a.b where value = 'é' or offset = 0", [1]),
        ("with a as (select 7 as n) select n from a", [7]),
        ("with a as (from a where offset > 0) select count(*) from a", [0]),
        ("select count(a.value) from a-b a", [2]),
        ("select offset from a-b order by offset limit 1 offset /* skip */ '1'", [1]),
        ("from a-b select offset - 1 group by offset, offset + 1 order by 1", [-1, 0]),
        ("select offset from a-b offset (select max(offset) from a-b)", [1]),
        ("select count(*) from (describe a-b)", [7]),
        ("/* all */ show topics; -- of them", ["a", "a-b", "a.b"]),
    ],
)
def test_automatic_quoting_applies_only_to_topic_names_and_offset(
    query: str, expected: list
) -> None:
    (rows,) = run_queries({"a": [b"x"], "a-b": [b"x", b"y"], "a.b": [b"z"]}, query)
    assert [next(iter(row.values())) for row in rows] == expected


def test_case_collision_suffix_does_not_affect_other_structs(
    caplog: pytest.LogCaptureFixture,
) -> None:
    record = b'{"ID": 1, "id": 2, "id_1": 3, "to": {"Id": 4}, "all": [{"N": 5, "n": 6}]}'
    query = "select value.ID, value.id, value.id_1, value.to.id, value.all[1].n, '.id' from t"
    assert [list(row.values()) for (row,) in run_queries({"t": [record]}, query)] == [
        [1, 2, 3, 4, 6, ".id"]
    ]
    assert not caplog.text
    assert run_queries({"t": [record]}, "select v.id as n from (select value as v from t)") == [
        [{"n": 1}]
    ]
    assert "The field id is called id_2" in caplog.text


def test_latest_returns_last_record_per_key_without_tombstones() -> None:
    def record(key: bytes | None, value: bytes | None, time_ms: int) -> NewRecord:
        return NewRecord(value, key, timestamp_ms=time_ms)

    partitions = [
        [
            record(b'{"id": 1}', b'{"n": 1}', 9),
            record(b'{"id": 1}', b'{"n": 2}', 1),
            record(b'{"id": 2}', b'{"n": 3}', 1),
            record(b'{"id": 2}', None, 2),
            record(b'{"id": 3}', b'{"n": 4}', 5),
            record(b'{"id": 4}', b"malformed", 5),
            record(b"text", b'{"n": 5}', 5),
            record(b"other text", b'{"n": 6}', 5),
            record(None, b'{"n": 7}', 5),
        ],
        [record(b'{"id": 3}', b'{"n": 8}', 4)],
    ]

    async def main() -> pa.Table:
        async with tidings.open("memory:") as log:
            await log.create_topic("db.users", 2)
            for number, records in enumerate(partitions):
                await log.append_many("db.users", records, partition=number)
            return await log.sql("select value.n, raw from latest('db.users') order by 1")

    assert asyncio.run(main())["n"].to_pylist() == [2, 4, 5, 6, None]


# Filter pushdown ---------------------------------------------------------------------------------


def count_records_read(condition: str) -> int:
    """Return how many of 100 hourly records in two partitions a query with this filter reads."""

    async def main() -> int:
        async with tidings.open("memory:") as log:
            await log.create_topic("clock", 2)
            for hour in range(50):
                for partition in (0, 1):
                    record = NewRecord(b"tick", timestamp_ms=hour * HOUR_MS)
                    await log.append_many("clock", [record], partition=partition)
            session = await open_session(log.source())
            result = await session.execute_async(
                f"from clock where {condition}", lambda rows: rows.read_all()
            )
            session.close()
            assert len(result), "the condition matches no records"
            return session.tables["clock"].records_read

    return asyncio.run(main())


@pytest.mark.parametrize(
    ("condition", "count"),
    [
        ("partition = 1", 50),
        ('partition = 1 and "offset" between 10 and 19', 10),
        ('"offset" in (5, 7)', 6),
        ('("offset" < 3 or "offset" = 9) and partition = 0', 10),
        ("time >= timestamptz '1970-01-02 00:00:00+00'", 52),
        ("partition > 0 and key is null", 50),
        ("time < timestamptz '1970-01-02 00:00:00+00'", 100),
        ("time between '1970-01-02 00:00:00+00' and now() and offset < 30", 12),
    ],
)
def test_filter_pushdown_limits_records_read(condition: str, count: int) -> None:
    assert count_records_read(condition) == count
