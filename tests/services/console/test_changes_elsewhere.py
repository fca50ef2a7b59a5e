"""The page of a topic, subject or group shows what is stored, also after a change elsewhere."""

import pytest

from tests.support.servers.console_setups import new_topic, secured_or_open, visit

pytestmark = [pytest.mark.extended, pytest.mark.real]

LEVEL = "document.querySelector('[aria-label=Compatibility]').selectedOptions[0].text"
SCHEMA = "document.querySelector('pre.schema').innerText"


@pytest.fixture(scope="module")
def setup():
    with secured_or_open(has_acls=False) as (kafka, console, _):
        yield kafka, console


def register(console, subject, *types):
    for name in types:
        console.send("POST", f"registry/subjects/{subject}/versions", {"schema": f'"{name}"'})


@pytest.mark.parametrize(
    ("query", "deleted", "shown"), [("version=1", 1, 3), ("", 3, 2), ("version=2&since=1", 1, 2)]
)
def test_deleted_version_gives_way_to_a_notice(browser, setup, query, deleted, shown):
    console, subject, types = setup[1], f"deleted-{deleted}-{shown}", ("int", "long", "double")
    register(console, subject, *types)
    page = visit(browser, console, f"/schemas/{subject}?{query}")
    page.wait_for_text("Avro · id")
    console.send("DELETE", f"registry/subjects/{subject}/versions/{deleted}")
    page.wait_for_text(f"Version {deleted} has been deleted. This is version {shown}.")
    page.wait_for(f"{SCHEMA}.includes('{types[shown - 1]}')")
    page = visit(browser, console, f"/schemas/{subject}?version={deleted}")
    page.wait_for_text(f"Version {deleted} has been deleted, or has never existed.")


def test_version_number_that_is_used_again_shows_its_new_schema(browser, setup):
    console = setup[1]
    register(console, "again", "int")
    page = visit(browser, console, "/schemas/again")
    page.click("New version")  # An open dialog pauses the page, which so misses the deletion.
    for permanent in ("false", "true"):
        console.send("DELETE", "registry/subjects/again", permanent=permanent)
    register(console, "again", "string")
    assert console.get("registry/subjects/again/versions") == [1]
    page.click("Cancel")
    page.wait_for(f"{SCHEMA}.includes('string')")


def test_deleted_subject_gives_way_to_a_notice(browser, setup):
    console = setup[1]
    register(console, "whole", "int")
    page = visit(browser, console, "/schemas/whole")
    page.wait_for_text("Avro · id")
    console.send("DELETE", "registry/subjects/whole")
    page.wait_for_text("This subject has been deleted.")
    assert browser.run("document.querySelector('main').innerText").split("\n\n") == [
        "whole",
        "This subject has been deleted.",
    ]


def test_deleted_topic_gives_way_to_a_notice(browser, setup):
    kafka, console = setup
    topic = new_topic(kafka, 3)
    page = visit(browser, console, f"/topics/{topic}")
    page.wait_for_text("As of")
    console.send("DELETE", f"topics/{topic}")
    page.wait_for_text("This topic has been deleted.")
    assert "Produce" not in page.text()


def test_deleted_group_gives_way_to_a_notice_until_it_returns(browser, setup):
    kafka, console = setup
    group = topic = new_topic(kafka, 3)
    console.send("POST", "group", {"to": "start", "topic": topic}, id=group)
    page = visit(browser, console, f"/groups/{group}")
    page.wait_for_text("lag 3")
    console.send("DELETE", "group", id=group)
    page.wait_for_text("This group has been deleted.")
    assert "lag 3" not in page.text()
    assert "Reset offsets" not in page.text()
    console.send("POST", "group", {"to": "end", "topic": topic}, id=group)
    page.wait_for_text("lag 0")
    assert "deleted" not in page.text()


def test_own_compatibility_level_is_not_shown_as_the_default(browser, setup):
    console = setup[1]
    register(console, "level", "int")
    page = visit(browser, console, "/schemas/level")
    assert page.wait_for(LEVEL) == "BACKWARD (default)"
    assert browser.logged_errors() == []
    for level in ("BACKWARD", "BACKWARD (default)"):
        page.choose("Compatibility", level)
        page.wait_for_text("New versions are checked for BACKWARD")
        page = visit(browser, console, "/schemas/level")
        assert page.wait_for(LEVEL) == level


def test_default_level_of_a_subject_in_a_context_is_that_of_the_context(browser, setup):
    console = setup[1]
    register(console, ":.test:level", "int")
    console.send("PUT", "registry/config/:.test:", {"compatibility": "FULL"})
    assert visit(browser, console, "/schemas/:.test:level").wait_for(LEVEL) == "FULL (default)"
