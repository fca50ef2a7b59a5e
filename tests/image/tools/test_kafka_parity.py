"""The stand-ins give the results that Kafka's tools gave on the same command lines."""

import json

import pytest
from click.testing import CliRunner

from tests.support.cli import tool_script
from tests.support.servers import brokers
from tidings.image.tools import load_tool

pytestmark = pytest.mark.real

NO_SERVICES = ("--no-console", "--no-schema-registry", "--no-tables")


def run(name, arguments, stdin):
    result = CliRunner().invoke(load_tool(name), arguments, input=stdin, catch_exceptions=False)
    return result.exit_code, result.stdout_bytes.decode()


def test_tools_match_the_recorded_results_of_kafka(tmp_path):
    expected = json.loads(tool_script.RECORDED.read_text())
    with brokers.tidings("--allow-everyone-if-no-acl-found", *NO_SERVICES) as broker:
        results = list(tool_script.results(run, broker.address, tmp_path))
    differences = [
        f"{ours[0]}\n  Kafka:   {theirs[1]}\n  Tidings: {ours[1]}"
        for ours, theirs in zip(results, expected, strict=True)
        if list(ours) != theirs
    ]
    assert not differences, "\n".join(differences)
