"""Brokers, consoles and clients that several tests of the console need."""

from contextlib import contextmanager
from itertools import count

import pytest
from confluent_kafka import Producer

from tests.support.servers.console_pages import Page
from tests.support.servers.consoles import running_console
from tidings.testing import broker
from tidings.testing.security import Security

PASSWORD = "secret"

SAVE_TO_VARIABLE = """
URL.createObjectURL = (blob) => (blob.text().then((text) => { window.saved = text; }), "#");
HTMLAnchorElement.prototype.click = () => {};
"""
"""A script that makes the page put a file into `window.saved` instead of saving it."""

_numbers = count()


@contextmanager
def secured_or_open(*, has_acls):
    """Yield a broker, an administrator's console, and the options of that console."""
    users = dict.fromkeys(["admin", "bob"], PASSWORD)
    security = (
        Security(protocol="SASL_PLAINTEXT", users=users, super_users=["admin"])
        if has_acls
        else None
    )
    with broker(security=security) as kafka, pytest.MonkeyPatch.context() as patch:
        registry = kafka.schema_registry_url
        if has_acls:
            patch.setenv("TIDINGS_PASSWORD", PASSWORD)
            registry = registry.replace("://", f"://admin:{PASSWORD}@")
        options = ["--broker", kafka.bootstrap_servers, "--schema-registry", registry]
        options += ["--user", "admin"] * has_acls
        with running_console(*options) as console:
            yield kafka, console, options


def transactional(kafka, transactional_id, topic, *, has_acls=False):
    """Return a producer with an open transaction, which has one record."""
    address = {"bootstrap.servers": kafka.bootstrap_servers}
    settings = kafka.client("admin").confluent_kafka if has_acls else address
    # Some transactions stay open during all tests of a module, which can take many minutes.
    longest = {"transaction.timeout.ms": 900_000}
    producer = Producer({**settings, **longest, "transactional.id": transactional_id})
    producer.init_transactions()
    begin(producer, topic)
    return producer


def begin(producer, topic):
    producer.begin_transaction()
    producer.produce(topic, b"in a transaction")
    producer.flush()


def visit(browser, console, path, **display):
    """Open a page, with the console's token if it has one."""
    return Page(
        browser, console.url + path + f"?token={console.token}" * bool(console.token), **display
    )


def new_topic(kafka, records=0, partitions=1):
    """Create a topic with some records in its first partition."""
    name = f"topic-{next(_numbers)}"
    kafka.create_topic(name, partitions)
    if records:
        kafka.append(name, [b"old"] * records, partition=0)
    return name


def console_of(kafka, user):
    """Run another user's console, within `secured_or_open`."""
    return running_console("--broker", kafka.bootstrap_servers, "--user", user)
