"""A query or a filter fails if a value that it uses would become null, and prints the way out."""

import json
import re
import subprocess
import sys
from decimal import Decimal
from random import Random

import pytest

from tests.support.cli.fixtures import module_broker, run
from tests.support.servers.consoles import CSRF_HEADER, running_console
from tests.support.sweeps import sample
from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest, UnknownTopicOrPartition

__all__ = ["module_broker", "run"]

pytestmark = pytest.mark.real

SUM = "select sum(value.total::double) as n from orders"


@pytest.fixture
def kafka(module_broker):
    module_broker.reset(keep_clients=True)
    return module_broker


def fill(kafka, *values, topic="orders", keys="abcdefgh", **configs):
    kafka.create_topic(topic, **configs)
    data = [value if isinstance(value, bytes) else json.dumps(value).encode() for value in values]
    kafka.append(
        topic, [NewRecord(value, key=keys[n % len(keys)].encode()) for n, value in enumerate(data)]
    )


@pytest.fixture
def orders(kafka):
    fill(kafka, *({"total": total, "count": 1} for total in (10, 20, "12.50")))
    return kafka


def hints_in(message):
    return re.findall(r"/\*\+.*?\*/", str(message))


def refusal(kafka, query):
    with pytest.raises(InvalidRequest, match="To read them as null") as failure:
        kafka.sql(query)
    return str(failure.value)


def test_error_names_the_record_and_hints_that_work(orders):
    message = refusal(orders, SUM)
    assert message.startswith(
        "value.total is not a 64-bit integer at offset 2 in partition 0 of orders: '12.50'."
    )
    exact, lenient = hints_in(message)
    assert exact == "/*+ types(value.total:decimal(38,2)) */"
    assert (orders.sql(exact + SUM), orders.sql(lenient + SUM)) == ([{"n": 42.5}], [{"n": 30}])


@pytest.mark.parametrize(
    "query",
    [
        "select * from orders where value.total > 11",
        'select max(o."VALUE".Total) from (select * from orders) o',
        "select value['total'] from orders",
        "select value from orders",
        "select value.* from orders",
        "select sum(total) from (select unnest(value) from orders)",
        "select count(distinct value) from orders",
        "select count(*) from orders where value.total is null",
        "select count(*) from orders where value is distinct from null",
        "select * exclude (raw) from orders",
        "select sum(v.total) from orders t(a, b, c, d, e, v)",
        "select #6, value.count from orders",
        "with raw as (from orders) select sum(value.total) from raw",
        "select sum(value.total) from latest('orders')",
        "create table copied as from orders; select sum(value.total) from copied",
        "create view v as select value.total t, value.count from orders; select sum(t) from v",
        "pivot (select key, value.total from orders) on key using sum(total)",
        "copy (select value.total from orders) to '{file}'",
    ],
)
def test_every_use_of_the_field_fails(orders, tmp_path, query):
    assert "offset 2" in refusal(orders, query.format(file=tmp_path / "a.csv"))
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("select sum(value.count) from orders where value is not null", 3),
        ("select sum(value['count']) + count(value) as value from orders", 6),
        ("select count(*) from (select * from orders)", 3),
        ("select sum(value.total) from orders where raw is null", 30),
        ("select sum(value.total) from orders where offset < 2", 30),
        ("select sum(value.count) from latest('orders')", 3),
        ("select 'value.total' = '' from orders limit 1", False),
    ],
)
def test_other_fields_and_records_stay_usable(orders, query, expected):
    assert [list(row.values()) for row in orders.sql(query)] == [[expected]]


@pytest.mark.parametrize("source", ["orders", "latest('orders')"])
def test_select_star_shows_the_record(orders, source):
    row = orders.sql(f"select * from {source} order by offset")[2]
    assert (row["value"]["total"], json.loads(row["raw"])["total"]) == (None, "12.50")


def test_rounding_and_replaced_records_are_no_reason(kafka):
    long_fraction = b'{"total": 0.12345678901234567890123}'
    fill(kafka, {"total": "n/a"}, long_fraction, {"total": 2}, keys="aab")
    rows = kafka.sql("select round(sum(value.total), 2) as n from latest('orders')")
    assert rows == [{"n": 2.12}]


@pytest.mark.parametrize(
    ("usual", "odd", "field", "hint"),
    [
        ({"a": 1}, b"not JSON", "value", "value:string"),
        ({"a": 1}, b"\xff", "value", "value:binary"),
        (b"text", b"\xff", "value", "value:binary"),
        ({"a": {"b": 1}}, {"a": "n/a"}, "value.a", "value.a:string"),
        ({"a": [{"b": 1}]}, {"a": [{"b": True}]}, "value.a[1].b", "value.a[].b:string"),
        ({"a b": 2**60}, {"a b": 1.5}, 'value."a b"', 'value."a b":decimal(38,1)'),
        ({"a": 1}, {"a": 10**20}, "value.a", "value.a:decimal(38,0)"),
        ({"": 1}, {"": "x"}, "value._1", 'value."":string'),
        ({"a": 1, "A": 1}, {"A": "x"}, "value.A", "value.A:string"),
        ({"a": {"\0": 1}}, {"a": {"k": "x"}}, "value.a.k", "value.a:map<string>"),
    ],
)
def test_printed_hints_work_for_every_kind_of_misfit(kafka, usual, odd, field, hint):
    fill(kafka, usual, usual, odd)
    exact, lenient = hints_in(refusal(kafka, f"select {field} from orders"))
    assert exact == f"/*+ types({hint}) */"
    assert kafka.sql(f"{lenient} select count({field}) as n from orders")[0]["n"] <= 2
    assert kafka.sql(f"{exact} select count(raw) as n from orders") == [{"n": 0}]


TOTAL = "select sum(value.total) as n from orders"


@pytest.mark.parametrize(
    ("odd", "query", "results"),
    [
        ([b"hello"], TOTAL, [30]),
        ([b"\xff"], TOTAL, [30]),
        ([{"total": "n/a"}], TOTAL, [30]),
        ([{"total": "n/a"}], SUM, [30]),
        ([{"total": [1]}], TOTAL, [30]),
        ([{"to": "n/a"}], "select sum(value.to.zip) as n from orders", [3]),
        ([b"hello", {"total": "12.50"}], TOTAL, [30]),
        ([{"total": "12.50"}, b"hello"], TOTAL, [42.5, 30]),
        ([{"total": "12.5"}, {"total": "0.125"}], TOTAL, [42.625, 30]),
        ([{"total": 2**-9}, {"total": "0.5"}], TOTAL, [30.5 + 2**-9, 30 + 2**-9]),
        (
            [{"total": "1"}, {"total": "x"}],
            "select count(value.total) as n from orders",
            [5, 3],
        ),
        (
            [{"total": "1", "to": {"zip": "2"}}],
            "select sum(value.total + value.to.zip) as n from orders",
            [36, 33],
        ),
        (
            [{"total": "1"}],
            "create table t as select value.total from orders; select sum(total) as n from t",
            [31, 30],
        ),
    ],
)
def test_query_works_with_each_printed_hint(kafka, odd, query, results):
    fill(kafka, *({"total": total, "to": {"zip": 1}} for total in (10, 20, 0)), *odd)
    hints = hints_in(refusal(kafka, query))
    assert [kafka.sql(f"{hint} {query}")[0]["n"] for hint in hints] == results


def test_one_hint_covers_all_topics(kafka):
    for topic in "orders", "refunds":
        fill(kafka, {"total": 1}, {"total": 1}, {"total": "2"}, topic=topic)
    query = "select sum(o.value.total * r.value.total) as n from orders o, refunds r"
    hints = hints_in(refusal(kafka, query))
    assert [kafka.sql(hint + query) for hint in hints] == [[{"n": 16}], [{"n": 4}]]


def test_time_beyond_the_calendar_fails_only_its_users(kafka, run):
    kafka.create_topic("orders", configs={"message.timestamp.after.max.ms": str(2**63 - 1)})
    kafka.append("orders", [NewRecord(b"a", timestamp_ms=1_800_000_000_000_000)])
    (lenient,) = hints_in(refusal(kafka, "from orders where time < '2100-01-01'"))
    assert kafka.sql(f"{lenient} select time from orders") == [{"time": None}]
    assert kafka.sql("select value from orders") == [{"value": "a"}]
    assert lenient in run("consume", "orders", "--where", "time > -1h", status=1).stderr


def test_hints_override_the_config_and_can_name_a_topic(kafka):
    fill(kafka, {"total": "n/a"}, configs={"table.types": "value.total:long"})
    fill(kafka, b"text", topic="notes")
    query = "select o.value.total, n.value from orders o, notes n"
    exact, _ = hints_in(refusal(kafka, query))
    assert exact == "/*+ types('orders', value.total:string) */"
    assert kafka.sql(exact + query) == [{"total": "n/a", "value": "text"}]
    with pytest.raises(UnknownTopicOrPartition, match="ordres of a hint"):
        kafka.sql("/*+ allow_null('ordres', value) */ from orders")
    for malformed in "type(value:string)", "types(value.a)", "allow_null(total)", "types(" * 5000:
        with pytest.raises(InvalidRequest, match=r"such as"):
            kafka.sql(f"/*+ {malformed} */ from orders")


VALUES = [1, 20, 300, 2.5, 2**60 + 1, "7", "12.50", "n/a", True, None, [1], {"b": 4}, {"b": "x"}]
CONDITIONS = [
    *("value.a > 11", "value.a = 20", "value.a <> 1", "value.a is null", "value.a = 'n/a'"),
    *("value.a like '1%'", "value.a.b > 3", "value.a[1] = 1", "not value.a between 2 and 13"),
]


@pytest.mark.parametrize("seed", range(sample(12, sweep=300)))
def test_query_and_filter_agree_or_fail(kafka, run, seed):
    """Every hint that either of them prints is given to both."""
    rng = Random(seed)
    pool = rng.sample(VALUES, rng.randint(2, 4))
    values = [{"a": rng.choice(pool), "n": number} for number in range(12)]
    fill(kafka, *values, *[b"junk"] * (seed % 3 == 0))
    condition = rng.choice(CONDITIONS[:4] if seed % 2 else CONDITIONS)
    prefixes, answers = [""], []
    for prefix in prefixes:
        try:
            rows = kafka.sql(f"{prefix} select offset from orders where {condition}")
            selected, messages = [row["offset"] for row in rows], ""
        except InvalidRequest as error:
            selected, messages = None, str(error)
        where = f"--where={prefix} {condition}"
        result = run("consume", "orders", where, "--format=%o ", status=None)
        if selected is not None and result.exit_code == 0:
            assert [int(word) for word in result.stdout.split()] == selected, (prefix, condition)
        answers.append(selected is not None or result.exit_code == 0)
        if prefix.count("/*") < 2:
            prefixes += [hint + prefix for hint in hints_in(messages + result.stderr)]
    assert any(answers) or "cannot be compared" in result.stderr or hints_in(result.stderr)


def test_index_of_a_string_is_null_only_if_a_hint_declares_a_list(kafka, run):
    fill(kafka, {"a": "12"}, {"a": "12"})
    failed = run(
        "consume", "orders", "--where", "/*+ allow_null(value.a) */ value.a[1] = 1", status=1
    )
    (hint,) = hints_in(failed.stderr)
    assert run("consume", "orders", "--where", f"{hint} value.a[1] = 1").stdout == ""
    assert kafka.sql(f"{hint} select offset from orders where value.a[1] = 1") == []


def test_filter_follows_the_rule_and_the_hints_of_queries(orders, run):
    def consumed(condition, status=0):
        return run("consume", "orders", "--where", condition, "--format=%o ", status=status)

    message = consumed("value.total > 11", status=1).stderr
    assert "value.total is not a number at offset 2 in partition 0 of orders: '12.50'." in message
    exact, lenient = hints_in(message)
    assert consumed(f"{exact} value.total > 11").stdout == "1 2 "
    assert consumed(f"{lenient} value.total > 11").stdout == "1 "
    assert consumed("value.count = 1").stdout == "0 1 2 "
    assert "because it is 1 at offset 0" in consumed("value.count = one", status=1).stderr
    run("topics", "alter", "orders", "--config", "table.types=value.total:decimal(9,2)")
    assert consumed("value.total = 12.5").stdout == "2 "
    assert orders.sql("select sum(value.total) as n from orders") == [{"n": Decimal("42.5")}]


def test_group_does_not_commit_the_record_that_stops_its_filter(orders, run):
    run("consume", "orders", "--where=value.total > 11", "--group=g", "--commit", status=1)
    assert orders.committed("g", "orders") == {0: 2}


def test_filter_that_follows_reports_the_record_and_goes_on(orders):
    orders.append("orders", [b"junk", b'{"total": 30}'])
    command = [sys.executable, "-m", "tidings", "consume", "orders", "-f", "-n2", "--format=%o "]
    options = ["--where=value.total > 15", "-b", orders.bootstrap_servers]
    result = subprocess.run([*command, *options], capture_output=True, text=True, check=True)
    assert result.stdout == "1 4 "
    assert re.findall(r"at offset (\d)", result.stderr) == ["2", "3"]


def test_console_follows_the_rule_in_queries_searches_and_live(orders):
    with running_console("--broker", orders.bootstrap_servers) as console:

        def answer(query):
            _, body = console.request("/api/sql", {"q": query}, headers=CSRF_HEADER)
            return json.loads(body.splitlines()[-1])

        exact, _ = hints_in(answer(SUM)["error"])
        assert answer(exact + SUM)["rows"] == [[42.5]]
        assert (
            exact in console.lines("orders", filter="value.total > 11", order="oldest")[1]["error"]
        )
        assert len(console.lines("orders", filter=f"{exact} value.total > 11")[0]) == 2
        live = console.live("orders", filter="value.total > 11")
        orders.append("orders", [b"junk", b'{"total": 30}'])
        found = live()
        assert [record["offset"] for record in found["records"]] == [4]
        assert "at offset 3" in found["problems"][0]
