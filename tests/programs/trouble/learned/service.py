"""Services whose results vary in legal ways, and faulty twins. Arguments: a name, and a variant.

Their database is SQLite, PostgreSQL or MySQL, as DATABASE_URL says. A service exits after an error
that it does not handle, and relies on being restarted.
"""

import json
import os
import select
import signal
import socket
import sys
import threading
import time
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from urllib.parse import urlsplit

from confluent_kafka import Consumer, KafkaException, Message, Producer

IS_FAULTY = sys.argv[-1] == "faulty"
URL = os.environ.get("DATABASE_URL", "")
BROKER = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
STOPPED = threading.Event()

SERIAL = {"postgres": "serial primary key", "mysql": "int auto_increment primary key"}.get(
    urlsplit(URL).scheme, "integer primary key"
)


@cache
def connection() -> Callable[..., list]:
    """Return a function that executes a statement with `?` for its parameters."""
    url = urlsplit(URL)
    if url.scheme == "postgres":
        import asyncio  # noqa: PLC0415 -- each driver is slow to import

        import asyncpg  # noqa: PLC0415

        run = asyncio.new_event_loop().run_until_complete
        client = run(asyncpg.connect(URL))
        return lambda statement, *values: run(
            client.fetch(statement.replace("?", "${}").format(*range(1, 9)), *values)
        )
    if url.scheme == "mysql":
        import pymysql  # noqa: PLC0415

        login = {"host": url.hostname, "port": url.port, "user": url.username}
        cursor = pymysql.connect(**login, database=url.path[1:], autocommit=True).cursor()

        def execute(statement: str, *values: object) -> list:
            cursor.execute(statement.replace("?", "%s"), values or None)
            return list(cursor.fetchall())

        return execute
    import sqlite3  # noqa: PLC0415

    file = sqlite3.connect(URL, isolation_level=None)
    return lambda statement, *values: file.execute(statement, values).fetchall()


def sql(statement: str, *values: object) -> list:
    return connection()(statement, *values)


def create(**tables: str) -> None:
    for name, columns in tables.items():
        sql(f"create table if not exists {name} ({columns})")


@contextmanager
def transaction() -> Iterator[None]:
    sql("begin")
    yield
    sql("commit")


def is_new(order: dict) -> bool:
    """Mark an order as handled, and return whether it was not before."""
    if sql("select 1 from handled where order_id = ?", order["order_id"]):
        return False
    sql("insert into handled values (?)", order["order_id"])
    return True


def add(table: str, column: str, key: int, amount: int) -> int:
    """Add to the total of a key, and return it."""
    if not sql(f"select 1 from {table} where {column} = ?", key):
        sql(f"insert into {table} values (?, 0)", key)
    sql(f"update {table} set total = total + ? where {column} = ?", amount, key)
    return sql(f"select total from {table} where {column} = ?", key)[0][0]


@cache
def producer() -> Producer:
    return Producer({**BROKER, "enable.idempotence": True})


def send(topic: str, value: object, key: object = None) -> None:
    errors = []
    key = None if key is None else str(key)
    producer().list_topics(topic)
    producer().produce(topic, json.dumps(value), key, on_delivery=lambda e, _: errors.append(e))
    producer().flush()
    if errors != [None]:
        raise KafkaException(errors[0])


def batches(*topics: str, size: int = 1, idle: Callable = list) -> Iterator[list[Message]]:
    """Yield batches, and commit each when the next one is requested."""
    group = {"group.id": "shop", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({**BROKER, **group, "heartbeat.interval.ms": 100})
    consumer.subscribe(list(topics or ["orders"]))
    while not STOPPED.is_set():
        if records := [record for record in consumer.consume(size, 0.05) if not record.error()]:
            yield records
            with suppress(KafkaException):  # The records are delivered again.
                consumer.commit(asynchronous=False)
        else:
            idle()
    consumer.close()


def orders(**options: Callable) -> Iterator[dict]:
    return (json.loads(record.value()) for (record,) in batches(**options))


def now() -> str:
    return str(time.time())  # noqa: TID251 -- as real services do


def random_ids() -> None:
    create(invoices=f"id {SERIAL}, order_id int, token text, created text", handled="order_id int")
    for order in orders():
        with transaction():
            was_new = is_new(order)
            if was_new:
                statement = "insert into invoices (order_id, token, created) values (?, ?, ?)"
                sql(statement, order["order_id"], str(uuid.uuid1()), now())
        ((number,),) = sql("select id from invoices where order_id = ?", order["order_id"])
        if was_new or not IS_FAULTY:
            send("invoices", {"invoice": {"id": number}, "orderId": order["order_id"], "at": now()})


def batch_inserts() -> None:
    create(
        invoices="order_id int, amount int, batch_id int",
        batches=f"id {SERIAL}, size int",
        positions="kafka_partition int, kafka_offset int",
    )
    for records in batches(size=8):
        with transaction():
            sql("insert into batches (size) values (?)", len(records))
            ((batch_id,),) = sql("select max(id) from batches")
            for record in records[: 7 if IS_FAULTY else None]:
                order = json.loads(record.value())
                values = order["order_id"], order["amount"], batch_id
                sql("insert into invoices values (?, ?, ?)", *values)
                sql("delete from positions where kafka_partition = ?", record.partition())
                sql("insert into positions values (?, ?)", record.partition(), record.offset())


def balances() -> None:
    """Each product's total comes from all partitions, and each event has the total so far."""
    create(products="product int primary key, total int", handled="order_id int primary key")
    for order in orders():
        with transaction():
            amount = order["amount"] if IS_FAULTY or is_new(order) else 0
            total = add("products", "product", order["product"], amount)
        send("totals", {"product": order["product"], "total": total}, order["product"])


def invoice_numbers() -> None:
    """Invoices are numbered without gaps, in the order in which their orders arrive."""
    create(counters="name int primary key, total int", invoices="order_id int, number int")
    for order in orders():
        if sql("select 1 from invoices where order_id = ?", order["order_id"]):
            continue
        number = add("counters", "name", 0, 1) if IS_FAULTY else None
        with transaction():
            number = number or add("counters", "name", 0, 1)
            sql("insert into invoices values (?, ?)", order["order_id"], number)


def windows() -> None:
    create(windows="minute_ int primary key, total int", handled="order_id int primary key")
    for records in batches(size=5):
        changed = {}
        for order in (json.loads(record.value()) for record in records):
            minute, is_first = order["time"] // 60, IS_FAULTY and is_new(order)
            with transaction():
                amount = order["amount"] if is_first or (not IS_FAULTY and is_new(order)) else 0
                changed[minute] = add("windows", "minute_", minute, amount)
        for minute, total in changed.items():
            send("windows", {"start": 60 * minute, "total": total})


def join() -> None:
    """An order is shipped once both it and its payment have arrived, in either order."""
    create(halves="order_id int, topic varchar(20), arrived text")
    seen = set()
    for (record,) in batches("orders", "payments"):
        order_id = json.loads(record.value())["order_id"]
        seen.add((order_id, record.topic()))
        if not IS_FAULTY:
            sql("insert into halves values (?, ?, ?)", order_id, record.topic(), now())
            seen.update(map(tuple, sql("select order_id, topic from halves")))
        if {(order_id, "orders"), (order_id, "payments")} <= seen:
            send("shipments", {"order_id": order_id})


def soft_deletes() -> None:
    """A customer's row has the latest order, and the last one deletes the row."""
    create(customers="customer int primary key, amount int, deleted_at text, attempts int")
    for order in orders():
        customer, is_last = order["customer"], order["order_id"] >= 17
        try:
            if not sql("select 1 from customers where customer = ?", customer):
                sql("insert into customers values (?, 0, null, 0)", customer)
            sql(
                "update customers set amount = ?, deleted_at = ?, attempts = attempts + 1 "
                "where customer = ?",
                *(order["amount"], now() if is_last else None, customer),
            )
        except Exception:
            if not IS_FAULTY:
                raise
            connection.cache_clear()


def outbox() -> None:
    create(outbox=f"id {SERIAL}, payload text", handled="order_id int primary key")

    def relay() -> None:
        for id_, payload in sql("select id, payload from outbox order by id"):
            if IS_FAULTY:
                sql("delete from outbox where id = ?", id_)
            send("invoices", json.loads(payload))
            sql("delete from outbox where id = ?", id_)

    for order in orders(idle=relay):
        with transaction():
            if is_new(order):
                sql("insert into outbox (payload) values (?)", json.dumps(order))


def dead_letters() -> None:
    """An order that cannot be stored becomes a wrapped dead letter."""
    create(customers="customer int primary key, total int", handled="order_id int primary key")
    for order in orders():
        try:
            with transaction():
                if is_new(order):
                    add("customers", "customer", order["customer"], order["amount"])
        except Exception as error:  # noqa: BLE001 -- each driver has its own
            connection.cache_clear()
            if not IS_FAULTY:
                send("orders.rejected", {"original": json.dumps(order), "reason": repr(error)})


def requests() -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for records in batches(size=4):
        charges = [json.loads(record.value()) for record in records]
        body = json.dumps({"request_id": str(uuid.uuid1()), "charges": charges}).encode()
        while True:
            try:
                opener.open(f"{os.environ['API_URL']}/charges", body, timeout=5).read()
                break
            except OSError as error:
                if IS_FAULTY and isinstance(error, urllib.error.HTTPError):
                    break
                time.sleep(0.2)


def heartbeats() -> None:
    """A lease is renewed all the time, also without input."""
    create(leases="name int primary key, total int", invoices="order_id int")
    for order in orders(idle=lambda: add("leases", "name", 0, 1)):
        try:
            sql("insert into invoices values (?)", order["order_id"])
        except Exception:
            if not IS_FAULTY:
                raise
            connection.cache_clear()


def declined_payments() -> None:
    create(charges="order_id int, amount int", handled="order_id int primary key")
    for order in orders():
        is_paid = order["amount"] < 28
        with transaction():
            if is_paid and is_new(order):
                sql("insert into charges values (?, ?)", order["order_id"], order["amount"])
            elif IS_FAULTY:
                is_paid = False
        send("payment_completed" if is_paid else "payment_failed", order)


def loyalty_points() -> None:
    create(members="customer int primary key, points_claimed int", handled="order_id int")
    for order in orders():
        with transaction():
            points = order["amount"] // 10 * (is_new(order) or IS_FAULTY)
            sql("insert or ignore into members values (?, 0)", order["customer"])
            update = "update members set points_claimed = points_claimed + ? where customer = ?"
            sql(update, points, order["customer"])


def refunds() -> None:
    create(invoices="order_id int primary key, amount int, refunded_amount int")
    action = "update set refunded_amount = amount" if IS_FAULTY else "nothing"
    for order in orders():
        statement = f"insert into invoices values (?, ?, null) on conflict do {action}"
        sql(statement, order["order_id"], order["amount"])


def invoice_references() -> None:
    create(invoices="id text primary key, order_id int unique")
    for order in orders():
        new_id, order_id = str(uuid.uuid1()), order["order_id"]
        sql("insert or ignore into invoices values (?, ?)", new_id, order_id)
        ((stored_id,),) = sql("select id from invoices where order_id = ?", order_id)
        event = {"order_id": order_id, "invoice_id": new_id if IS_FAULTY else stored_id}
        send("invoices", {**event, "event_id": str(uuid.uuid1()), "at": now()})


def order_lines() -> None:
    """Only a generated id tells the order of a line."""
    create(invoices=f"id {SERIAL}, order_id int", lines=f"id {SERIAL}, invoice int, price int")
    for order in orders():
        if not sql("select 1 from invoices where order_id = ?", order["order_id"]):
            with transaction():
                ((previous,),) = sql("select max(id) from invoices")
                statement = "insert into invoices (order_id) values (?) returning id"
                ((number,),) = sql(statement, order["order_id"])
                number = previous + 1 if IS_FAULTY and previous else number
                for price in (order["amount"], 5):
                    sql("insert into lines (invoice, price) values (?, ?)", number, price)


def row_numbers() -> None:
    """A redelivered order gets a second row, which moves all later ids."""
    create(invoices=f"id {SERIAL}, order_id int")
    for count, order in enumerate(orders(), 1):
        ((number,),) = sql("insert into invoices values (null, ?) returning id", order["order_id"])
        send("invoices", {"order_id": order["order_id"], "invoice": count if IS_FAULTY else number})


def latest_status() -> None:
    create(customers="customer int primary key, status text")
    for records in batches(size=50):
        for record in records[:: -1 if IS_FAULTY else 1]:
            order = json.loads(record.value())
            status = ("new", "regular", "silver", "gold")[order["order_id"] // 5]
            sql("insert or replace into customers values (?, ?)", order["customer"], status)


def sold_out() -> None:
    """Whoever comes first gets the last items."""
    with transaction():
        sql("select pg_advisory_xact_lock(1)")
        create(stock="sold int", reservations="order_id int", handled="order_id int primary key")
        sql("insert into stock select 0 where not exists (select from stock)")
    for order in orders():
        amount = order["amount"]
        with transaction():
            statement = "update stock set sold = sold + ? where sold + ? <= 300 returning 1"
            was_new = is_new(order)
            if (was_new or IS_FAULTY) and sql(statement, amount, amount) and was_new:
                sql("insert into reservations values (?)", order["order_id"])


def shared_stock() -> None:
    """The same with two instances, whose order no broker sees."""
    sold_out()


def subtotals() -> None:
    create(subtotals=f"id {SERIAL}, product int, orders int, total int", handled="order_id int")
    for records in batches(size=8):
        batch = [json.loads(record.value()) for record in records]
        batch = list(filter(is_new, batch)) if IS_FAULTY else batch
        with transaction():
            batch = batch if IS_FAULTY else list(filter(is_new, batch))
            for product in sorted({order["product"] for order in batch}):
                amounts = [order["amount"] for order in batch if order["product"] == product]
                sql(
                    "insert into subtotals values (null, ?, ?, ?)",
                    product,
                    len(amounts),
                    sum(amounts),
                )


def inbox() -> None:
    """Records are recognized by their position."""
    create(inbox="position text primary key", customers="customer int primary key, total int")
    for (record,) in batches():
        order = json.loads(record.value())
        position = f"orders-{0 if IS_FAULTY else record.partition()}-{record.offset()}"
        with transaction():
            if sql("insert or ignore into inbox values (?) returning 1", position):
                add("customers", "customer", order["customer"], order["amount"])


def ledger() -> None:
    """Each event has its order, and the customer's balance at that time."""
    create(customers="customer int primary key, total int", handled="order_id int primary key")
    for records in batches(size=10):
        for order in (json.loads(record.value()) for record in records):
            with transaction():
                amount = order["amount"] * (is_new(order) or IS_FAULTY)
                balance = add("customers", "customer", order["customer"], amount)
            send("ledger", {**order, "balance": balance}, order["customer"])


def api() -> None:
    """Each request becomes an order with a random id, whose event then becomes an invoice."""
    create(orders="id text, item text", outbox="payload text", invoices="id text, item text")
    os.chdir(os.environ["TROUBLE_FOLDER"])
    Path("api").unlink(missing_ok=True)
    server = socket.create_server("api", family=socket.AF_UNIX)

    def serve() -> None:
        if select.select([server], [], [], 0)[0]:
            with server.accept()[0] as client:
                order = {"id": str(uuid.uuid1()), "item": client.recv(4096).decode().split()[1]}
                with transaction():
                    sql("insert into orders values (?, ?)", *order.values())
                    if not IS_FAULTY:
                        sql("insert into outbox values (?)", json.dumps(order))
                if IS_FAULTY:
                    send("orders", order)
                client.sendall(b"HTTP/1.0 204 No Content\r\n\r\n")
        for (payload,) in sql("select payload from outbox"):
            send("orders", json.loads(payload))
            sql("delete from outbox where payload = ?", payload)

    for order in orders(idle=serve):
        sql("insert into invoices values (?, ?)", *order.values())


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: STOPPED.set())
    globals()[sys.argv[1].replace("-", "_")]()
