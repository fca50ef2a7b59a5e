"""The page of a topic acts only on the topic that it shows, and follows its partitions."""

import json
from itertools import count

import pytest

from tests.support.servers.console_pages import Page
from tests.support.servers.console_setups import SAVE_TO_VARIABLE
from tests.support.servers.consoles import running_console
from tidings.testing import broker

pytestmark = pytest.mark.real

REFUSAL = "was deleted and created again. Reload the page."
NOTICE = "was deleted and created again. This page still shows the old topic."
ROWS = "document.querySelectorAll('.row')"
NEW = [b"new"] * 3

_numbers = count()


@pytest.fixture(scope="module")
def kafka():
    with broker() as running:
        yield running


@pytest.fixture(scope="module")
def console(kafka):
    with running_console("--broker", kafka.bootstrap_servers) as running:
        yield running


@pytest.fixture
def topic(kafka):
    kafka.create_topic(name := f"topic-{next(_numbers)}")
    kafka.append(name, [b"old " + b"x" * 3000, b"old", b"old"])
    return name


@pytest.fixture
def page(browser, console, topic):
    page = Page(browser, f"{console.url}/topics/{topic}")
    page.wait_for(f"{ROWS}.length === 3")
    return page


def recreate(kafka, console, topic):
    console.send("DELETE", f"topics/{topic}")
    kafka.create_topic(topic)
    kafka.append(topic, NEW)


def refresh(page):
    page.browser.run("document.dispatchEvent(new Event('changed'))")


def values(kafka, topic):
    return [record.value for record in kafka.records(topic)]


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        *(("GET", path, None) for path in ("records", "records.jsonl", "records/0/0", "live")),
        ("GET", "resend", None),
        ("POST", "records", {}),
        ("POST", "upload", [{"id": 1}]),
    ],
)
def test_request_with_the_old_id_is_refused(kafka, console, topic, method, path, body):
    query = {"id": console.get(f"topics/{topic}")["id"], "name": "a.json"}
    recreate(kafka, console, topic)
    _, text = console.request(f"/api/topics/{topic}/{path}", query, method=method, body=body)
    assert REFUSAL in json.loads(text)["error"]
    assert values(kafka, topic) == NEW


@pytest.mark.extended
def test_notice_stays_until_the_user_opens_the_new_topic(page, console, kafka, topic):
    assert NOTICE not in page.text()
    recreate(kafka, console, topic)
    page.wait_for_text(NOTICE)
    page.type("input[type=search]", "new")
    page.wait_for_text(REFUSAL)
    page.click("Show the new topic")
    page.wait_for_text("3 records found.")
    assert NOTICE not in page.text()


@pytest.mark.parametrize(
    "clicks",
    [
        ["Send to…"],
        ["Produce again…"],
        ["Copy record"],
        ["Download value, 3 B"],
        ["Download", "These records"],
        ["Download", "All records"],
    ],
    ids=" ".join,
)
@pytest.mark.extended
def test_old_row_is_refused(page, console, kafka, topic, clicks):
    page.browser.run(f"{ROWS}[0].click(); {SAVE_TO_VARIABLE}")
    recreate(kafka, console, topic)
    refresh(page)
    page.wait_for_text(NOTICE)
    for text in clicks:
        page.click(text)
    page.wait_for_text(REFUSAL)
    assert not page.browser.run("Boolean(window.saved || document.querySelector('dialog'))")


@pytest.mark.extended
def test_long_value_of_an_old_row_is_refused(page, console, kafka, topic):
    recreate(kafka, console, topic)
    page.browser.run(f"{ROWS}[2].click()")
    page.wait_for_text(REFUSAL)
    assert not page.browser.run("Boolean(document.querySelector('.details, [aria-expanded=true]'))")


@pytest.mark.parametrize("action", ["Send", "Send all", "Produce", "Upload"])
@pytest.mark.extended
def test_open_form_is_refused_each_time(page, console, kafka, topic, action):
    kafka.create_topic(destination := f"{topic}-copy")
    if action == "Send":
        page.browser.run(f"{ROWS}[0].click()")
        page.click("Send to…")
        page.type("dialog input[name=to]", destination)
    elif action == "Send all":
        page.click("Send all records to…")
        page.type("dialog input[name=to]", destination)
        page.wait_for_text(f"will be sent to {destination}.")
    elif action == "Produce":
        page.click("Produce")
        page.type("textarea[name=value]", "1")
    else:
        page.click("⋯")
        page.click("Upload a file…")
        page.choose_file("rows.jsonl", "'{\"id\": 1}'")
        page.wait_for_text("1 record.")
    recreate(kafka, console, topic)
    page.browser.run(f"""{{
      const original = fetch;
      window.refusals = 0;
      window.fetch = async (url, options) => {{
        const response = await original(url, options);
        const isRefusal = (await response.clone().text()).includes({json.dumps(REFUSAL)});
        if (isRefusal && options?.method === "POST") window.refusals += 1;
        return response;
      }};
    }}""")
    submit = "document.querySelector('dialog .primary')"
    for clicks in (1, 2):
        page.wait_for(f"!{submit}.disabled && ({submit}.click(), true)")
        page.wait_for(f"window.refusals >= {clicks}")
        page.wait_for(f"document.querySelector('dialog').innerText.includes({json.dumps(REFUSAL)})")
        refresh(page)
        page.wait_for_text(NOTICE)
    assert (values(kafka, topic), values(kafka, destination)) == (NEW, [])


@pytest.mark.extended
def test_live_view_stops_at_the_new_topic(page, console, kafka, topic):
    page.click("Live")
    page.wait_for_text("Waiting for new records")
    recreate(kafka, console, topic)
    kafka.append(topic, NEW)
    refusal = json.dumps(f"{topic} {REFUSAL}")
    page.wait_for(f"document.querySelector('.progress').innerText === {refusal}")
    assert (NOTICE in page.text(), page.browser.run(f"{ROWS}.length")) == (True, 0)


@pytest.mark.extended
def test_added_partitions_appear_in_the_menu_and_the_rows(page, console, kafka, topic):
    console.send("PATCH", f"topics/{topic}", {"partitions": 3})
    kafka.append(topic, [b"in the last"], partition=2)
    page.wait_for("document.querySelector('select[aria-label=Partition]').checkVisibility()")
    assert page.browser.run("document.querySelector('.row .offset').textContent") == "0:2"
    page.choose("Partition", "Partition 2")
    page.wait_for(f"{ROWS}.length === 1 && {ROWS}[0].innerText.includes('in the last')")
    menu = "document.querySelector('select[aria-label=Partition]')"
    assert page.browser.run(f"[...{menu}.options].map((one) => one.value)") == ["", "0", "1", "2"]
