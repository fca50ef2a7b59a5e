"""The main tasks of the pages, on a cluster of three brokers and on Apache Kafka."""

from contextlib import ExitStack, contextmanager
from functools import partial
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer

from tests.support.servers import brokers, databases
from tests.support.servers.console_setups import begin, transactional, visit
from tests.support.servers.consoles import running_console
from tests.support.servers.members import cluster_member
from tests.support.servers.skipping import skip_if_missing

pytestmark = [pytest.mark.extended, pytest.mark.real]


@contextmanager
def three_brokers():
    with ExitStack() as stack:
        store = stack.enter_context(databases.postgres())
        options = ["--store", databases.postgres_url(store.address)]
        members = [cluster_member(stack, options) for _ in range(3)]
        for member in members:
            member.begin_start()
        for member in members:
            member.await_ready()
        yield members[0]


@pytest.mark.parametrize(
    "start",
    [
        three_brokers,
        pytest.param(partial(brokers.kafka, is_measured=False), marks=pytest.mark.sweep),
    ],
    ids=["three brokers", "Apache Kafka"],
)
def test_main_tasks(browser, start):
    with ExitStack() as stack:
        with skip_if_missing():
            address = stack.enter_context(start()).address
        console = stack.enter_context(running_console("--broker", address))
        for task in (follow_a_new_topic, reset_a_group, abort_a_transaction, delete_records):
            task(partial(visit, browser, console), console, address)
        assert console.get("missing-rights", of="topic,group,transactional-id") == []


def follow_a_new_topic(open_page, _console, address):
    page = open_page("/topics")
    page.click("New topic")
    page.type("dialog input", "news")
    page.type("dialog [inputmode=numeric]", "6")
    page.click("Create topic")
    page.click("Live")
    page.wait_for_text("Waiting for new records")
    producer = Producer({"bootstrap.servers": address})
    for number in range(30):
        producer.produce("news", b"record", partition=number % 6)
    producer.flush()
    page.wait_for_text("30 new records.")


def reset_a_group(open_page, console, _address):
    console.send("POST", "group", {"to": "start", "topic": "news", "partition": 0}, id="g")
    page = open_page("/groups/g")
    page.click("Reset offsets…")
    page.wait_for_text("6 partitions will be reset. The group will skip 5 records.")
    page.click("Reset")
    page.wait_for_text("lag 0")
    page.click("Delete…")
    page.wait_for_text("The offsets of 6 partitions will be deleted.")
    page.click("Delete group")
    page.wait_for_text("Deleted g.")


def abort_a_transaction(open_page, _console, address):
    producer = transactional(SimpleNamespace(bootstrap_servers=address), "pay", "paid")
    page = open_page("/transactions")
    page.click("Abort…")
    page.wait_for_text("paid, partition 0")
    producer.commit_transaction()
    begin(producer, "paid")
    page.click("Abort transaction")
    page.wait_for_text("Its producer has begun another.")
    page.click("Abort transaction")
    page.wait_for_text("No open transaction")


def delete_records(open_page, _console, _address):
    for path, name in [
        ("/brokers/configs", "log.retention.ms"),
        ("/topics/news/settings", "retention.ms"),
    ]:
        page = open_page(path)
        page.wait_for(f"(document.querySelector('[aria-label=\"Change {name}\"]').click(), true)")
        page.type("dialog input", "1")
        page.click("Change")
        page.wait_for_text("30 records will be deleted from news.")
        page.click("Cancel")
    for action, question, result in [
        ("Delete records", "30 records will be deleted.", "Deleted 30 records."),
        ("Delete topic", "0 records and all committed offsets", "Deleted news."),
    ]:
        page.click("⋯")
        page.click(f"{action}…")
        page.wait_for_text(question)
        page.click(action)
        page.wait_for_text(result)
        page = open_page("/topics/news")
