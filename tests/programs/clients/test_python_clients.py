"""Run the client scenarios with the Python clients of the development environment."""

import sys

import pytest

from tests import ROOT
from tests.support.clients.client_run import run_scenarios
from tests.support.clients.group_scenarios import (
    BASIC_SCENARIOS,
    GROUP_SCENARIOS,
    run_group_scenario,
)
from tests.support.clients.kafka_broker import kafka_broker
from tests.support.clients.scenarios import EXPECTED

__all__ = ["kafka_broker"]

pytestmark = [pytest.mark.extended, pytest.mark.real]

PROGRAM = ROOT / "tests/support/clients/python_program.py"
LIBRARIES = ("confluent_kafka", "kafka_python", "aiokafka")

UNSUPPORTED = {"aiokafka": {"admin-groups"}}
"""The scenarios for which a library has no API."""


def client_command(library: str) -> list[str]:
    return ["env", f"PYTHONPATH={ROOT}", sys.executable, str(PROGRAM), library]


@pytest.mark.parametrize("library", LIBRARIES)
def test_client_results_match_kafka(kafka_broker: str, library: str) -> None:
    results = run_scenarios(client_command(library), kafka_broker, library, list(EXPECTED))
    unsupported = {name for name, result in results.items() if "unsupported" in result}
    assert unsupported == UNSUPPORTED.get(library, set())
    observed = {
        name: result.get("observed", result)
        for name, result in results.items()
        if name not in unsupported
    }
    assert observed == {name: EXPECTED[name] for name in observed}


@pytest.mark.parametrize("scenario", BASIC_SCENARIOS)
@pytest.mark.parametrize(
    ("library", "protocol"),
    [*((library, "classic") for library in LIBRARIES), ("confluent_kafka", "consumer")],
)
def test_group_scenario_results_match_kafka(
    kafka_broker: str,
    library: str,
    protocol: str,
    scenario: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("GROUP_PROTOCOL", protocol)
    _, expected = GROUP_SCENARIOS[scenario]
    name = f"{library}-{protocol}"
    assert run_group_scenario(client_command(library), kafka_broker, name, scenario) == expected
