"""Each route out of a topic, followed by each route in, keeps a record's bytes or refuses."""

import json
import urllib.error
import urllib.request
from collections.abc import Iterator
from itertools import count
from urllib.parse import urlencode

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from tests.support.awkward_records import AWKWARD, bytes_of
from tests.support.servers.console_pages import Page
from tests.support.servers.console_setups import SAVE_TO_VARIABLE
from tests.support.servers.consoles import CSRF_HEADER, Console, running_console
from tidings.cli import main
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

PAYMENT = b"\x00\x00\x00\x00\x01\x0e"
"""The Avro record {"cents": 7} with the schema id 1."""

_numbers = count()


@pytest.fixture(scope="module")
def kafka() -> Iterator[RunningBroker]:
    with broker() as running:
        schema = {"type": "record", "name": "P", "fields": [{"name": "cents", "type": "long"}]}
        with SchemaRegistryClient({"url": running.schema_registry_url}) as registry:
            registry.register_schema("payments-value", Schema(json.dumps(schema), "AVRO"))
        for topic, records in (("awkward", AWKWARD), ("payments", [PAYMENT])):
            running.create_topic(topic)
            running.append(topic, records)
        yield running


@pytest.fixture(scope="module")
def console(kafka: RunningBroker) -> Iterator[Console]:
    with running_console("--broker", kafka.bootstrap_servers) as running:
        yield running


def new_topic(kafka, records=(), partitions=1):
    name = f"topic-{next(_numbers)}"
    kafka.create_topic(name, partitions)
    if records:
        kafka.append(name, records, partition=0)
    return name


def run(kafka, *arguments, stdin=None):
    return CliRunner().invoke(main, [*arguments, "--broker", kafka.bootstrap_servers], input=stdin)


def download(console, topic, **query):
    status, body = console.request(f"/api/topics/{topic}/records.jsonl", query)
    assert status == 200
    return body


def upload(console, topic, data, **query):
    url = f"{console.url}/api/topics/{topic}/upload?{urlencode({'name': 'a.jsonl', **query})}"
    try:
        response = urllib.request.urlopen(urllib.request.Request(url, data, CSRF_HEADER))
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return json.load(response)


@pytest.mark.parametrize("way_in", ["produce", "upload", "upload with the topic's schema"])
@pytest.mark.parametrize("way_out", ["consume", "download"])
def test_file_keeps_all_bytes(kafka, console, way_out, way_in):
    if way_out == "consume":
        data = run(kafka, "consume", "awkward", "--json").stdout_bytes
    else:
        data = download(console, "awkward")
    copy = new_topic(kafka)
    if way_in == "produce":
        run(kafka, "produce", copy, "--json", stdin=data)
    else:
        upload(console, copy, data, subject="" if way_in == "upload" else "payments-value")
    assert bytes_of(kafka.records(copy)) == bytes_of(AWKWARD)


@pytest.mark.parametrize("decode", [0, 1])
def test_download_of_one_partition_has_the_count_of_its_topic(kafka, console, decode):
    kafka.create_topic(topic := f"counted-{decode}", partitions=3)
    kafka.append(topic, [b"a"], partition=1)
    _, line = console.request(
        f"/api/topics/{topic}/records.jsonl", {"partition": 1, "decode": decode}
    )
    assert json.loads(line)["partition_count"] == 3


def test_header_names_that_are_not_utf8_are_stored_and_printed_as_their_bytes(console):
    """The other tests compare names with `name_bytes`, which this test checks against literals."""
    last = json.loads(download(console, "awkward").splitlines()[-1])
    assert last["headers"] == [[{"base64": "/g=="}, "a"], [{"base64": "/w=="}, "a"]]


def test_download_keeps_the_order_of_a_partition_whatever_the_timestamps(kafka, console):
    topic = new_topic(kafka, [NewRecord(b"", timestamp_ms=2**40 - n) for n in range(3)])
    lines = download(console, topic).splitlines()
    assert [json.loads(line)["offset"] for line in lines] == [0, 1, 2]


def test_decoded_download_is_refused_without_a_schema(kafka, console):
    data, copy = download(console, "payments", decode=1), new_topic(kafka)
    assert json.loads(data)["value"] == {"cents": 7}
    assert "decoded its value" in run(kafka, "produce", copy, "--json", stdin=data).stderr
    assert "decoded its value" in upload(console, copy, data)["error"]
    assert kafka.records(copy) == []
    run(kafka, "produce", copy, "--json", "--schema", "payments-value", stdin=data)
    upload(console, copy, data, subject="payments-value")
    assert [record.value for record in kafka.records(copy)] == [PAYMENT, PAYMENT]


def test_produce_warns_of_plain_json_in_a_topic_with_a_schema(kafka):
    decoded = run(kafka, "consume", "payments", "--json", "--decode", "-n1").stdout
    assert "Warning" not in run(kafka, "produce", new_topic(kafka), "--json", stdin=decoded).stderr
    result = run(kafka, "produce", "payments", "--json", stdin=decoded)
    assert "add --schema payments-value" in result.stderr


def test_produce_warns_if_complete_records_become_values(kafka):
    lines = run(kafka, "consume", "awkward", "--json").stdout
    assert "Use --json" in run(kafka, "produce", new_topic(kafka), stdin=lines).stderr
    confirmed = run(kafka, "produce", new_topic(kafka), "--format", "lines", stdin=lines)
    assert "Use --json" not in confirmed.stderr


def test_consume_hints_at_decoding_only_for_a_registered_schema(kafka):
    assert "Add --decode" in run(kafka, "consume", "payments").stderr
    assert "Add --decode" not in run(kafka, "consume", "payments", "--decode").stderr
    assert not run(kafka, "consume", new_topic(kafka, [b"\x00\x00\x00\x00\x09\x0e"])).stderr


# Sending again ----------------------------------------------------------------------------------


def test_resent_records_keep_all_bytes(kafka, console):
    copy = new_topic(kafka)
    assert console.resend("awkward", copy) == [[0, 0, len(AWKWARD) - 1, "sent"]]
    assert bytes_of(kafka.records(copy)) == bytes_of(AWKWARD)


@pytest.mark.parametrize("route", ["console", "pipe"])
def test_dead_letters_return_to_their_partitions_with_the_current_time(kafka, console, route):
    origin = new_topic(kafka, partitions=4)
    named = [
        ("kafka_dlt-original-", origin, (2).to_bytes(4)),
        ("__connect.errors.", origin, b"3"),
        ("__streams.errors.", origin, b"1"),
        ("__streams.errors.", origin, b"9"),  # The topic has no such partition.
        ("__streams.errors.", "other", b"1"),
    ]
    kafka.append(origin, [NewRecord(b"by key", b"a")], partition=0)
    letters = [
        NewRecord(b"%d" % n, b"a", [(f"{p}topic", t.encode()), (f"{p}partition", data)], 2**40)
        for n, (p, t, data) in enumerate(named)
    ]
    dead = new_topic(kafka, letters)
    if route == "console":
        (step,), summary = console.preview(dead)
        assert (step["open"], summary["topics"]) == (5, [[origin, 4], ["other", 1]])
        kafka.append(dead, [b"arrived after the count"])
        console.resend(dead, origin, [(0, step["spans"])])
    else:
        lines = run(kafka, "consume", dead, "--json").stdout
        run(kafka, "produce", origin, "--json", "--resend", "--any-origin", stdin=lines)
    records = [json.loads(line) for line in download(console, origin).splitlines()]
    # Java's partitioner sends the key "a" to partition 0 of 4.
    expected = {"by key": 0, "0": 2, "1": 3, "2": 1, "3": 0, "4": 0}
    assert {record["value"]: record["partition"] for record in records} == expected
    assert all(record["timestamp"] > 2**40 for record in records)


@pytest.mark.parametrize("route", ["console", "upload", "produce"])
def test_aborted_and_open_transactions_are_not_resent(kafka, console, route):
    dead, copy = new_topic(kafka), new_topic(kafka)
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": dead})
    producer.init_transactions()
    for value in (b"aborted", b"committed", b"open"):
        producer.begin_transaction()
        producer.produce(dead, value)
        producer.flush()
        if value != b"open":
            (producer.abort_transaction if value == b"aborted" else producer.commit_transaction)()
    if route == "console":
        console.resend(dead, copy, console.steps(dead, committed=0))
    elif route == "upload":
        assert (
            "aborted or open transactions: 2"
            in upload(console, copy, download(console, dead), preview=1)["notes"][-1]
        )
        upload(console, copy, download(console, dead))
    else:
        result = run(kafka, "produce", copy, "--json", stdin=download(console, dead))
        assert "2 records of aborted or open transactions left out" in result.stderr
    producer.abort_transaction()
    assert [record.value for record in kafka.records(copy)] == [b"committed"]


def test_topic_that_is_resent_to_itself_is_doubled_once(kafka, console):
    topic = new_topic(kafka, [b"%d" % n for n in range(1200)])
    console.resend(topic, topic)
    assert [record.value for record in kafka.records(topic)] == [b"%d" % n for n in range(1200)] * 2


# In a browser -----------------------------------------------------------------------------------


def open_record(browser, console, topic, offset=0):
    page = Page(browser, f"{console.url}/topics/{topic}?order=offset&offset={offset}")
    page.wait_for("(document.querySelector('.row').click(), true)")
    return page


def append_to(page, selector, text):
    page.wait_for(f"(document.querySelector({json.dumps(selector)}).value += {json.dumps(text)})")


@pytest.mark.extended
def test_edit_in_the_form_changes_only_what_was_edited(kafka, console, browser):
    topic = new_topic(kafka, AWKWARD)
    for offset in range(len(AWKWARD)):
        page = open_record(browser, console, topic, offset)
        page.click("Produce again…")
        append_to(page, "textarea[name=headers]", '\nadded: yes\n["more", {"base64": "/w=="}]')
        page.click("Produce")
        page.wait_for_text("Record stored")
    added = [(b"added", b"yes"), (b"more", b"\xff")]
    expected = [(key, value, headers + added) for key, value, headers in bytes_of(AWKWARD)]
    assert bytes_of(kafka.records(topic)[len(AWKWARD) :]) == expected


@pytest.mark.extended
@pytest.mark.parametrize(
    ("old", "edit", "new"),
    [
        (b'{"a": "K\\u00f6ln", "n": 1}', ("1}", "2}"), b'{"a": "K\\u00f6ln", "n": 2}'),
        (b"one\r\ntwo\n", ("two", "three"), b"one\r\nthree\n"),
        (b"\x00\x00\x00\x02", ("002", "003"), b"\x00\x00\x00\x03"),
        (b"\xff\xff\xff\x00", ("AA==", "AQ=="), b"\xff\xff\xff\x01"),
    ],
)
def test_edited_value_keeps_its_other_bytes(kafka, console, browser, *, old, edit, new):
    topic = new_topic(kafka, [old])
    page = open_record(browser, console, topic)
    page.click("Produce again…")
    shown = page.wait_for("document.querySelector('textarea[name=value]').value")
    page.type("textarea[name=value]", shown.replace(*edit))
    page.click("Produce")
    page.wait_for_text("Record stored")
    assert kafka.records(topic)[-1].value == new


@pytest.mark.extended
def test_form_sends_a_tombstone(kafka, console, browser):
    topic = new_topic(kafka, [NewRecord(b"old", b"key")])
    page = open_record(browser, console, topic)
    page.click("Produce again…")
    page.choose("Format of the value", "Null")
    page.click("Produce")
    page.wait_for_text("Record stored")
    assert bytes_of(kafka.records(topic))[-1] == (b"key", None, [])


@pytest.mark.extended
def test_download_of_the_visible_records_keeps_all_bytes(console, browser):
    page = Page(browser, f"{console.url}/topics/awkward")
    page.wait_for(f"document.querySelectorAll('.row').length === {len(AWKWARD)}")
    page.click("Download")
    browser.run(SAVE_TO_VARIABLE)
    page.click("These records")
    assert page.wait_for("window.saved").encode() == download(console, "awkward")


@pytest.mark.extended
@pytest.mark.parametrize("form", ["json", "whole"])
def test_upload_with_a_schema_refuses_a_value_with_too_many_elements(kafka, console, form):
    data = b'{"cents": [%b]}' % b",".join([b"{}"] * 500_001)
    result = upload(console, new_topic(kafka), data, subject="payments-value", format=form)
    assert "too many commas and brackets" in result["error"]


@pytest.mark.parametrize("size", [500, 2000])
def test_csv_upload_is_refused_in_advance_only_for_the_true_size_of_a_row(kafka, console, size):
    topic = new_topic(kafka)
    run(kafka, "topics", "alter", topic, "--config", "max.message.bytes=1000")
    result = upload(console, topic, f"id,note\n1,a\n2,{'x' * size}\n".encode(), name="a.csv")
    if size < 1000:
        assert result["records"] == len(kafka.records(topic)) == 2
    else:
        assert "line 3 has about" in result["error"]
        assert not kafka.records(topic)
