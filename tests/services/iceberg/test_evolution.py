"""Table schema evolution as records change over time."""

import json
from datetime import date
from random import Random

import pytest
from msgspec.structs import replace

from tests.support.iceberg.in_memory_table import InMemoryTable, batch_of
from tests.support.row_oracle import random_records, recoverable, same
from tests.support.sweeps import sample
from tidings.protocol.batches.records import RecordFields
from tidings.services.iceberg.format import Names
from tidings.services.iceberg.worker import append, upkeep
from tidings.topics.compaction_keys import KeyedBatches


@pytest.fixture
def table() -> InMemoryTable:
    return InMemoryTable()


def test_evolving_records_add_fields_and_lose_no_data(table: InMemoryTable) -> None:
    versions = [
        {"id": "a", "total": 4},
        {"id": "b", "total": 7.5},  # a float in an integer field
        {"id": "c", "total": 1, "city": {"name": "Ulm"}},  # a new nested field
        {"id": "d", "total": 1, "city": {"name": "Ulm", "zip": "89073"}, "items": [{"sku": "x"}]},
        {"id": "e", "total": "12 EUR", "city": {"name": "Ulm"}},  # a string in a numeric field
        {"id": "f", "total": None, "items": []},
        {"ID": "g", "total": 2},  # a name that differs only in case
        {"id": 8, "total": 2},
        {"id": "i", "items": [{"sku": "y", "count": 2}], "account": 2**60 + 1},
        {"id": "j", "account": 17},
        {"id": "k", "total": 2**53 + 1},  # a double would lose a digit
        ["no", "object"],
    ]
    for version in versions:
        table.append_json(version)
    values, raw = table.column("value"), table.column("raw")
    raw_rows = {index for index, cell in enumerate(raw) if cell is not None}
    assert raw_rows == {6, 7, 11}
    assert all(json.loads(raw[index]) == versions[index] for index in raw_rows)
    for index in {*range(12)} - raw_rows:
        assert all(
            same(original, values[index][name]) for name, original in versions[index].items()
        ), index
    assert [value["total"] for value in values[:5]] == ["4", "7.5", "1", "1", "12 EUR"]


def test_malformed_records_do_not_affect_rest_of_batch(table: InMemoryTable) -> None:
    table.hints = "value.n:double"
    table.append_json({"n": 0})
    lines = [b'{"n": %d}' % number for number in range(1, 200)]
    lines[10:10] = [
        b"",
        b"{",
        b'{"n":1}{"n":2}',
        b'{"n":"1"}',
        b'{"n":1e999}',
        b'{"n":NaN}',
        b'{"n":1,"n":2}',
        b'\xff{"n":1}',
        None,
    ]
    lines += [b'{"n":\n 5}', b' {"n":6} ', b'{"n":[1]}', b'{"s":"\xff"}', b'{"s":"\\ud800"}']
    table.append(lines)
    values, raw = table.column("value")[1:], table.column("raw")[1:]
    assert [value["n"] for value in values[:10] + values[19:-3]] == [*range(1, 200), 5, 6]
    assert [cell for cell in raw if cell is not None] == [*lines[10:15], *lines[16:18], *lines[-3:]]
    assert str(values[15]["n"]) == "nan"
    assert (values[18], raw[18]) == (None, None)


@pytest.mark.parametrize(
    ("first", "second", "expected_raw"),
    [
        (b"hello", b'{"a":1}', None),
        (b"hello", b"\xff\xfe", b"\xff\xfe"),
        (b"\xff\xfe", b"hello", None),
        (b"\0\0\0\5", b"\0\0\0\xff", None),  # big-endian integers, as Java clients send
        (b'{"a":1}', b"hello", b"hello"),
    ],
)
def test_first_values_determine_column_type(
    table: InMemoryTable, first: bytes, second: bytes, expected_raw: bytes | None
) -> None:
    table.append([first], keys=[first])
    table.append([second], keys=[second])
    assert table.column("raw")[1] == expected_raw
    assert (table.column("value")[1] is None) == (expected_raw is not None)
    if expected_raw is not None:
        assert table.column("raw_key")[1] == expected_raw


def test_ambiguous_field_names_go_to_raw(table: InMemoryTable) -> None:
    table.append_json({"a": {"b": 1}})
    table.append_json({"a.b": 1}, {"A": 1}, {"": 1}, {"a": {"c.d": 1}})
    assert [cell is None for cell in table.column("raw")] == [True, False, False, False, True]


def test_fields_with_same_sanitized_name_stay_distinct(table: InMemoryTable) -> None:
    first, second = {"a b": 1, "a_x20b": 2, "1": 3}, {"_1": 4, "a b": 5}
    table.append_json(first)
    table.append_json(second)
    missing = dict.fromkeys((*first, *second))
    assert table.column("value") == [missing | first, missing | second]


def test_null_value_does_not_determine_field_type(table: InMemoryTable) -> None:
    table.append_json({"id": 1, "ID": None, "": None}, {"id": 2, "more": None}, {"more": "x"})
    assert table.column("raw") == [None] * 3
    assert [value["more"] for value in table.column("value")] == [None, None, "x"]


def test_struct_with_too_many_keys_stops_growing_until_rebuilt_as_map(table: InMemoryTable) -> None:
    table.append_json({"stock": {"first": 1}})
    table.append_json(*({"n": 1, "stock": {f"sku{number}": 1}} for number in range(1100)))
    assert table.column("value")[1] == {"stock": {"first": None}, "n": 1}
    assert table.read()["raw"].null_count == 1
    table.rebuild("value.stock:map")
    assert [value["stock"] for value in table.column("value")[:2]] == [
        [("first", 1)],
        [("sku0", 1)],
    ]
    assert table.read()["raw"].null_count == 1101


ALWAYS_EMPTY = {"tags": [], "items": [], "grid": [[]], "more": {}, "address": {"city": None}}
FILLED = {
    "tags": ["x"],
    "items": [{"n": 1}],
    "grid": [[2]],
    "more": {"a": 1},
    "address": {"zip": 7},
}


def test_empty_lists_and_objects_get_types_from_later_records(table: InMemoryTable) -> None:
    table.append_json(*[ALWAYS_EMPTY] * 2)
    assert table.column("value") == [ALWAYS_EMPTY | {"more": "{}"}] * 2
    table.append_json(FILLED)
    table.append_json(FILLED | {"address": {"city": 5}})
    assert table.column("value") == [
        *[ALWAYS_EMPTY | {"more": {"a": None}, "address": {"city": None, "zip": None}}] * 2,
        FILLED | {"address": {"city": None, "zip": 7}},
        FILLED | {"address": {"city": 5, "zip": None}},
    ]
    assert table.column("raw") == [None] * 4
    operations = [
        snapshot["summary"]["operation"] for snapshot in json.loads(table.base)["snapshots"]
    ]
    assert operations == ["append", "replace", "append", "replace", "append"]


def test_large_table_stores_late_typed_values_as_json_until_rebuild(
    table: InMemoryTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(append, "RETYPED_BYTES_MAX", 0)
    for value in (ALWAYS_EMPTY, FILLED, FILLED):
        table.append_json(value)
    value = table.column("value")[2]
    assert (value["tags"], value["items"], value["more"]) == (["x"], ['{"n":1}'], '{"a":1}')
    assert table.column("raw") == [None] * 3
    table.rebuild("value.items:list,value.more.a:long")
    values = [(value["items"], value["more"]) for value in table.column("value")]
    assert values == [([], {"a": None}), *[([{"n": 1}], {"a": 1})] * 2]


def test_type_hint_applies_to_existing_fields_only_after_rebuild(table: InMemoryTable) -> None:
    table.append_json({"id": "n/a", "total": 4, "at": "2026-01-31", "more": {"a": [1]}})
    table.hints = (
        "value.id:long,value.total:double,value.new:double,value.at:date,value.more:string"
    )
    table.append_json({"id": 2, "total": 7.5, "new": 1})
    table.append([b"not JSON", None])
    assert table.column("value")[1] == {
        "id": "2",
        "total": 7.5,
        "at": None,
        "more": None,
        "new": 1,
    }
    assert isinstance(table.column("value")[1]["new"], float)
    table.rebuild(table.hints)
    table.append_json({"id": 3, "total": 0.5})
    empty = dict.fromkeys(("id", "at", "more", "new"))
    assert table.column("value") == [
        empty | {"total": 4, "at": date(2026, 1, 31), "more": '{"a":[1]}'},
        empty | {"id": 2, "total": 7.5, "new": 1},
        None,
        None,
        empty | {"id": 3, "total": 0.5},
    ]
    first, *others = table.column("raw")
    assert json.loads(first) == {"id": "n/a", "total": 4, "at": "2026-01-31", "more": {"a": [1]}}
    assert others == [None, b"not JSON", None, None]


def test_empty_object_can_become_map(table: InMemoryTable) -> None:
    table.append_json({"stock": {}})
    table.hints = "value.stock:map"
    table.append_json({"stock": {"a": 1}})
    assert [row["value"]["stock"] for row in table.rows()] == [[], [("a", 1)]]


def test_type_hint_with_different_case_leaves_field_unchanged(table: InMemoryTable) -> None:
    table.append_json({"userId": 1})
    table.rebuild("value.userid:double")
    assert (table.column("value"), table.column("raw")) == ([{"userId": 1}], [None])


def test_rebuild_converts_string_column_to_struct(table: InMemoryTable) -> None:
    table.append([b"hello"], keys=[b"k"])
    table.append_json({"id": 1})
    table.rebuild("value.id:long")
    assert (table.column("value"), table.column("raw")) == ([None, {"id": 1}], [b"hello", None])
    assert table.column("key") == ["k", None]


def test_append_prepared_before_rebuild_is_discarded(table: InMemoryTable) -> None:
    table.append_json({"n": 1})
    addition = append.Addition(table.topic, table.base, table.schemas, table.store)
    addition.add([batch_of([RecordFields(0, None, b'{"n": 2}', ())], 1)])
    addition.close(Names("table/b/", 0))
    table.rebuild("value.n:double")
    assert addition.onto(table.base, Names("table/b/", 1), [2], table.now_ms) is None


@pytest.mark.parametrize("seed", range(sample(3, sweep=10)))
def test_every_record_is_recoverable_after_commits_merges_and_rebuilds(
    seed: int, table: InMemoryTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = Random(seed)
    monkeypatch.setattr(upkeep, "MERGED_FILES_MIN", 2)
    monkeypatch.setattr(append, "RETYPED_BYTES_MAX", rng.choice([0, 2**20]))
    produced: list[tuple[bytes | None, dict | None]] = []
    for _ in range(4):
        records = [
            (json.dumps(value).encode(), value) if isinstance(value, dict) else (value, None)
            for value in random_records(rng, rng.randint(1, 4))
        ]
        produced += records
        table.append([data for data, _ in records])
        rng.choice([table.merge, lambda: table.rebuild(""), lambda: None])()
        for (data, value), row in zip(produced, table.rows(), strict=True):
            assert recoverable(data, value, row.get("value"), row["raw"]), (value, row)
    assert len(table.read()) == len(produced)


def test_tombstones_and_empty_objects_do_not_determine_type(table: InMemoryTable) -> None:
    table.append([None])
    assert "value" not in table.read().column_names
    table.append([b"{}", b'{"a":{}}', None])
    table.append([b'{"a":{"b":true}}'])
    assert table.column("value") == [
        None,
        {"a": None},
        {"a": {"b": None}},
        None,
        {"a": {"b": True}},
    ]
    assert table.column("raw") == [None] * 5


def test_commit_size_is_limited_by_row_count(
    table: InMemoryTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(append, "ROWS_MAX", 3)
    addition = append.Addition(table.topic, None, table.schemas, table.store)
    batch = batch_of([RecordFields(0, None, b"{}", ())] * 2, 0)
    assert [addition.add([batch, batch]) for _ in range(2)] == [2, 0]


def test_corrupt_batch_is_kept_as_raw_row(table: InMemoryTable) -> None:
    good = [batch_of([RecordFields(0, None, b'{"n":%d}' % n, ())], n) for n in range(6)]
    broken = replace(good[3], data=good[3].data[:-3])
    empty = replace(good[4], data=KeyedBatches().empty(good[4].data))
    table.append_batches([*good[:3], broken, empty, good[5]])
    assert table.column("offset") == [0, 1, 2, 3, 5]
    assert table.column("raw") == [None, None, None, broken.data, None]


def test_non_utf8_header_value_goes_to_raw(table: InMemoryTable) -> None:
    table.append([b"x"], headers=[("a", b""), ("b", b"\xff"), ("c", None)])
    (headers,) = table.column("headers")
    assert [tuple(header.values()) for header in headers] == [
        ("a", "", None),
        ("b", None, b"\xff"),
        ("c", None, None),
    ]


def rows_as_text(table: InMemoryTable) -> str:
    """Return all rows as text. PyIceberg 0.12 reads a null list of objects as an empty one."""
    return str(table.read().to_pylist()).replace("[]", "None")


def test_merge_preserves_rows_across_schema_versions(table: InMemoryTable) -> None:
    for number in range(16):
        table.append_json({"n": number, f"f{number % 3}": [{"x": str(number)}]})
    before = rows_as_text(table)
    assert table.merge()
    assert rows_as_text(table) == before
    assert not table.merge()
    summary = json.loads(table.base or b"")["snapshots"][-1]["summary"]
    assert (summary["operation"], summary["total-data-files"]) == ("replace", "1")
    assert summary["total-records"] == "16"


def test_snapshot_expiry_deletes_unused_files_and_schemas(table: InMemoryTable) -> None:
    table.append_json({"old": 1})
    first = table.names()
    table.now_ms += 25 * 60 * 60 * 1000
    table.append_json({"new": 1})
    metadata = json.loads(table.base or b"")
    assert (len(metadata["snapshots"]), len(metadata["schemas"])) == (1, 1)
    # Only the first manifest list is deleted; its manifest and data file are still in use.
    assert len([name for name in first if name not in table.names()]) == 1
    assert len(table.column("value")) == 2


def test_table_retention_drops_files_by_newest_record(table: InMemoryTable) -> None:
    start_ms = table.now_ms
    for number in range(4):
        table.append_json({"n": number}, {"n": number})
        table.now_ms += 1000
    assert not table.drop(start_ms)
    assert table.drop(start_ms + 1001)
    assert table.column("offset") == [4, 5, 6, 7]
    table.append_json({"n": 4})
    assert table.drop(table.now_ms + 1)
    assert table.column("offset") == []
    table.append_json({"n": 5})
    assert table.column("offset") == [9]


def test_files_are_stored_under_table_location(table: InMemoryTable) -> None:
    """DuckDB uses vended credentials only for paths under the table location."""
    table.append_json({"n": 1})
    assert table.base is not None
    metadata = json.loads(table.base)
    assert metadata["snapshots"][0]["manifest-list"].startswith(f"{metadata['location']}/")
