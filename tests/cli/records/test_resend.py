"""`tidings resend`: each letter goes to its origin once, however often the command runs."""

import json
import re
import shlex
from random import Random

import pytest
from confluent_kafka import Producer

from tests import ROOT
from tidings.client import admin
from tidings.client.loading import resend_plan, resender
from tidings.embedded import NewRecord

pytestmark = pytest.mark.real


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    for topic in ("dead", "payments", "shipments"):
        module_broker.create_topic(topic, partitions=2)
    return module_broker


def letter(value, topic="payments", reason="Timeout", key=b"key"):
    headers = [
        ("kafka_dlt-original-topic", topic.encode()),
        ("kafka_dlt-original-partition", b"1"),
        ("kafka_dlt-exception-fqcn", reason.encode()),
        ("trace", b"kept"),
    ]
    return NewRecord(value if isinstance(value, bytes) else b"%d" % value, key, headers=headers)


def share_letter(offset, value=None, key=None):
    facts = {"topic": "payments", "partition": 0, "offset": offset, "message": "Rejected"}
    headers = [(f"__dlq.errors.{name}", str(fact).encode()) for name, fact in facts.items()]
    return NewRecord(value, key, headers=headers)


def numbers(kafka, topic="payments"):
    return [int(record.value) for record in kafka.records(topic)]


def position(kafka):
    return kafka.committed("tidings-resend-dead", "dead").get(0)


def test_each_letter_goes_to_its_origin_after_a_preview(run, kafka):
    kafka.append("dead", [letter(0), letter(1, "shipments", "NoStock"), letter(2)], partition=0)
    preview = run("resend", "dead", stdin="n\n", status=1).stdout
    assert [line.split() for line in preview.splitlines()[1:3]] == [
        ["payments", "2", "Timeout"],
        ["shipments", "1", "NoStock"],
    ]
    assert "Every group that reads payments, shipments will see these records again" in preview
    run("resend", "dead", "--dry-run")
    assert (numbers(kafka), position(kafka)) == ([], None)
    assert "3 letters sent" in run("resend", "dead", stdin="y\n").stderr
    assert (numbers(kafka), numbers(kafka, "shipments")) == ([0, 2], [1])
    record = kafka.records("payments")[0]
    assert (record.partition, list(record.headers)) == (1, [("trace", b"kept")])
    assert "0 letters sent" in run("resend", "dead", "--yes").stderr


def test_command_of_the_guide_sends_only_the_matches(run, kafka):
    guide = (ROOT / "docs/guides/dead-letters.md").read_text()
    (line,) = re.findall(r"^tidings (resend .*)$", guide, re.MULTILINE)
    reasons = ["no stock", "no money", "stock is not known"]
    kafka.create_topic("orders-dlt")
    kafka.append("orders-dlt", [letter(n, reason=why) for n, why in enumerate(reasons)])
    run(*shlex.split(line), stdin="y\n")
    assert numbers(kafka) == [0]


def test_position_stays_before_an_unsent_letter_and_no_letter_is_sent_twice(run, kafka):
    reasons = ["Early", "Late", "Early", "Early", "Late", "Early"]
    kafka.append("dead", [letter(n, reason=why) for n, why in enumerate(reasons)], partition=0)
    run("resend", "dead", "--grep", "early", "--yes")
    assert (numbers(kafka), position(kafka)) == ([0, 2, 3, 5], 1)
    run("resend", "dead", "--count", "1", "--yes")
    assert (numbers(kafka), position(kafka)) == ([0, 2, 3, 5, 1], 4)
    kafka.append("dead", [letter(6)], partition=0)
    run("resend", "dead", "--yes")
    assert (numbers(kafka), position(kafka)) == ([0, 2, 3, 5, 1, 4, 6], 7)


def test_position_passes_markers_and_aborted_letters(run, kafka):
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": "a"}
    producer = Producer(settings | {"log_level": 0})
    producer.init_transactions()
    for number in range(3):
        producer.begin_transaction()
        producer.produce("dead", b"%d" % number, partition=0, headers=letter(0).headers)
        producer.flush()
        (producer.abort_transaction if number == 1 else producer.commit_transaction)()
    run("resend", "dead", "--yes")
    assert (numbers(kafka), position(kafka)) == ([0, 2], 5)


def test_selection_that_the_commit_cannot_hold_is_refused_before_anything_is_sent(run, kafka):
    kafka.append("dead", [letter(n, reason="ab"[n % 2] * 3) for n in range(3000)], partition=0)
    assert "too many separate" in run("resend", "dead", "--grep", "bbb", "--yes", status=1).stderr
    assert numbers(kafka) == []
    run("resend", "dead", "--yes")
    assert numbers(kafka) == list(range(3000))


def test_letters_that_cannot_be_sent_are_named_and_stay(run, kafka):
    kafka.create_topic("prices", configs={"cleanup.policy": "compact"})
    bad = [NewRecord(b"0"), letter(1, "gone"), letter(2, "prices", key=None)]
    kafka.append("dead", [*bad, letter(3), letter(4, "prices")], partition=0)
    error = run("resend", "dead", "--yes", status=1).stderr
    for part in ("offset 0 is skipped: its origin", "gone does not exist", "3 letters cannot be"):
        assert part in error
    assert (numbers(kafka), numbers(kafka, "prices"), position(kafka)) == ([3], [4], 0)
    kafka.create_topic("gone")
    run("topics", "alter", "prices", "--config", "cleanup.policy=delete")
    run("resend", "dead", "--to", "shipments", "--yes")
    found = [numbers(kafka, topic) for topic in ("shipments", "gone", "prices", "payments")]
    assert (found, position(kafka)) == ([[0], [1], [4, 2], [3]], 5)


def test_letter_of_a_share_group_is_completed_from_its_original(run, kafka):
    jobs = [NewRecord(b"%d" % n, b"key", headers=[("job", b"%d" % n)]) for n in range(4)]
    kafka.append("payments", jobs, partition=0)
    run("topics", "purge", "payments", "--partition", "0", "--before", "2", "--yes")
    copy = share_letter(3, b"3", b"key")
    kafka.append(
        "dead", [share_letter(0), share_letter(1, b"1"), share_letter(2), copy], partition=0
    )
    assert "offset 0 is skipped: it has no copy" in run("resend", "dead", "--yes", status=1).stderr
    assert [(r.partition, r.key, r.value, [*r.headers]) for r in kafka.records("payments")[2:]] == [
        (0, None, b"1", []),
        (0, b"key", b"2", [("job", b"2")]),
        (0, b"key", b"3", [("job", b"3")]),
    ]


def test_letter_that_fits_only_with_compression_arrives(run, kafka):
    run("topics", "alter", "payments", "--config", "max.message.bytes=2000")
    kafka.append("dead", [letter(0), letter(b" " * 50_000 + b"1"), letter(2)], partition=0)
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [0, 1, 2]


def test_pipe_refuses_letters_of_another_origin_and_without_a_copy(run, kafka):
    kafka.append("dead", [letter(0, "shipments"), share_letter(0)], partition=0)
    foreign, bare = run("consume", "dead", "--json").stdout.splitlines()
    pipe = ["produce", "payments", "--json", "--resend"]
    assert "a dead letter of shipments" in run(*pipe, stdin=foreign, status=1).stderr
    assert "without a copy" in run(*pipe, "--any-origin", stdin=bare, status=1).stderr
    assert numbers(kafka) == []
    run(*pipe, "--any-origin", stdin=foreign)
    assert numbers(kafka) == [0]


# Interruptions ------------------------------------------------------------------------------------


def killed_at_commit(run, monkeypatch, number, *, is_stored):
    """Run the command until its nth commit. Odd commits record a step, and even ones end it."""
    commit, calls = admin.commit, []

    async def commit_or_die(*arguments, **options):
        calls.append(None)
        if len(calls) < number or is_stored:
            await commit(*arguments, **options)
        if len(calls) == number:
            raise SystemExit(137)

    with monkeypatch.context() as patch:
        patch.setattr(admin, "commit", commit_or_die)
        run("resend", "dead", "--yes", status=137)


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("number", [1, 2, 3, 4])
def test_each_letter_arrives_once_wherever_the_command_dies(
    run, kafka, monkeypatch, number, is_stored
):
    monkeypatch.setattr(resend_plan, "RESEND_RECORDS", 7)
    topics = Random(1).choices(["payments", "shipments"], k=20)
    kafka.append("dead", [letter(n, topic) for n, topic in enumerate(topics)], partition=0)
    killed_at_commit(run, monkeypatch, number, is_stored=is_stored)
    run("resend", "dead", "--yes")
    assert sorted(numbers(kafka) + numbers(kafka, "shipments")) == list(range(20))


@pytest.mark.parametrize(("choice", "expected"), [("skip", [0, 1]), ("send", [0, 1, 0, 1])])
def test_old_step_is_named_and_the_user_decides(run, kafka, monkeypatch, choice, expected):
    kafka.append("dead", [letter(0), letter(1)], partition=0)
    killed_at_commit(run, monkeypatch, 2, is_stored=False)
    monkeypatch.setattr(resender, "REPEAT_MS_MAX", -1)
    error = run("resend", "dead", "--yes", status=1).stderr
    assert "may have sent offsets 0 to 1 of partition 0" in error
    run("resend", "dead", "--yes", "--in-doubt", choice)
    assert (numbers(kafka), position(kafka)) == (expected, 2)


def test_step_that_has_lost_a_letter_is_not_repeated(run, kafka, monkeypatch):
    kafka.append("dead", [letter(0), letter(1)], partition=0)
    killed_at_commit(run, monkeypatch, 2, is_stored=False)
    run("topics", "purge", "dead", "--partition", "0", "--before", "1", "--yes")
    assert "--in-doubt" in run("resend", "dead", "--yes", status=1).stderr
    assert numbers(kafka) == [0, 1]


def test_group_is_listed_with_the_unsent_letters_as_its_lag(run, kafka):
    kafka.append("dead", [letter(n) for n in range(5)], partition=0)
    run("resend", "dead", "--count", "2", "--yes")
    assert [row["lag"] for row in json.loads(run("groups", "list", "--json").stdout)] == [3]
