"""Condition syntax and shorthands. tests/cli compares the SQL subset with DuckDB."""

from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tidings.errors import InvalidRequest
from tidings.inputs.conditions.parser import read_condition

NOW_MS = 1_700_003_600_000
RECORD = {
    "key": "42",
    "value": {
        "total": 120.5,
        "status": "paid",
        "city": "Köln and Bonn",
        "lines": [{"sku": "a-1"}],
        "odd name": True,
        "id": 9007199254740993,
        "created": "2023-11-14T23:00:00+01:00",
        # Avro's logical types.
        "shipped": datetime(2023, 11, 14, 22, tzinfo=UTC),
        "due": date(2023, 11, 30),
        "price": Decimal("19.90"),
    },
    "headers": {"source": "web", "trace-id": "007", "app.name": "shop"},
    "partition": 0,
    "offset": 17,
    "time": datetime(2023, 11, 14, 22, 13, 20, tzinfo=UTC),
}


def matches(text: str, zone=UTC) -> bool:
    return read_condition(text, NOW_MS, zone).matches(RECORD)


@pytest.mark.parametrize(
    "text",
    [
        "value.total<=120.50",
        "value.total = 120.5 and value.status = paid",
        "value.status = new OR value.status = 'paid'",
        'key = "42"',
        "key == 42",
        "100 < value.total",
        "headers.source = web",
        'headers.trace-id = "007"',
        "headers.app.name = shop",
        "value.status <> open",
        "value.city ~ KÖLN",
        'value.city = "Köln and Bonn"',
        "value.lines.0.sku = a-1",
        'value."odd name" = true',
        "value.missing is null",
        "value ~ a-1",
        "value.id = 9007199254740993",
        "timestamp > 1699999999999",
        "timestamp > 2023-11-14T22:13 and time < '2023-11-14 22:14'",
        "time between -61m and -59m",
        "time > now() - interval 2 hours and time < now() - interval '30 minutes'",
        "value.created = 2023-11-14T22:00Z",
        "value.shipped > '2023-11-14 21:59' and value.shipped < time",
        "value.due = '2023-11-30'",
        "value.price = 19.9",
    ],
)
def test_condition_evaluates_to_true(text: str) -> None:
    assert matches(text)
    assert not matches(f"not ({text})")


@pytest.mark.parametrize(
    "text",
    [
        "key = '042'",
        "headers.source = WEB",
        "value.id = 9007199254740992",
        "value = paid",
        "value.status = value.city",
        "value.city like 'köln%'",
        "value.city like '" + "%n" * 500 + "'",
    ],
    ids=lambda text: text[:40],
)
def test_condition_evaluates_to_false(text: str) -> None:
    assert not matches(text)
    assert matches(f"not {text}")


@pytest.mark.parametrize(
    "text",
    [
        "value.missing != 1",
        "value.lines.7.sku = a-1",
        "value.status.deeper = paid",
        "value.missing in (1, 2) or offset = 0",
    ],
)
def test_unknown_result_matches_neither_condition_nor_negation(text: str) -> None:
    assert not matches(text)
    assert not matches(f"not ({text})")


def test_naive_time_uses_given_time_zone() -> None:
    assert matches("time = '2023-11-14 23:13:20'", timezone(timedelta(hours=1)))


@pytest.mark.parametrize(
    ("text", "position", "reason"),
    [
        ("", 1, "expected a field or a value, but found the end"),
        ("value.total", 12, "expected an operator"),
        ("value.total >", 14, "expected a field or a value"),
        ("total > 100", 1, "as in value.total"),
        ("value.a = 1 and", 16, "found the end"),
        ("value.a = 1 && value.b = 2", 13, "Use AND"),
        ("value.a = 1 || value.b = 2", 13, "Use OR"),
        ("value.a => 1", 9, "expected an operator"),
        ("value.a === 1", 9, "expected an operator"),
        ("value.a = New York", 15, "single quotes"),
        ("value.a = 'paid", 11, "no closing quote"),
        ("value.a = \u2018paid\u2019", 11, "expected a field or a value"),
        ("(value.a = 1", 13, r'expected "\)"'),
        ("value.a > 1,000", 12, "expected AND, OR or the end"),
        ("value.a > 2 * 50", 13, "arithmetic"),
        ("value.a > 100-1", 11, "not a number or a time"),
        ("value.a-1 > 0", 7, "ambiguous"),
        ("value.a = null", 11, "IS NULL"),
        ('value.a = "key"', 11, "ambiguous"),
        ("value.a[0] = 1", 9, "start at 1"),
        ("lower(key) = 'a'", 1, r"lower\(\) is not supported"),
        ("1 < value.a < 5", 13, "expected AND, OR or the end"),
        ("time > yesterday", 8, "not a time"),
        ("time > 1700000000", 8, "looks like a time in seconds"),
        ("time > 20260131", 8, "ambiguous"),
        ("offset > last", 10, "is a number"),
        ("(" * 60 + "offset > 1" + ")" * 60, 52, "too deep"),
    ],
)
def test_invalid_condition_is_rejected_with_its_position(text, position, reason) -> None:
    with pytest.raises(InvalidRequest, match=f"position {position}: .*{reason}"):
        read_condition(text, NOW_MS)


def test_misspelled_field_causes_a_warning() -> None:
    condition = read_condition("value.stauts = paid or offset < 0", NOW_MS)
    assert not condition.matches(RECORD)
    (missing,) = condition.warnings()
    assert "value.stauts is missing" in missing


@pytest.mark.parametrize("text", ["value.status != 5", "value.status > 5", "value.total > 10k"])
def test_incompatible_types_are_an_error(text: str) -> None:
    with pytest.raises(
        InvalidRequest, match=f"{text.split(maxsplit=1)[0]} cannot be compared with"
    ):
        read_condition(text, NOW_MS).matches(RECORD)


TOKENS = [
    "value.total",
    "value.due",
    "value.lines[1]",
    "value",
    "key",
    "time",
    "offset",
    "headers.a",
    "header(",
    "headers",
    "=",
    "<",
    "~",
    "(",
    ")",
    "not",
    "and",
    "or",
    "in",
    "is",
    "null",
    "like",
    "between",
    "now()",
    "-",
    "interval",
    "day",
    "9999999",
    "1e9999",
    "'%'",
    "'a'",
    "'0001-01-01'",
    "timestamp",
    "date",
    '"',
    "'",
    ".",
    ",",
    "-2h",
    "-99999999w",
    "true",
]


@given(st.lists(st.sampled_from(TOKENS), max_size=7).map(" ".join) | st.text(max_size=20))
@settings(max_examples=200, deadline=None)
def test_arbitrary_text_is_evaluated_or_rejected(text: str) -> None:
    try:
        condition = read_condition(text, NOW_MS)
    except InvalidRequest:
        return
    assert condition.matches(RECORD) in (True, False)
