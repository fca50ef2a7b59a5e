"""A read-only console refuses every change, and its pages offer none."""

import json
import re
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.support.servers.console_pages import PAGES, Page
from tests.support.servers.console_setups import secured_or_open, transactional
from tests.support.servers.consoles import CSRF_HEADER, Console, running_console
from tidings.services.console.application import console_application

pytestmark = pytest.mark.real

REFUSAL = (403, b'{"error":"This console is read-only."}')


@contextmanager
def populated(*, has_acls):
    """Yield a read-only console for a broker that has something on each page."""
    with secured_or_open(has_acls=has_acls) as (kafka, writable, options):
        kafka.create_topic("news")
        kafka.append("news", [b"line 79"])
        for doc in ("one", "two"):
            schema = {"type": "record", "name": "Order", "doc": doc, "fields": []}
            writable.send(
                "POST", "registry/subjects/orders-value/versions", {"schema": json.dumps(schema)}
            )
        writable.send("POST", "group", {"to": "start", "topic": "news"}, id="ann")
        quota = {"clients": {"client-id": "billing"}, "limits": {"request_percentage": "50"}}
        writable.send("PATCH", "quotas", quota)
        producer = transactional(kafka, "open", "news", has_acls=has_acls)
        if has_acls:
            kafka.allow("bob", "READ", topic="news")
        with running_console(*options, "--read-only") as console:
            console.kafka = kafka
            yield console
        producer.abort_transaction()


@pytest.fixture(scope="module")
def console():
    with populated(has_acls=False) as running:
        yield running


def test_every_route_refuses_every_method_that_can_change_something(console):
    paths = {re.sub(r"\{.*?\}", "0", route.path) for route in console_application(None, "").routes}
    for path in (*paths, "/api/registry/subjects/orders-value", "/api/a-future-route"):
        for method in ("POST", "PUT", "PATCH", "DELETE"):
            assert console.request(path, method=method) == REFUSAL, (method, path)


def test_records_and_schemas_can_be_read(console):
    assert [record["value"]["text"] for record in console.lines("news", committed=1)[0]] == [
        "line 79"
    ]
    assert console.get("registry/subjects") == ["orders-value"]


@pytest.mark.extended
def test_sql_changes_nothing(console, tmp_path):
    for query in (
        "delete from news",
        "insert into news select * from news",
        f"copy news to '{tmp_path}/news.csv'",
        f"attach '{tmp_path}/news.duckdb'",
    ):
        _, body = console.request("/api/sql", {"q": query}, headers=CSRF_HEADER)
        assert "error" in json.loads(body.splitlines()[-1]), query
    assert (len(console.kafka.records("news")), list(tmp_path.iterdir())) == (1, [])


@pytest.mark.extended
def test_console_of_serve_can_be_read_only():
    command = [sys.executable, "-m", "tidings", "serve", "--memory", "--port", "0"]
    command += ["--console-port", "0", "--console-read-only", "--no-schema-registry", "--no-tables"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            found = (re.search(r"console.*(http://\S+\d)", line) for line in process.stdout)
            console = Console(next(match[1] for match in found if match))
            assert console.request("/api/topics", method="POST", body={"name": "a"}) == REFUSAL
        finally:
            process.kill()


@pytest.mark.extended
@pytest.mark.parametrize("has_acls", [False, True], ids=["without ACLs", "with ACLs"])
def test_pages_have_only_controls_that_read(has_acls, browser):
    allowed = re.compile(
        r"Live|Copy.*|Run|\+|news|_schemas|(Older|Newer) records|Download.*|(These|All) records.*"
    )
    controls = """[...document.querySelectorAll(
        "main :is(button, summary):not(:disabled, .row, th *)")]
        .filter((each) => each.checkVisibility()).map((each) => each.innerText.trim())"""
    texts = {path: text for path, text in PAGES.items() if "nnn" not in path} | {
        "/groups/ann": "Committed offset",
        "/transactions": "Ongoing",
    }
    if has_acls:
        texts |= dict.fromkeys(["/topics/news/access", "/access", "/access/acls"], "any address")
        texts["/access"] = "SCRAM"
    offered = set()
    with populated(has_acls=has_acls) as console:
        Page(browser, f"{console.url}/?token={console.token}")
        for path, text in texts.items():
            Page(browser, console.url + path).wait_for_text(text)
            offered.update(browser.run(controls))
        page = Page(browser, console.url + "/topics/news")
        page.wait_for("(document.querySelector('.row').click(), true)")
        page.wait_for_text("Read-only")
        page.click("Download")
        page.wait_for_text("Copy record")
        page.wait_for_text("decoded for reading")
        offered.update(browser.run(controls))
    assert {text for text in offered if not allowed.fullmatch(text.split("\n")[0])} == set()
