"""The console does what the user has confirmed, also if the state changes after the question."""

import json

import pytest
from confluent_kafka import Consumer, TopicPartition

from tests.support.servers.console_setups import (
    begin,
    console_of,
    new_topic,
    secured_or_open,
    transactional,
    visit,
)

pytestmark = [pytest.mark.extended, pytest.mark.real]

CHANGED = "Nothing was changed, because the state is not the one that you confirmed."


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


@pytest.fixture
def secured():
    with secured_or_open(has_acls=True) as (kafka, console, _):
        yield kafka, console


def own_configs(console, topic):
    return {c["name"]: c["value"] for c in console.get(f"topics/{topic}")["configs"] if c["is_set"]}


def edit_config(browser, console, path, name, value):
    page = visit(browser, console, path)
    page.wait_for(f"(document.querySelector('[aria-label=\"Change {name}\"]').click(), true)")
    page.type("dialog input", value)
    return page


def topic_action(browser, console, topic, action):
    page = visit(browser, console, f"/topics/{topic}")
    page.click("⋯")
    page.click(action)
    return page


def commit(kafka, group, *offsets):
    consumer = Consumer({"bootstrap.servers": kafka.bootstrap_servers, "group.id": group})
    consumer.commit(offsets=[TopicPartition(*each) for each in offsets], asynchronous=False)
    consumer.close()


# Configs ----------------------------------------------------------------------------------------


def test_retention_is_read_back_and_confirmed_for_the_configs_of_the_question(
    browser, console, kafka
):
    topic = new_topic(kafka, 20)
    page = edit_config(browser, console, f"/topics/{topic}/settings", "retention.ms", "30")
    page.wait_for_text(f"30 milliseconds. 20 records will be deleted from {topic}.")
    page.click("Change")
    page.wait_for_text("Confirm")
    console.send("PATCH", f"topics/{topic}", {"configs": {"retention.ms": "30d"}})
    page.click("Confirm")
    page.wait_for_text(CHANGED)
    assert own_configs(console, topic) == {"retention.ms": "2592000000"}
    kafka.append(topic, [b"new"])
    page.click("Confirm")
    page.wait_for_text("retention.ms is 30 milliseconds now.")
    assert own_configs(console, topic) == {"retention.ms": "30"}


def test_double_click_and_held_key_do_not_answer_the_question(browser, console, kafka):
    topic = new_topic(kafka, 1)
    page = edit_config(browser, console, f"/topics/{topic}/settings", "retention.ms", "6M")
    page.press("Enter")
    page.wait_for(
        "document.querySelector('dialog .danger') && document.activeElement.innerText === 'Cancel'"
    )
    page.wait_for_text("retention.ms: 6 minutes.")
    # The preview of the edit is still due, and must leave the question as it is.
    browser.run("new Promise((resolve) => setTimeout(resolve, 1000))")
    is_submitted = browser.run("""(() => {
      const button = document.querySelector("dialog .danger");
      button.dispatchEvent(new MouseEvent("click", { detail: 2, cancelable: true, bubbles: true }));
      return button.disabled;
    })()""")
    assert not is_submitted
    page.type("dialog input", "180d")
    page.click("Change")
    page.wait_for_text("retention.ms is 180 days now.")


def test_default_is_restored_with_one_control(browser, console, kafka):
    topic = new_topic(kafka)
    console.send("PATCH", f"topics/{topic}", {"configs": {"segment.ms": "1h"}})
    page = edit_config(browser, console, f"/topics/{topic}/settings", "segment.ms", "2h")
    page.click("Restore the default")
    page.wait_for_text("segment.ms has its default now.")
    assert own_configs(console, topic) == {}


def test_default_of_the_brokers_is_refused_if_it_concerns_another_topic(browser):
    with secured_or_open(has_acls=False) as (kafka, console, _):
        first, exempt = new_topic(kafka, 3), new_topic(kafka, 4)
        console.send("PATCH", f"topics/{exempt}", {"configs": {"retention.ms": "-1"}})
        page = edit_config(browser, console, "/brokers/configs", "log.retention.ms", "0ms")
        page.click("Change")
        page.wait_for_text("Confirm")
        assert f"3 records will be deleted from {first}" in page.text()
        assert exempt not in page.text()
        second = new_topic(kafka, 5)
        page.click("Confirm")
        page.wait_for_text(CHANGED)
        assert f"5 records will be deleted from {second}" in page.text()


# Topics -----------------------------------------------------------------------------------------


def test_purge_counts_the_current_records_and_keeps_later_ones(browser, console, kafka):
    topic = new_topic(kafka, 5)
    page = visit(browser, console, f"/topics/{topic}")
    page.wait_for_text("5 records")
    browser.run("getSelection().selectAllChildren(document.querySelector('h1'))")
    kafka.append(topic, [b"old"] * 1000)
    page.click("⋯")
    page.click("Delete records…")
    page.wait_for_text("1,005 records will be deleted")
    kafka.append(topic, [b"later"])
    page.click("Delete records")
    page.wait_for_text("Deleted 1,005 records.")
    assert [record.value for record in kafka.records(topic)] == [b"later"]


@pytest.mark.parametrize("action", ["Delete records", "Delete topic"])
def test_topic_that_was_created_again_is_spared(browser, console, kafka, action):
    topic = new_topic(kafka, 2)
    page = topic_action(browser, console, topic, f"{action}…")
    page.wait_for("document.querySelector('.plan.destroys') !== null")
    console.send("DELETE", f"topics/{topic}")
    kafka.create_topic(topic)
    kafka.append(topic, [b"new"] * 3)
    page.click(action)
    page.wait_for_text("was deleted and created again")
    assert len(kafka.records(topic)) == 3


def test_lost_response_of_a_broker_is_reported_as_unknown(browser, console, kafka):
    page = topic_action(browser, console, new_topic(kafka, 2), "Delete records…")
    page.wait_for_text("2 records will be deleted")
    with kafka.cut_before_reply("DeleteRecords"):
        page.click("Delete records")
        page.wait_for_text("The change may have been made.")


def test_lost_response_of_the_console_warns_that_the_record_may_be_stored(browser, console, kafka):
    topic = new_topic(kafka)
    page = visit(browser, console, f"/topics/{topic}")
    page.click("Produce")
    page.type("dialog textarea", "once")
    browser.run("""{
      const real = fetch;
      window.fetch = async (url, options) => {
        const response = await real(url, options);
        if (options.method === "POST") throw new TypeError("Failed to fetch");
        return response;
      };
    }""")
    page.click("Produce")
    page.wait_for_text("The record may have been stored.")
    assert len(kafka.records(topic)) == 1


def test_dialog_closes_with_the_browsers_back_button(browser, console, kafka):
    topic = new_topic(kafka)
    page = visit(browser, console, "/topics")
    for text in (topic, "⋯", "Delete topic…"):
        page.click(text)
    page.wait_for_text("will be deleted")
    browser.run("history.back()")
    page.wait_for("location.pathname === '/topics' && !document.querySelector('dialog')")


def test_cancelled_upload_stops_and_says_how_many_records_were_stored(browser, console, kafka):
    topic = new_topic(kafka)
    page = topic_action(browser, console, topic, "Upload a file…")
    page.choose_file(
        "rows.jsonl", "Array.from({length: 300000}, (_, n) => `{\"n\":${n}}`).join('\\n')"
    )
    page.wait_for_text("300,000 records.")
    with kafka.delay("Produce", 1, times=1000):
        page.click("Upload")
        page.wait_for_text("0,000 of 300,000 records stored…")
        page.click("Cancel")
        stored = page.wait_for(
            "document.body.innerText.match(/Stopped after storing ([\\d,]+)/)[1]"
        )
    assert 0 < console.get(f"topics/{topic}")["records"] == int(stored.replace(",", "")) < 300_000
    page.click("Upload")
    page.wait_for("!document.querySelector('dialog')")
    assert console.get(f"topics/{topic}")["records"] == 300_000


# Transactions -----------------------------------------------------------------------------------


@pytest.mark.parametrize("begins_another", [False, True])
def test_abort_spares_what_follows_the_transaction_of_the_question(
    browser, console, kafka, begins_another
):
    topic = new_topic(kafka)
    producer = transactional(kafka, topic, topic)
    page = visit(browser, console, "/transactions")
    page.click("Abort…")
    page.wait_for_text(f"{topic}, partition 0")
    producer.commit_transaction()
    if begins_another:
        begin(producer, topic)
    page.click("Abort transaction")
    page.wait_for_text("The transaction has already ended.")
    if not begins_another:
        begin(producer, topic)
    producer.commit_transaction()
    assert len(kafka.records(topic)) == 2


# Groups -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("target", ["an offset", "a time"])
def test_reset_requires_its_value(browser, console, kafka, target):
    group = topic = new_topic(kafka, 5)
    commit(kafka, group, (topic, 0, 3))
    page = visit(browser, console, f"/groups/{group}")
    page.click("Reset offsets…")
    page.choose("To", target)
    page.type("dialog [name=value]", "")
    page.click("Reset")
    page.wait_for("document.activeElement.matches('[name=value]:invalid')")
    status, _ = console.request("/api/group", {"id": group}, method="POST", body={"to": "offset"})
    assert (status, kafka.committed(group, topic)) == (400, {0: 3})


def test_reset_moves_all_partitions_to_the_offsets_of_the_question(browser, console, kafka):
    group = first = new_topic(kafka, 5, partitions=2)
    second = new_topic(kafka, 4)
    commit(kafka, group, (first, 0, 1), (second, 0, 1))
    page = visit(browser, console, f"/groups/{group}")
    page.click("Reset offsets…")
    page.wait_for_text("3 partitions will be reset. The group will skip 7 records.")
    commit(kafka, group, (second, 0, 2))
    page.click("Reset")
    page.wait_for_text(CHANGED)
    assert "will skip 6 records" in page.text()
    assert kafka.committed(group, first) == {0: 1}
    kafka.append(first, [b"later"], partition=1)
    page.click("Reset")
    page.wait_for_text(f"Reset 1 partition of {second}.")
    assert [kafka.committed(group, name) for name in (first, second)] == [{0: 5, 1: 0}, {0: 4}]


def test_partial_reset_is_reported(browser, secured):
    kafka, console = secured
    for topic in ("a", "b"):
        kafka.create_topic(topic)
        kafka.append(topic, [b"x"])
        console.send("POST", "group", {"to": "start", "topic": topic}, id="g")
    kafka.allow("bob", "READ", group="g")
    kafka.allow("bob", "READ", topic="a")
    kafka.allow("bob", "DESCRIBE", topic="b")
    with console_of(kafka, "bob") as bobs:
        page = visit(browser, bobs, "/groups/g")
        page.click("Reset offsets…")
        page.wait_for_text("Any topics that you may not describe are left out.")
        page.click("Reset")
        page.wait_for_text("Reset 1 partition of a. The next step failed")
    assert [kafka.committed("g", topic) for topic in "ab"] == [{0: 1}, {0: 0}]


@pytest.mark.parametrize(
    ("action", "button"), [("Delete…", "Delete group"), ("Delete offsets…", "Delete offsets")]
)
def test_offsets_that_were_committed_after_the_question_are_kept(
    browser, console, kafka, action, button
):
    group = topic = new_topic(kafka, 5)
    commit(kafka, group, (topic, 0, 1))
    page = visit(browser, console, f"/groups/{group}")
    page.click(action)
    page.wait_for_text("partition 0: offset 1")
    commit(kafka, group, (topic, 0, 2))
    page.click(button)
    page.wait_for_text(CHANGED)
    assert kafka.committed(group, topic) == {0: 2}
    page.click(button)
    page.wait_for_text("Deleted ")
    assert kafka.committed(group, topic) == {}


# Access -----------------------------------------------------------------------------------------


def test_quota_keeps_other_limits_and_replaces_only_the_confirmed_one(browser, console):
    def set_limit(name, value):
        console.send("PATCH", "quotas", {"clients": {"user": "carol"}, "limits": {name: value}})

    def new_quota(name, value):
        page = visit(browser, console, "/access/quotas")
        page.click("New quota")
        page.type("dialog input", "carol")
        page.type(f"dialog [name={name}]", value)
        page.click("Set quota")
        return page

    set_limit("producer_byte_rate", "1MiB")
    new_quota("consumer_byte_rate", "").wait_for_text("Enter at least one limit.")
    new_quota("consumer_byte_rate", "10").wait_for_text("is 10 bytes a second now.")
    page = new_quota("producer_byte_rate", "2MiB")
    page.wait_for_text("Confirm")
    assert "2 MiB a second, instead of 1 MiB a second" in page.text()
    set_limit("producer_byte_rate", "3MiB")
    page.click("Confirm")
    page.wait_for_text(CHANGED)
    (quota,) = console.get("quotas")
    assert quota["limits"] == {"producer_byte_rate": 3 * 2**20, "consumer_byte_rate": 10}
    page.click("Cancel")
    page.click("Remove…")
    page.wait_for_text("not set, instead of 3 MiB a second")
    page.click("Remove quota")
    page.wait_for_text("No quotas are set.")


def test_user_is_created_without_stray_space_and_deleted_without_acls(browser, console):
    page = visit(browser, console, "/access")
    page.click("New user")
    page.type("dialog input", "bob ")
    page.type("dialog [type=password]", "secret")
    page.click("Create user")
    page.click("Delete…")
    assert [user["name"] for user in console.get("users")["users"]] == ["bob"]
    page.wait_for_text("can no longer log in")
    page.click("Delete user")
    page.wait_for_text("Deleted bob.")


def test_user_is_deleted_only_with_the_confirmed_acls_and_never_by_themselves(browser, secured):
    kafka, console = secured
    kafka.allow("bob", "READ", topic="a")
    page = visit(browser, console, "/access")
    page.click("Delete…")
    page.wait_for_text("User:bob may read on topic a")
    kafka.allow("bob", "READ", topic="b")
    page.click("Delete user")
    page.wait_for_text(CHANGED)
    page.click("Delete user")
    page.wait_for_text("Deleted bob. Removed 2 ACLs.")
    page.wait_for("document.querySelectorAll('tbody tr').length === 1")
    page.click("Delete…")
    page.click("Delete user")
    page.wait_for("document.querySelector('[role=alert]').innerText.includes('your own user')")
    assert console.get("users")["count"] == 1


def test_acls_take_lists_and_are_removed_as_confirmed(browser, secured):
    kafka, console = secured
    kafka.allow("bob2", "READ", topic="other")
    page = visit(browser, console, "/access/acls")
    page.click("Allow…")
    page.choose("May", "produce records")
    page.type("dialog input", " bob")
    for names, reaction in [
        ("*-events", "* can only end a name"),
        ("orders pay", "Separate names with commas."),
        ("orders , pay-*", "Added 2 ACLs."),
    ]:
        page.type("dialog .configs input", names)
        page.click("Allow")
        said = "[...document.querySelectorAll('[role=alert], #news')].map((each) => each.innerText)"
        page.wait_for(f"{said}.join().includes({json.dumps(reaction)})")
    page.click("Users")
    page.click("bob")
    names = "[...document.querySelectorAll('tbody tr')].map((row) => row.cells[2].innerText).join()"
    page.wait_for(f"{names} === 'topic orders,topics pay-*'")
    page.click("Remove…")
    page.wait_for_text("User:bob may write on topic pay-*")
    rule = {"principal": "bob", "operations": ["write"], "resource": "topic", "name": "pay-"}
    console.send("DELETE", "acls", {"rules": [rule | {"is_prefix": True}]})
    page.click("Remove ACL")
    page.wait_for_text("These ACLs have already been removed.")


def test_denial_and_new_password_need_a_confirmation(secured):
    _, console = secured
    rule = {"principal": "bob", "operations": ["read"], "resource": "topic", "name": "a"}
    for method, path, body, status in [
        ("POST", "acls", {"rules": [rule | {"is_denied": True}]}, 202),
        ("PUT", "users", {"name": "bob", "password": "another"}, 202),
        ("POST", "acls", {"rules": [rule]}, 200),
    ]:
        assert console.request(f"/api/{path}", method=method, body=body)[0] == status
    assert [each["is_denied"] for each in console.get("acls")["acls"]] == [False]


# Schemas ----------------------------------------------------------------------------------------


def test_subject_with_a_version_that_was_not_confirmed_is_kept(browser, console):
    def register(schema):
        console.send("POST", "registry/subjects/kept/versions", {"schema": schema})

    register('"int"')
    page = visit(browser, console, "/schemas/kept")
    page.click("⋯")
    page.click("Delete subject…")
    page.wait_for_text("Version 1 will be hidden")
    register('"long"')
    page.click("Delete")
    page.wait_for_text("Nothing was deleted")
    assert console.get("registry/subjects/kept/versions") == [1, 2]
    page.click("Delete")
    page.wait_for_text("Deleted 2 versions of kept.")


def test_schema_form_says_what_registering_does(browser, console):
    def enter(subject, schema, verdict):
        page = visit(browser, console, "/schemas")
        page.click("New schema")
        page.type("dialog input", subject)
        page.type("dialog textarea", schema)
        page.wait_for_text(verdict)
        page.click("Register")
        return page

    enter("pay-value ", '"int"', "can be registered").wait_for_text("version 1 of pay-value.")
    enter("pay-value", '"int"', "already version 1").wait_for_text("Nothing was registered")
    enter("pay-value", '"long"', "will be its next version").wait_for_text("Registered version 2")
    page = enter("pay-value", '"string"', "cannot be read as")
    page.wait_for("document.querySelector('[role=alert]').innerText")
    page.type("dialog textarea", '"double"')
    assert browser.run("document.querySelector('[role=alert]').innerText") == ""
