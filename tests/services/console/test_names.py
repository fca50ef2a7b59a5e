"""Names that have a meaning in URLs work in links, reloads and changes."""

import json
from contextlib import nullcontext

import pytest

from tests.support.servers.console_pages import Page
from tests.support.servers.console_setups import (
    new_topic,
    secured_or_open,
    transactional,
    visit,
)
from tests.support.servers.consoles import reverse_proxy

pytestmark = [pytest.mark.extended, pytest.mark.real]

NAMES = ["..", ".", "100%", "a/b", "%2e%2e", "?", "#", "../x", "a\\b", "~2E", "a+b&c=é"]
HEADING = "document.querySelector('h1').textContent"


@pytest.fixture(scope="module")
def setup():
    with secured_or_open(has_acls=False) as (kafka, console, _):
        yield kafka, console


def register(browser, console, subject):
    page = visit(browser, console, "/schemas")
    page.click("New schema")
    page.type("dialog input", subject)
    page.type("dialog textarea", '"int"')
    page.wait_for_text("This can be registered.")
    page.click("Register")
    page.wait_for_text(f"Registered version 1 of {subject}.")
    return page


def assert_shows(page, name, text):
    """Check the page, and again after a reload."""
    for is_reloaded in (False, True):
        if is_reloaded:
            page.browser.visit(page.browser.run("location.href"))
        page.wait_for(f"{HEADING} === {json.dumps(name)}")
        page.wait_for_text(text)


def test_group_is_opened_reloaded_and_deleted(browser, setup):
    kafka, console = setup
    topic = new_topic(kafka, 3)
    for name in [*NAMES, ""]:
        console.send("POST", "group", {"to": "start", "topic": topic}, id=name)
        page = visit(browser, console, "/groups")
        page.click(name or "(no name)")
        assert_shows(page, name or "(no name)", "lag 3")
        page.click("Delete…")
        page.wait_for_text("partition 0: offset 0")
        page.click("Delete group")
        page.wait_for_text(f"Deleted {name}.")


def test_subject_is_registered_reloaded_configured_and_deleted(browser, setup):
    console = setup[1]
    for name in NAMES:
        page = register(browser, console, name)
        assert_shows(page, name, "Avro · id")
        page.choose("Compatibility", "FULL")
        page.wait_for_text("New versions are checked for FULL")
        assert console.get("registry/subjects") == [name]
        assert console.get("registry/config") == {"compatibilityLevel": "BACKWARD"}
        page.click("⋯")
        page.click("Delete subject…")
        page.wait_for_text("Version 1 will be hidden")
        page.click("Delete")
        page.wait_for_text(f"Deleted 1 version of {name}.")


def test_record_links_to_its_subject(browser):
    with secured_or_open(has_acls=False) as (kafka, console, _):
        topic = new_topic(kafka)
        register(browser, console, "..")
        value = {"text": "7", "subject": "..", "version": 1}
        console.send("POST", f"topics/{topic}/records", {"value": value})
        page = visit(browser, console, f"/topics/{topic}")
        page.wait_for("(document.querySelector('.row').click(), true)")
        page.wait_for("(document.querySelector('.details dd a').click(), true)")
        assert_shows(page, "..", "Avro · id")


def test_users_client_ids_and_transactions_are_changed_by_name(browser, setup):
    kafka, console = setup
    topic = new_topic(kafka)
    for name in NAMES[:7]:
        console.send("POST", "users", {"name": name, "password": "secret"})
        limits = {"request_percentage": "5"}
        console.send("PATCH", "quotas", {"clients": {"client-id": name}, "limits": limits})
        transactional(kafka, name, topic)
        for path, action, button, result in [
            ("/access", "Delete…", "Delete user", f"Deleted {name}."),
            ("/access/quotas", "Remove…", "Remove quota", "No quotas are set."),
            ("/transactions", "Abort…", "Abort transaction", "No open transaction"),
        ]:
            page = visit(browser, console, path)
            page.click(action)
            page.wait_for("document.querySelector('.plan.destroys') !== null")
            page.click(button)
            page.wait_for_text(result)


@pytest.mark.parametrize("strips", [None, True, False], ids=["direct", "stripped", "forwarded"])
def test_links_and_typed_addresses_work_behind_a_prefix(browser, strips):
    names = ["..", "100%", "a/b", "%2e%2e"]
    with secured_or_open(has_acls=False) as (kafka, console, _):
        topic = new_topic(kafka, 3)
        for name in [*names, "two\nlines"]:
            console.send("POST", "group", {"to": "start", "topic": topic}, id=name)
        for name in names:
            register(browser, console, name)
        direct = nullcontext(console.url)
        with direct if strips is None else reverse_proxy(console.url, "/k", strips=strips) as url:
            for path, text in (("groups", "lag 3"), ("schemas", "Avro · id")):
                for name in names:
                    page = Page(browser, f"{url}/{path}")
                    page.click(name)
                    assert_shows(page, name, text)
            page = Page(browser, f"{url}/groups")
            page.click("two lines")
            assert_shows(page, "two\nlines", "lag 3")
            for typed, name in (("100%", "100%"), ("100%25", "100%"), ("a%2Fb", "a/b")):
                assert_shows(Page(browser, f"{url}/groups/{typed}"), name, "lag 3")
