"""A form takes what the command line takes, and its preview says what a click will do."""

import json

import pytest
from click.testing import CliRunner

from tests.support.servers.console_setups import console_of, new_topic, secured_or_open, visit
from tidings.cli import main
from tidings.embedded import NewRecord

pytestmark = [pytest.mark.extended, pytest.mark.real]

PLAN = "document.querySelector('.plan').innerText"


@pytest.fixture(scope="module")
def setup():
    with secured_or_open(has_acls=False) as (kafka, console, _):
        yield kafka, console


def set_quota(console, clients, limit):
    console.send("PATCH", "quotas", {"clients": clients, "limits": {"producer_byte_rate": limit}})


# Numbers ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("typed", ["0", "1.5", "-1", "many", "1e3", "9999999999"])
def test_invalid_partition_count_is_refused_as_on_the_command_line(browser, setup, typed):
    kafka, console = setup
    refusal = f"'{typed}' is not a whole number from 1 to 2,147,483,647."
    page = visit(browser, console, "/topics")
    page.click("New topic")
    page.type("dialog [name=name]", "never")
    page.type("dialog .field:nth-of-type(2) input", typed)
    assert refusal in page.wait_for("document.querySelector('.verdict').innerText")
    page.click("Create topic")
    assert refusal in page.wait_for("document.querySelector('[role=alert]').innerText")
    topic = new_topic(kafka)
    page = visit(browser, console, f"/topics/{topic}")
    page.click("⋯")
    page.click("Add partitions…")
    page.type("dialog input", typed)
    page.click("Add")
    page.wait_for_text(refusal)
    for command in (["create", "never"], ["alter", topic]):
        options = ["--partitions", typed, "--broker", kafka.bootstrap_servers]
        assert refusal in CliRunner().invoke(main, ["topics", *command, *options]).output


def test_reset_takes_only_whole_numbers(browser, setup):
    kafka, console = setup
    group = topic = new_topic(kafka, 5)
    console.send("POST", "group", {"to": "end", "topic": topic}, id=group)
    page = visit(browser, console, f"/groups/{group}")
    page.click("Reset offsets…")
    for target, typed, preview in [
        ("an offset", "-1", "'-1' is not a whole number from 0"),
        ("an offset", "1.5", "'1.5' is not a whole number from 0"),
        ("a number of records forward or back", "1e30", "'1e30' is not a whole number"),
        ("a number of records forward or back", "-2", "will read 2 records again"),
    ]:
        page.choose("To", target)
        page.type("dialog [name=value]", typed)
        page.wait_for_text(preview)


# Quotas -----------------------------------------------------------------------------------------


def test_quota_takes_the_units_of_its_list_and_says_whom_it_limits(browser, setup):
    console = setup[1]
    page = visit(browser, console, "/access/quotas")
    page.click("New quota")
    page.type("dialog [name=producer_byte_rate]", "0")
    page.wait_for_text("'0' is not a whole number from 1, such as 10MiB/s.")
    page.type("dialog [name=producer_byte_rate]", "10MiB/s")
    page.type("dialog [name=request_percentage]", "0.0004 %")
    page.wait_for_text("This quota limits all users, each separately")
    page.click("Set quota")
    page.wait_for_text("All other users\t10 MiB/s\t\N{EN DASH}\t0.0004 %")
    page.click("New quota")
    page.choose("For", "an IP address")
    page.type("dialog [name=connection_creation_rate]", "5/s")
    page.wait_for_text("This quota limits all IP addresses")
    page.type("dialog input", "example")
    page.wait_for_text("'example' is not an IP address.")


@pytest.mark.parametrize("keeps", [False, True])
def test_question_about_a_user_says_what_becomes_of_the_quotas(browser, keeps):
    with secured_or_open(has_acls=False) as (_, console, _):
        console.send("POST", "users", {"name": "ann", "password": "secret"})
        for clients in ({"user": "ann"}, {"user": "ann", "client-id": "app"}, {"client-id": "ann"}):
            set_quota(console, clients, "1MiB")
        page = visit(browser, console, "/access")
        page.click("Delete…")
        page.wait_for_text("2 quotas will be removed.")
        assert (
            "Quota of the user ann with the client id app: producer_byte_rate 1 MiB" in page.text()
        )
        if keeps:
            page.click_label("Also remove the user\N{RIGHT SINGLE QUOTATION MARK}s quotas")
            page.wait_for_text("2 quotas will stay, and apply to a new user with this name.")
        set_quota(console, {"user": "ann"}, "2MiB")
        page.click("Delete user")
        page.wait_for_text("Nothing was changed")
        page.click("Delete user")
        page.wait_for_text("Deleted ann.")
        assert len(console.get("quotas")) == (3 if keeps else 1)


def test_question_about_a_user_says_that_quotas_may_be_hidden():
    with secured_or_open(has_acls=True) as (kafka, console, _):
        console.send("POST", "users", {"name": "ann", "password": "secret"})
        kafka.allow("bob", "ALTER")
        with console_of(kafka, "bob") as bobs:
            deletion = {"name": "ann", "with_quotas": True}
            words = bobs.request("/api/users", method="DELETE", body=deletion)[1].decode()
            assert "Any quotas of the user stay" in words
            assert bobs.send("DELETE", "users", deletion) == {"done": "Deleted ann."}


# Refusals ---------------------------------------------------------------------------------------


def test_purge_of_a_compacted_topic_is_refused_at_once(browser, setup):
    kafka, console = setup
    kafka.create_topic("prices", configs={"cleanup.policy": "compact"})
    kafka.append("prices", [NewRecord(b"1", b"tea")])
    page = visit(browser, console, "/topics/prices")
    page.click("⋯")
    page.click("Delete records…")
    assert "the topic is compacted" in page.wait_for(PLAN)


@pytest.mark.parametrize("action", ["Delete this version…", "Delete subject…"])
def test_deletion_of_a_referenced_schema_is_refused_at_once(browser, setup, action):
    console = setup[1]
    part = {"type": "enum", "name": "Part", "symbols": ["A"]}
    whole = {"type": "record", "name": "Whole", "fields": [{"name": "part", "type": "Part"}]}
    references = [{"name": "Part", "subject": "part", "version": 1}]
    for subject, schema, others in (("part", part, []), ("whole", whole, references)):
        body = {"schema": json.dumps(schema), "references": others}
        console.send("POST", f"registry/subjects/{subject}/versions", body)
    page = visit(browser, console, "/schemas/part")
    page.click("⋯")
    page.click(action)
    assert "because version 1 of whole refers to it" in page.wait_for(PLAN)
