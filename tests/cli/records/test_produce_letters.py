"""`tidings produce` never stores a dead letter without a copy as an empty job."""

import pytest

from tests.support.dead_letters import TIME_MS, share_letter
from tidings.client.loading import loader
from tidings.embedded import NewRecord

JOB = NewRecord(b"job", b"key", timestamp_ms=TIME_MS)
EMPTY_JOB = NewRecord(None, timestamp_ms=TIME_MS)


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    for topic in ("jobs", "dlq.jobs"):
        module_broker.create_topic(topic)
    copy, bare = share_letter("jobs", 0, JOB, copies=True), share_letter("jobs", 1, JOB)
    letters = [copy, bare, share_letter("jobs", 2), share_letter("jobs", 3, EMPTY_JOB)]
    module_broker.append("dlq.jobs", letters)
    return module_broker


@pytest.fixture
def lines(run):
    return run("consume", "dlq.jobs", "--json").stdout


@pytest.mark.parametrize(
    "arguments",
    [
        "jobs",
        "others",
        "jobs --constant-key key",
        "jobs --resend",
        "dlq.others --resend --any-origin --failure-headers remove",
    ],
)
@pytest.mark.parametrize("is_file", [False, True])
def test_bare_letter_stops_a_pipe_and_refuses_a_file(
    run, kafka, lines, tmp_path, arguments, is_file
):
    (path := tmp_path / "letters.jsonl").write_text(lines)
    topic, *options = arguments.split() + ["--file", str(path)] * is_file
    error = run("produce", topic, "--json", *options, stdin=lines, status=1).stderr
    assert "line 2 (partition 0, offset 1): This is a dead letter without a copy" in error
    assert [record.value for record in kafka.records(topic)] == [b"job"] * (not is_file)


def test_skipped_letters_are_named_and_a_really_empty_job_is_stored(run, kafka, lines):
    error = run("produce", "jobs", "--json", "--skip-refused", stdin=lines, status=None).stderr
    assert all(f"offset {offset}) is skipped: it is a dead letter" in error for offset in (1, 2))
    assert [record.value for record in kafka.records("jobs")] == [b"job", None]


def test_skipping_ends_at_its_limit(run, kafka, lines, monkeypatch):
    monkeypatch.setattr(loader, "SKIPPED_MAX", 1)
    error = run("produce", "jobs", "--json", "--skip-refused", stdin=lines, status=1).stderr
    assert "line 3 (partition 0, offset 2): This is a dead letter" in error
    assert len(kafka.records("jobs")) == 1


@pytest.mark.parametrize(
    ("topic", "configs"),
    [("dlq.copy", {}), ("failed", {"errors.deadletterqueue.group.enable": "true"})],
)
def test_bare_letters_can_be_copied_to_a_letter_topic(run, kafka, lines, topic, configs):
    kafka.create_topic(topic, configs=configs)
    run("produce", topic, "--json", stdin=lines)
    assert run("consume", topic, "--json").stdout == lines
