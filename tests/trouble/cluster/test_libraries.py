"""Libraries that deliver transaction markers are recognized by their requests, and spared."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.programs.trouble.bugs.catalog import kafka_python
from tests.support.servers.skipping import skip_if_missing
from tests.support.trouble.remedies import printed_option
from tidings.cli import main
from tidings.trouble.cluster.libraries import DELIVERS_MARKERS, Libraries
from tidings.trouble.wire.messages import ClientRequest


@pytest.mark.parametrize(
    ("versions", "is_spared"),
    [
        ({"api_versions": 0, "fetch": 10}, True),
        ({"find_coordinator": 0, "join_group": 2, "fetch": 4}, True),
        ({"api_versions": 0, "list_offsets": 1, "fetch": 4}, True),
        (
            {
                "api_versions": 0,
                "find_coordinator": 1,
                "join_group": 2,
                "list_offsets": 1,
                "fetch": 4,
            },
            False,
        ),
    ],
    ids=["kafka-go", "kafka-python", "kafka-python without a group", "aiokafka 0.7"],
)
def test_library_is_recognized_by_its_request_versions(versions: dict, is_spared: bool) -> None:
    libraries = Libraries(triggers_known_bugs=False)
    for module, version in versions.items():
        libraries.note_request(ClientRequest(module, version, "billing", None))
    assert libraries.avoids_markers is is_spared


@pytest.mark.extended
@pytest.mark.real
def test_old_kafka_python_gets_markers_only_with_the_printed_option(monkeypatch, tmp_path) -> None:
    with skip_if_missing():
        command = kafka_python("2.0.2").command()
    monkeypatch.chdir(tmp_path)
    Path("orders").write_text('{"id": 1}\n')
    words = ["trouble", "--source=orders", "--input=orders", "--sink=invoices", "--key=id"]
    words += ["--runs=2", "--only=transactional-input", "--no-shrink", "--output=runs"]
    output = CliRunner().invoke(main, [*words, *command]).output
    assert "No trouble could happen" in output
    words += printed_option(output, "--known-bugs")
    output = CliRunner().invoke(main, [*words, *command]).output
    assert f"known bug of the client library: {DELIVERS_MARKERS}" in output
