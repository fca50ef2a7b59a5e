"""Settings from public Compose files. `make image` runs the same files with Docker."""

import os

import pytest

from tests.support.cli.compose_files import COMPOSE_FILES, warned_settings
from tests.support.cli.serve_command import Command
from tidings.kafka_config import cluster_signs


@pytest.mark.extended
@pytest.mark.parametrize("case", COMPOSE_FILES)
def test_compose_file_yields_expected_settings(monkeypatch, tmp_path, case):
    monkeypatch.setattr(cluster_signs, "_is_on_network", case.get("siblings", []).__contains__)
    monkeypatch.setattr(os.path, "ismount", lambda path: str(path) in case.get("volumes", {}))
    command = Command(monkeypatch, tmp_path / "unused")
    variables = dict.fromkeys(name for name in os.environ if name.startswith("KAFKA_"))
    variables |= case["environment"]
    options, expected = ("--kafka-environment", "--memory"), case["expected"]
    if "refused" in expected:
        assert expected["refused"] in command.usage_error(*options, variables=variables)
        return
    settings, _ = command.startup_config(*options, variables=variables)
    log = command(*options, variables=variables).stderr
    assert warned_settings(log) == sorted(expected.get("warnings", []))
    topics = {topic.name: topic.partition_count for topic in settings.declared_topics}
    assert topics == expected.get("topics", {})
    if "listeners" in expected:
        assert expected["listeners"] == {
            listener.port: listener.advertised_host
            and f"{listener.advertised_host}:{listener.advertised_port}"
            for listener in settings.every_listener
        }
