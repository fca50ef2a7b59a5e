"""Tests for `tidings cost`."""

import json

import pytest
from click.testing import CliRunner, Result

from tests import ROOT
from tidings.cli.operations.cost import cost
from tidings.kafka.cluster.prices import MONTH_S

PAGE = ROOT / "docs" / "explanation" / "cost.md"


def run_cost(*options: str) -> Result:
    return CliRunner().invoke(cost, options)


def cost_json(*options: str) -> dict[str, dict[str, float]]:
    result = run_cost("--json", *options)
    assert result.exit_code == 0, result.output
    columns: dict[str, dict[str, float]] = json.loads(result.output)
    return columns


def test_cost_page_matches_the_command_output() -> None:
    assert f"```sh\ntidings cost\n```\n\n```text\n{run_cost().output}```" in PAGE.read_text()


@pytest.mark.parametrize("options", [(), ("--batch-bytes", "100000"), ("--store", "postgres")])
def test_cost_page_comparison_matches_the_command_totals(options: tuple[str, ...]) -> None:
    (line,) = [line for line in run_cost(*options).output.splitlines() if "Tidings total" in line]
    command = " ".join(("tidings cost", *options))
    assert f"| `{command}` | {' | '.join(line.split()[-3:])} |" in PAGE.read_text()


def test_price_option_overrides_default_prices() -> None:
    default = cost_json("--rate", "10")["10 MB/s"]
    overridden = cost_json(
        "--rate", "10", "--price", "zone_gb=0", "--price", "object_gb_month=0.046"
    )
    assert overridden["10 MB/s"]["Tidings: between zones, USD"] == 0
    assert overridden["10 MB/s"]["Kafka: between zones, USD"] == 0
    stored = "Tidings: stored records, USD"
    assert overridden["10 MB/s"][stored] == pytest.approx(2 * default[stored])


def test_total_is_the_sum_of_line_items() -> None:
    (column,) = cost_json("--rate", "3", "--store", "postgres").values()
    for system in ("Tidings", "Kafka"):
        lines = [value for name, value in column.items() if name.startswith(f"{system}: ")]
        assert column[f"{system} total, USD"] == pytest.approx(sum(lines))


def test_idle_cluster_requests_are_mostly_heartbeats() -> None:
    (column,) = cost_json("--rate", "0.000001", "--brokers", "2").values()
    heartbeats = 2 * MONTH_S / 1e6
    assert column["order store: writes, million"] == pytest.approx(heartbeats, rel=0.01)
    assert column["order store: reads, million"] == pytest.approx(heartbeats, rel=0.01)
    assert column["blob store: PUT, million"] < 0.01


def test_slower_store_gets_fewer_writes() -> None:
    (fast,) = cost_json("--rate", "10").values()
    (slow,) = cost_json("--rate", "10", "--append-ms", "20").values()
    name = "order store: writes, million"
    assert slow[name] < fast[name] / 2


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        (("--price", "zone=1"), "Use NAME=USD, where NAME is one of million_puts"),
        (("--price", "zone_gb=much"), "'much' is not a dollar amount"),
        (("--rate", "0"), "0 is not in the range"),
    ],
)
def test_invalid_option_is_rejected_with_advice(options: tuple[str, ...], advice: str) -> None:
    result = run_cost(*options)
    assert result.exit_code != 0
    assert advice in result.output


@pytest.mark.parametrize("brokers", ["1", "3", "9"])
@pytest.mark.parametrize("store", ["etcd", "postgres"])
def test_bill_of_lingering_topics_rises_with_the_rate(store: str, brokers: str) -> None:
    rates = [f"--rate={0.01 * 1.2**step:g}" for step in range(65)]
    columns = cost_json("--store", store, "--brokers", brokers, *rates).values()
    totals = [column["blob.linger.ms with clients, USD"] for column in columns]
    assert totals == sorted(totals)


def test_lingering_topics_on_an_existing_postgres_cost_less_than_kafka() -> None:
    columns = cost_json("--store", "postgres", "--price", "order_machine_month=0")
    low, middle, _ = (
        column["blob.linger.ms with clients, USD"] / column["Kafka with clients, USD"]
        for column in columns.values()
    )
    assert low < 1
    assert middle < 1 / 3


def test_clients_add_two_thirds_of_the_produced_bytes_unless_they_are_steered() -> None:
    (column,) = cost_json("--rate", "3", "--price", "zone_gb=1").values()
    for system, megabytes in ("Tidings", 2), ("Kafka", 2), ("blob.linger.ms", 0):
        clients = column[f"{system} with clients, USD"] - column[f"{system} total, USD"]
        assert clients == pytest.approx(megabytes * MONTH_S / 1000)


def test_replay_of_small_batches_costs_two_gets_for_each_blob_and_broker() -> None:
    (column,) = cost_json(
        "--rate", "4", "--batch-bytes", "5000", "--price", "million_gets=1"
    ).values()
    unmerged = column["extra: a replay, unmerged, USD"]
    assert unmerged == pytest.approx(2 * 12 * 3 * MONTH_S / 1e6, rel=0.05)
    assert column["extra: a replay, merged, USD"] < unmerged / 10
