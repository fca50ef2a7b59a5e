"""The console UI in headless Chromium."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from urllib.parse import quote

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from tests.support.servers.brokers import free_port
from tests.support.servers.browser import Browser
from tests.support.servers.console_pages import LONG_NAME, PAGES, Page
from tests.support.servers.consoles import Console, reverse_proxy, running_console
from tidings.cli import main
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

pytestmark = [pytest.mark.extended, pytest.mark.real]

XSS_PAYLOAD = "<img src=x onerror=document.title='evil'><script>document.title='evil'</script>"
BIG_INTEGER = "12345678901234567890"


@pytest.fixture(scope="module")
def kafka() -> Iterator[RunningBroker]:
    with broker() as running:
        running.create_topic("news", 2)
        running.create_topic("orders")
        running.create_topic(LONG_NAME)
        markup = NewRecord(
            XSS_PAYLOAD.encode(), XSS_PAYLOAD.encode(), [(XSS_PAYLOAD, XSS_PAYLOAD.encode())]
        )
        number = NewRecord(b'{"n":%s,"list":[]}' % BIG_INTEGER.encode(), b"big")
        running.append("news", [markup, number, *(b"line %d" % n for n in range(80))])
        with SchemaRegistryClient({"url": running.schema_registry_url}) as registry:
            for fields in ("id",), ("id", "note"), ("id", "note", "more"):
                definitions = [{"name": name, "type": "int", "default": 0} for name in fields]
                schema = {
                    "type": "record",
                    "name": "Order",
                    "doc": XSS_PAYLOAD,
                    "fields": definitions,
                }
                registry.register_schema("orders-value", Schema(json.dumps(schema), "AVRO"))
        yield running


@pytest.fixture(scope="module")
def console(kafka: RunningBroker) -> Iterator[Console]:
    options = ["--broker", kafka.bootstrap_servers, "--schema-registry", kafka.schema_registry_url]
    with running_console(*options) as running:
        for topic in ("news", LONG_NAME):
            running.send("POST", "group", {"to": "start", "topic": topic}, id="ann")
        limits = {"producer_byte_rate": "10MiB", "request_percentage": "50"}
        quota = {"clients": {"client-id": "billing"}, "limits": limits}
        running.send("PATCH", "quotas", quota)
        yield running


@pytest.mark.parametrize(("width", "dark"), [(390, True), (1280, False)])
def test_every_page_fits_viewport_and_loads_no_external_resources(
    browser: Browser, console: Console, width: int, *, dark: bool
) -> None:
    for path, text in PAGES.items():
        page = Page(browser, console.url + path, width=width, dark=dark)
        page.wait_for_text(text)
        assert browser.run("document.documentElement.scrollWidth") <= width, path
        cells = "[...document.querySelectorAll('tbody td:not(.none)')]"
        assert browser.run(f"{cells}.every((each) => each.checkVisibility())"), path
        assert browser.logged_errors() == [], path
        assert all(url.startswith(console.url) for url in browser.requests())
        brightness = browser.run(
            "getComputedStyle(document.body).backgroundColor.match(/\\d+/g).map(Number)"
        )
        assert (brightness[0] < 128) == dark


def test_produced_record_appears_in_list(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("empty")
    page = Page(browser, console.url + "/topics/empty")
    page.wait_for_text("There are no records here")
    page.click("Produce")
    page.wait_for("((document.querySelector('dialog textarea').value = 'apples'), true)")
    page.wait_for("(document.querySelector('dialog .primary').click(), true)")
    page.wait_for("document.querySelector('.records .row').innerText.includes('apples')")


def test_file_is_previewed_and_uploaded(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("uploads")
    page = Page(browser, f"{console.url}/topics/uploads")
    page.click("⋯")
    page.click("Upload a file…")
    cp1252_bytes = list("Orders\n\nid;city;total\n007;Köln;1,5\n".encode("cp1252"))
    page.choose_file("orders.csv", f"new Uint8Array({cp1252_bytes})")
    page.wait_for_text("line 4 is not UTF-8")
    page.wait_for_text("Encoding (--encoding)")
    page.type("input[name=encoding]", "windows-1252")
    page.type("input[name=key]", "id")
    page.wait_for_text("The header is on line 3")
    assert kafka.records("uploads") == []
    page.click("Upload")
    page.wait_for_text("1 record stored")
    (record,) = kafka.records("uploads")
    assert (record.key, record.value.decode()) == (b"007", '{"id":"007","city":"Köln","total":1.5}')


@pytest.mark.parametrize("strips", [True, False], ids=["stripped prefix", "forwarded prefix"])
def test_console_works_behind_reverse_proxy_sub_path(
    browser: Browser, console: Console, strips: bool
) -> None:
    with reverse_proxy(console.url, "/tools/kafka", strips=strips) as url:
        page = Page(browser, f"{url}/topics/news/groups")
        page.click("ann")
        page.wait_for("location.pathname === '/tools/kafka/groups/ann'")
        page.click("Tidings")
        page.click("news")
        page.wait_for_text("line 79")
        assert (
            page.wait_for("document.querySelector('header [aria-current]').innerText") == "Topics"
        )


def test_record_list_shows_browser_time_zone(browser: Browser, console: Console) -> None:
    page = Page(browser, f"{console.url}/topics/news")
    page.wait_for_text(
        "Times in " + page.wait_for("Intl.DateTimeFormat().resolvedOptions().timeZone")
    )


def test_aborted_records_are_marked_and_can_be_hidden(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": "payments"}
    producer = Producer(settings)
    producer.init_transactions()
    for value, end in (
        (b"kept", producer.commit_transaction),
        (b"gone", producer.abort_transaction),
    ):
        producer.begin_transaction()
        producer.produce("paid", value)
        producer.flush()
        end()
    producer.begin_transaction()
    producer.produce("paid", b"undecided")
    producer.flush()
    page = Page(browser, console.url + "/topics/paid")
    rows = "[...document.querySelectorAll('.row .value')].map((each) => each.innerText)"
    page.wait_for(f"{rows}.join() === 'open undecided,aborted gone,kept'")
    page.click_label("Only committed")
    page.wait_for(f"{rows}.join() === 'kept'")
    producer.abort_transaction()


def test_bidi_control_characters_are_escaped(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("marks")
    kafka.append("marks", [b"invoice\xe2\x80\xaegpj.exe"])
    Page(browser, console.url + "/topics/marks").wait_for_text("invoice\\u202egpj.exe")


def test_record_content_is_rendered_verbatim(browser: Browser, console: Console) -> None:
    page = Page(browser, console.url + "/topics/news?find=onerror")
    page.wait_for_text(XSS_PAYLOAD)
    page.wait_for("document.querySelector('.value mark').innerText === 'onerror'")
    page.wait_for("(document.querySelector('.row').click(), true)")
    page.wait_for(f"document.querySelector('pre').innerText === {json.dumps(XSS_PAYLOAD)}")
    assert browser.run("document.querySelectorAll('main img, main script').length") == 0
    assert "evil" not in browser.run("document.title")
    assert browser.logged_errors() == []
    page = Page(browser, console.url + "/topics/news?find=big")
    page.wait_for("(document.querySelector('.row').click(), true)")
    page.wait_for_text(f'{{\n  "n": {BIG_INTEGER},\n  "list": []\n}}')
    assert browser.logged_errors() == []


def test_details_and_forms_fit_narrow_screen(browser: Browser, console: Console) -> None:
    # The record has a long header name, and the second topic has a long schema label.
    page = Page(browser, console.url + "/topics/news?find=onerror", width=390)
    page.wait_for("(document.querySelector('.row').click(), true)")
    page.wait_for("document.querySelector('.details dd').getBoundingClientRect().width > 150")
    page = Page(browser, console.url + "/topics/orders", width=390)
    page.click("Produce")
    chosen = "document.querySelectorAll('dialog select')[1].selectedOptions[0]"
    page.wait_for(f"{chosen}.text.includes('Avro')")
    example = browser.run("document.querySelector('textarea[name=value]').value")
    assert json.loads(example) == {"id": 0, "note": 0, "more": 0}
    assert browser.run("document.querySelector('dialog').scrollWidth") <= 390


def test_large_json_value_is_shown_in_full(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("long")
    kafka.append("long", [json.dumps({"list": [*range(100_000)]}).encode()])
    page = Page(browser, console.url + "/topics/long")
    row = "document.querySelector('.row')"
    # Collapse and reopen the row while the full value is still loading.
    page.wait_for(f"({row}.click(), {row}.click(), {row}.click(), true)")
    page.wait_for("/ 99999\\s+]\\s+}$/.test(document.querySelector('pre').textContent)")
    assert browser.logged_errors() == []


def test_copied_record_matches_consume_json_output(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("mixed")
    kafka.append("mixed", [NewRecord(b"\xff\0", b"one", [("trace", None)], timestamp_ms=7)])
    page = Page(browser, console.url + "/topics/mixed")
    page.wait_for("(navigator.clipboard.writeText = (text) => { window.copied = text; }, true)")
    page.wait_for("(document.querySelector('.row').click(), true)")
    page.click("Copy record")
    copied = json.loads(str(page.wait_for("window.copied")))
    printed = CliRunner().invoke(
        main, ["consume", "mixed", "--json", "--broker", kafka.bootstrap_servers]
    )
    assert copied == json.loads(printed.stdout)


def test_avro_record_can_be_produced_again_as_plain_text(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    order = {"text": '{"id": 7}', "subject": "orders-value", "version": 1}
    console.send("POST", "topics/orders/records", {"value": order})
    page = Page(browser, console.url + "/topics/orders")
    page.wait_for("(document.querySelector('.row').click(), true)")
    page.click("Produce again…")
    page.choose("Format of the value", "Plain text")
    page.click("Produce")
    page.wait_for("document.querySelectorAll('.row').length === 2")
    assert json.loads(kafka.records("orders")[-1].value or b"") == {"id": 7}


def test_topic_is_found_and_read_with_keyboard_only(browser: Browser, console: Console) -> None:
    page = Page(browser, console.url + "/groups")
    page.click("Topics")
    page.wait_for("document.activeElement.matches('input[type=search]')")
    page.press("w")
    page.wait_for("location.search === '?find=w'")
    page.press("Enter")
    page.wait_for_text("line 79")
    page.press("/")
    page.press("7")
    page.wait_for_text("Scanned 82. The search is complete.")
    page.press("ArrowDown")
    page.wait_for("document.activeElement === document.querySelector('.row')")
    page.press("ArrowDown")
    page.press("Enter")
    page.wait_for("document.querySelectorAll('.row')[1].ariaExpanded === 'true'")


def test_older_records_are_loaded_on_demand(browser: Browser, console: Console) -> None:
    page = Page(browser, console.url + "/topics/news")
    page.wait_for("document.querySelectorAll('.row').length === 50")
    page.click("Older records")
    page.wait_for("document.querySelectorAll('.row').length === 82")


def test_new_records_appear_in_live_view(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("live")
    page = Page(browser, console.url + "/topics/live")
    page.wait_for_text("There are no records here.")
    page.click("Live")
    page.wait_for_text("Waiting for new records")
    page.click("Produce")
    page.wait_for("document.activeElement.matches('dialog textarea')")
    page.press("x")
    browser.run("document.activeElement.form.requestSubmit()")
    page.wait_for("document.querySelector('.row .value').innerText === 'x'")
    assert [record.value for record in kafka.records("live")] == [b"x"]


def test_topic_deletion_requires_confirmation(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("old")
    kafka.append("old", [b"x"])
    page = Page(browser, console.url + "/topics/old")
    for button in ("Keep it", "Delete topic"):
        page.click("⋯")
        page.click("Delete topic…")
        page.wait_for_text("1 record and all committed offsets for the topic will be deleted")
        assert browser.run("document.activeElement.innerText") == "Keep it"
        page.click(button)
        page.wait_for("document.querySelector('dialog') === null")
        if button == "Keep it":
            assert kafka.records("old")
    page.wait_for("location.pathname === '/topics'")
    assert console.get("topics", find="old")["count"] == 0


def test_offset_reset_dialog_applies_preview(browser: Browser, console: Console) -> None:
    console.send("POST", "group", {"to": "start", "topic": "news"}, id="bob")
    page = Page(browser, console.url + "/groups/bob")
    page.wait_for_text("lag 82")
    page.click("Reset offsets…")
    page.wait_for_text("The group will skip 82 records.")
    page.click("Reset")
    page.wait_for_text("lag 0")


def test_offset_reset_applies_to_single_partition(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    console.send("POST", "group", {"to": "end", "topic": "news"}, id="cid")
    before = kafka.committed("cid", "news")
    page = Page(browser, console.url + "/groups/cid")
    reset_button = "[aria-label='Reset the offset of partition 1']"
    page.wait_for(f"(document.querySelector({json.dumps(reset_button)}).click(), true)")
    page.choose("To", "earliest: everything again")
    page.wait_for_text("1 partition will be reset.")
    page.click("Reset")
    page.wait_for("document.querySelector('dialog') === null")
    assert kafka.committed("cid", "news") == {**before, 1: 0}


def test_group_page_shows_uncommitted_partitions_and_links_to_next_record(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("parcels", 2)
    kafka.append("parcels", [b"done", b"next", b"later"], partition=0)
    kafka.append("parcels", [b"waiting"] * 5, partition=1)
    reset = {"to": "offset", "value": 1, "topic": "parcels", "partition": 0}
    console.send("POST", "group", reset, id="couriers")
    for path in ("/groups", "/topics/parcels/groups"):
        Page(browser, console.url + path).wait_for_text("2 + 5 without a commit")
    page = Page(browser, console.url + "/groups/couriers")
    page.wait_for_text("lag 2 · 5 more records in 1 partition without a commit")
    page.click("2")
    values = "[...document.querySelectorAll('.row .value')].map((cell) => cell.textContent).join()"
    assert page.wait_for(values) == "next,later"


def test_sql_page_filters_topics_and_suggests_no_internal_topic(
    browser: Browser, console: Console
) -> None:
    page = Page(browser, console.url + "/sql")
    topic_names = (
        "[...document.querySelectorAll('aside summary')].map((s) => s.firstChild.data).join()"
    )
    assert page.wait_for(topic_names).endswith(",_schemas")
    assert "_schemas" not in page.wait_for("document.querySelector('textarea').value")
    page.type("aside input", "ORD ers")
    assert page.wait_for(topic_names) == "orders"


def test_search_continues_page_by_page_until_complete(
    browser: Browser, console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("many", 1)
    kafka.append("many", [b"x%d" % number for number in range(120)])
    page = Page(browser, console.url + "/topics/many?find=x")
    page.wait_for_text("50 records found so far. Scanned 50,")
    page.click("Continue")
    page.wait_for_text("100 records found so far. Scanned 100,")
    page.click("Continue")
    page.wait_for_text("120 records found. Scanned 120. The search is complete.")
    offsets = (
        "[...document.querySelectorAll('.row .offset')].map((each) => Number(each.textContent))"
    )
    assert browser.run(offsets) == list(reversed(range(120)))


def test_any_two_schema_versions_can_be_compared(browser: Browser, console: Console) -> None:
    page = Page(browser, console.url + "/schemas/orders-value")
    lines = "[...document.querySelectorAll('.%s')].map((each) => each.innerText).join()"
    page.choose("Compared with", "Changes since version 1")
    page.wait_for(f"/note[^]*more/.test({lines % 'added'})")
    page.choose("Version", "Version 2")
    page.wait_for(f"{lines % 'added'}.includes('note') && !{lines % 'added'}.includes('more')")
    page.choose("Compared with", "Changes since version 3")
    page.wait_for(f"{lines % 'removed'}.includes('more')")


def test_new_topic_form_validates_while_typing(browser: Browser, console: Console) -> None:
    page = Page(browser, console.url + "/topics")
    page.click("New topic")
    page.type("dialog input", "a b")
    page.wait_for_text("characters other than ASCII letters, digits, '.', '_' and '-'")
    page.type("dialog input", "news")
    page.wait_for_text("already exists")
    page.type("dialog input", "with.configs")
    page.wait_for_text("This topic can be created.")
    page.choose("cleanup.policy", "compact")
    page.type("dialog [aria-label='retention.ms']", "2d")
    page.choose("Add a config", "compression.type")
    page.choose("compression.type", "zstd")
    page.click("Create topic")
    page.wait_for("location.pathname === '/topics/with.configs'")
    configs = console.get("topics/with.configs")["configs"]
    assert {config["name"]: config["value"] for config in configs if config["is_set"]} == {
        "cleanup.policy": "compact",
        "compression.type": "zstd",
        "retention.ms": "172800000",
    }


def test_schema_form_checks_compatibility_while_typing(browser: Browser, console: Console) -> None:
    page = Page(browser, console.url + "/schemas/orders-value")
    assert browser.run("document.querySelectorAll('main img, main script').length") == 0
    page.click("New version")
    for old, new, verdict in [
        ('"name": "note"', '"name": "why"', "This can be registered."),
        (', "default": 0', "", "missing default"),
    ]:
        browser.run(f"""(() => {{
          const text = document.querySelector("dialog textarea");
          text.value = text.value.replaceAll({json.dumps(old)}, {json.dumps(new)});
          text.dispatchEvent(new Event("input"));
        }})()""")
        page.wait_for_text(verdict)
    browser.run("document.querySelector('dialog form').requestSubmit()")
    page.wait_for_text("incompatible with an earlier schema")
    page.click("Cancel")
    assert console.get("registry/subjects/orders-value/versions") == [1, 2, 3]


def test_page_recovers_when_broker_becomes_reachable(browser: Browser) -> None:
    port = free_port()
    with running_console("--broker", f"127.0.0.1:{port}") as console:
        page = Page(browser, console.url + "/groups")
        page.wait_for_text("no broker can be reached")
        with broker(port=port):
            page.wait_for_text("no consumer groups")
            assert browser.run("document.title") == "Groups · Tidings"


def test_token_leaves_the_address_and_still_opens_other_pages(
    browser: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TIDINGS_PASSWORD", "alice-secret")
    with (
        broker(security="SASL_PLAINTEXT") as kafka,
        running_console("--broker", kafka.bootstrap_servers, "--user", "alice") as console,
    ):
        kafka.create_topic("salaries")
        Page(browser, f"{console.url}/?token={console.token}").wait_for_text("salaries")
        assert browser.run("location.href + document.cookie") == f"{console.url}/"
        Page(browser, f"{console.url}/groups").wait_for_text("no consumer groups")


def test_brokers_page_shows_cpu_and_request_activity(browser: Browser) -> None:
    options = ["--memory", "--port", "0", "--console-port", "0", "--metrics-port", "0"]
    command = [sys.executable, "-m", "tidings", "serve", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            output = "".join(process.stdout.readline() for _ in range(3))
            match = re.search(r"console is at (\S+)", output)
            assert match, output
            page = Page(browser, f"{match[1]}/brokers")
            page.wait_for_text("of a core")
            # The page itself causes Metadata requests.
            page.wait_for_text("Metadata")
            process.kill()
            page.wait_for_text("The console is not responding")
        finally:
            process.kill()


def test_sql_page_charts_sorts_and_cancels_queries(browser: Browser, console: Console) -> None:
    query = "select left(value, 4) as word, count(*) as n from news group by 1 order by 2 desc"
    page = Page(browser, console.url + f"/sql?q={quote(query)}")
    page.wait_for_text("3 rows. Read")
    rows = "[...document.querySelectorAll('.answer tbody tr')].map((each) => each.innerText)"
    assert str(page.wait_for(rows)[0]).split()[0] == "line"  # type: ignore[index]
    assert page.wait_for("document.querySelectorAll('.bars rect').length") == 3
    series = "select to_timestamp(range // 3 * 60), 'c' || range % 3, range from range(12)"
    page.type("textarea", series)
    page.click("Run")
    page.wait_for("document.querySelectorAll('.series path').length === 3")
    ticks = "[...document.querySelectorAll('.chart .%s')].map((tick) => tick.textContent)"
    assert page.wait_for(ticks % "y") == ["0", "5", "10", "15"]
    assert len(page.wait_for(ticks % "x")) == 4  # one tick per minute
    page.wait_for_text("Download CSV")
    page.type("textarea", "select * from (values (10.5), (null), (2.5)) as sizes(size)")
    page.click("Run")
    for _ in range(2):
        page.click("size")
    page.wait_for(f"{rows}.join().startsWith('2.5,10.5,')")
    page.type("textarea", "select count(*) from range(1000000000000), range(1000)")
    page.click("Run")
    page.click("Stop")
    page.wait_for_text("Stopped.")
