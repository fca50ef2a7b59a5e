"""A subset of the client compatibility matrix; `make clients` runs the full matrix.

A release that cannot be downloaded is skipped, or fails if CI=true.
"""

from collections.abc import Iterator, Sequence

import pytest

from tests.support.clients import matrix
from tests.support.clients.group_scenarios import (
    BASIC_SCENARIOS,
    GROUP_SCENARIOS,
    run_group_scenario,
    set_share_offset_reset_earliest,
)
from tests.support.clients.releases import RELEASES
from tests.support.clients.scenarios import EXPECTED
from tests.support.servers.skipping import skip_if_missing
from tests.support.sweeps import combinations

pytestmark = [pytest.mark.extended, pytest.mark.real]


@pytest.fixture(scope="module")
def target() -> Iterator[matrix.Target]:
    """One broker for all clients; each uses its own topics."""
    with matrix.tidings() as running:
        yield running


def client_command(name: str) -> Sequence[str]:
    with skip_if_missing():
        return RELEASES[name].command()


@pytest.mark.parametrize(
    ("name", "scenarios", "unsupported_count"),
    [
        ("Java-4.4.0", [*EXPECTED, *BASIC_SCENARIOS], 0),
        ("franz-go-1.22.6", [*EXPECTED, *BASIC_SCENARIOS], 0),
        ("KafkaJS-2.2.4", [*EXPECTED, *BASIC_SCENARIOS], 2),
        ("kafka-tools-4.4.0", list(EXPECTED), 10),
        ("kcat-1.7.1", list(EXPECTED), 8),
        # This release rejects features whose minimum level is 0.
        ("Java-3.4.1", ["produce-none", "transactions", "admin-groups"], 0),
        # This release sends OffsetCommit v1 and DescribeConfigs v0, which Kafka 4 removed.
        ("Sarama-1.33.0", ["admin-configs", "group-resume", "login-plain"], 0),
        # This release repeats its SCRAM nonce.
        ("confluent-kafka-2.3.0", ["login-scram"], 0),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_client_release_results_match_kafka(
    target: matrix.Target, name: str, scenarios: list[str], unsupported_count: int
) -> None:
    client_command(name)
    results = matrix.run_release(RELEASES[name], target, scenarios)
    assert {failed: results[failed] for failed in matrix.failures(RELEASES[name], results)} == {}
    assert sum("unsupported" in result for result in results.values()) == unsupported_count


@pytest.mark.parametrize(
    ("name", "scenario"), combinations(["franz-go-1.22.6", "Java-4.4.0"], BASIC_SCENARIOS)
)
def test_group_scenario_results_match_kafka_with_consumer_protocol(
    target: matrix.Target, name: str, scenario: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GROUP_PROTOCOL", "consumer")
    _, expected = GROUP_SCENARIOS[scenario]
    assert run_group_scenario(client_command(name), target.address, name, scenario) == expected


def test_share_group_resumes_after_members_restart(
    target: matrix.Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GROUP_PROTOCOL", "share")
    command = client_command("Java-4.4.0")
    _, expected = GROUP_SCENARIOS["group-resume"]
    set_share_offset_reset_earliest(target.address, "Java-share-group-resume")
    assert run_group_scenario(command, target.address, "Java-share", "group-resume") == expected
