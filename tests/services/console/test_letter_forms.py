"""The console's forms send the job of a letter that a real share consumer has rejected."""

from itertools import count

import pytest
from click.testing import CliRunner
from confluent_kafka import AcknowledgeType, ShareConsumer

from tests.support.dead_letters import share_letter
from tests.support.servers.console_pages import Page
from tests.support.servers.consoles import running_console
from tidings.cli import main
from tidings.embedded import NewRecord
from tidings.inputs.queues import LETTER_COPY, LETTER_TOPIC, OFFSET_RESET
from tidings.inputs.topic_configs import DEAD_LETTERS_ENABLE
from tidings.testing import broker

pytestmark = [pytest.mark.real, pytest.mark.extended]

TRACE = [("trace", b"1")]

_numbers = count()


@pytest.fixture(scope="module")
def kafka():
    with broker() as running:
        yield running


@pytest.fixture(scope="module")
def console(kafka):
    with running_console("--broker", kafka.bootstrap_servers) as running:
        yield running


def reject(kafka, topic, group, letter_count):
    """Reject jobs until the topic of the letters has that many."""
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": group}
    with ShareConsumer(settings | {"share.acknowledgement.mode": "explicit"}) as worker:
        worker.subscribe([topic])
        while len(kafka.records(f"dlq.{topic}")) < letter_count:
            for job in worker.poll(0.1):
                worker.acknowledge(job, AcknowledgeType.REJECT)


def rejected_jobs(kafka, total, *, has_copy=False, group_count=1):
    """Return a topic whose jobs some plain share groups have rejected."""
    topic = f"jobs-{next(_numbers)}"
    kafka.create_topic(topic, 2)
    kafka.create_topic(f"dlq.{topic}", configs={DEAD_LETTERS_ENABLE: "true"})
    kafka.append(topic, [NewRecord(b"%d" % n, b"key", TRACE) for n in range(total)], partition=0)
    configs = {
        OFFSET_RESET: "earliest",
        LETTER_TOPIC: f"dlq.{topic}",
        LETTER_COPY: str(has_copy).lower(),
    }
    for number in range(1, group_count + 1):
        kafka.configure_group(f"{topic}-{number}", configs)
        reject(kafka, topic, f"{topic}-{number}", number * total)
    return topic


def resent(kafka, topic, total):
    records = (each for each in kafka.records(topic) if each.partition or each.offset >= total)
    return [(each.partition, each.key, each.value, [*each.headers]) for each in records]


def open_form(browser, console, topic):
    page = Page(browser, f"{console.url}/topics/dlq.{topic}")
    page.wait_for("(document.querySelector('.row').click(), true)")
    page.click("Send to…")
    page.wait_for(f"document.querySelector('dialog [name=to]').value === '{topic}'")
    return page


def send_all(browser, console, topic):
    page = Page(browser, f"{console.url}/topics/dlq.{topic}")
    page.click("Send all records to…")
    page.wait_for_text(f"will be sent to {topic}.")
    return page


@pytest.mark.parametrize("has_copy", [False, True])
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ("nothing", (0, b"key", b"0", TRACE)),
        ("partition", (1, b"key", b"0", TRACE)),
        ("header", (0, b"key", b"0", [*TRACE, ("note", b"fixed")])),
        ("value", (0, b"key", b"7", TRACE)),
    ],
)
def test_correction_changes_only_what_was_edited(
    browser, console, kafka, has_copy, change, expected
):
    topic = rejected_jobs(kafka, 1, has_copy=has_copy)
    page = open_form(browser, console, topic)
    inputs = "[...document.querySelectorAll('dialog :is([name=key], [name=value])')]"
    assert browser.run(f"{inputs}.map((each) => each.value)") == ["key", "0"]
    if change == "partition":
        select = "document.querySelector('dialog [aria-label=Partition]')"
        page.wait_for(f"{select}.length === 3 && ({select}.value = '1')")
    elif change == "header":
        page.type("dialog [name=headers]", "trace: 1\nnote: fixed")
    elif change == "value":
        page.type("textarea[name=value]", "7")
    page.click("Send")
    page.wait_for_text("Record stored")
    assert resent(kafka, topic, 1) == [expected]
    page.wait_for_text(f"1 record sent to {topic}.")


def test_letters_without_their_originals_are_named_and_the_others_sent(browser, console, kafka):
    topic = rejected_jobs(kafka, 10)
    options = ["--partition", "0", "--before", "2", "--yes", "--broker", kafka.bootstrap_servers]
    assert CliRunner().invoke(main, ["topics", "purge", topic, *options]).exit_code == 0
    page = send_all(browser, console, topic)
    page.wait_for_text("2 records have no job, and will be left out.")
    page.click("Send")
    page.wait_for_text(f"8 of 8 records sent to {topic}. 2 left out.")
    page.wait_for_text("partition 0, offset 1 is left out: it has no copy")
    assert [value for _, _, value, _ in resent(kafka, topic, 10)] == [
        b"%d" % n for n in range(2, 10)
    ]


def test_form_does_not_send_an_empty_job_for_a_lost_original(browser, console, kafka):
    topic = rejected_jobs(kafka, 1)
    console.send("DELETE", f"topics/{topic}/records")
    page = open_form(browser, console, topic)
    page.type("dialog [name=headers]", "note: fixed")
    page.click("Send")
    page.wait_for_text("Enter the job")
    assert kafka.records(topic) == []


def test_job_that_two_groups_have_failed_goes_back_once(browser, console, kafka):
    topic = rejected_jobs(kafka, 2, group_count=2)
    page = send_all(browser, console, topic)
    page.click("Send")
    page.wait_for_text("2 sent with another letter of the same job.")
    page.wait_for("document.querySelectorAll('.row:has(.sent)').length === 4")
    assert [value for _, _, value, _ in resent(kafka, topic, 2)] == [b"0", b"1"]


def test_newer_original_is_sent_only_on_request(browser, console, kafka):
    kafka.create_topic(topic := f"jobs-{next(_numbers)}")
    kafka.create_topic(f"dlq.{topic}")
    kafka.append(f"dlq.{topic}", [share_letter(topic, 0)])
    (letter,) = kafka.records(f"dlq.{topic}")
    kafka.append(topic, [NewRecord(b"new", timestamp_ms=letter.timestamp_ms + 1)])
    page = send_all(browser, console, topic)
    page.click("Send")
    page.wait_for_text("is newer than the letter")
    assert resent(kafka, topic, 1) == []
    page = send_all(browser, console, topic)
    page.click_label("Send the originals that are newer than their letters")
    page.click("Send")
    page.wait_for_text("1 of 1 record sent")
    assert resent(kafka, topic, 1) == [(0, None, b"new", [])]


def test_queue_loses_its_letters_once_they_are_dealt_with(browser, console, kafka):
    kafka.create_queue(topic := f"jobs-{next(_numbers)}")
    kafka.append(topic, [b"0", b"1"])
    reject(kafka, topic, topic, 2)
    page = open_form(browser, console, topic)
    page.click("Send")
    page.wait_for_text("Record stored")
    Page(browser, f"{console.url}/groups/{topic}").wait_for_text("1 dead")
    page = Page(browser, f"{console.url}/topics/dlq.{topic}")
    page.click("Discard all records…")
    page.wait_for_text("their jobs are then lost")
    page.wait_for_text("1 letter will be discarded.")
    page.click("Discard")
    page.wait_for_text("1 letter discarded")
    assert (kafka.records(f"dlq.{topic}"), len(kafka.records(topic))) == ([], 3)
    page.wait_for("!document.querySelector('.row')")
