"""Bugs of applications from public trackers.

Each is rebuilt as a small service of our own, often in another language and with another database.
"""

from typing import NamedTuple

SCHEMA = """
create table invoices (order_id int);
create table handled (order_id int primary key);
create table claims (order_id int primary key, since timestamptz, is_done bool);
create table outbox (order_id int primary key, status text);
create table wallet (balance int);
"""

ORDER_COUNT = 12

RESET = (
    "delete from invoices; delete from handled; delete from claims; delete from outbox; "
    "delete from wallet; insert into wallet values (0); "
    f"insert into outbox select generate_series(1, {ORDER_COUNT}), 'pending'"
)

# These options describe a service without selecting kinds of trouble.
# PGHOST and others locate the database.
_ORDERS = ("--source=orders", "--input=orders.jsonl", "--input-key=customer", "--key=order_id")
_DATABASE = ("--relay=DATABASE_URL={url}", f'--setup=psql -c "{RESET}"')
_TO_TABLE = (*_ORDERS, *_DATABASE, '--sink-command=psql -Atc "select order_id from invoices"')
_TO_TABLE_ONCE = (*_TO_TABLE, "--once")
_TO_WALLET = (
    *_ORDERS,
    *_DATABASE,
    f'--check=test "$(psql -Atc "select balance from wallet")" = {ORDER_COUNT}',
)
_OUTBOX = (
    *_DATABASE,
    "--source-command=psql -Atc \"select order_id from outbox where status <> 'sent'\"",
    "--topic=events",
    "--sink=events",
    "--key=order_id",
)
_TO_TOPIC = (*_ORDERS, "--topic=invoices", "--sink=invoices")
_TO_TOPICS = (*_TO_TOPIC, "--topic=orders.dlq", "--sink=orders.dlq")


class Bug(NamedTuple):
    """A bug, and the service that has it."""

    service: str
    language: str
    options: tuple[str, ...]
    thread: str
    """The issue or pull request on GitHub."""
    summary: str

    @property
    def uses_database(self) -> bool:
        return _DATABASE[0] in self.options


BUGS = (
    Bug(
        "commit-before-insert",
        "Go",
        _TO_TABLE,
        "fluent/fluent-bit/pull/10735",
        "Commits before the insert",
    ),
    Bug(
        "marker-before-handler",
        "JavaScript",
        _TO_TABLE_ONCE,
        "KanishJebaMathewM/Truxify/issues/11192",
        "Sets a deduplication marker before the handler runs",
    ),
    Bug(
        "buffer-cleared",
        "Python",
        _TO_TABLE,
        "mre/kafka-influxdb/issues/57",
        "Commits while rows are buffered, and drops them if the write fails",
    ),
    Bug(
        "delivery-reports-ignored",
        "Python",
        _OUTBOX,
        "abpframework/abp/issues/24340",
        "An outbox relay ignores delivery reports",
    ),
    Bug(
        "workers-out-of-order",
        "Go",
        _TO_TABLE,
        "JasperFx/wolverine/issues/3161",
        "Workers commit in the order in which they finish",
    ),
    Bug(
        "failed-insert-skipped",
        "Go",
        _TO_TABLE,
        "dotnetcore/CAP/issues/78",
        "Moves on after a failed insert",
    ),
    Bug(
        "failed-handler-committed",
        "JavaScript",
        _TO_TABLE,
        "mateusjunges/laravel-kafka/issues/394",
        "Logs a handler's error, and commits",
    ),
    Bug(
        "background-writer",
        "Go",
        _TO_TABLE,
        "Altinity/clickhouse-sink-connector/issues/1299",
        "Commits what a background thread has yet to write",
    ),
    Bug(
        "offset-stored-at-poll",
        "Python",
        _TO_TABLE,
        "dbos-inc/dbos-transact-py/issues/733",
        "Automatic commits include the record in progress",
    ),
    Bug(
        "flush-only-on-arrival",
        "Go",
        _TO_TABLE,
        "snowflakedb/snowflake-kafka-connector/issues/444",
        "Flushes its buffer only when a record arrives",
    ),
    Bug(
        "last-partition-committed",
        "Python",
        _TO_TABLE,
        "ordermentum/steveo/pull/1054",
        "Commits only the partition of a batch's last record",
    ),
    Bug(
        "double-credit",
        "JavaScript",
        _TO_WALLET,
        "KanishJebaMathewM/Truxify/pull/5807",
        "A redelivery credits a wallet twice",
    ),
    Bug(
        "check-then-insert",
        "Go",
        (*_TO_TABLE_ONCE, "--instances=2"),
        "ClickHouse/clickhouse-kafka-connect/issues/24",
        "A zombie inserts after its check for duplicates",
    ),
    Bug(
        "expiring-claim",
        "Go",
        (*_TO_TABLE_ONCE, "--instances=2"),
        "KanishJebaMathewM/Truxify/issues/14857",
        "Repeats an effect when its claim has expired",
    ),
    Bug(
        "claimed-outbox-rows",
        "Go",
        _OUTBOX,
        "dotnetcore/CAP/issues/82",
        "Outbox rows stay claimed after a crash",
    ),
    Bug(
        "dead-outbox-rows",
        "Go",
        _OUTBOX,
        "JiRaska/open-bank-oss/issues/4005",
        "Gives up outbox rows during a passing failure",
    ),
    Bug(
        "publish-not-awaited",
        "JavaScript",
        _OUTBOX,
        "KanishJebaMathewM/Truxify/pull/11300",
        "Marks outbox rows without awaiting the send",
    ),
    Bug(
        "dead-letter-ignored",
        "Go",
        _TO_TOPICS,
        "dapr/dapr/issues/8284",
        "Ignores a failed write of a dead letter",
    ),
    Bug(
        "dead-letter-unconfirmed",
        "Python",
        _TO_TOPICS,
        "yaalalabs/agent-kernel/pull/630",
        "Commits before a dead letter is delivered",
    ),
    Bug(
        "dead-letter-uncommitted",
        "Python",
        (*_TO_TOPICS, "--once"),
        "gmbyapa/kstream/pull/22",
        "Never commits the offset of a dead letter",
    ),
    Bug(
        "forward-auto-commit",
        "Go",
        _TO_TOPIC,
        "eclipse-hono/hono/issues/2480",
        "Commits automatically while forwarded records are unacknowledged",
    ),
)
