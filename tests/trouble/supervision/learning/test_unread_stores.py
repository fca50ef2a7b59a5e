"""A search says which results it could not see, and leaves out what is no result."""

import asyncio
from contextlib import closing
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.trouble.histories import SOURCE, History
from tests.support.trouble.raw_client import batch_of, produce
from tidings.testing import broker
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.scope import UNLIMITED
from tidings.trouble.history import Recorder, What
from tidings.trouble.promises.habits import stuck_topics
from tidings.trouble.promises.results import without_log_position
from tidings.trouble.relays.addresses import HOST, read_dependency
from tidings.trouble.relays.relay import Relay
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.task import Application
from tidings.trouble.supervision.wiring import Wiring

HTTP2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


def unread_stores(relay, databases=()) -> dict[str, str]:
    resources = Resources(stack=Mock(unread_stores={}))
    run = RunContext(Mock(), Application(["billing"]), resources=resources, databases=databases)
    wiring = Wiring(run, HOST)
    wiring.relays.append(relay)
    return wiring.unread_stores()


async def relay_after(request: bytes, *, is_store: bool) -> Relay:
    async def serve(reader, writer) -> None:
        with closing(writer):
            await reader.readexactly(len(request))
            writer.write(b"HTTP/1.1 204 OK\r\n\r\n")

    cluster = Cluster(UNLIMITED, print)
    cluster.recorder = Recorder(float)
    async with await asyncio.start_server(serve, HOST, 0) as server:
        dependency = read_dependency("DB", str(server.sockets[0].getsockname()[1]))
        dependency = dependency._replace(is_store=is_store)
        with closing(Relay(cluster, dependency, AsyncMock(), follows_delivery=False)) as relay:
            reader, writer = await asyncio.open_connection(HOST, await relay.listen(0))
            with closing(writer):
                writer.write(request)
                await reader.readline()
    return relay


def post(target: str, body: str) -> bytes:
    return (
        f"POST {target} HTTP/1.1\r\nhost: a\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode()
    )


@pytest.mark.parametrize(
    ("request_", "is_store", "is_unread"),
    [
        (post("/_bulk", "{}"), True, True),
        (post("/_bulk", "{}"), False, False),
        (post("/orders/_search", "{}"), True, False),
        (post("/", "SELECT 1"), True, False),
        (post("/", "INSERT INTO a SELECT 1"), True, True),
        (HTTP2 + b"/shop.Orders/Create", False, True),
        (HTTP2 + b"/opentelemetry.proto.collector.trace.v1.TraceService/Export", False, False),
    ],
)
def test_write_whose_effect_is_unknown_is_a_doubt(request_, is_store, is_unread) -> None:
    assert bool(unread_stores(asyncio.run(relay_after(request_, is_store=is_store)))) is is_unread


@pytest.mark.parametrize(("connection_count", "names"), [(0, ["DB"]), (1, [])])
def test_database_that_a_service_on_the_host_never_reached_is_a_doubt(connection_count, names):
    relay = Mock(dependency=Mock(variable="DB"), unread_requests="", has_published=False)
    relay.connection_count = connection_count
    assert list(unread_stores(relay, [Mock(relay_variable="DB")])) == names


@pytest.mark.parametrize(
    ("error", "is_doubt"), [("", False), ("duplicate key", False), ("a does not exist", True)]
)
def test_schema_that_is_incomplete_after_the_start_is_a_doubt(error, is_doubt) -> None:
    thread, databases = Mock(trouble=Mock(events=())), [Mock(relay_variable="DB", has_changed=True)]
    gate = Mock(database_error='relation "migrations" does not exist')
    wiring = Wiring(RunContext(thread, Application(["billing"]), databases=databases), HOST)
    wiring.relays.append(
        Mock(dependency=Mock(variable="DB"), unread_requests="", has_published=False, gate=gate)
    )
    wiring._note_end_of_start()
    gate.database_error = error or gate.database_error
    assert bool(wiring.unread_stores()) is bool(wiring.database_errors()) is is_doubt


@pytest.mark.real
def test_producer_without_a_client_id_is_not_taken_for_the_test() -> None:
    with broker() as kafka:
        kafka.create_topic("orders")
        kafka.thread.record()
        produce(kafka.bootstrap_servers, "orders", batch_of(b"apples"), client_id="")
        events = kafka.thread.history()
        assert [(e.client, e.is_unnamed) for e in events if e.what is What.PRODUCED] == [("", True)]


def test_group_that_commits_none_of_its_records_is_stuck() -> None:
    history = History().write_input(1).fetch(0, 0)
    assert not stuck_topics([history.events])
    assert stuck_topics([history.add(What.JOINED).commit(0).events]) == {SOURCE}
    assert not stuck_topics([history.commit(1).events])


@pytest.mark.parametrize("prefix", ["", "payload."])
def test_change_event_is_compared_without_its_log_position(prefix: str) -> None:
    def row(columns: dict) -> dict:
        return {prefix + name: value for name, value in columns.items()}

    change = {"after.item": "apples", "source.table": "orders"}
    other = row(change | {"op": "r", "source.pos": "4", "source.version": "3.0"})
    assert without_log_position(other) == other
    event = other | row({"source.connector": "mysql", "transaction.id": "7"})
    assert without_log_position(event) == row(change | {"op": "c"})
