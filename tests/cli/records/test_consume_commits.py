"""`tidings consume --group` commits only the records that have reached their destination."""

import errno
import os
import resource
import socket
import subprocess
import sys

import pytest
from confluent_kafka import Consumer, TopicPartition

from tidings.cli.records import consume

pytestmark = pytest.mark.real


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    module_broker.create_topic("news")
    module_broker.append("news", [b"zero", b"one", b"two"])
    return module_broker


@pytest.fixture
def read_into(kafka):
    def read(output, *options, **settings):
        command = [sys.executable, "-m", "tidings", "consume", "news", "--group", "g", *options]
        return subprocess.run(
            [*command, "--broker", kafka.bootstrap_servers],
            stdout=output,
            stderr=subprocess.PIPE,
            check=False,
            timeout=120,
            **settings,
        )

    return read


def commit(kafka, offset):
    consumer = Consumer({"bootstrap.servers": kafka.bootstrap_servers, "group.id": "g"})
    consumer.commit(offsets=[TopicPartition("news", 0, offset)], asynchronous=False)
    consumer.close()


def test_pipe_needs_a_choice(read_into, kafka):
    commit(kafka, 1)
    refused = read_into(subprocess.PIPE)
    assert (refused.returncode, refused.stdout) == (2, b"")
    assert b"Add --no-commit" in refused.stderr
    assert read_into(subprocess.PIPE, "--no-commit").stdout == b"one\ntwo\n"
    assert kafka.committed("g", "news") == {0: 1}
    assert read_into(subprocess.PIPE, "--commit").stdout == b"one\ntwo\n"
    assert kafka.committed("g", "news") == {0: 3}


@pytest.mark.extended
def test_socket_needs_a_choice(read_into, kafka):
    ours, theirs = socket.socketpair()
    with ours, theirs:
        assert read_into(theirs).returncode == 2
    assert kafka.committed("g", "news") == {}


@pytest.mark.extended
@pytest.mark.parametrize("kind", ["terminal", "file", "null"])
def test_output_without_a_reader_commits_by_default(read_into, kafka, tmp_path, kind):
    user, terminal = os.openpty()
    with os.fdopen(user), os.fdopen(terminal), (tmp_path / "records").open("wb") as file:
        output = {"terminal": terminal, "file": file, "null": subprocess.DEVNULL}[kind]
        assert read_into(output).returncode == 0
    assert kafka.committed("g", "news") == {0: 3}


@pytest.mark.extended
@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_record_that_a_file_takes_only_in_part_is_not_committed(
    read_into, kafka, tmp_path, unbuffered
):
    with (tmp_path / "records").open("wb") as file:
        result = read_into(
            file,
            env=os.environ | {"PYTHONUNBUFFERED": unbuffered, "PYTHONDONTWRITEBYTECODE": "1"},
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (11, 11)),
        )
    assert (result.returncode, (tmp_path / "records").read_bytes()) == (1, b"zero\none\ntw")
    assert kafka.committed("g", "news") == {0: 2}


def test_nothing_is_committed_after_a_failed_sync(run, kafka, monkeypatch):
    errors = [OSError(errno.ENOSPC, "No space left on device")]

    def fail_once():
        if errors:
            raise errors.pop()

    monkeypatch.setattr(consume, "COMMIT_EVERY", 2)
    monkeypatch.setattr(consume, "sync_output", fail_once)
    assert "No space left" in run("consume", "news", "--group", "g", status=1).stderr
    assert kafka.committed("g", "news") == {}


@pytest.mark.parametrize("offset", [0, 9])
def test_committed_offset_out_of_range_is_an_error_with_a_remedy(run, kafka, offset):
    commit(kafka, offset)
    run("topics", "purge", "news", "--before", "1", "--yes")
    error = run("consume", "news", "--group", "g", status=1).stderr
    assert f"offset {offset} of g is out of range" in error
    run(*error.split("`")[1].split()[1:], stdin="yes")
    assert run("consume", "news", "--group", "g").stdout == "one\ntwo\n"


@pytest.mark.parametrize("option", ["--commit", "--no-commit"])
def test_choice_requires_a_group(run, option):
    assert "require --group" in run("consume", "news", option, status=2).stderr


@pytest.mark.parametrize(("interval_s", "sizes"), [(3600, [3, 1, 1]), (0, [3, 3, 3])])
def test_later_commits_have_only_the_partitions_that_moved(
    run, kafka, monkeypatch, interval_s, sizes
):
    kafka.create_topic("wide", partitions=3)
    for partition in range(3):
        kafka.append("wide", [b"one"], partition=partition)
    commit, commits = consume.admin.commit, []

    async def note(cluster, group, topic, offsets):
        commits.append(len(offsets))
        await commit(cluster, group, topic, offsets)

    monkeypatch.setattr(consume.admin, "commit", note)
    monkeypatch.setattr(consume, "COMMIT_EVERY", 1)
    monkeypatch.setattr(consume, "RENEWAL_INTERVAL_S", interval_s)
    command = "consume", "wide", "--group", "g", "--commit"
    assert (run(*command).stdout, run(*command).stdout) == ("one\n" * 3, "")
    assert commits == sizes
