"""Services on real frameworks, each with a sound variant and two planted bugs.

The options describe a service, and never select kinds of trouble. They run in a folder that has the
files of `INPUTS`, where `psql` reaches the service's database. Settings are the frameworks'
defaults, except where a sound service needs another.
"""

import json
from typing import NamedTuple

_ORDERS = [{"order_id": number, "customer": number % 5} for number in range(12)]
_FIELDS = ("order_id", "customer")
_CONNECT_SCHEMA = {"type": "struct", "fields": [{"field": f, "type": "int64"} for f in _FIELDS]}

INPUTS = {
    "orders.jsonl": "".join(json.dumps(order) + "\n" for order in _ORDERS),
    "envelopes.jsonl": "".join(
        json.dumps({"schema": _CONNECT_SCHEMA, "payload": order}) + "\n" for order in _ORDERS
    ),
    "order.avsc": json.dumps(
        {
            "type": "record",
            "name": "Order",
            "fields": [{"name": f, "type": "long"} for f in _FIELDS],
        }
    ),
}

_INPUT = ("--source=orders", "--input=orders.jsonl", "--key=order_id")
_RESET = '--setup=psql -qc "drop schema public cascade; create schema public"'
# The table exists only after the service has started.
_INVOICES = '--sink-command=psql -Atc "select order_id from invoice" 2>/dev/null || true'
_SPRING = (*_INPUT, _RESET, _INVOICES, "--relay=SPRING_DATASOURCE_URL={jdbc_url}")
_NO_SECOND_INVOICE = (
    '--check=test $(psql -Atc "select count(*) - count(distinct order_id) from invoice") = 0'
)
_DISTINCT_NUMBERS = (
    "--check=test $(tidings consume invoices -b $KAFKA_BOOTSTRAP_SERVERS "
    f"| cut -d, -f1,2 | sort -u | wc -l) = {len(_ORDERS)}"
)
"""No customer has two invoices with the same number."""
_NUMBERING = (*_INPUT, "--topic=invoices", "--sink=invoices", "--once", _DISTINCT_NUMBERS)


class Service(NamedTuple):
    """A service, and how a user would describe it to `tidings trouble`."""

    name: str
    title: str
    options: tuple[str, ...]
    bugs: dict[str, str]
    """The description of each faulty variant."""

    @property
    def framework(self) -> str:
        return self.name.partition("-")[0]


SERVICES = [
    Service(
        "faststream",
        "FastStream on aiokafka",
        (*_INPUT, "--topic=invoices", "--sink=invoices"),
        {
            "default-acknowledgement": "offsets are committed by a timer",
            "unconfirmed-publish": "the handler does not wait for its write",
        },
    ),
    Service(
        "quix",
        "Quix Streams with `group_by` and state",
        _NUMBERING,
        {
            "at-least-once": "the default guarantee, where exactly once is needed",
            "state-in-memory": "a variable replaces the state store",
        },
    ),
    Service(
        "streams",
        "Kafka Streams with `groupBy` and state",
        _NUMBERING,
        {
            "at-least-once": "the default guarantee, where exactly once is needed",
            "no-changelog": "the state store has no changelog",
        },
    ),
    Service(
        "spring-retry",
        "Spring Boot with JPA and `@RetryableTopic`",
        (*_SPRING, "--sink=orders-dlt", _NO_SECOND_INVOICE),
        {
            "no-deduplication": "a redelivered order is billed again",
            "self-call": "a call within the class bypasses `@Transactional`",
        },
    ),
    Service(
        "spring-outbox",
        "Spring Boot with JPA and an outbox",
        (*_SPRING, "--topic=invoices", "--sink=invoices", "--each-sink", _NO_SECOND_INVOICE),
        {
            "two-transactions": "the row and its event are stored separately",
            "unawaited-send": "an event is deleted before its write is acknowledged",
        },
    ),
    Service(
        "spring-avro",
        "Spring Boot with JPA, Avro and a header",
        (*_SPRING, "--input-schema=order.avsc", "--input-header=tenant=north", "--once"),
        {
            "default-error-handler": "a record is skipped while the database is down",
            "memory-deduplication": "handled orders are remembered only in memory",
        },
    ),
    Service(
        "connect",
        "Connect with Debezium's JDBC sink",
        (
            *("--source=orders", "--input=envelopes.jsonl", "--key=payload.order_id", "--once"),
            *(_RESET, _INVOICES, "--relay=DATABASE_URL={jdbc_url}"),
        ),
        {
            "plain-insert": "`insert.mode=insert` repeats redelivered rows",
            "auto-commit": "the consumer commits by a timer",
        },
    ),
]
