"""`tidings resend`: each letter goes to its origin once, however often the command runs."""

import json
import re
import shlex
from contextlib import nullcontext
from functools import partial
from random import Random

import pytest
from confluent_kafka import Producer
from kafka import KafkaConsumer, OffsetAndMetadata, TopicPartition

from tests import ROOT
from tests.support.dead_letters import spring_place
from tidings.client.loading.loader import Loader
from tidings.client.resending import account, sender, steps
from tidings.client.resending.account import LetterAccount
from tidings.client.resending.entries import TOPIC
from tidings.client.topics import summary_of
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


def test_each_letter_goes_to_its_origin_after_a_preview(run, kafka):
    kafka.append("dead", [letter(0), letter(1, "shipments", "NoStock"), letter(2)], partition=0)
    preview = run("resend", "dead", stdin="n\n", status=1).stdout
    assert [line.split() for line in preview.splitlines()[1:3]] == [
        ["payments", "2", "Timeout"],
        ["shipments", "1", "NoStock"],
    ]
    assert "Every group that reads payments, shipments will see these records again" in preview
    run("resend", "dead", "--dry-run")
    assert (numbers(kafka), TOPIC in run("topics", "list").stdout) == ([], False)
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


def test_later_selections_leave_out_exactly_the_sent_letters(run, kafka):
    reasons = ["Early", "Late", "Early", "Early", "Late", "Early"]
    kafka.append("dead", [letter(n, reason=why) for n, why in enumerate(reasons)], partition=0)
    run("resend", "dead", "--grep", "early", "--yes")
    assert numbers(kafka) == [0, 2, 3, 5]
    run("resend", "dead", "--count", "1", "--yes")
    assert numbers(kafka) == [0, 2, 3, 5, 1]
    kafka.append("dead", [letter(6)], partition=0)
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [0, 2, 3, 5, 1, 4, 6]


def test_aborted_letters_are_not_sent(run, kafka):
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": "a"}
    producer = Producer(settings | {"log_level": 0})
    producer.init_transactions()
    for number in range(3):
        producer.begin_transaction()
        producer.produce("dead", b"%d" % number, partition=0, headers=letter(0).headers)
        producer.flush()
        (producer.abort_transaction if number == 1 else producer.commit_transaction)()
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [0, 2]


def test_scattered_selection_is_remembered(run, kafka):
    kafka.append("dead", [letter(n, reason="ab"[n % 2] * 3) for n in range(3000)], partition=0)
    run("resend", "dead", "--grep", "bbb", "--yes")
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [*range(1, 3000, 2), *range(0, 3000, 2)]


def test_letters_that_cannot_be_sent_are_named_and_stay(run, kafka):
    kafka.create_topic("prices", configs={"cleanup.policy": "compact"})
    bad = [NewRecord(b"0"), letter(1, "gone"), letter(2, "prices", key=None)]
    kafka.append("dead", [*bad, letter(3), letter(4, "prices")], partition=0)
    error = run("resend", "dead", "--yes", status=1).stderr
    for part in ("offset 0 is left out: its origin", "gone does not exist", "3 letters cannot be"):
        assert part in error
    assert (numbers(kafka), numbers(kafka, "prices")) == ([3], [4])
    kafka.create_topic("gone")
    run("topics", "alter", "prices", "--config", "cleanup.policy=delete")
    run("resend", "dead", "--to", "shipments", "--yes")
    found = [numbers(kafka, topic) for topic in ("shipments", "gone", "prices", "payments")]
    assert found == [[0], [1], [4, 2], [3]]
    assert "0 letters sent" in run("resend", "dead", "--yes").stderr


def test_letter_of_a_share_group_is_completed_from_its_original(run, kafka):
    jobs = [NewRecord(b"%d" % n, b"key", headers=[("job", b"%d" % n)]) for n in range(4)]
    kafka.append("payments", jobs, partition=0)
    run("topics", "purge", "payments", "--partition", "0", "--before", "2", "--yes")
    copy = share_letter(3, b"3", b"key")
    kafka.append(
        "dead", [share_letter(0), share_letter(1, b"1"), share_letter(2), copy], partition=0
    )
    assert "offset 0 is left out: it has no copy" in run("resend", "dead", "--yes", status=1).stderr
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


# The account --------------------------------------------------------------------------------------


def test_again_includes_sent_and_discarded_letters(run, kafka):
    kafka.append("dead", [letter(0), letter(1, reason="Hopeless"), letter(2)], partition=0)
    result = run("resend", "dead", "--grep", "hopeless", "--discard", stdin="y\n")
    assert "stay in the topic" in result.stdout
    assert "1 letter discarded" in result.stderr
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [0, 2]
    run("resend", "dead", "--again", "--yes")
    assert numbers(kafka) == [0, 2, 0, 1, 2]


def spring_letter(value, offset, group):
    place = spring_place("kafka_dlt-original-", b"payments", partition=0)
    place[2] = (place[2][0], offset.to_bytes(8))
    return NewRecord(value, b"key", [*place, ("kafka_dlt-original-consumer-group", group)])


def test_letters_of_one_job_go_back_once(run, kafka):
    kafka.append("dead", [spring_letter(b"0", 0, b"a"), spring_letter(b"0", 0, b"b")], partition=0)
    kafka.append("dead", [spring_letter(b"0", 0, b"c"), spring_letter(b"0", 1, b"c")], partition=1)
    error = run("resend", "dead", "--yes").stderr
    assert "2 letters sent\n2 letters counted as sent" in error
    kafka.append("dead", [spring_letter(b"0", 1, b"late")], partition=0)
    assert "0 letters sent" in run("resend", "dead", "--yes").stderr
    assert numbers(kafka) == [0, 0]


def test_discarding_one_letter_of_a_job_leaves_the_other_open(run, kafka):
    kafka.append("dead", [spring_letter(b"0", 0, b"a"), spring_letter(b"0", 0, b"b")], partition=0)
    run("resend", "dead", "--discard", "--count", "1", "--yes")
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [0]


def test_job_stays_sent_for_its_other_letter_after_the_first_is_deleted(run, kafka):
    for number in (0, 1):
        kafka.append("dead", [spring_letter(b"0", 0, b"%d" % number)], partition=number)
    run("resend", "dead", "--partition", "0", "--yes")
    run("topics", "purge", "dead", "--partition", "0", "--before", "end", "--yes")
    for _ in range(2):
        run("resend", "dead", "--yes")
        assert (numbers(kafka), len(entries(kafka))) == ([0], 1)
    run("topics", "purge", "dead", "--before", "end", "--yes")
    run("resend", "dead", "--yes")
    assert entries(kafka) == {}


def entries(kafka):
    newest = {record.key: record.value for record in kafka.records(TOPIC)}
    return {key: json.loads(value) for key, value in newest.items() if value}


@pytest.mark.parametrize("has_ids", [True, False])
def test_topic_that_is_created_again_starts_afresh(run, kafka, monkeypatch, has_ids):
    if not has_ids:
        monkeypatch.setattr(account, "summary_of", lambda t: summary_of(t)._replace(topic_id=None))
    for numbers_of_run in ([0, 1], [2, 3, 4], [5]):
        kafka.append("dead", [*map(letter, numbers_of_run)], partition=0)
        for _ in range(2):
            run("resend", "dead", "--yes")
        run("topics", "delete", "dead", "--yes")
        kafka.create_topic("dead", partitions=2)
    assert (numbers(kafka), len(entries(kafka))) == ([*range(6)], 1)


def test_account_holds_for_letters_that_were_copied_to_another_cluster(run, kafka):
    kafka.append("dead", [letter(0), letter(1)], partition=0)
    run("resend", "dead", "--count", "1", "--yes")
    ((key, entry),) = entries(kafka).items()
    entry["source"] = {"cluster_id": "other", "topic_id": "other"}
    kafka.append(TOPIC, [NewRecord(json.dumps(entry).encode(), key)])
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [0, 1]


def test_unreadable_entry_stops_its_topic_until_it_is_removed(run, kafka):
    kafka.append("dead", [letter(0), letter(1)], partition=0)
    run("resend", "dead", "--count", "1", "--yes")
    kafka.append(TOPIC, [NewRecord(b"?", key) for key in (b"dead/odd", b"dead-end/odd")])
    assert "tombstone for the key dead/odd" in run("resend", "dead", "--yes", status=1).stderr
    kafka.append(TOPIC, [NewRecord(None, b"dead/odd")])
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [0, 1]


def test_account_that_retention_would_delete_is_refused(run, kafka):
    kafka.create_topic(TOPIC)
    kafka.append("dead", [letter(0)], partition=0)
    remedy = re.search("`tidings (.*)`", run("resend", "dead", "--yes", status=1).stderr)[1]
    assert numbers(kafka) == []
    run(*shlex.split(remedy), "--yes")
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [0]


@pytest.mark.parametrize("options", [[], ["--group", "mine"]])
def test_letters_that_the_last_release_has_sent_stay_sent(run, kafka, options):
    kafka.append("dead", [letter(n) for n in range(8)], partition=0)
    group = options[-1] if options else "tidings-resend-dead"
    # Version 0.7.0 has sent 0, 1, 3 and 4, and was killed while it sent 6.
    attempt = [[7, 0, 0], 1_700_000_000_000, 1, {"payments": [2, "murmur2_random"]}, True, None]
    metadata = json.dumps({"sent": [1, 2], "step": [4, 1], "attempt": attempt})
    consumer = KafkaConsumer(bootstrap_servers=kafka.bootstrap_servers, group_id=group)
    consumer.commit({TopicPartition("dead", 0): OffsetAndMetadata(2, metadata, -1)})
    consumer.close()
    preview = run("resend", "dead", *options, stdin="n\n", status=1)
    assert preview.stdout.split()[3:5] == ["payments", "4"], preview.output
    run("groups", "delete", group)
    assert "offsets 6 of partition 0" in run("resend", "dead", "--yes", status=1).stderr
    assert numbers(kafka) == [2, 5, 7]
    run("resend", "dead", "--yes", "--in-doubt", "send")
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [2, 5, 7, 6]


def test_offsets_of_an_ordinary_group_do_not_count_as_sent(run, kafka):
    kafka.append("dead", [letter(0)], partition=0)
    run("consume", "dead", "--group", "monitoring", "--commit")
    assert (
        "Omit --group" in run("resend", "dead", "--group", "monitoring", "--yes", status=1).stderr
    )
    run("resend", "dead", "--yes")
    assert numbers(kafka) == [0]


def test_queue_is_purged_up_to_its_first_open_letter(run, kafka):
    def dead_and_left():
        described = json.loads(run("queues", "describe", "jobs", "--json").stdout)
        return described["dead"], numbers(kafka, "dlq.jobs")

    run("queues", "create", "jobs")
    reasons = ["Early", "Late", "Early", "Hopeless", "Late"]
    kafka.append("dlq.jobs", [letter(n, "jobs", why) for n, why in enumerate(reasons)])
    run("resend", "dlq.jobs", "--grep", "early", "--yes")
    assert dead_and_left() == (3, [1, 2, 3, 4])
    assert (
        "jobs are then lost"
        in run("resend", "dlq.jobs", "--grep", "hopeless", "--discard", "--yes").stdout
    )
    assert dead_and_left() == (2, [1, 2, 3, 4])
    run("resend", "dlq.jobs", "--count", "1", "--yes")
    assert dead_and_left() == (1, [4])
    run("resend", "dlq.jobs", "--yes")
    assert (dead_and_left(), numbers(kafka, "jobs")) == ((0, []), [0, 2, 1, 4])
    assert entries(kafka) == {}


def test_queue_does_not_count_another_letter_of_a_job_that_has_gone_back(run, kafka):
    run("queues", "create", "payments", "--yes")
    twins = [spring_letter(b"0", 0, group) for group in (b"first", b"second")]
    kafka.append("dlq.payments", [twins[0], letter(1), twins[1]])
    run("resend", "dlq.payments", "--count", "1", "--yes")
    assert json.loads(run("queues", "describe", "payments", "--json").stdout)["dead"] == 1


def test_letters_of_an_ordinary_topic_are_not_purged(run, kafka):
    kafka.create_topic("dlq.payments")
    kafka.append("dlq.payments", [letter(0)])
    run("resend", "dlq.payments", "--yes")
    assert (numbers(kafka), numbers(kafka, "dlq.payments")) == ([0], [0])


# Interruptions ------------------------------------------------------------------------------------


def killed_at_write(run, monkeypatch, number, *, is_stored):
    """Run the command until its nth write. Odd writes claim a step, and even ones end it."""
    write, calls = LetterAccount.write, []

    async def write_or_die(self, cluster, changes):
        calls.extend([changes] if changes else [])
        if len(calls) < number or is_stored:
            await write(self, cluster, changes)
        if len(calls) == number:
            raise SystemExit(137)

    monkeypatch.setattr(sender, "PATIENCE_MS", 0)
    with monkeypatch.context() as patch:
        patch.setattr(LetterAccount, "write", write_or_die)
        run("resend", "dead", "--yes", status=137)


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("number", [1, 2, 3, 4])
def test_each_letter_arrives_once_wherever_the_command_dies(
    run, kafka, monkeypatch, number, is_stored
):
    monkeypatch.setattr(steps, "RESEND_RECORDS", 7)
    topics = Random(1).choices(["payments", "shipments"], k=30)
    kafka.append("dead", [letter(n, topic) for n, topic in enumerate(topics)], partition=0)
    killed_at_write(run, monkeypatch, number, is_stored=is_stored)
    killed_at_write(run, monkeypatch, 2, is_stored=False)
    run("resend", "dead", "--yes")
    assert sorted(numbers(kafka) + numbers(kafka, "shipments")) == list(range(30))
    assert {entry["state"] for entry in entries(kafka).values()} == {"sent"}


@pytest.mark.parametrize(("choice", "again"), [("skip", []), ("send", [0, 1])])
def test_old_step_is_named_and_the_user_decides(run, kafka, monkeypatch, choice, again):
    kafka.append("dead", [letter(0), letter(1)], partition=0)
    killed_at_write(run, monkeypatch, 2, is_stored=False)
    monkeypatch.setattr(sender, "REPEAT_MS_MAX", -1)
    kafka.append("dead", [letter(2)], partition=0)
    error = run("resend", "dead", "--yes", status=1).stderr
    assert "may have sent offsets 0 to 1 of partition 0" in error
    run("resend", "dead", "--yes", "--in-doubt", choice, "--count", "1")
    assert "may have sent offsets 1 of" in run("resend", "dead", "--yes", status=1).stderr
    for _ in range(2):
        run("resend", "dead", "--yes", "--in-doubt", choice)
    assert numbers(kafka) == [0, 1, 2, *again]


def test_letters_in_doubt_are_named_beside_many_that_are_left_out(run, kafka, monkeypatch):
    kafka.append("dead", [letter(0), *(letter(n, "gone") for n in range(30))], partition=0)
    killed_at_write(run, monkeypatch, 2, is_stored=False)
    monkeypatch.setattr(sender, "REPEAT_MS_MAX", -1)
    assert "may have sent offsets 0 of" in run("resend", "dead", "--yes", status=1).stderr


def test_step_that_has_lost_a_letter_is_not_repeated(run, kafka, monkeypatch):
    kafka.append("dead", [letter(0), letter(1)], partition=0)
    killed_at_write(run, monkeypatch, 2, is_stored=False)
    run("topics", "purge", "dead", "--partition", "0", "--before", "1", "--yes")
    assert "--in-doubt" in run("resend", "dead", "--yes", status=1).stderr
    assert numbers(kafka) == [0, 1]


def test_step_is_not_repeated_after_its_keys_have_got_other_partitions(run, kafka, monkeypatch):
    origin = [("kafka_dlt-original-topic", b"payments")]
    kafka.append("dead", [NewRecord(b"%d" % n, b"%d" % n, origin) for n in range(20)], partition=0)
    killed_at_write(run, monkeypatch, 2, is_stored=False)
    run("topics", "alter", "payments", "--partitions", "5")
    options = ["--partitioner", "murmur2", "--yes"]
    assert "--in-doubt" in run("resend", "dead", *options, status=1).stderr
    assert sorted(numbers(kafka)) == [*range(20)]


def test_step_without_an_idempotent_producer_is_not_repeated(run, kafka, monkeypatch):
    kafka.append("dead", [letter(0), letter(1)], partition=0)
    with kafka.fail("InitProducerId", "CLUSTER_AUTHORIZATION_FAILED"):
        killed_at_write(run, monkeypatch, 2, is_stored=False)
    assert "--in-doubt" in run("resend", "dead", "--yes", status=1).stderr
    assert numbers(kafka) == [0, 1]


def test_claim_outlasts_a_lost_response_and_a_refused_repetition(run, kafka, monkeypatch):
    kafka.append("dead", [letter(0), letter(1)], partition=0)
    send = Loader.send
    faults = [
        partial(kafka.cut_before_reply, "Produce"),
        partial(kafka.fail, "Produce", "TOPIC_AUTHORIZATION_FAILED"),
        partial(kafka.fail, "Produce", "REQUEST_TIMED_OUT"),
    ]

    async def send_with_fault(*arguments):
        with faults.pop(0)() if faults else nullcontext():
            await send(*arguments)

    monkeypatch.setattr(Loader, "send", send_with_fault)
    monkeypatch.setattr(sender, "PATIENCE_MS", 0)
    for status in (1, 1, 1, 0):
        run("resend", "dead", "--yes", status=status)
    assert numbers(kafka) == [0, 1]


def test_step_that_has_timed_out_stays_in_doubt(run, kafka, monkeypatch):
    kafka.append("dead", [letter(0)], partition=0)
    send = Loader.send

    async def time_out(*arguments):
        with kafka.fail("Produce", "REQUEST_TIMED_OUT"):
            await send(*arguments)

    monkeypatch.setattr(Loader, "send", time_out)
    assert "Run the command again" in run("resend", "dead", "--yes", status=1).stderr
    assert [entry["state"] for entry in entries(kafka).values()] == ["possibly sent"]
