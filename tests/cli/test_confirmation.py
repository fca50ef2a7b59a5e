"""Tests for the confirmation before an irreversible change, with `topics delete` as the example."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.real


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    module_broker.create_topic("news")
    module_broker.append("news", [b"1"])
    return module_broker


def delete_command(kafka, *options):
    broker = ["--broker", kafka.bootstrap_servers]
    return [sys.executable, "-m", "tidings", "topics", "delete", "news", *broker, *options]


@pytest.mark.parametrize("answer", ["", "\n", "no\n", "orders\ny\n", "yesterday\n", b"\xff\n"])
@pytest.mark.parametrize("options", [[], ["--if-exists"]])
def test_script_without_consent_deletes_nothing(run, kafka, answer, options):
    result = run("topics", "delete", "news", *options, stdin=answer, status=1)
    assert "Nothing was changed. Add --yes" in result.stderr
    assert len(kafka.records("news")) == 1


@pytest.mark.parametrize(
    ("answer", "options"), [("yes", []), ("y\ny\n", []), ("YES\r\n", []), ("no\n", ["--yes"])]
)
def test_script_with_consent_deletes_the_topic(run, kafka, answer, options):
    assert run("topics", "delete", "news", *options, stdin=answer).stdout == "deleted news\n"
    assert kafka.records("news") == []


@pytest.mark.extended
@pytest.mark.parametrize("redirection", ["<&-", "0>/dev/null", "</dev/zero"])
def test_closed_unreadable_or_endless_input_is_no_consent(kafka, redirection):
    command = ["/bin/sh", "-c", f'exec "$@" {redirection}', "sh", *delete_command(kafka)]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert result.returncode == 1
    assert result.stderr.endswith("Add --yes to skip the confirmation.\n")
    assert len(kafka.records("news")) == 1


@pytest.mark.extended
@pytest.mark.parametrize(
    ("answer", "options", "is_deleted"),
    [(b"\n", [], False), (b"y\n", [], True), (b"", ["-y"], True)],
)
def test_script_on_a_terminal_prompts(kafka, answer, options, is_deleted):
    user, terminal = os.openpty()
    try:
        os.write(user, answer)
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
        subprocess.run(delete_command(kafka, *options), **streams, check=False, timeout=120)
        assert (b"Delete news" in os.read(user, 65_536)) == bool(answer)
    finally:
        os.close(user)
        os.close(terminal)
    assert (kafka.records("news") == []) == is_deleted
