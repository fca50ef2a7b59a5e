"""The console shows, finds and saves the job of a dead letter."""

import json
from dataclasses import replace
from itertools import count

import pytest
from click.testing import CliRunner
from confluent_kafka import AcknowledgeType, ShareConsumer

from tests.support.dead_letters import share_letter
from tests.support.servers.console_pages import Page
from tests.support.servers.console_setups import SAVE_TO_VARIABLE
from tests.support.servers.consoles import running_console
from tidings.cli import main
from tidings.clock import SystemClock
from tidings.embedded import NewRecord
from tidings.testing import broker

pytestmark = pytest.mark.real

ROWS = "[...document.querySelectorAll('.row')]"
COPY_TO_VARIABLE = "navigator.clipboard.writeText = async (text) => { window.copied = text; }"
NOTE = "document.querySelector('.original')"

_numbers = count()


@pytest.fixture(scope="module")
def kafka():
    with broker() as running:
        yield running


@pytest.fixture(scope="module")
def console(kafka):
    with running_console("--broker", kafka.bootstrap_servers) as running:
        yield running


def jobs_of(total, word="job"):
    time_ms = SystemClock().now_ms() - 60_000
    return [
        NewRecord(b'{"n": %d}' % n, f"{word}-{n}".encode(), [("trace", b"t%d" % n)], time_ms)
        for n in range(total)
    ]


def new_topics(kafka, jobs, *, is_identified=True):
    """Return a topic with these jobs, and one that has a bare letter for each."""
    origin = f"jobs-{next(_numbers)}"
    letters = [
        share_letter(origin, n, job if is_identified else None) for n, job in enumerate(jobs)
    ]
    for topic, records in ((origin, jobs), (f"dlq.{origin}", letters)):
        kafka.create_topic(topic)
        kafka.append(topic, records)
    return origin, f"dlq.{origin}"


def purge(kafka, topic, offset):
    arguments = ["topics", "purge", topic, "--before", str(offset), "--yes"]
    assert (
        CliRunner().invoke(main, [*arguments, "--broker", kafka.bootstrap_servers]).exit_code == 0
    )


def recreate(kafka, console, topic, records):
    console.send("DELETE", f"topics/{topic}")
    kafka.create_topic(topic)
    kafka.append(topic, records)


def download(console, topic, **query):
    body = console.request(f"/api/topics/{topic}/records.jsonl", query)[1]
    return [*map(json.loads, body.splitlines())]


def contents(records):
    return [(record.key, record.value, [*record.headers]) for record in records]


# The requests -----------------------------------------------------------------------------------


@pytest.mark.parametrize("timestamp_type", ["CreateTime", "LogAppendTime"])
def test_rejected_job_is_the_same_with_and_without_a_copy(kafka, console, timestamp_type):
    origin = f"jobs-{next(_numbers)}"
    kafka.create_topic(origin, configs={"message.timestamp.type": timestamp_type})
    kafka.create_topic(f"dlq.{origin}", configs={"errors.deadletterqueue.group.enable": "true"})
    kafka.append(origin, jobs_of(1))
    arrivals, rows = console.live(f"dlq.{origin}", find="job-0"), []
    for copies in ("false", "true"):
        configs = {
            "share.auto.offset.reset": "earliest",
            "errors.deadletterqueue.topic.name": f"dlq.{origin}",
            "errors.deadletterqueue.copy.record.enable": copies,
        }
        kafka.configure_group(group := f"{origin}-{copies}", configs)
        settings = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": group}
        with ShareConsumer(settings | {"share.acknowledgement.mode": "explicit"}) as worker:
            worker.subscribe([origin])
            while not len(jobs := worker.poll(0.2)):
                pass
            worker.acknowledge(jobs[0], AcknowledgeType.REJECT)
            worker.commit_sync()
    while len(rows) < 2:
        rows += arrivals()["records"]
    for row in rows:
        assert (row["key"]["text"], row["value"]["text"]) == ("job-0", '{"n": 0}')
        assert (row["headers"][0][0], row["failure"]["indexes"]) == ("trace", [*range(1, 9)])
        assert (row["missing"], row["doubt"], row["job_id"]) == (None, None, rows[0]["job_id"])
    assert int(rows[0]["job_id"], 16)


@pytest.mark.parametrize(
    "query",
    [
        {"find": "job-7"},
        {"find": "t7", "where": "headers"},
        {"filter": "value.n = 7"},
        {"filter": "key = 'job-7'"},
    ],
)
def test_search_and_download_select_a_letter_by_its_job(kafka, console, query):
    _, letters = new_topics(kafka, jobs_of(10))
    rows, end = console.lines(letters, **query)
    assert ([row["offset"] for row in rows], end["looked_at"]) == ([7], 10)
    assert [line["key"] for line in download(console, letters, **query)] == ["job-7"]


def test_download_keeps_the_order_of_letters_and_ordinary_records(kafka, console):
    origin, letters = new_topics(kafka, jobs := jobs_of(2500))
    kafka.append(letters, [NewRecord(b"", b"plain"), share_letter(origin, 0, jobs[0]), b""])
    keys = [job.key.decode() for job in jobs]
    assert [line["key"] for line in download(console, letters)] == [*keys, "plain", "job-0", None]


def test_value_download_has_the_job_or_says_why_not(kafka, console):
    origin, letters = new_topics(kafka, jobs_of(2))
    purge(kafka, origin, 1)
    path, query = f"/api/topics/{letters}/records/0", {"download": "value"}
    assert console.request(f"{path}/1", query) == (200, b'{"n": 1}')
    status, body = console.request(f"{path}/0", query)
    assert (status, b"it was deleted" in body) == (404, True)


# In a browser -----------------------------------------------------------------------------------


@pytest.mark.extended
def test_rows_show_their_jobs_and_a_search_finds_a_key(browser, console, kafka):
    origin, letters = new_topics(kafka, jobs_of(3))
    purge(kafka, origin, 1)
    page = Page(browser, f"{console.url}/topics/{letters}")
    # A row has `content-visibility: auto`, so its `innerText` is empty until the next frame.
    rows = page.wait_for(f"{ROWS}.length === 3 && {ROWS}.map((row) => row.textContent)")
    assert ("job-2" in rows[0], '{"n": 2}' in rows[0], "No job" in rows[2]) == (True,) * 3
    assert "null" not in "".join(rows)
    browser.run(f"{ROWS}[2].click()")
    page.wait_for_text("The letter cannot be sent: it has no copy")
    page.type("input[type=search]", "job-1")
    page.wait_for_text("1 record found.")


@pytest.mark.extended
def test_details_and_copy_have_the_whole_job(browser, console, kafka):
    job = replace(jobs_of(1)[0], value=b"x" * 3000 + b" the end")
    page = Page(browser, f"{console.url}/topics/{new_topics(kafka, [job])[1]}")
    page.wait_for(f"({ROWS}[0].click(), true)")
    page.wait_for("document.querySelector('.details pre').textContent.endsWith('the end')")
    browser.run(COPY_TO_VARIABLE)
    page.click("Copy record")
    line = json.loads(page.wait_for("window.copied"))
    assert (line["value"].encode(), line["headers"][0]) == (job.value, ["trace", "t0"])


@pytest.mark.extended
def test_newer_original_is_marked_and_stays_out_of_downloads(browser, console, kafka):
    origin, letters = new_topics(kafka, jobs_of(1), is_identified=False)
    later_ms = SystemClock().now_ms() + 1000
    recreate(kafka, console, origin, [NewRecord(b"other", timestamp_ms=later_ms)])
    page = Page(browser, f"{console.url}/topics/{letters}")
    page.wait_for_text("possibly another job other")
    browser.run(f"{ROWS}[0].click(), {COPY_TO_VARIABLE}")
    page.click("Copy record")
    assert json.loads(page.wait_for("window.copied"))["value"] == "other"
    assert [line["value"] for line in download(console, letters)] == [None]
    page.click(origin)
    page.wait_for_text("newer than its dead letter, so it may not be the original")


@pytest.mark.parametrize("purged", [0, 2])
@pytest.mark.extended
def test_uploaded_download_stores_the_jobs(browser, console, kafka, purged):
    origin, letters = new_topics(kafka, jobs := jobs_of(10))
    if purged:
        purge(kafka, origin, purged)
    page = Page(browser, f"{console.url}/topics/{letters}")
    page.wait_for(f"{ROWS}.length === 10")
    browser.run(SAVE_TO_VARIABLE)
    page.click("Download")
    page.click("These records")
    saved = page.wait_for("window.saved")
    page = Page(browser, f"{console.url}/topics/{origin}")
    page.click("⋯")
    page.click("Upload a file…")
    page.choose_file("letters.jsonl", json.dumps(saved))
    page.wait_for_text("10 records.")
    page.click("Upload")
    if purged:
        page.wait_for_text("line 1 (partition 0, offset 0): This is a dead letter without a copy")
        assert len(kafka.records(origin)) == 8
        page.click_label("Go on without the records that the topic refuses (--skip-refused)")
        page.click("Upload")
        page.wait_for_text("line 2 (partition 0, offset 1) is skipped")
    page.wait_for_text(f"{10 - purged} records stored")
    assert contents(kafka.records(origin)) == contents(jobs[purged:]) * 2


@pytest.mark.parametrize(
    ("change", "note"),
    [
        ("none", ""),
        ("purge", "The original is gone: offset 0 has no record any more. The list begins with a"),
        ("recreate", "The original is gone: offset 0 now has another record."),
    ],
)
@pytest.mark.extended
def test_came_from_says_if_the_original_is_gone(browser, console, kafka, change, note):
    origin, letters = new_topics(kafka, jobs_of(2))
    if change == "purge":
        purge(kafka, origin, 1)
    elif change == "recreate":
        recreate(kafka, console, origin, [b"other"])
    page = Page(browser, f"{console.url}/topics/{letters}?order=oldest")
    page.wait_for(f"({ROWS}[0].click(), true)")
    page.click(origin)
    page.wait_for(f"document.querySelector('h1').innerText === '{origin}'")
    page.wait_for_text("Live shows newer records")
    assert browser.run(f"{NOTE}.checkVisibility()") == bool(note)
    assert browser.run(f"{NOTE}.textContent").startswith(note)
    page.choose("Order", "Newest first")
    page.wait_for(f"!{NOTE}.checkVisibility()")
