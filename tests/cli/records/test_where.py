"""`consume --where` selects the same records as the same condition in SQL."""

import json
from random import Random

import pytest

from tidings.embedded import NewRecord

pytestmark = pytest.mark.real

BEGIN_MS = 1_780_000_000_000  # 2026-05-28T20:26:40Z

PREDICATES = [
    "value.status = 'paid'",
    "value.status <> 'paid'",
    "VALUE.Status >= 'new'",
    "value.status in ('new', 'it''s')",
    "value.status not in ('paid')",
    "value.status like 'p_i%'",
    "value.status not ilike '%A%'",
    "value.status is null",
    "value.status = key",
    "value.total > 100",
    "value.total = 0.1",
    "value.total <= '99.5'",
    "value.total between -1 and 1e2",
    "value.total not between 0 and 100",
    "value.count == 3",
    "2.5 < value.count",
    "value.count > value.total",
    "value.zip = '01067'",
    "value.zip = 1067",
    "value.zip < '9'",
    "value.is_gift = true",
    "value.is_gift != 'false'",
    "value.is_gift is not true",
    "value.customer.city = 'Köln'",
    "value['customer']['city'] is not null",
    "value.tags[1] = 'a'",
    "value.tags[-1] = 'b'",
    "value is null",
    "key is null",
    "key > 'k1'",
    "header(headers, 'source') = 'web'",
    "partition = 1",
    '"offset" < 7',
    "time > '2026-05-29'",
    "time <= '2026-05-29 06:26:40'",
    "time = '2026-05-29T08:26:40+02:00'",
    "time >= timestamptz '2026-05-30 00:00:00Z' - interval 5 hours",
    "time < date '2026-05-30'",
]


@pytest.fixture(scope="module")
def kafka(module_broker):
    module_broker.reset()
    module_broker.create_topic("orders", partitions=2)
    rng = Random(1)
    choices = {
        "status": ["paid", "new", "PAID", "it's", "", None],
        "total": [0.1, 99.5, 100, 100.5, -1, None],
        "count": [0, 2, 3, 200],
        "zip": ["01067", "1067", "99", "100"],
        "is_gift": [True, False, None],
        "customer": [{"city": "Köln"}, {"city": "Bonn"}, {}],
        "tags": [["a"], ["a", "b"], ["b", "a"], []],
    }
    for number in range(60):
        value = {name: rng.choice(values) for name, values in choices.items() if rng.random() < 0.9}
        record = NewRecord(
            json.dumps(value).encode() if number % 20 != 19 else None,
            rng.choice([b"k1", b"k2", b"paid", None]),
            [("source", rng.choice([b"web", b"app"])) for _ in range(rng.randrange(3))],
            timestamp_ms=BEGIN_MS + number * 3_600_000,
        )
        module_broker.append("orders", [record], partition=number % 2)
    return module_broker


def random_condition(rng: Random, depth: int) -> str:
    if not depth:
        return rng.choice(PREDICATES)
    template = rng.choice(
        ["{} and {}", "{} OR {}", "not {} or {}", "not ({} and {})", "({}) and {}"]
    )
    return template.format(
        random_condition(rng, depth - 1), random_condition(rng, rng.randrange(depth))
    )


@pytest.mark.extended
def test_conditions_select_the_same_records_as_sql(run, kafka) -> None:
    rng = Random(2)
    conditions = PREDICATES + [random_condition(rng, rng.randint(1, 3)) for _ in range(60)]
    columns = ", ".join(f"({text}) is true as c{n}" for n, text in enumerate(conditions))
    rows = kafka.sql(f'select partition, "offset", {columns} from orders')
    for number, condition in enumerate(conditions):
        expected = {f"{row['partition']}/{row['offset']}" for row in rows if row[f"c{number}"]}
        printed = run("consume", "orders", "--where", condition, "--format", r"%p/%o\n").stdout
        assert set(printed.split()) == expected, condition
        assert condition not in PREDICATES or 0 < len(expected) < len(rows), condition


def test_misspelled_field_causes_a_warning(run) -> None:
    result = run("consume", "orders", "--where", "value.stauts = 'paid'")
    assert "value.stauts is missing or null in every record" in result.stderr
    assert run("consume", "orders", "--where", "value.status = 'none'").stderr == ""
