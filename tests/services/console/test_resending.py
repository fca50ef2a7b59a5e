"""Sending records back in the console: each one arrives once, or the account names it."""

import json
import re
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from tests.support.dead_letters import HEADERS
from tests.support.servers.console_pages import Page
from tests.support.servers.consoles import CSRF_HEADER, Console, running_console
from tidings.cli import main
from tidings.client.resending import sender
from tidings.client.resending.entries import TOPIC
from tidings.client.resending.sender import Sender
from tidings.embedded import NewRecord
from tidings.inputs.rows.formats import ROW_FORMATS
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

COMPACTED = {"cleanup.policy": "compact"}
RETRIED = HEADERS["Spring's retry topics"]
OWN = [("trace", b"1")]
FIRST = {"partition": 0, "spans": [[0, 0]], "sending": "a"}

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


@pytest.mark.parametrize("again", [False, True])
def test_step_is_stored_once_however_often_and_wherever_its_request_arrives(kafka, console, again):
    dead = new_topic(kafka, numbered(4000, keyless=range(0, 4000, 7)))
    orders = new_topic(kafka, partitions=3)
    with (
        running_console("--broker", kafka.bootstrap_servers) as other,
        ThreadPoolExecutor() as pool,
    ):
        post = partial(Console.resend, topic=dead, to=orders, sending="same", again=again)
        first, *others = pool.map(post, [console, other, console])
        assert others == [first, first] == [post(other)] * 2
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
        body, query["to"] = FIRST, topic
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


def test_step_names_its_deleted_records_and_sends_the_others(kafka, console):
    dead, orders = new_topic(kafka, numbered(5)), new_topic(kafka)
    console.send("DELETE", f"topics/{dead}/records")
    kafka.append(dead, numbered(1))
    runs = console.resend(dead, orders, [(0, [[0, 5]])])
    assert runs == [[0, 0, 4, "deleted before sending"], [0, 5, 5, "sent"]]
    assert stored(kafka, orders) == [0]


def test_step_is_refused_if_a_topic_has_changed_or_is_missing(kafka, console):
    dead, orders = new_topic(kafka, numbered(1)), new_topic(kafka)

    def status_of(path, body=FIRST, **query):
        return console.request(f"/api/topics/{dead}/{path}", query, method="POST", body=body)[0]

    other_id = console.get(f"topics/{orders}")["id"]
    assert {status_of(each, to=orders, id=other_id) for each in ("resend", "discard")} == {409}
    assert status_of("resend", to="misspelled") == 404
    assert status_of("resend", FIRST | {"spans": [[0, 500]]}, to=orders) == 400
    assert (kafka.records(orders), console.get(f"topics/{dead}/account")["totals"]) == ([], [])
    assert console.request("/api/topics/misspelled")[0] == 404


def resend_command(kafka, topic, *options):
    arguments = ["resend", topic, "--yes", *options, "--broker", kafka.bootstrap_servers]
    result = CliRunner().invoke(main, arguments)
    assert result.exit_code == 0, result.output


def test_console_and_command_share_one_account(kafka, console):
    orders, other = new_topic(kafka), new_topic(kafka)
    dead = new_topic(kafka, [letter_from(orders, value=b"%d" % n) for n in range(5)])
    console.resend(dead, orders, [(0, [[0, 0]])])
    console.resend(dead, orders, [(0, [[1, 1]])], edited={"value": {"text": "10"}}, copies=["key"])
    console.resend(dead, other, [(0, [[2, 2]])])
    console.send("POST", f"topics/{dead}/discard", FIRST | {"spans": [[0, 0], [3, 3]]})
    resend_command(kafka, dead, "--count", "1")
    assert stored(kafka, orders) == [0, 2, 10]
    runs = console.resend(dead, orders)
    assert runs == [[0, 0, 3, "already sent or discarded"], [0, 4, 4, "sent"]]
    totals = console.get(f"topics/{dead}/account")["totals"]
    assert {(each["state"], each["to"]): each["count"] for each in totals} == {
        ("sent", orders): 4,
        ("sent", other): 1,
        ("discarded", ""): 1,
    }


def upload(console, topic, text, query="", encoding="utf-8"):
    url = f"{console.url}/api/topics/{topic}/upload?name=a.json&{query}"
    with urllib.request.urlopen(
        urllib.request.Request(url, text.encode(encoding, "surrogateescape"), CSRF_HEADER)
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


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "gb18030"])
def test_upload_recognizes_records_after_any_byte_order_mark(kafka, console, encoding):
    line = '{"topic":"t","partition":0,"offset":4,"tstype":"create","ts":1,"broker":1,'
    line += '"key":"k","payload":"Köln"}\n'
    upload(console, orders := new_topic(kafka), f"\ufeff{line}", encoding=encoding)
    assert [(each.key, each.value.decode()) for each in kafka.records(orders)] == [(b"k", "Köln")]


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
def test_interrupted_sending_continues(kafka, console, browser, interruption):
    dead, orders = new_topic(kafka, numbered(1700)), new_topic(kafka, partitions=3)
    page = send_all(browser, console, dead, orders)
    hold_answers_after(page, 1)
    page.click("Send")
    page.wait_for("window.isHeld")
    if interruption == "stop":
        page.click("Stop")
        browser.run("release()")
        page.wait_for_text("Stopped.")
        page.wait_for_text("offsets 0 to 999: 1,000 records sent")
        kafka.append(dead, [b"-1"])
        page.click("Continue")
        page.wait_for_text("offsets 0 to 1699: 1,700 records sent")
    else:
        page = send_all(browser, console, dead, orders)
        page.wait_for_text("700 records will be sent")
        page.click("Send")
        page.wait_for_text("offsets 1000 to 1699: 700 records sent")
    assert stored(kafka, orders) == list(range(1700))


def interrupt_step(kafka, dead, orders, *, is_old):
    """Leave the first record of a topic in doubt, as a killed command does."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Sender, "_deliver_claimed", lambda *_: sys.exit(137))
        if is_old:
            patch.setattr(sender, "SystemClock", lambda: SimpleNamespace(now_ms=lambda: 1))
        options = ["--to", orders, "--count", "1", "--yes", "--broker", kafka.bootstrap_servers]
        assert CliRunner().invoke(main, ["resend", dead, *options]).exit_code == 137


@pytest.mark.extended
@pytest.mark.parametrize(("is_old", "repeats"), [(False, False), (True, False), (True, True)])
def test_step_in_doubt_is_completed_or_left_to_the_user(kafka, console, browser, is_old, repeats):
    dead, orders = new_topic(kafka, numbered(3)), new_topic(kafka)
    interrupt_step(kafka, dead, orders, is_old=is_old)
    page = send_all(browser, console, dead, orders)
    page.wait_for_text(f"1 record possibly sent to {orders} (Partition 0, offset 0).")
    wait_for_marks(page, [0], ".badge:not(.sent)")
    if repeats:
        page.click_label("Send again what was possibly sent")
    page.click("Send")
    page.wait_for_text("to 2: ")
    stays = is_old and not repeats
    assert stored(kafka, orders) == [0, 1, 2][stays:]
    assert ("offset 0: 1 record possibly sent" in browser.run("document.body.innerText")) == stays
    wait_for_marks(page, [0, 1, 2][stays:])


@pytest.mark.extended
def test_refused_records_are_named_and_stay_open(kafka, console, browser):
    dead = new_topic(kafka, numbered(900, keyless=(177, 600)))
    orders = new_topic(kafka, partitions=3, configs=COMPACTED)
    page = send_all(browser, console, dead, orders)
    page.click("Send")
    page.wait_for_text(f"898 of 900 records sent to {orders}. 2 refused.")
    page.wait_for_text("Partition 0, offset 600: 1 record refused")
    page.wait_for_text("partition 0, offset 177 is skipped: ")
    assert stored(kafka, orders) == [n for n in range(900) if n not in (177, 600)]
    send_all(browser, console, dead, orders).wait_for_text("2 records will be sent")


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
    page.click("Send")
    page.wait_for_text("Nothing is left to send")
    assert stored(kafka, orders) == list(range(31))
    page.click_label("Send again what was already sent or discarded")
    page.click("Send")
    page.wait_for_text("31 of 31 records sent")
    assert stored(kafka, orders) == sorted([*range(31)] * 2)
    assert browser.logged_errors() == []


@pytest.mark.extended
@pytest.mark.parametrize("change", ["destination", "recreation"])
def test_sent_offsets_hold_only_for_their_topics(kafka, console, browser, change):
    dead, orders = new_topic(kafka, numbered(3)), new_topic(kafka)
    page = send_all(browser, console, dead, orders)
    page.click("Send")
    page.click("Close")
    wait_for_marks(page, range(3))
    if change == "destination":
        orders = new_topic(kafka)
    else:
        console.send("DELETE", f"topics/{dead}")
        kafka.create_topic(dead)
        kafka.append(dead, numbered(3))
    send_all(browser, console, dead, orders).wait_for_text("3 records will be sent")


@pytest.mark.extended
def test_open_page_sees_what_a_command_sends_and_does_not_repeat_it(kafka, console, browser):
    dead, orders = new_topic(kafka, numbered(3)), new_topic(kafka)
    page = send_all(browser, console, dead, orders)
    resend_command(kafka, dead, "--to", orders, "--count", "2")
    wait_for_marks(page, [0, 1])
    page.click("Send")
    page.wait_for_text(f"1 of 3 records sent to {orders}. 2 already sent or discarded.")
    assert stored(kafka, orders) == [0, 1, 2]


@pytest.mark.extended
def test_two_tabs_that_send_at_once_store_each_record_once(kafka, console, browser):
    dead, orders = new_topic(kafka, numbered(1200)), new_topic(kafka)
    page = send_all(browser, console, dead, orders)
    hold_answers_after(page, 0)
    page.click("Send")
    page.wait_for("window.isHeld")
    with browser.other_tab():
        other = send_all(browser, console, dead, orders)
        other.wait_for_text("500 records were already sent")
        other.click("Send")
        other.wait_for_text("700 of 700 records sent")
    browser.run("release()")
    page.wait_for_text("700 already sent or discarded")
    assert stored(kafka, orders) == list(range(1200))


@pytest.mark.extended
def test_correction_whose_answer_is_lost_is_stored_once(kafka, console, browser):
    orders = new_topic(kafka)
    page = open_correction(browser, console, new_topic(kafka, [letter_from(orders)]), orders)
    page.type("textarea[name=value]", "424242")
    browser.run("""{
      const original = fetch;
      window.fetch = (url, more) => original(url, more).then((response) => {
        if (!url.includes("/resend")) return response;
        window.fetch = original;
        throw TypeError();
      });
    }""")
    page.click("Send")
    page.wait_for_text("1 record possibly sent")
    page.click("Continue")
    page.wait_for_text("Record stored")
    assert stored(kafka, orders) == [424242]
    assert not any(b"424242" in (each.value or b"") for each in kafka.records(TOPIC))


@pytest.mark.extended
def test_discarded_letters_are_marked_and_left_out(kafka, console, browser):
    orders = new_topic(kafka)
    dead = new_topic(kafka, [letter_from(orders, b"key-%d" % n, b"%d" % n) for n in range(4)])
    page = open_first(browser, console, dead)
    page.click("Discard…")
    page.click("Discard")
    wait_for_marks(page, [3], ".badge")
    page = Page(browser, f"{console.url}/topics/{dead}?find=key-1")
    page.click("Discard all that match…")
    page.wait_for_text("1 letter will be discarded.")
    page.click("Discard")
    page.wait_for_text("2 records discarded.")
    page = send_all(browser, console, dead, orders)
    page.click("Send")
    page.wait_for_text("2 of 2 records sent")
    assert stored(kafka, orders) == [0, 2]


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
