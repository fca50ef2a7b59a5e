"""A page is current and complete, or says that it is not. Forms and charts mean what they say."""

import json
from contextlib import ExitStack
from urllib.parse import quote

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer

from tests.support.dead_letters import HEADERS
from tests.support.servers.console_setups import (
    SAVE_TO_VARIABLE,
    console_of,
    new_topic,
    secured_or_open,
    transactional,
    visit,
)
from tidings.embedded import NewRecord

pytestmark = [pytest.mark.extended, pytest.mark.real]

ROWS = "document.querySelectorAll('.row').length"


@pytest.fixture(scope="module")
def setup():
    with secured_or_open(has_acls=False) as running:
        yield running


@pytest.fixture
def kafka(setup):
    return setup[0]


@pytest.fixture
def console(setup):
    return setup[1]


def live(browser, console, path):
    page = visit(browser, console, path)
    page.click("Live")
    page.wait_for_text("Waiting for new records")
    return page


def test_page_keeps_up_with_the_focus_in_a_table_and_says_when_it_pauses(browser, console, kafka):
    group = topic = new_topic(kafka, 1)
    console.send("POST", "group", {"to": "start", "topic": topic}, id=group)
    page = visit(browser, console, f"/groups/{group}")
    page.wait_for("(document.querySelector('tbody .value').focus(), true)")
    kafka.append(topic, [b"x"])
    page.wait_for_text("lag 2")
    assert browser.run("document.activeElement.matches('tbody .value')")
    browser.run("getSelection().selectAllChildren(document.querySelector('h1'))")
    kafka.append(topic, [b"x"])
    page.wait_for("/Paused since [\\d: -]+\\. Text is selected/.test(document.body.innerText)")
    assert "lag 2" in page.text()
    browser.run("getSelection().removeAllRanges()")
    page.wait_for(
        "/lag 3/.test(document.body.innerText) && !/Paused/.test(document.body.innerText)"
    )


def test_share_group_shows_who_runs_which_job_until_it_is_done(browser, console, kafka):
    kafka.create_queue("mail")
    kafka.append("mail", ["first", "second"])
    page = visit(browser, console, "/groups/mail")
    page.wait_for_text("2 waiting · 0 running · 0 waiting for a retry · 0 dead · the oldest")
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": "mail"}
    settings |= {"client.id": "<b>stuck</b>", "share.acknowledgement.mode": "explicit"}
    with ShareConsumer(settings) as worker:
        worker.subscribe(["mail"])
        (job,) = next(filter(None, (worker.poll(1) for _ in range(60))))
        page.wait_for_text("1 waiting · 1 running")
        assert "mail, partition 0, offset 0\n\t<b>stuck</b> at 127.0.0.1\t1" in page.text()
        assert "not reading" not in page.text()
        worker.acknowledge(job, AcknowledgeType.REJECT)
    page.wait_for_text("1 waiting · 0 running · 0 waiting for a retry · 1 dead")
    assert "Running job" not in page.text()


def test_count_of_a_search_says_whether_it_is_complete(browser, console, kafka):
    topic = new_topic(kafka)
    kafka.append(topic, [{"n": number % 6} for number in range(400)])
    page = visit(browser, console, f"/topics/{topic}?filter=value.n=0")
    page.wait_for(
        "/50 records found so far\\. Scanned 30\\d,.* may be more/.test(document.body.innerText)"
    )
    page.click("Continue")
    page.wait_for_text("67 records found. Scanned 400. The search is complete.")


def test_live_view_follows_new_partitions_and_continues_after_an_outage(browser, console, kafka):
    topic = new_topic(kafka, partitions=3)
    page = live(browser, console, f"/topics/{topic}")
    console.send("PATCH", f"topics/{topic}", {"partitions": 6})
    for partition in range(6):
        kafka.append(topic, [b"x"] * 5, partition=partition)
    page.wait_for(f"{ROWS} === 30")
    with kafka.cut("Metadata", times=10**6):
        page.wait_for(
            "document.querySelector('.live.paused') && "
            "/Paused since/.test(document.querySelector('.progress').innerText)"
        )
        kafka.append(topic, [b"meanwhile"])
    kafka.restart()
    page.wait_for_text("31 new records.")
    page.wait_for(f"!document.querySelector('.live.paused') && {ROWS} === 31")


def test_console_works_with_more_live_tabs_than_a_browser_has_connections(browser, console, kafka):
    topic = new_topic(kafka)
    with ExitStack() as tabs:
        for _ in range(7):
            tabs.enter_context(browser.other_tab())
            page = live(browser, console, f"/topics/{topic}")
        kafka.append(topic, [b"seen"])
        page.wait_for_text("1 new record.")


def test_live_view_warns_of_a_misspelled_field(browser, console, kafka):
    topic = new_topic(kafka)
    page = live(browser, console, f"/topics/{topic}?filter=value.totl>1")
    kafka.append(topic, [{"total": 5}])
    page.wait_for("document.querySelector('.progress .bad').innerText.includes('totl')")


def test_download_has_exactly_the_visible_records(browser, console, kafka):
    topic = new_topic(kafka)
    page = live(browser, console, f"/topics/{topic}")
    kafka.append(topic, [b"early"] * 3)
    page.wait_for(f"{ROWS} === 3")
    kafka.append(topic, [b"burst"] * 77)
    page.wait_for_text("53 new records, and 27 that arrived too fast to show.")
    browser.run(SAVE_TO_VARIABLE)
    page.click("Download")
    page.click("These records")
    offsets = [json.loads(line)["offset"] for line in page.wait_for("window.saved").splitlines()]
    assert offsets == [0, 1, 2, *range(30, 80)]


def test_download_with_an_invalid_filter_says_why_it_fails(browser, console, kafka):
    page = visit(browser, console, f"/topics/{new_topic(kafka, 1)}?filter=value.a>>")
    reason = page.wait_for("document.querySelector('.progress .bad').textContent")
    page.click("Download")
    page.click("All that match")
    assert page.wait_for("document.querySelector('#news').textContent") == reason


def test_page_says_that_rights_may_hide_something(browser):
    with secured_or_open(has_acls=True) as (kafka, console, _):
        producer = transactional(kafka, "hidden", "news", has_acls=True)
        console.send("POST", "group", {"to": "start", "topic": "news"}, id="g")
        kafka.allow("bob", "READ", group="*")
        kinds = "topic,group,transactional-id"
        assert console.get("missing-rights", of=kinds) == []
        with console_of(kafka, "bob") as bobs:
            for path, right in [
                ("/transactions", "all transactional ids"),
                ("/groups/g", "all topics"),
                ("/groups", "all topics"),
                ("/topics", "all topics"),
            ]:
                visit(browser, bobs, path).wait_for_text(
                    f"may be incomplete, because you lack Describe on {right}"
                )
            kafka.allow("bob", "DESCRIBE")
            kafka.allow("bob", "DESCRIBE", topic="*")
            assert bobs.get("missing-rights", of="topic,group") == []
            kafka.deny("bob", "DESCRIBE", topic="news")
            kafka.deny("bob", "ALL", group="g")
            assert bobs.get("missing-rights", of="topic,group") == [
                "Describe on all topics",
                "Describe on all groups",
            ]
        producer.abort_transaction()


def test_list_keeps_its_pages_after_a_letter_is_sent_and_the_form_fits_a_phone(
    browser, console, kafka
):
    dead, orders = new_topic(kafka), new_topic(kafka)
    kafka.append(dead, [NewRecord(b"x", b"k", HEADERS["Spring's retry topics"])] * 60)
    page = visit(browser, console, f"/topics/{dead}", width=390)
    page.click("Older records")
    page.wait_for(f"{ROWS} === 60 && (document.querySelectorAll('.row')[55].click(), true)")
    browser.run("document.querySelectorAll('.row')[55].scrollIntoView()")
    page.click("Send to…")
    page.type("dialog [name=to]", orders)
    assert (
        browser.run(
            "((box) => box.scrollWidth - box.clientWidth)(document.querySelector('dialog'))"
        )
        == 0
    )
    page.click("Send")
    page.wait_for_text(f"Record stored in {orders}")
    assert browser.run(ROWS) == 60


@pytest.mark.parametrize("buttons", [["Produce"], ["⋯", "Upload a file…"]])
def test_enter_in_the_key_field_submits_nothing(browser, console, kafka, buttons):
    page = visit(browser, console, f"/topics/{new_topic(kafka)}")
    for button in buttons:
        page.click(button)
    page.wait_for("(document.querySelector('dialog [name=key]').focus(), true)")
    browser.run(
        "for (const type of ['submit', 'invalid'])"
        "  addEventListener(type, () => { window.tried = true; }, true)"
    )
    page.press("Enter")
    assert browser.run("window.tried") is None


def query(browser, console, text):
    page = visit(browser, console, f"/sql?q={quote(text)}")
    page.wait_for_text("Download CSV")
    return page


def test_chart_has_every_number_and_sign_or_names_what_it_leaves_out(browser, console):
    text = "select 'c' || range city, 1 n, range - 1 total, to_timestamp(range) from range(31)"
    page = query(browser, console, text)
    captions = "[...document.querySelectorAll('.bars figcaption')].map((each) => each.innerText)"
    assert browser.run(captions) == ["n", "total"]
    assert browser.run("document.querySelector('.negative').getBoundingClientRect().width") > 0
    assert "The bars show the first 30 of 31 rows." in page.text()
    text = "select to_timestamp(range), nullif(range, 1) a, 1 b, 2 c, 3 d from range(4)"
    page = query(browser, console, text)
    assert (
        "a has no point for 1 row without a finite value or time. Only the table shows d."
        in page.text()
    )


def test_table_shows_every_time_with_its_date(browser, console):
    times = "timestamptz '1960-06-15 12:00', timestamptz 'infinity', date_trunc('day', now())"
    query(browser, console, f"select {times}")
    old, endless, today = browser.run(
        "[...document.querySelector('.answer tbody tr').cells].map((cell) => cell.innerText)"
    )
    assert (old, endless, today[10:]) == ("1960-06-15 12:00:00.000", "infinity", " 00:00:00.000")
