"""Tests for shell completion and for suggestions after a misspelled command."""

import pytest
from click.testing import CliRunner

from tidings.cli import main
from tidings.testing import broker


def completions(line: str, address: str, **variables: str) -> list[str]:
    words = line.split(" ")
    shell_variables = {
        "_TIDINGS_COMPLETE": "bash_complete",
        "COMP_WORDS": line,
        "TIDINGS_BROKER": address,
    }
    environment = {**shell_variables, "COMP_CWORD": str(len(words) - 1), **variables}
    result = CliRunner().invoke(main, [], env=environment, prog_name="tidings")
    return [candidate.partition(",")[2] for candidate in result.stdout.split()]


@pytest.mark.real
def test_completion_offers_topics_and_groups() -> None:
    with broker() as kafka:
        for topic in ("news", "net", "letters"):
            kafka.create_topic(topic)
        address = kafka.bootstrap_servers
        assert completions("tidings topics describe ne", address) == ["net", "news"]
        assert completions("tidings consume l", address) == ["letters"]
        kafka.append("news", [b"1"])
        arguments = ["consume", "news", "--group", "readers", "--broker", address]
        assert CliRunner().invoke(main, arguments).exit_code == 0
        assert completions("tidings groups reset ", address) == ["readers"]
        assert completions(f"tidings topics -b {address} describe ne", "") == ["net", "news"]
        # A password prompt would hang the shell.
        assert completions("tidings consume l", address, TIDINGS_USER="alice") == []


def test_completion_is_empty_without_a_broker() -> None:
    assert completions("tidings consume l", "127.0.0.1:1") == []


@pytest.mark.parametrize(
    ("typo", "suggestion"), [("topic", "topics"), ("comsume", "consume"), ("group", "groups")]
)
def test_typo_gets_a_suggestion(typo: str, suggestion: str) -> None:
    result = CliRunner().invoke(main, [typo, "list"])
    assert result.exit_code == 2
    assert f"Did you mean {suggestion}" in result.stderr
