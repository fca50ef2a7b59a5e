"""A user without a right on the account learns which one, and can still send a single letter."""

import pytest
from click.testing import CliRunner

from tests.support.dead_letters import spring_place
from tests.support.servers.console_setups import console_of, secured_or_open, visit
from tidings.cli import main
from tidings.client.resending.entries import TOPIC
from tidings.embedded import NewRecord

pytestmark = pytest.mark.real


@pytest.fixture
def kafka():
    with secured_or_open(has_acls=True) as (running, _, _):
        for topic, operation in (("orders", "WRITE"), ("dead", "READ")):
            running.create_topic(topic)
            running.allow("bob", operation, topic=topic)
        headers = spring_place("kafka_dlt-original-")
        running.append("dead", [NewRecord(b"%d" % n, None, headers) for n in range(3)])
        yield running


def resend(kafka, *options, topic="dead", status=0):
    login = ["--broker", kafka.bootstrap_servers, "--user", "bob"]
    result = CliRunner().invoke(main, ["resend", topic, "--yes", *options, *login])
    assert result.exit_code == status, result.output
    return result.stderr


def test_command_names_each_missing_right(kafka):
    for count, right in enumerate(("Read", "Create", "Write")):
        assert f"topic {TOPIC}: this user lacks the right {right}" in resend(kafka, status=1)
        assert len(kafka.records("orders")) == count
        assert f"lacks the right {right}" in resend(kafka, "--count", "1")
        kafka.allow("bob", right.upper(), topic=TOPIC)
    resend(kafka)
    assert [record.value for record in kafka.records("orders")] == [b"0"] * 4 + [b"1", b"2"]


def test_user_who_may_not_purge_a_queue_is_told(kafka):
    login = ["--broker", kafka.bootstrap_servers, "--user", "admin"]
    assert CliRunner().invoke(main, ["queues", "create", "jobs", *login]).exit_code == 0
    kafka.append("dlq.jobs", [b"0"])
    for topic, operation in ((TOPIC, "ALL"), ("dlq.jobs", "READ"), ("jobs", "WRITE")):
        kafka.allow("bob", operation, topic=topic)
    preview = ["resend", "dlq.jobs", "--discard", "--dry-run", *login[:-1], "bob"]
    assert "jobs are then lost" in CliRunner().invoke(main, preview).stdout
    assert "stay until they are purged" in resend(kafka, "--to", "jobs", topic="dlq.jobs")
    assert (len(kafka.records("jobs")), len(kafka.records("dlq.jobs"))) == (1, 1)


@pytest.mark.extended
def test_page_names_the_right_and_sends_a_single_letter(kafka, browser):
    with console_of(kafka, "bob") as console:
        page = visit(browser, console, "/topics/dead")
        page.click("Send all records to…")
        page.wait_for_text("lacks the right Read")
        page.click("Send")
        page.wait_for("document.querySelector('dialog [role=alert]').textContent")
        assert kafka.records("orders") == []
        page.click("Cancel")
        browser.run("document.querySelector('.row').click()")
        page.click("Send to…")
        page.wait_for_text("lacks the right Read")
        page.click("Send")
        page.wait_for_text(
            "1 of 1 record sent to orders. The account does not know of this letter."
        )
    assert [record.value for record in kafka.records("orders")] == [b"2"]
