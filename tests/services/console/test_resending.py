"""Sending records back in the console: each one arrives once, or the account names it."""

import json
import re
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count
from random import Random

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from tests.support.dead_letters import HEADERS
from tests.support.servers.console_pages import Page
from tests.support.servers.consoles import CSRF_HEADER, Console, running_console
from tests.support.servers.ports import free_port
from tests.support.sweeps import sample
from tidings.cli import main
from tidings.embedded import NewRecord
from tidings.inputs.rows.formats import ROW_FORMATS
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

COMPACTED = {"cleanup.policy": "compact"}
RETRIED = HEADERS["Spring's retry topics"]
OWN = [("trace", b"1")]

_numbers = count()


@pytest.fixture(scope="module")
def kafka() -> Iterator[RunningBroker]:
    with broker() as running:
        yield running


@pytest.fixture(scope="module")
def console(kafka: RunningBroker) -> Iterator[Console]:
    with running_console("--broker", kafka.bootstrap_servers) as running:
        yield running


def new_topic(kafka, records=(), partitions=1, configs=None):
    name = f"topic-{next(_numbers)}"
    kafka.create_topic(name, partitions, configs=configs)
    if records:
        kafka.append(name, records, partition=0)
    return name


def numbered(total, keyless=()):
    return [NewRecord(b"%d" % n, None if n in keyless else b"key-%d" % n) for n in range(total)]


def stored(kafka, topic):
    return sorted(int(record.value) for record in kafka.records(topic))


def test_share_group_is_shown_and_reset_and_its_letter_is_completed(kafka, console):
    jobs = new_topic(kafka, numbered(3))
    reset = ["groups", "reset", jobs, "--topic", jobs, "--to", "1", "--create", "--type", "share"]
    result = CliRunner().invoke(main, [*reset, "--yes", "--broker", kafka.bootstrap_servers])
    assert result.exit_code == 0, result.output
    group = console.get("group", id=jobs)
    assert (group["is_share"], group["lag"], group["jobs"]["oldest_age_ms"] is None) == (
        True,
        2,
        False,
    )
    console.send("POST", "group", {"to": "start"}, id=jobs)
    assert [row["lag"] for row in console.get(f"topics/{jobs}/groups")["groups"]] == [3]
    console.send("DELETE", "group", {"topic": jobs}, id=jobs)
    assert kafka.committed(jobs, jobs) == {}

    place = {"topic": jobs.encode(), "partition": b"0", "offset": b"1"}
    headers = [(f"__dlq.errors.{name}", value) for name, value in place.items()]
    console.resend(new_topic(kafka, [NewRecord(None, headers=headers)]), jobs)
    assert stored(kafka, jobs) == [0, 1, 1, 2]


def letter_from(origin, key=b"key", value=b"1"):
    headers = [(name, origin.encode() if data == b"orders" else data) for name, data in RETRIED]
    return NewRecord(value, key, OWN + headers)


def write_with_librdkafka(kafka, topic, keys):
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    for key in keys:
        producer.produce(topic, b"-1", key)
    assert producer.flush(60) == 0


# The requests -----------------------------------------------------------------------------------


def test_step_is_stored_once_however_often_and_wherever_its_request_arrives(kafka, console):
    dead = new_topic(kafka, numbered(4000, keyless=range(0, 4000, 7)))
    orders = new_topic(kafka, partitions=3)
    producer, bodies = console.send("POST", f"topics/{orders}/producer"), []
    with (
        running_console("--broker", kafka.bootstrap_servers) as other,
        ThreadPoolExecutor() as pool,
    ):

        def post(target, body):
            return target.send("POST", f"topics/{dead}/resend", body, to=orders)

        for ranges in console.steps(dead):
            bodies.append({"ranges": ranges, "producer": producer})
            first, *others = pool.map(post, [console, other, console], [bodies[-1]] * 3)
            assert others == [first, first]
            producer = first["producer"]
        # The broker has forgotten the first batches, so their fate cannot be confirmed.
        assert post(other, bodies[0])["runs"] == [[0, 0, 499, "possibly sent"]]
        for body in bodies:
            post(console, body)
    assert stored(kafka, orders) == list(range(4000))


def send_tombstone(kafka, console, way, topic, **query):
    return send_value(kafka, console, way, topic, None, **query)


def send_value(kafka, console, way, topic, value, **query):
    """Send a value for `key-1` in one of the console's ways, and return the HTTP status."""
    path, body = f"{topic}/records", {"key": {"text": "key-1"}, "value": {"text": value}}
    if way == "upload":
        path, body = f"{topic}/upload", {"key": "key-1", "value": value}
        query["format"] = "records"
    elif way == "resend":
        path = f"{new_topic(kafka, [NewRecord(value and value.encode(), b'key-1')])}/resend"
        body, query["to"] = {"ranges": [[0, 0, 0]], "producer": None}, topic
    return console.request(f"/api/topics/{path}", query, method="POST", body=body)[0]


@pytest.mark.parametrize("way", ["records", "upload", "resend"])
def test_tombstone_follows_the_partitioner_of_the_topic(kafka, console, way):
    orders = new_topic(kafka, partitions=7)
    write_with_librdkafka(kafka, orders, [b"key-%d" % number for number in range(40)])
    assert send_tombstone(kafka, console, way, orders) < 300
    value, tombstone = [record for record in kafka.records(orders) if record.key == b"key-1"]
    assert value.partition == tombstone.partition


@pytest.mark.parametrize("way", ["records", "upload", "resend"])
def test_tombstone_is_not_placed_by_a_guess(kafka, console, way):
    orders = new_topic(kafka, numbered(30), partitions=7)
    assert send_tombstone(kafka, console, way, orders) == 400
    assert send_tombstone(kafka, console, way, orders, partitioner="murmur2", is_guess=1) == 400
    assert len(kafka.records(orders)) == 30
    assert send_tombstone(kafka, console, way, orders, partitioner="murmur2") < 300
    console.send("POST", f"topics/{orders}/records", {"key": {"text": "a"}, "value": {"text": "1"}})
    assert len(kafka.records(orders)) == 32


@pytest.mark.parametrize("way", ["records", "upload", "resend"])
def test_key_of_a_compacted_topic_is_not_placed_by_a_guess(kafka, console, way):
    orders = new_topic(kafka, numbered(30), partitions=7, configs=COMPACTED)
    send = partial(send_value, kafka, console, way, orders, "1")
    assert (send(), send(partitioner="murmur2", is_guess=1)) == (400, 400)
    assert len(kafka.records(orders)) == 30
    assert send(partitioner="murmur2") < 300
    assert len(kafka.records(orders)) == 31


def test_failed_sample_leaves_the_partitioner_to_the_user(kafka, console):
    orders = new_topic(kafka, numbered(30), partitions=7)
    with kafka.fail("Fetch", "KAFKA_STORAGE_ERROR", times=100):
        advice = console.get(f"topics/{orders}/partitioning")
        assert (advice["partitions"], advice["best"]) == (7, None)
        assert send_value(kafka, console, "records", orders, "1") == 400
        assert send_value(kafka, console, "records", orders, "1", partitioner="murmur2") == 201


def topic_with_schema(kafka):
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
        registry.register_schema(f"{(name := new_topic(kafka))}-value", Schema('"int"', "AVRO"))
    return name


@pytest.mark.parametrize("way", ["upload", "resend"])
def test_plain_json_enters_a_topic_with_a_schema_only_by_choice(kafka, console, way):
    send = partial(send_value, kafka, console, way, orders := topic_with_schema(kafka))
    assert (send("7"), kafka.records(orders)) == (400, [])
    assert max(send("7", plain_json=1), send("broken")) < 300
    assert [record.value for record in kafka.records(orders)] == [b"7", b"broken"]


def test_uploaded_rows_need_the_schema_of_their_topic(kafka, console):
    path = f"/api/topics/{(orders := topic_with_schema(kafka))}/upload"
    status, error = console.request(path, {"format": "json"}, method="POST", body=[7])
    assert (status, f"choose the schema {orders}-value" in error.decode()) == (400, True)
    console.request(path, {"format": "json", "subject": f"{orders}-value"}, method="POST", body=[7])
    assert [record.value[5:] for record in kafka.records(orders)] == [b"\x0e"]


def test_form_sends_plain_text_as_chosen(kafka, console):
    assert send_value(kafka, console, "records", topic_with_schema(kafka), "7") == 201


def test_upload_that_exceeds_retention_bytes_is_refused(kafka, console):
    orders = new_topic(kafka, configs={"retention.bytes": "1000"})
    path, rows = f"/api/topics/{orders}/upload", [{"note": "x" * 100}] * 20
    status, error = console.request(path, {"format": "json"}, method="POST", body=rows)
    assert (status, b"retention.bytes" in error, kafka.records(orders)) == (400, True, [])
    assert console.request(path, {"format": "json"}, method="POST", body=rows[:5])[0] == 201
    query = {"format": "json", "ignores_retention": 1}
    assert console.request(path, query, method="POST", body=rows)[0] == 201


OLD_DUMP = '{"partition": 0, "offset": 0, "timestamp": 5000, "key": null, "value": "1"}'


def test_upload_keeps_an_expired_timestamp_only_with_the_override(kafka, console):
    orders = new_topic(kafka, configs={"retention.ms": "3600000"})
    with pytest.raises(urllib.error.HTTPError) as refusal:
        upload(console, orders, OLD_DUMP, "keeps_timestamps=1")
    with refusal.value as response:
        assert re.search(b"retention.ms of .* --ignore-retention", response.read())
    upload(console, orders, OLD_DUMP)
    upload(console, orders, OLD_DUMP, "keeps_timestamps=1&ignores_retention=1")
    assert [record.timestamp_ms == 5000 for record in kafka.records(orders)] == [False, True]


def test_step_with_a_deleted_record_sends_nothing(kafka, console):
    dead, orders = new_topic(kafka, numbered(5)), new_topic(kafka)
    (ranges,) = console.steps(dead)
    console.send("DELETE", f"topics/{dead}/records")
    kafka.append(dead, numbered(1))
    body = {"ranges": [*ranges, [0, 5, 5]], "producer": None}
    answer = console.send("POST", f"topics/{dead}/resend", body, to=orders)
    assert answer["runs"] == [[0, 0, 4, "deleted before sending"], [0, 5, 5, "not sent"]]
    assert kafka.records(orders) == []


def test_step_is_refused_if_a_topic_has_changed_or_is_missing(kafka, console):
    dead, orders = new_topic(kafka, numbered(1)), new_topic(kafka)
    body = {"ranges": [[0, 0, 0]], "producer": console.send("POST", f"topics/{orders}/producer")}

    def status_of(**query):
        return console.request(f"/api/topics/{dead}/resend", query, method="POST", body=body)[0]

    assert status_of(to=orders, id=console.get(f"topics/{orders}")["id"]) == 409
    console.send("PATCH", f"topics/{orders}", {"partitions": 2})
    assert (status_of(to=orders), status_of(to="misspelled")) == (409, 404)
    assert console.request("/api/topics/misspelled/producer", method="POST")[0] == 404
    assert kafka.records(orders) == []
    assert console.request("/api/topics/misspelled")[0] == 404


def upload(console, topic, text, query=""):
    url = f"{console.url}/api/topics/{topic}/upload?name=a.json&{query}"
    with urllib.request.urlopen(
        urllib.request.Request(url, text.encode(errors="surrogateescape"), CSRF_HEADER)
    ) as response:
        return json.load(response)


@pytest.mark.parametrize(
    "text",
    [
        (
            '{"topic":"t","partition":0,"offset":4,"tstype":"create","ts":1,"broker":1,"key":"k",'
            '"headers":["a","b"],"payload":"1"}\n'
        ),
        *(
            json.dumps(shape, indent=2)
            for record in [{"partition": 0, "offset": 4, "key": "k", "value": "1"}]
            for shape in (record | {"headers": [["a", "b"]]}, [record | {"headers": {"a": "b"}}])
        ),
    ],
    ids=["kcat", "jq", "jq -s"],
)
def test_upload_recognizes_complete_records(kafka, console, text):
    upload(console, orders := new_topic(kafka), text)
    (record,) = kafka.records(orders)
    assert (record.key, record.value, record.headers) == (b"k", b"1", (("a", b"b"),))


@pytest.mark.parametrize(
    "query",
    ["", "name=unknown", *(f"format={each}" for each in (*ROW_FORMATS, "records", "whole"))],
)
def test_empty_upload_loads_nothing(kafka, console, query):
    orders = new_topic(kafka)
    assert upload(console, orders, "", f"{query}&preview=1")["records"] == 0
    assert (upload(console, orders, "", query)["records"], kafka.records(orders)) == (0, [])


def test_upload_keeps_the_binary_data_of_kcat_and_warns_of_decoded_keys(kafka, console):
    text = (
        '{"topic":"t","partition":0,"offset":4,"tstype":"create","ts":1,"broker":1,'
        '"headers":["time","\\u0001\udca2"],"key":7,"key_schema_id":1,"payload":"Köln"}\n'
    )
    upload(console, orders := new_topic(kafka), text)
    (record,) = kafka.records(orders)
    assert (record.value.decode(), record.headers) == ("Köln", (("time", b"\1\xa2"),))
    assert "--key-schema" in upload(console, orders, text, "preview=1")["notes"][-1]


@pytest.mark.parametrize("path", ["", ".jsonl", "/0/0", "/0/0?download=value"])
def test_browser_may_not_cache_records(kafka, console, path):
    url = f"{console.url}/api/topics/{new_topic(kafka, [b'1'])}/records{path}"
    with urllib.request.urlopen(url) as response:
        assert response.headers["Cache-Control"] == "no-store"


# In a browser -----------------------------------------------------------------------------------


def send_all(browser, console, source, destination, find=""):
    page = Page(browser, f"{console.url}/topics/{source}?find={find}")
    page.click("Send all that match to…" if find else "Send all records to…")
    page.type("dialog input[name=to]", destination)
    page.wait_for_text(f"will be sent to {destination}.")
    return page


def open_first(browser, console, topic, **display):
    page = Page(browser, f"{console.url}/topics/{topic}", **display)
    page.wait_for("(document.querySelector('.row').click(), true)")
    return page


def hold_answers_after(page, steps):
    """Let some steps pass. The answers to later ones wait for `release()`."""
    page.browser.run(f"""{{
      const [original, gate] = [fetch, new Promise((open) => {{ window.release = open; }})];
      let left = {steps};
      window.fetch = async (url, options) => {{
        const response = await original(url, options);
        if (options.method === "POST" && url.includes("/resend") && left-- <= 0) {{
          window.isHeld = true;
          await gate;
        }}
        return response;
      }};
    }}""")


CTRL_ENTER = """document.querySelector("dialog input").dispatchEvent(
  new KeyboardEvent("keydown", { key: "Enter", ctrlKey: true, bubbles: true }))"""


@pytest.mark.extended
def test_forms_act_once_however_often_they_are_submitted(kafka, console, browser):
    dead, orders = new_topic(kafka, numbered(3)), new_topic(kafka)
    page = send_all(browser, console, dead, orders)
    browser.run(f"{CTRL_ENTER}, {CTRL_ENTER}")
    page.wait_for_text(f"3 of 3 records sent to {orders}.")
    browser.run(CTRL_ENTER)
    page = Page(browser, f"{console.url}/topics/{orders}")
    page.click("Produce")
    page.type("textarea[name=value]", "3")
    browser.run(f"{CTRL_ENTER}, {CTRL_ENTER}")
    page.wait_for_text("Record stored")
    page.wait_for("document.querySelectorAll('.row').length >= 4")
    assert stored(kafka, orders) == [0, 1, 2, 3]
    send_all(browser, console, dead, orders).wait_for_text(f"already sent to {orders}")


@pytest.mark.extended
@pytest.mark.parametrize("interruption", ["stop", "reload"])
def test_interrupted_sending_keeps_its_account_and_continues(kafka, console, browser, interruption):
    dead, orders = new_topic(kafka, numbered(1700)), new_topic(kafka, partitions=3)
    page = send_all(browser, console, dead, orders)
    hold_answers_after(page, 1)
    page.click("Send")
    page.wait_for("window.isHeld")
    if interruption == "stop":
        page.click("Stop")
        browser.run("release()")
        page.wait_for_text("Stopped.")
    kafka.append(dead, [b"-1"])
    page = send_all(browser, console, dead, orders)
    page.wait_for_text("701 records will be sent")
    page.click("Cancel")
    page.click("Continue…")
    page.wait_for_text(
        "offsets 0 to 999: 1,000 records sent"
        if interruption == "stop"
        else "offsets 500 to 999: 500 records possibly sent"
    )
    page.click("Continue")
    page.wait_for_text("offsets 0 to 1699: 1,700 records sent")
    assert stored(kafka, orders) == list(range(1700))


@pytest.mark.extended
@pytest.mark.parametrize("repeats", [False, True])
def test_doubt_that_cannot_be_settled_is_left_to_the_user(kafka, console, browser, repeats):
    dead, orders = new_topic(kafka, numbered(700)), new_topic(kafka)
    page = send_all(browser, console, dead, orders)
    hold_answers_after(page, 0)
    page.click("Send")
    page.wait_for("window.isHeld")
    page = Page(browser, f"{console.url}/topics/{dead}")
    browser.run("{ const now = Date.now; Date.now = () => now() + 3_600_000; }")
    page.click("Continue…")
    if repeats:
        page.click_label("Send the possibly sent records again, which may store them twice")
    page.click("Continue")
    page.wait_for_text("to 699: ")
    assert stored(kafka, orders) == sorted([*range(700), *range(500 * repeats)])
    assert (
        "0 to 499: 500 records possibly sent" in browser.run("document.body.innerText")
    ) != repeats


@pytest.mark.extended
def test_refused_record_is_named_and_the_rest_can_be_sent(kafka, console, browser):
    dead = new_topic(kafka, numbered(900, keyless=(177, 600)))
    orders = new_topic(kafka, partitions=3, configs=COMPACTED)
    page = send_all(browser, console, dead, orders)
    page.click("Send")
    page.wait_for_text("partition 0, offset 177: ")
    page.click_label("Go on without the records that the topic refuses")
    page.click("Continue")
    page.wait_for_text(f"898 of 900 records sent to {orders}. 2 refused.")
    page.wait_for_text("Partition 0, offset 600: 1 record refused")
    assert stored(kafka, orders) == [n for n in range(900) if n not in (177, 600)]


@pytest.mark.extended
def test_matches_go_to_the_suggested_topic_as_new_records_would(kafka, console, browser):
    orders, keys = new_topic(kafka, partitions=2), [b"key-%d" % n for n in range(20)]
    write_with_librdkafka(kafka, orders, keys)
    # The headers name a partition that the topic lacks, so the keys decide.
    dead = new_topic(kafka, [*(letter_from(orders, key, b"pear") for key in keys), b"fig"])
    page = Page(browser, f"{console.url}/topics/{dead}?find=pear")
    page.click("Send all that match to…")
    page.wait_for_text(f"20 records will be sent to {orders}.")
    page.wait_for_text("retry_topic-attempts")
    page.click("Send")
    page.wait_for_text("Partition 0, offsets 0 to 19: 20 records sent")
    records = kafka.records(orders)
    assert len({(record.key, record.partition) for record in records}) == len(keys)
    assert [list(each.headers) for each in records if each.value != b"-1"] == [OWN] * len(keys)
    assert browser.logged_errors() == []


@pytest.mark.extended
def test_dead_letter_is_explained_corrected_and_sent_back(kafka, console, browser):
    orders = new_topic(kafka, partitions=4)
    letter = letter_from(orders)
    dead = new_topic(kafka, [letter])
    page = open_first(browser, console, dead, height=720)
    summary = page.wait_for("document.querySelector('.failure').innerText")
    for words in (f"{orders}, partition 2, offset 41, written 2023-11-1", "no stock", "3 times"):
        assert words in summary
    assert browser.run("document.querySelector('.buttons').getBoundingClientRect().bottom") < 720
    page.wait_for_text("41  00 00 00 00 00 00 00 29")
    heights = "[...document.querySelectorAll('dt.header')].map((each) => each.offsetHeight)"
    assert max(browser.run(heights)) < 30, "a header name wraps"
    page.click("Send to…")
    page.type("textarea[name=value]", "2")
    page.click("Send")
    page.wait_for_text(f"Record stored in {orders}")
    (record,) = kafka.records(orders)
    assert (record.partition, record.value, list(record.headers)) == (2, b"2", OWN)
    page = open_first(browser, console, dead)
    page.click("Produce again…")
    page.wait_for("document.querySelector('dialog')")
    page.click("Produce")
    page.wait_for_text(f"Record stored in {dead}")
    assert [list(each.headers) for each in kafka.records(dead)] == [letter.headers] * 2


@pytest.mark.extended
def test_form_stays_editable_after_a_mistyped_topic_or_a_refusal(kafka, console, browser):
    dead, orders = new_topic(kafka, [b"1"]), new_topic(kafka, configs=COMPACTED)
    page = open_first(browser, console, dead)
    page.click("Send to…")
    for topic, error in (("misspelled", "does not exist"), (orders, "no key")):
        page.type("dialog input[name=to]", topic)
        page.click("Send")
        page.wait_for_text(error)
    page.choose("Format of the key", "Plain text")
    page.type("dialog input[name=key]", "key")
    page.click("Send")
    page.wait_for_text("Record stored")
    assert stored(kafka, orders) == [1]


@pytest.mark.extended
def test_failed_upload_continues_where_it_stopped(kafka, console, browser):
    dead = new_topic(kafka, numbered(900))
    orders = new_topic(kafka, configs={"max.message.bytes": "10000"})
    text = console.request(f"/api/topics/{dead}/records.jsonl")[1].decode()
    # This record is too close to the limit to be refused in advance.
    text = text.replace('"value":"700"', f'"value":"{" " * 9970}700"')
    page = Page(browser, f"{console.url}/topics/{orders}")
    page.click("⋯")
    page.click("Upload a file…")
    page.wait_for(f"""(() => {{
      const [input, files] = [document.querySelector("dialog [type=file]"), new DataTransfer()];
      files.items.add(new File([{json.dumps(text)}], "dead.jsonl"));
      input.files = files.files;
      return input.dispatchEvent(new Event("change"));
    }})()""")
    page.click("Upload")
    page.wait_for_text("line 701 (partition 0, offset 700): ")
    page.click_label("Go on without the records that the topic refuses (--skip-refused)")
    page.click("Upload")
    page.wait_for_text("offset 700) is skipped")
    assert stored(kafka, orders) == [n for n in range(900) if n != 700]


# The second sending -----------------------------------------------------------------------------

STORAGE = """(async () => {
  const resultOf = (request) => new Promise((go) => request.onsuccess = () => go(request.result));
  const database = await resultOf(indexedDB.open("tidings"));
  const ledgers = await resultOf(database.transaction("ledgers").objectStore("ledgers").getAll());
  return JSON.stringify([ledgers, { ...localStorage }, { ...sessionStorage }]);
})()"""


def wait_for_marks(page, offsets, kind=".sent"):
    rows = f"[...document.querySelectorAll('.row:has({kind}) .offset')]"
    marked = f"{rows}.map((each) => Number(each.textContent)).sort((a, b) => a - b)"
    page.wait_for(f"String({marked}) === String({list(offsets)})")


def open_correction(browser, console, source, destination):
    page = open_first(browser, console, source)
    page.click("Send to…")
    page.type("dialog input[name=to]", destination)
    return page


@pytest.mark.extended
def test_second_sending_leaves_out_exactly_the_sent_records(kafka, console, browser):
    dead, orders = new_topic(kafka, numbered(30)), new_topic(kafka)
    page = send_all(browser, console, dead, orders, find="7")
    page.click("Send")
    wait_for_marks(page, [7, 17, 27])
    kafka.append(dead, [b"30"])
    page = send_all(browser, console, dead, orders)
    wait_for_marks(page, [7, 17, 27])
    page.wait_for_text("3 records were already sent")
    page.click("Send")
    page.wait_for_text("28 of 28 records sent")
    page = send_all(browser, console, dead, orders)
    assert not browser.run("Boolean(document.querySelector('.notice'))")
    page.click("Send")
    page.wait_for_text("Nothing is left to send")
    assert stored(kafka, orders) == list(range(31))
    page.click_label("Send again what was already sent")
    page.click("Send")
    page.wait_for_text("31 of 31 records sent")
    assert stored(kafka, orders) == sorted([*range(31)] * 2)
    assert browser.logged_errors() == []


@pytest.mark.extended
@pytest.mark.parametrize("change", ["destination", "recreation", "forget"])
def test_sent_offsets_hold_only_for_their_topics_until_forgotten(kafka, console, browser, change):
    dead, orders = new_topic(kafka, numbered(3)), new_topic(kafka)
    page = send_all(browser, console, dead, orders)
    page.click("Send")
    page.click("Close")
    wait_for_marks(page, range(3))
    if change == "destination":
        orders = new_topic(kafka)
    elif change == "recreation":
        console.send("DELETE", f"topics/{dead}")
        kafka.create_topic(dead)
        kafka.append(dead, numbered(3))
    else:
        page.click("Forget…")
        page.click("Forget")
        wait_for_marks(page, [])
    send_all(browser, console, dead, orders).wait_for_text("3 records will be sent")


@pytest.mark.extended
def test_two_tabs_that_send_at_once_store_each_record_once(kafka, console, browser):
    dead, orders = new_topic(kafka, numbered(1200)), new_topic(kafka)
    page = send_all(browser, console, dead, orders)
    hold_answers_after(page, 0)
    page.click("Send")
    page.wait_for("window.isHeld")
    with browser.other_tab():
        other = send_all(browser, console, dead, orders)
        other.wait_for_text("500 records were possibly sent")
        other.click("Send")
        other.wait_for_text("700 of 700 records sent")
    wait_for_marks(page, range(1150, 1200))
    browser.run("release()")
    page.wait_for_text("700 left to another sending")
    assert stored(kafka, orders) == list(range(1200))


@pytest.mark.extended
def test_lost_request_is_not_repeated_after_another_sending(kafka, console, browser):
    dead, orders = new_topic(kafka, numbered(3)), new_topic(kafka)
    page = send_all(browser, console, dead, orders)
    browser.run("""{
      const original = fetch;
      window.fetch = (url, more) => original(url.replace("/resend", "/producer"), more)
        .then((response) => url.includes("/resend") ? Promise.reject(TypeError()) : response);
    }""")
    page.click("Send")
    page.wait_for_text("not responding")
    page = send_all(browser, console, dead, orders)
    page.click_label("Send again what was possibly sent")
    for label in ("Send", "Close", "Continue…", "Continue", "Close"):
        page.click(label)
    page.wait_for("!document.querySelector('.notice')")
    assert stored(kafka, orders) == [0, 1, 2]


@pytest.mark.extended
@pytest.mark.parametrize("is_corrected", [False, True])
def test_interrupted_record_leaves_no_content_in_the_browser(kafka, console, browser, is_corrected):
    orders = new_topic(kafka)
    dead = new_topic(kafka, [letter_from(orders, b"secret", b"secret")])
    page = open_correction(browser, console, dead, orders)
    assert browser.run("document.querySelector('.row .reason').textContent").endswith("no stock")
    if is_corrected:
        page.type("textarea[name=value]", "corrected secret")
    hold_answers_after(page, 0)
    page.click("Send")
    page.wait_for("window.isHeld")
    storage = browser.run(STORAGE)
    assert orders in storage
    assert not re.search("secret|trace", storage)
    page = Page(browser, f"{console.url}/topics/{dead}")
    if is_corrected:
        page.wait_for_text("edit the record again")
        page.click("Dismiss")
        page.wait_for("!document.querySelector('.notice')")
        wait_for_marks(page, [0], ".badge:not(.sent)")
    else:
        page.click("Continue…")
        page.click("Continue")
        wait_for_marks(page, [0])
    assert [list(record.headers) for record in kafka.records(orders)] == [OWN]


@pytest.mark.extended
def test_correction_can_use_the_schema_and_format_of_its_destination(kafka, console, browser):
    orders = new_topic(kafka, configs={"record.formats": "key:int"})
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
        registry.register_schema(f"{orders}-value", Schema(json.dumps({"type": "int"}), "AVRO"))
    page = open_correction(browser, console, new_topic(kafka, [NewRecord(b"7", b"5")]), orders)
    page.wait_for_text(f"{orders} uses Avro")
    for part, name in (("key", "the format int"), ("value", f"Avro, {orders}-value version 1")):
        page.choose(f"Format of the {part}", f"JSON, serialized for {orders} as {name}")
    page.click("Send")
    page.wait_for_text("Record stored")
    (record,) = kafka.records(orders)
    assert (record.key, record.value[0], record.value[5:]) == (b"\0\0\0\5", 0, b"\x0e")


@pytest.mark.extended
def test_dialog_offers_to_send_plain_json_after_its_refusal(kafka, console, browser):
    orders = topic_with_schema(kafka)
    page = send_all(browser, console, new_topic(kafka, numbered(3)), orders)
    page.click("Send")
    page.wait_for_text("The value is plain JSON")
    page.click_label("Store plain JSON, although the topic has a schema (--plain-json)")
    page.click("Send")
    page.wait_for_text("3 of 3 records sent")
    assert stored(kafka, orders) == [0, 1, 2]


@pytest.mark.extended
def test_upload_offers_to_keep_timestamps_and_to_ignore_retention(kafka, console, browser):
    orders = new_topic(kafka, numbered(1), configs={"retention.ms": "3600000"})
    page = Page(browser, f"{console.url}/topics/{orders}")
    page.click("⋯")
    page.click("Upload a file…")
    page.choose_file("a.jsonl", json.dumps(OLD_DUMP))
    page.wait_for_text("Keep the timestamps of the records")
    page.click_label("Keep the timestamps of the records")
    page.click("Upload")
    page.wait_for_text("so retention would delete it at once")
    page.click_label("Also send what retention would delete at once (--ignore-retention)")
    page.click("Upload")
    page.wait_for_text("1 record stored")
    assert kafka.records(orders)[1].timestamp_ms == 5000


@pytest.mark.extended
def test_upload_without_the_offered_schema_is_a_choice(kafka, console, browser):
    page = Page(browser, f"{console.url}/topics/{(orders := topic_with_schema(kafka))}")
    page.click("⋯")
    page.click("Upload a file…")
    page.choose("Schema", "None: plain JSON")
    page.choose_file("a.json", '"[1, 2]"')
    page.click("Upload")
    page.wait_for_text("2 records stored")
    assert stored(kafka, orders) == [1, 2]


@pytest.mark.extended
def test_dialog_sends_a_doubtful_tombstone_only_with_a_chosen_partitioner(kafka, console, browser):
    orders = new_topic(kafka, numbered(30), partitions=7)
    page = open_correction(browser, console, new_topic(kafka, [NewRecord(None, b"key-1")]), orders)
    page.wait_for_text("No common partitioner fits")
    page.click("Send")
    page.wait_for_text("The tombstone could miss its key")
    assert len(kafka.records(orders)) == 30


@pytest.mark.extended
def test_accounts_of_version_0_5_are_taken_over(kafka, console, browser):
    dead, orders = new_topic(kafka, numbered(12)), new_topic(kafka)
    query = {"id": console.get(f"topics/{dead}")["id"], "to": orders, "partitioner": "murmur2"}
    common = {"topic": dead, "query": query, "options": {}, "startedMs": 0, "total": 2}
    common |= {"producer": None, "producerMs": 0, "request": None}
    common |= {"stepCount": 1, "nextStep": 1, "finished": [], "current": []}
    edited = {"edited": {"value": {"text": "secret"}}}
    accounts = {
        "exact": {"finished": [[0, 0, 1, "sent", 2]]},
        "gaps": {"finished": [[0, 2, 4, "sent", 2]]},
        "stopped": {"finished": [[0, 5, 7, "sent", 2]], "stepCount": 2, "total": 4},
        "edited": {"topic": "other", "options": edited, "request": edited},
    }
    items = {f"sending/{name}": common | more | {"id": name} for name, more in accounts.items()}
    items["steps/stopped"] = [[[0, 5, 5], [0, 7, 7]], [[0, 9, 10]]]
    Page(browser, console.url)
    for key, item in items.items():
        browser.run(f"localStorage.setItem('tidings/{key}', JSON.stringify({json.dumps(item)}))")
    page = Page(browser, f"{console.url}/topics/{dead}")
    wait_for_marks(page, [0, 1, 5, 7])
    wait_for_marks(page, [2, 3, 4], ".badge:not(.sent)")
    assert "secret" not in browser.run(STORAGE)
    page.click("Continue…")
    page.click("Continue")
    page.wait_for_text("4 of 4 records sent")
    assert stored(kafka, orders) == [9, 10]


# Kills at random moments ------------------------------------------------------------------------

LETTERS = 15_000
INTERRUPTIONS = 6


class Server:
    """A command that can be killed, and started again on the same ports."""

    def __init__(self, *arguments):
        self._command = [sys.executable, "-m", "tidings", *map(str, arguments)]
        self._start()

    def _start(self):
        self._process = subprocess.Popen(self._command, stdout=subprocess.PIPE, text=True)
        assert self._process.stdout.readline()

    def kill(self):
        with self._process:
            self._process.kill()

    def restart(self):
        self.kill()
        self._start()


def values_of(address, topic, partitions):
    consumer = Consumer({"bootstrap.servers": address, "group.id": "g", "enable.partition.eof": 1})
    consumer.assign([TopicPartition(topic, number, 0) for number in range(partitions)])
    values, ended = [], set()
    while len(ended) < partitions:
        for message in consumer.consume(10_000, 0.1):
            if message.error():
                ended.add(message.partition())
            else:
                values.append(message.value().decode())
    consumer.close()
    return values


def write_letters(address, has_ended):
    """Write new letters that match the search until the sending has ended."""
    producer = Producer({"bootstrap.servers": address, "log_level": 0})
    while not has_ended.wait(0.02):
        with suppress(BufferError):
            producer.produce("dead", b"selected late")
    producer.purge()


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(sample(1, sweep=6)))
def test_each_record_arrives_once_or_is_named_despite_kills(browser, tmp_path, seed):
    rng, port, console_port = Random(seed), free_port(), free_port()
    address, has_ended = f"127.0.0.1:{port}", threading.Event()
    only_kafka = ["--no-console", "--no-schema-registry", "--no-tables"]
    topics = ["--topic", "dead:2", "--topic", "orders:3"]
    with ExitStack() as stack:
        servers = {}
        for name, *arguments in (
            ("serve", "--port", port, "--data", tmp_path, *only_kafka, *topics),
            ("console", "--port", console_port, "--broker", address),
        ):
            servers[name] = Server(name, *arguments)
            stack.callback(servers[name].kill)
        producer, selected = Producer({"bootstrap.servers": address}), []
        for number in range(LETTERS):
            partition, offset = number % 2, number // 2
            value = f"{'selected' if rng.random() < 0.8 else 'other'} {partition} {offset}"
            key = None if number % 5 == 0 else value
            producer.produce("dead", value, key, partition=partition)
            selected += [value] * value.startswith("selected")
        assert producer.flush(60) == 0
        url = f"http://127.0.0.1:{console_port}/topics/dead?find=selected"
        page = Page(browser, url)
        page.click("Send all that match to…")
        page.type("dialog input[name=to]", "orders")
        page.wait_for_text(f"{len(selected):,} records will be sent to orders.")
        stack.enter_context(ThreadPoolExecutor()).submit(write_letters, address, has_ended)
        stack.callback(has_ended.set)
        page.click("Send")
        victims = [*servers, "page"] * (INTERRUPTIONS // 3)
        for victim in rng.sample(victims, len(victims)):
            continue_until(page, rng.randint(1, 2))
            has_ended.wait(rng.uniform(0, 0.05))
            if victim != "page":
                servers[victim].restart()
            if victim == "page" or rng.random() < 0.5:
                page = Page(browser, url)
                page.wait_for("(document.querySelector('.notice button').click(), true)")
        continue_until(page, LETTERS)
        account = browser.run("document.querySelector('dialog pre').textContent")
        arrivals = Counter(values_of(address, "orders", 3))
    doubts = {
        f"selected {partition} {offset}"
        for partition, first, last in re.findall(
            r"Partition (\d), offsets? (\d+)(?: to (\d+))?: .* possibly sent", account
        )
        for offset in range(int(first), int(last or first) + 1)
    }
    assert arrivals.keys() <= set(selected)
    assert {value for value in selected if arrivals[value] != 1} <= doubts, account
    assert max(arrivals.values()) == 1
    assert len(doubts) < len(selected) / 2, account


def continue_until(page, steps):
    """Click Continue as needed, until some more steps have been sent, or all of them."""
    summary = "document.querySelector('dialog [role=status]').textContent.split(' ')[0]"
    page.browser.run("window.totals = new Set()")
    page.wait_for(f"""(() => {{
      const go = document.querySelector("dialog [type=submit]");
      if (!go.disabled && !go.hidden) go.click();
      return go.hidden || totals.add({summary}).size > {steps};
    }})()""")
