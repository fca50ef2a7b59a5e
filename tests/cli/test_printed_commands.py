"""A command that a message advises works when it is pasted into a shell without our variables."""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, TopicPartition

from tidings.cli import main
from tidings.client.printed_commands import PrintedCommands
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.testing.security import Security

pytestmark = pytest.mark.real

PASSWORD = "very-secret"
ODD = "-it's $(odd); *"
"""A name for a group or a user that the shell and click would both misread."""


@pytest.fixture(scope="module")
def kafka():
    security = Security(protocol="SASL_PLAINTEXT", users={"admin": PASSWORD}, super_users=["admin"])
    with broker(security=security) as running:
        yield running


@pytest.fixture
def run(kafka):
    """Run a command whose broker and user come from variables, which a later shell may lack."""

    def run_command(*words, status=0, stdin=None):
        variables = {"TIDINGS_BROKER": kafka.bootstrap_servers, "TIDINGS_USER": "admin"}
        variables["TIDINGS_PASSWORD"] = PASSWORD
        result = CliRunner().invoke(main, words, input=stdin, env=variables)
        assert result.exit_code == status, result.output
        assert PASSWORD not in result.output
        return result.output

    return run_command


def advised(message, number=0):
    return re.findall(r"`(tidings [^`]+)`", message)[number]


def paste(message, number=0, stdin="yes\n"):
    variables = {"TIDINGS_BROKER": "127.0.0.1:1", "TIDINGS_PASSWORD": PASSWORD}
    words = shlex.split(advised(message, number))[1:]
    result = CliRunner().invoke(main, words, input=stdin, env=variables)
    assert result.exit_code == 0, result.output
    return result.stdout


def commit(kafka, group, topic, offset):
    with Consumer({**kafka.client("admin").confluent_kafka, "group.id": group}) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)


def test_reset_of_a_deleted_offset(run, kafka):
    kafka.create_topic("-deleted")
    kafka.append("-deleted", [b"a", b"b", b"c"])
    commit(kafka, ODD, "-deleted", 1)
    run("topics", "purge", "--before", "2", "--yes", "--", "-deleted")
    paste(run("consume", "--group", ODD, "--", "-deleted", status=1))
    assert run("consume", "--group", ODD, "--", "-deleted") == "c\n"


@pytest.mark.extended
def test_real_shell_passes_the_same_words(run, kafka):
    kafka.create_topic("shell")
    commit(kafka, f"{ODD}!", "shell", 5)
    line = advised(run("consume", "shell", "--group", f"{ODD}!", status=1))
    variables = {"PATH": str(Path(sys.executable).parent), "TIDINGS_PASSWORD": PASSWORD}
    subprocess.run(["/bin/sh", "-c", line], input=b"yes\n", env=os.environ | variables, check=True)
    assert kafka.committed(f"{ODD}!", "shell") == {0: 0}


def test_reset_of_an_offset_beyond_the_end(run, kafka):
    kafka.create_topic("short")
    kafka.append("short", [b"a"])
    commit(kafka, "ahead", "short", 5)
    paste(run("groups", "describe", "ahead"))
    assert kafka.committed("ahead", "short") == {0: 1}


def test_policy_that_allows_a_purge(run, kafka):
    kafka.create_topic("prices", configs={"cleanup.policy": "compact"})
    kafka.append("prices", [NewRecord(b"3", b"tea")])
    purge = "topics", "purge", "prices", "--before", "latest", "--yes"
    paste(run(*purge, status=1))
    run(*purge)


@pytest.mark.parametrize(
    "record",
    [{"timestamp": 1_000_000_000_000}, {"key": "k", "partition": 2, "partition_count": 3}],
    ids=["expired", "from more partitions"],
)
def test_topic_that_takes_a_refused_record(run, kafka, record):
    topic = f"-load-{len(record)}"
    kafka.create_topic(topic, 2, configs={"retention.ms": "1d"})
    line = json.dumps({"value": "v", **record})
    paste(run("produce", "--json", "--", topic, stdin=line, status=1))
    run("produce", "--json", "--", topic, stdin=line)
    assert [stored.value for stored in kafka.records(topic)] == [b"v"]


def test_table_that_is_not_enabled(run, kafka):
    kafka.create_topic("rows")
    paste(run("tables", "rebuild", "rows", status=1))
    assert "table.enable=true" in run("topics", "describe", "rows")


def test_users_and_their_acls(run):
    run("acls", "add", "--principal", ODD, "--allow", "read", "--topic", "a")
    assert "read" in paste(run("users", "add", "--", ODD, stdin="one\n" * 2))
    paste(run("users", "add", "--", ODD, stdin="two\n" * 2, status=1), stdin="three\n" * 2)
    assert ODD in paste(run("users", "delete", "nobody", status=1))
    paste(run("users", "delete", "--", ODD))
    assert json.loads(run("acls", "list", "--json")) == []


def test_consume_refuses_a_share_group_and_says_how_to_see_the_waiting_jobs(run, kafka):
    kafka.create_topic("jobs")
    kafka.append("jobs", [b"done", b"waits"])
    run("groups", "reset", "workers", "--create", "--type=share", "--topic=jobs", "--to=1", "--yes")
    for choice in ("--commit", "--no-commit"):
        message = run("consume", "jobs", "--group", "workers", choice, status=1)
        assert "workers is a share group" in message
        assert "done" not in message
    assert "LAG" in paste(message, 0)
    assert paste(message, 1) == "waits\n"


def test_kafkas_tools_get_only_the_options_that_they_have():
    with_file = PrintedCommands([("::1", 9)], ["--command-config", "my file"])
    assert (
        with_file.kafka_line("tool", 1)
        == "tool --bootstrap-server '[::1]:9' --command-config 'my file' 1"
    )
    assert (
        PrintedCommands([("a", 9)], ["--tls"]).kafka_line("tool") == "tool --bootstrap-server a:9"
    )
