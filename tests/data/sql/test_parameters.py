"""The parameters of a query are values, and never SQL."""

from datetime import UTC, datetime
from decimal import Decimal

import pytest

from tidings.errors import InvalidRequest
from tidings.testing import broker

HOSTILE = "x' or true; -- ? $1 \\ é"


@pytest.fixture(scope="module")
def kafka():
    with broker() as running:
        running.create_topic("my-orders")
        running.append("my-orders", [{"name": "ada", "n": 1.1}, {"name": HOSTILE, "n": 2.2}])
        yield running


@pytest.mark.parametrize(
    ("condition", "parameters"),
    [
        ("value.name=?", [HOSTILE]),
        ("value.name = $2 and offset between $1 and $1", (1, HOSTILE)),
        (
            "value.n = $offset and time > $größe",
            {"offset": 2.2, "größe": datetime(2020, 1, 1, tzinfo=UTC)},
        ),
        ("value.name in ? limit?", [[HOSTILE, "bo"], 5]),
        ("'é?' != $a$ $1 $a$ /* ? */ and offset>=?::int -- $x", ["1"]),
    ],
)
def test_placeholders_select_by_value(kafka, condition, parameters):
    rows = kafka.sql(f"select offset from my-orders where {condition}", parameters)
    assert rows == [{"offset": 1}]


def test_parameters_keep_their_types_across_statements(kafka):
    values = {"a": None, "b": b"\xff", "c": Decimal("1.50"), "d": "a\0b", "e": True}
    query = "create table t as select $a a, $b b, $c c; select *, $d d, $e e from t"
    assert kafka.sql(query, values) == [values]


@pytest.mark.parametrize(
    ("query", "parameters", "message"),
    [
        ("select ?, ?", [1], r"placeholders \$1, \$2, but got the parameters \$1\."),
        ("select '?'", [1], "no placeholders"),
        ("select $a", {"b": 1}, r"placeholders \$a, but got the parameters \$b"),
        ("select ?", "a", "put the value in a list"),
        ("select ?", [object()], r"as the parameter \$1"),
        ("select ?", ["\ud800"], r"as the parameter \$1"),
    ],
)
def test_unusable_parameters_are_rejected(kafka, query, parameters, message):
    with pytest.raises(InvalidRequest, match=message):
        kafka.sql(query, parameters)
