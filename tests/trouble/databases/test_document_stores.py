"""Redis and MongoDB as the databases of a search."""

import json
import os
import sqlite3
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from decimal import Decimal
from pathlib import Path

import pytest
from bson import Binary, Decimal128, Int64, encode
from click.testing import CliRunner
from pymongo import MongoClient
from pymongo.errors import DuplicateKeyError
from redis import Redis

from tests import ROOT
from tests.support.servers import document_stores
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tests.support.trouble.table_service import run_trouble, shorten_runs
from tidings.cli import main
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.protocol.security.certificate_authority import CertificateAuthority
from tidings.trouble.databases import Database, RunDatabase, changes_of, engine
from tidings.trouble.databases.mongodb.commands import Command
from tidings.trouble.supervision import phases

pytestmark = pytest.mark.real


@pytest.fixture
def redis_url(monkeypatch):
    with start_or_skip(lambda: document_stores.redis("--requirepass", 'a "b')) as server:
        monkeypatch.setenv("PATH", str(document_stores.redis_program().parent), prepend=os.pathsep)
        url = f"redis://:a%20%22b@{server.address}/1"
        with Redis.from_url(url) as client:
            client.mset({"total": 5, "stock:apple": 3})
            yield url
            assert (client.dbsize(), client.get("total")) == (2, b"5")


@pytest.fixture(scope="module")
def mongodb_server():
    """A replica set, whose drivers would leave the relay for the address that it advertises."""
    with (
        start_or_skip(lambda: document_stores.mongodb("--replSet=one")) as server,
        MongoClient(server.address, directConnection=True) as direct,
    ):
        direct.admin.command("replSetInitiate")
        with MongoClient(server.address, replicaSet="one") as client:
            client.shop.command("createUser", "app", pwd="secret", roles=[])
            client.shop.orders.create_index("number", unique=True)
            client.shop.orders.insert_one({"_id": 1, "number": 1})
            client.shop.command("create", "all", viewOn="orders")
            yield client, f"mongodb://app:secret@{server.address}/shop?replicaSet=one"


@pytest.fixture
def mongodb_url(mongodb_server):
    client, url = mongodb_server
    yield url
    assert list(client.shop.orders.find()) == [{"_id": 1, "number": 1}]
    assert sorted(client.list_database_names()) == ["admin", "config", "local", "shop"]


def copy_of(url: str, stack: ExitStack, folder: Path, name: str = "URL") -> RunDatabase:
    database = Database(name, url)
    stack.enter_context(database.opened())
    copy = stack.enter_context(database.copy(1, folder, lambda _: False))
    copy.begin()
    return copy


def changes(*copies: RunDatabase) -> dict[str, list[dict]]:
    return {
        name: [json.loads(row.value) for row in rows] for name, rows in changes_of(copies).items()
    }


def search(url: str, script: str, folder: Path, *more: str) -> str:
    (folder / "orders").write_text("1\n")
    options = f"--input=orders={folder}/orders", f"--database=URL={url}", f"--output={folder}"
    command = sys.executable, "-c", f"import os; url = os.environ['URL']; {script}; os._exit(7)"
    return CliRunner().invoke(main, ["trouble", *options, *more, *command]).output


@pytest.mark.extended
def test_redis_keys_are_read_as_rows(redis_url, tmp_path) -> None:
    with ExitStack() as stack:
        copy = copy_of(redis_url, stack, tmp_path)
        client = stack.enter_context(Redis.from_url(copy.variables["URL"]))
        for line in (
            *("incrby total 2", "del stock:apple", "set lock:1 me ex 10", "set order:1:state new"),
            *("hset order:1 total 9 item-7 2", "rpush log a a", "sadd seen 007", "zadd top 1.5 a"),
            *("xadd events * id 1", "set 17 a", "move 17 0", "set day:1 4 ex 9000"),
        ):
            client.execute_command(*line.split())
        assert changes(copy) == {
            "total": [{"key": "total", "value": 7}],
            "stock": [{"(deleted)": True, "key": "stock:apple"}],
            "order:state": [{"key": "order:1:state", "value": "new"}],
            "order:hash": [{"key": "order:1", "value": {"total": 9}}],
            "order:map": [{"key": "order:1", "field": "item-7", "value": 2}],
            "log:list": [{"key": "log", "value": "a"}] * 2,
            "seen:set": [{"key": "seen", "member": "007"}],
            "top:zset": [{"key": "top", "member": "a", "score": 1.5}],
            "events:stream": [{"key": "events", "value": {"id": 1}}],
            "0/keys": [{"key": "17", "value": "a"}],
            "day+ttl": [{"key": "day:1", "value": 4}],
        }


@pytest.mark.extended
def test_redis_key_that_outlives_a_run_stays_compared_while_its_time_runs_out(redis_url, tmp_path):
    with ExitStack() as stack:
        copy = copy_of(redis_url, stack, tmp_path)
        client = stack.enter_context(Redis.from_url(copy.variables["URL"]))
        client.set("day:1", 4, ex=9000)
        first = changes(copy)
        client.expire("day:1", 10)
        assert changes(copy) == first


@pytest.mark.extended
def test_message_published_in_redis_is_inconclusive_until_ignored(redis_url, tmp_path, monkeypatch):
    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setattr(phases, "SETTLE_S", 0)
    step = (
        "import redis; store = redis.from_url(os.environ['URL']); "
        "store.set(f'day:{order.offset()}', order.value(), ex=9000); store.publish('news', 1); "
        "commit(order)"
    )
    options = f"--database=URL={redis_url}", "--runs=2", "--only=late-records"
    result = run_trouble(*options, step=step)
    assert (result.exit_code, "table day+ttl: 4 rows" in result.output) == (3, True), result.output
    assert "With --ignore URL.channels, all 2 runs pass." in result.output


@pytest.mark.extended
def test_tables_keep_their_names_beside_redis(redis_url, tmp_path) -> None:
    with ExitStack() as stack:
        stack.enter_context(closing(sqlite3.connect(tmp_path / "a.db"))).execute(
            "create table t (n)"
        )
        copies = (
            copy_of(f"{tmp_path}/a.db", stack, tmp_path),
            copy_of(redis_url, stack, tmp_path, "R"),
        )
        assert sorted(changes(*copies)) == ["R.stock", "R.total", "t"]


@pytest.mark.extended
@pytest.mark.skipif(sys.platform != "linux", reason="needs a fence")
def test_flushall_empties_only_the_private_server(redis_url, tmp_path) -> None:
    script = "import redis; redis.from_url({}).flushall()"
    assert "exit status 7" in search(redis_url, script.format("url"), tmp_path)
    assert "That was denied" in search(redis_url, script.format(repr(redis_url)), tmp_path)


@pytest.mark.extended
def test_redis_is_refused_without_a_program_for_the_copy(redis_url, monkeypatch) -> None:
    monkeypatch.setenv("PATH", "")
    with pytest.raises(InvalidRequest, match="private Redis"), Database("URL", redis_url).opened():
        pass


@pytest.mark.extended
def test_mongodb_copy_has_documents_indexes_and_views(mongodb_url, tmp_path) -> None:
    with ExitStack() as stack:
        copy = copy_of(mongodb_url, stack, tmp_path)
        database = stack.enter_context(MongoClient(copy.variables["URL"])).get_database()
        with pytest.raises(DuplicateKeyError):
            database.orders.insert_one({"number": 1})
        assert database.all.count_documents({}) == 1
        database.orders.delete_one({})
        added = database.bills.insert_one({"n": Int64(2), "sum": [Decimal128(Decimal("1.10"))]})
        assert changes(copy) == {
            "orders": [{"(deleted)": True, "_id": 1}],
            "bills": [{"_id": str(added.inserted_id), "n": 2, "sum": ["1.10"]}],
        }


@pytest.mark.extended
def test_only_copies_of_ended_searches_are_removed(mongodb_server, mongodb_url, tmp_path) -> None:
    client, ended = mongodb_server[0], engine.new_search_name()
    client[ended][engine.MARK_TABLE].insert_one({"_id": engine.MARK})
    with ExitStack() as stack:
        copies = [copy_of(mongodb_url, stack, tmp_path) for _ in range(2)]
        assert ended not in client.list_database_names()
        assert changes(copies[0]) == {"orders": []}


PYMONGO = "import pymongo; client = pymongo.MongoClient(url, compressors='zlib')"

MAP_REDUCE = "map='function () { emit(2, 2) }', reduce='function () { return 2 }'"

OLD_DRIVER = (
    "import socket, struct; body = bytes(4) + b'audit.log' + bytes(5) + b'\\5' + bytes(4); "
    "old = socket.create_connection(client.address); "
    "old.sendall(struct.pack('<4i', 16 + len(body), 1, 0, 2006) + body); old.recv(1); 1 / 0"
)
"""Deletes all documents as drivers did before MongoDB 2.6."""


@pytest.fixture
def audit(mongodb_server, mongodb_url):
    """A second database, which has to be the same after the test."""
    client = mongodb_server[0]
    client.audit.log.insert_one({"_id": 1})
    yield mongodb_url.replace("/shop?", "/audit?authSource=shop&")
    contents = {
        name: list(client.audit[name].find()) for name in client.audit.list_collection_names()
    }
    client.drop_database("audit")
    assert contents == {"log": [{"_id": 1}]}


@pytest.mark.extended
@pytest.mark.parametrize(
    "statement",
    [
        "client.audit.log.delete_many({})",
        "client.drop_database('audit')",
        "own.orders.aggregate([{'$out': {'db': 'audit', 'coll': 'log'}}])",
        "own.orders.aggregate([{'$merge': {'into': {'db': 'audit', 'coll': 'log'}}}])",
        "client.audit.log.aggregate([{'$merge': 'more'}])",
        "client.admin.command('renameCollection', 'audit.log', to=own.name + '.a')",
        f"own.command('mapReduce', 'orders', {MAP_REDUCE}, out={{'merge': 'log', 'db': 'audit'}})",
        f"client.audit.command('mapReduce', 'log', {MAP_REDUCE}, out='more')",
        "client.bulk_write([pymongo.DeleteMany({}, namespace='audit.log')])",
        "client.admin.command('bulkWrite', ops=[{'delete': 0}], nsInfo=[{'ns': 'audit.log'}])",
        pytest.param(OLD_DRIVER, id="OP_DELETE"),
    ],
)
@pytest.mark.usefixtures("audit")
def test_write_to_another_database_of_mongodb_stops_the_search(mongodb_url, statement, tmp_path):
    output = search(mongodb_url, f"{PYMONGO}; own = client.get_database(); {statement}", tmp_path)
    assert "That was denied" in output
    assert '--database AUDIT_URL=mongodb://app:"${TROUBLE_PASSWORD:?}"' in output
    assert "/audit?authSource=shop" in output


@pytest.mark.extended
@pytest.mark.usefixtures("audit")
def test_hardcoded_database_is_redirected_and_others_are_readable(mongodb_url, tmp_path):
    statements = (
        "own = client.get_database()",
        "client.shop.orders.insert_many([{'number': n, 'db': 'shop'} for n in range(2, 300)])",
        "assert len(list(client.shop.orders.find({'db': 'shop'}))) == 298",
        "client.audit.log.aggregate([{'$out': {'db': 'shop', 'coll': 'a'}}])",
        "client.admin.command('renameCollection', 'shop.a', to='shop.b')",
        "client.bulk_write([pymongo.InsertOne({'_id': 7}, namespace='shop.c')])",
        "assert list(own.c.find()) == [{'_id': 7}]",
        "assert list(own.b.find()) == list(client.audit.log.find()) == [{'_id': 1}]",
    )
    assert "exit status 7" in search(mongodb_url, "; ".join((PYMONGO, *statements)), tmp_path)


@pytest.mark.extended
def test_second_database_of_mongodb_is_copied_under_its_name(mongodb_url, audit, tmp_path):
    script = f"{PYMONGO}; assert client.audit.log.delete_many({{}}).deleted_count == 1"
    assert "exit status 7" in search(mongodb_url, script, tmp_path, f"--database=AUDIT={audit}")


def whole_dump(client: MongoClient) -> dict:
    """Return the options, indexes and documents of all collections that are not in a copy."""
    names = [name for name in client.list_database_names() if not engine.COPY_NAME.fullmatch(name)]
    return {
        (name, entry["name"]): (
            entry,
            entry["type"] == "view" or list(client[name][entry["name"]].list_indexes()),
            list(client[name][entry["name"]].find()),
        )
        for name in set(names) - {"config", "local"}
        for entry in client[name].list_collections()
        if entry["name"] != "system.views"
    }


@pytest.fixture(scope="module")
def guarded_mongodb():
    """A server that checks rights, with a superuser and a user with the least documented rights."""
    with start_or_skip(lambda: document_stores.mongodb("--auth")) as server:
        with MongoClient(server.address) as first:
            first.admin.command("createUser", "root", pwd="secret", roles=["root"])
        with MongoClient(f"mongodb://root:secret@{server.address}") as client:
            roles = ["readWriteAnyDatabase", "dbAdminAnyDatabase"]
            client.admin.command("createUser", "modest", pwd="secret", roles=roles)
            client.shop.orders.insert_one({"_id": 1})
            client.shop.command("create", "all", viewOn="orders")
            client.audit.log.insert_one({"_id": 1})
            yield client, server.address


@pytest.mark.extended
@pytest.mark.parametrize("user", ["root", "modest"])
def test_whole_mongodb_is_the_same_during_and_after_a_search(guarded_mongodb, user, tmp_path):
    client, address = guarded_mongodb
    written, dumped = tmp_path / "written", tmp_path / "dumped"
    statements = (
        "import time",
        "client.shop.orders.drop()",
        "client.audit.log.aggregate([{'$merge': {'into': {'db': 'shop', 'coll': 'a'}}}])",
        "assert client.get_database().a.count_documents({}) == 1",
        f"open('{written}', 'w').close()",
        f"[time.sleep(0.1) for _ in iter(lambda: os.path.exists('{dumped}'), True)]",
        "client.audit.log.drop()",
    )

    def dump_meanwhile() -> dict:
        while not written.exists():
            time.sleep(0.1)
        try:
            return whole_dump(client)
        finally:
            dumped.touch()

    before, names = whole_dump(client), client.list_database_names()
    url = f"mongodb://{user}:secret@{address}/shop?authSource=admin"
    with ThreadPoolExecutor(1) as thread:
        meanwhile = thread.submit(dump_meanwhile)
        try:
            output = search(url, "; ".join((PYMONGO, *statements)), tmp_path, "--idle-timeout=300")
        finally:
            written.touch()
    assert "--database AUDIT_URL=" in output, output
    assert ("shop", "orders") in before
    assert meanwhile.result() == whole_dump(client) == before
    assert client.list_database_names() == names


@pytest.mark.extended
def test_functions_of_redis_are_copied(redis_url, tmp_path) -> None:
    library = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)"
    with ExitStack() as stack:
        stack.enter_context(Redis.from_url(redis_url)).function_load(library)
        url = copy_of(redis_url, stack, tmp_path).variables["URL"]
        assert stack.enter_context(Redis.from_url(url)).fcall("answer", 0) == 42


@pytest.mark.extended
def test_mongodb_with_tls_is_guarded_too(tmp_path) -> None:
    authority = CertificateAuthority(tmp_path, SystemClock())
    options = "--tlsMode=requireTLS", "--tlsAllowConnectionsWithoutCertificates"
    key = f"--tlsCertificateKeyFile={authority.issue('127.0.0.1', ['127.0.0.1'])}"
    root = f"tlsCAFile={authority.certificate}"
    script = (
        "import pymongo; client = pymongo.MongoClient(url); "
        "client.get_database().orders.insert_one({}); client.audit.log.insert_one({})"
    )
    with start_or_skip(lambda: document_stores.mongodb(*options, key, f"--{root}")) as server:
        url = f"mongodb://{server.address}/shop?tls=true&{root}"
        assert "That was denied" in search(url, script, tmp_path)
        with MongoClient(url) as client:
            assert "audit" not in client.list_database_names()


@pytest.mark.extended
@pytest.mark.usefixtures("baselines_suffice")
def test_written_store_that_is_not_read_is_inconclusive_until_ignored(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PORT", port := str(free_port()))
    requests = (f"POST http://localhost:{port}/\n\norder-{n}\n" for n in range(2))
    Path("orders.http").write_text("###\n".join(requests))
    service = sys.executable, str(ROOT / "tests/support/trouble/stack_service.py")
    with start_or_skip(document_stores.redis) as server:
        line = ["trouble", "--input=orders.http", f"--relay=STORE=redis://{server.address}"]
        line += ["--runs=1", "--idle-timeout=2", "--strict", "--output=runs"]
        result = CliRunner().invoke(main, [*line, *service])
        assert (result.exit_code, "--ignore STORE" in result.output) == (3, True), result.output
        result = CliRunner().invoke(main, [*line, "--ignore", "STORE", *service])
        assert result.exit_code == 0, result.output


KILLED_IN_A_TRANSACTION = """
import os, pymongo
from confluent_kafka import Consumer
client = pymongo.MongoClient(os.environ["URL"])
shop = client.get_default_database()
group = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], **group})
consumer.subscribe(["orders"])
while True:
    if (order := consumer.poll(0.1)) is not None and not order.error():
        with client.start_session() as session, session.start_transaction():
            shop.orders.update_one({"_id": 1}, {"$set": {"paid": 1}}, session=session)
            if not os.path.exists(mark := os.environ["TROUBLE_FOLDER"] + "/killed"):
                open(mark, "w").close()
                os.kill(os.getpid(), 9)
        consumer.commit(order, asynchronous=False)
"""


@pytest.mark.extended
@pytest.mark.usefixtures("baselines_suffice")
def test_transaction_of_a_killed_process_is_ended_and_no_other(mongodb_server, tmp_path) -> None:
    client, url = mongodb_server
    (tmp_path / "orders").write_text("1\n")
    options = [f"--input=orders={tmp_path}/orders", f"--database=URL={url}", "--runs=1"]
    options += ["--idle-timeout=3", f"--output={tmp_path}"]
    with client.start_session() as session:
        client.admin.command("setParameter", transactionLifetimeLimitSeconds=3600)
        session.start_transaction()
        client.shop.orders.find_one(session=session)
        command = sys.executable, "-c", KILLED_IN_A_TRANSACTION
        result = CliRunner().invoke(main, ["trouble", *options, *command])
        session.commit_transaction()
    assert result.exit_code == 0, result.output
    assert "restarted after 1 exit" in (tmp_path / "search.log").read_text()


def test_session_id_inside_a_document_is_ignored() -> None:
    def fields(id_: bytes) -> dict:
        return {"lsid": {"id": Binary(id_, 4)}, "startTransaction": True}

    def message(command: dict) -> bytes:
        documents = b"documents\0" + encode(fields(b"f" * 16))
        sequence = b"\1" + (4 + len(documents)).to_bytes(4, "little") + documents
        return bytes(20) + sequence + b"\0" + encode({"insert": "a", "$db": "b", **command})

    assert Command(message(fields(b"o" * 16)), {}).session_ids == [b"o" * 16]
    assert Command(message({"nested": fields(b"f" * 16)}), {}).session_ids == []
