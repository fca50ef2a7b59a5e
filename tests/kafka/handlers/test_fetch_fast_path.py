"""The Fetch fast path returns the same bytes as the general handler."""

import asyncio
import random
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from tests.kafka.handlers.test_transactions import TransactionalProducer
from tests.kafka.security.test_quotas import set_quota
from tests.support.kafka.broker_in_memory import PEER, RESPONSE_BYTES_MAX, request_frame
from tests.support.kafka.connection_harness import settle
from tests.support.kafka.guarded_broker import ADMIN, ALICE, allow, guarded_broker
from tests.support.kafka.memory_transport import MemoryTransport
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.server.connection import Connection
from tidings.kafka.server.connections import Connections
from tidings.kafka.server.request_handler import Peer, accept, answer, begin
from tidings.protocol.security.acls import DOCUMENTS, Operation, ResourceType
from tidings.protocol.wire import fetch_response
from tidings.protocol.wire.codec import decode
from tidings.protocol.wire.fetch_request import VERSIONS, SmallFetch, read_few_partitions
from tidings.types import Offset, TopicPartition

A0 = TopicPartition("a", 0)
READER = replace(PEER, client=ALICE)


def fetch_body(
    *partitions: dict[str, Any], topic_id: bytes = bytes(15) + b"\x01", **fields: Any
) -> dict[str, Any]:
    """Return the fields of a Fetch request for partitions of one topic."""
    return {
        "replica_id": -1,
        "max_wait": 500,
        "min_bytes": 1,
        "max_bytes": 1 << 20,
        "session_epoch": -1,
        "topics": [{"topic_id": uuid.UUID(bytes=topic_id), "partitions": partitions}],
        **fields,
    }


def partition(index: int = 0, offset: int = 0, **fields: Any) -> dict[str, Any]:
    return {"partition": index, "fetch_offset": offset, "partition_max_bytes": 1 << 20, **fields}


# Parsing ----------------------------------------------------------------------------------------


def parse_with_decoder(version: int, frame: bytes) -> SmallFetch | None:
    """Parse a frame with the general decoder; return None if it is invalid."""
    try:
        body = decode("fetch", version, frame).body
    except InvalidRequest:
        return None
    return SmallFetch(
        round(body.max_wait.total_seconds() * 1000),
        body.min_bytes,
        body.max_bytes,
        body.isolation_level,
        body.session_id,
        body.session_epoch,
        {
            (topic.topic_id or uuid.UUID(int=0)).bytes: [
                (
                    partition.partition,
                    partition.current_leader_epoch,
                    partition.fetch_offset,
                    partition.last_fetched_epoch,
                    partition.log_start_offset,
                    partition.partition_max_bytes,
                    0,
                )
                for partition in topic.partitions
            ]
            for topic in body.topics
        },
        body.rack_id,
    )


@pytest.mark.parametrize("version", VERSIONS)
def test_fast_parser_matches_the_general_decoder(version: int) -> None:
    topics = [
        {
            "topic_id": uuid.UUID(int=number),
            "partitions": [
                partition(7 * index, 5_000_000_000 + index, current_leader_epoch=3)
                for index in range(number)
            ],
        }
        for number in range(5)
    ]
    for client_id in (None, "", "Kunde ü"):
        values = fetch_body(topics=topics, isolation_level=1, session_epoch=4, rack_id="a rack")
        frame = request_frame("fetch", version, values, client_id)  # type: ignore[arg-type]
        parsed = read_few_partitions(version, memoryview(frame))
        assert parsed is not None
        assert parsed == parse_with_decoder(version, frame)
        assert len(parsed.topics) == 5


@pytest.mark.parametrize("version", [14, 18])
def test_corrupt_request_is_parsed_identically_or_declined(version: int) -> None:
    frame = request_frame(
        "fetch", version, fetch_body(partition(1, 5), partition(2, 6), rack_id="r")
    )
    for end in range(len(frame)):
        assert read_few_partitions(version, frame[:end]) is None
    for position in range(8, len(frame)):
        for mask in (1, 0x80, 0xFF):
            corrupted = frame[:position] + bytes([frame[position] ^ mask]) + frame[position + 1 :]
            parsed = read_few_partitions(version, corrupted)
            assert parsed in (None, parse_with_decoder(version, corrupted))


@pytest.mark.parametrize(
    "fields",
    [
        {"topics": [{"topic_id": uuid.UUID(int=1), "partitions": [partition()]}] * 2},
        {"forgotten_topics_data": [{"topic_id": uuid.UUID(int=1), "partitions": [0]}]},
        {"cluster_id": "tidings"},
        {"topics": [{"topic_id": uuid.UUID(int=1), "partitions": [partition()] * 200}]},
    ],
)
def test_fast_parser_declines_unusual_requests(fields: dict[str, Any]) -> None:
    frame = request_frame("fetch", 16, fetch_body(partition(), **fields))
    assert parse_with_decoder(16, frame) is not None
    assert read_few_partitions(16, frame) is None


# Responses --------------------------------------------------------------------------------------


async def fetch_fast_path(broker: Broker, frame: bytes, peer: Peer) -> bytes | None:
    """Return the fast path's response, or None if it defers to the general handler."""
    pending = accept(frame, broker.settings)
    started = begin(broker, peer, pending)
    if started is None:
        return None
    done = asyncio.Event()
    started.results.add_done_callback(lambda _: done.set())
    await done.wait()
    buffers = started.answer()
    return None if buffers is None else b"".join(buffers)


async def fetch_general_path(broker: Broker, frame: bytes, peer: Peer) -> bytes:
    pending = accept(frame, broker.settings)
    return b"".join(await answer(broker, peer, pending, RESPONSE_BYTES_MAX))


async def populate(broker: Broker) -> dict[str, uuid.UUID]:
    """Populate topic `a` with plain batches and `b` with transactions; return the topic ids."""
    log = broker.log
    await log.create_topic("a", 4)
    await log.create_topic("b")
    for size in (100, 6000, 100):
        await log.append(A0, bytes(size), 3)
        await log.append(TopicPartition("a", 2), bytes(size))
    await log.delete_records(A0, Offset(1))
    producer = TransactionalProducer(broker)
    await producer.init()
    for commit in (True, False):
        await producer.produce(topic="b")
        await producer.end(commit=commit)
    return {name: uuid.UUID(bytes=topic.topic_id) for name, topic in log.state.topics.items()}


@pytest.mark.parametrize(
    ("count", "session_epoch", "needs_task"), [(100, -1, False), (100, 0, True), (19, 0, False)]
)
@on_virtual_time
async def test_fast_path_declines_many_partitions_only_if_a_session_is_requested(
    count: int, session_epoch: int, *, needs_task: bool
) -> None:
    async with single_broker() as broker:
        await broker.log.create_topic("a", count)
        await append(broker)
        partitions = list(map(partition, range(count)))
        topic_id = broker.log.state.topics["a"].topic_id
        values = fetch_body(*partitions, topic_id=topic_id, session_epoch=session_epoch)
        frame = request_frame("fetch", 16, values)
        response = await fetch_fast_path(broker, frame, PEER)
        assert response == (None if needs_task else await fetch_general_path(broker, frame, PEER))


def random_request(rng: random.Random, ids: dict[str, uuid.UUID]) -> dict[str, Any]:
    """Return a random request that does not wait."""

    def random_partitions(*offsets: range) -> list[dict[str, Any]]:
        """Return partitions at random offsets, a few of them invalid."""
        return [
            partition(
                index,
                rng.choice([*offsets[index]] * 20 + [-1, 10]),
                partition_max_bytes=rng.choice([0, 150, 1 << 20]),
                current_leader_epoch=rng.choice([0, -1] * 20 + [1]),
            )
            for index in rng.sample(range(len(offsets)), rng.randint(1, len(offsets)))
        ]

    topics = [
        {
            "topic_id": ids["a"],
            "partitions": random_partitions(range(1, 10), range(1), range(4), range(1)),
        }
    ]
    if rng.random() < 0.5:
        topics.insert(
            rng.randint(0, 1), {"topic_id": ids["b"], "partitions": random_partitions(range(5))}
        )
    elif rng.random() < 0.1:
        topics.append({"topic_id": ids["b"], "partitions": []})
    return fetch_body(
        topics=topics,
        max_wait=0,
        max_bytes=rng.choice([1, 250, 1 << 20]),
        isolation_level=rng.randint(0, 1),
    )


@on_virtual_time
async def test_fast_path_response_matches_the_general_handler() -> None:
    rng = random.Random("fetches")
    async with guarded_broker(super_users=(PEER.client.principal,)) as broker:
        ids = await populate(broker)
        fast_path_count = 0
        for _ in range(1000):
            frame = request_frame("fetch", rng.choice(VERSIONS), random_request(rng, ids))
            PEER.turn.fetch_queue = {}
            response = await fetch_fast_path(broker, frame, PEER)
            assert response in (None, await fetch_general_path(broker, frame, PEER))
            assert response is None or not PEER.turn.fetch_queue
            fast_path_count += response is not None
        # The remaining requests have an invalid offset or leader epoch, or involve a full response.
        assert fast_path_count > 300


async def append(broker: Broker) -> None:
    await broker.log.append(TopicPartition("a", 1), bytes(100))


async def append_to_two(broker: Broker) -> None:
    async with asyncio.TaskGroup() as tasks:
        for index in (3, 1):
            tasks.create_task(broker.log.append(TopicPartition("a", index), bytes(100)))


async def delete_records(broker: Broker) -> None:
    await broker.log.delete_records(TopicPartition("a", 2), Offset(2))


async def delete_other_topic(broker: Broker) -> None:
    await broker.log.create_topic("c")
    await broker.log.delete_topic("c")


async def delete_topic(broker: Broker) -> None:
    await broker.log.delete_topic("a")


async def recreate(broker: Broker) -> None:
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(broker.log.delete_topic("a"))
        tasks.create_task(broker.log.create_topic("a", 4))


async def revoke_acls(broker: Broker) -> None:
    shared = broker.log.state.shared
    await broker.log.save_documents({n: None for n in shared.by_name if n.startswith(DOCUMENTS)})
    await append(broker)


async def do_nothing(_broker: Broker) -> None:
    pass


def in_transaction(*, commit: bool | None) -> Callable[[Broker], Awaitable[None]]:
    async def action(broker: Broker) -> None:
        producer = TransactionalProducer(broker)
        await producer.init()
        await producer.produce(topic="b")
        if commit is not None:
            await producer.end(commit=commit)

    return action


@pytest.mark.parametrize(
    ("action", "needs_task", "waited_s"),
    [
        (do_nothing, False, 0.5),
        (append, False, 0.1),
        (append_to_two, False, 0.1),
        (delete_records, False, 0.5),
        (delete_other_topic, False, 0.5),
        (delete_topic, True, 0.1),
        (recreate, True, 0.1),
        (revoke_acls, True, 0.1),
        (in_transaction(commit=None), False, 0.5),
        (in_transaction(commit=False), False, 0.1),
        (in_transaction(commit=True), False, 0.1),
    ],
)
@on_virtual_time
async def test_waiting_fast_path_fetch_matches_the_general_handler(
    action: Callable[[Broker], Awaitable[None]], *, needs_task: bool, waited_s: float
) -> None:
    async with guarded_broker(super_users=(PEER.client.principal,)) as broker:
        for name in ("a", "b"):
            await allow(broker, Operation.READ, ResourceType.TOPIC, name)
        ids = await populate(broker)
        ends = [broker.log.state.end_offset(TopicPartition("a", index)) for index in range(4)]
        stable = broker.log.state.end_offset(TopicPartition("b", 0))
        topics = [
            {"topic_id": ids["a"], "partitions": list(map(partition, range(4), ends))},
            {"topic_id": ids["b"], "partitions": [partition(0, stable)]},
        ]
        frame = request_frame("fetch", 16, fetch_body(topics=topics, isolation_level=1))
        loop = asyncio.get_running_loop()
        started_s = loop.time()
        times_s = []

        async def timed(fetch: Callable[..., Awaitable[bytes | None]]) -> bytes | None:
            response = await fetch(broker, frame, READER)
            times_s.append(loop.time() - started_s)
            return response

        async with asyncio.TaskGroup() as tasks:
            general = tasks.create_task(timed(fetch_general_path))
            fast = tasks.create_task(timed(fetch_fast_path))
            await asyncio.sleep(0.1)
            assert not times_s, "both fetches must be waiting"
            await action(broker)
        expected = None if needs_task else general.result()
        assert fast.result() == expected
        assert times_s == pytest.approx([waited_s] * 2, abs=0.05)
        assert not broker.log.watchers._open


# On a connection --------------------------------------------------------------------------------


@asynccontextmanager
async def waiting_fetch() -> AsyncIterator[tuple[Broker, MemoryTransport, bytes]]:
    """Yield a broker with one waiting Fetch, the connection's transport and the request frame."""
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("a", 2)
        topic_id = broker.log.state.topics["a"].topic_id
        frame = request_frame(
            "fetch", 16, fetch_body(partition(0), partition(1), topic_id=topic_id)
        )
        connections = broker.large_answers.memory = Connections(broker.settings)
        connection = Connection(broker, tasks, connections)
        transport = MemoryTransport(connection)
        connection.connection_made(transport)
        connection.data_received(len(frame).to_bytes(4, "big") + frame)
        await settle()
        assert broker.log.watchers._open
        assert transport.sent == b""
        assert connections.held_bytes > len(frame) + 4, "the per-request overhead must count"
        yield broker, transport, frame
        assert connections.held_bytes == 0
        transport.close()


@pytest.mark.parametrize("is_in_memory", [True, False])
@on_virtual_time
async def test_waiting_fetch_response_is_sent_on_the_connection(*, is_in_memory: bool) -> None:
    async with waiting_fetch() as (broker, transport, frame):
        if not is_in_memory:
            broker.log._reader.held = lambda *_, **__: None  # type: ignore[method-assign]
        await append(broker)
        await settle()
        assert transport.sent == await fetch_general_path(broker, frame, PEER)
        assert len(transport.sent) > 100


@pytest.mark.parametrize("user", ["ANONYMOUS", "somebody-else"])
@on_virtual_time
async def test_setting_a_quota_does_not_restart_the_wait_of_a_fetch(user: str) -> None:
    async with waiting_fetch() as (broker, transport, _):
        assert not await set_quota(broker, (("user", user),), consumer_byte_rate=1e6)
        await asyncio.sleep(0.4)
        assert not transport.sent
        await asyncio.sleep(0.2)
        assert transport.sent


def test_fast_parser_declines_unknown_versions() -> None:
    frame = request_frame("fetch", VERSIONS[-1], fetch_body(partition()))
    assert read_few_partitions(VERSIONS[-1], frame) is not None
    assert read_few_partitions(VERSIONS[-1] + 1, frame) is None


@on_virtual_time
async def test_disconnect_cancels_a_waiting_fetch() -> None:
    async with waiting_fetch() as (broker, transport, _):
        transport.abort()
        await settle()
        assert not broker.log.watchers._open


# Identical requests -----------------------------------------------------------------------------


def fetch_frame(broker: Broker, client_id: str, *, index: int = 1, offset: int = 0) -> bytes:
    topic_id = broker.log.state.topics["a"].topic_id
    return request_frame(
        "fetch", 16, fetch_body(partition(index, offset), topic_id=topic_id), client_id
    )


@on_virtual_time
async def test_only_identical_fetches_share_a_read(monkeypatch) -> None:
    encode = Mock(wraps=fetch_response.encode)
    monkeypatch.setattr("tidings.kafka.handlers.fetch_fast_path.encode", encode)
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("a", 2)
        frames = [fetch_frame(broker, "c" * length) for length in range(1, 6)]
        frames.append(fetch_frame(broker, "c", index=0))
        fetches = [tasks.create_task(fetch_fast_path(broker, frame, PEER)) for frame in frames]
        await asyncio.sleep(0.1)
        await append(broker)
        responses = [await fetch for fetch in fetches]
        assert encode.call_count == 2
        assert not broker.waiting_fetches
        assert not broker.log.watchers._open
        assert responses == [await fetch_general_path(broker, frame, PEER) for frame in frames]


@on_virtual_time
async def test_identical_fetches_keep_their_own_timeouts() -> None:
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("a", 2)
        frame = fetch_frame(broker, "c")
        first = tasks.create_task(fetch_fast_path(broker, frame, PEER))
        await asyncio.sleep(0.3)
        second = tasks.create_task(fetch_fast_path(broker, frame, PEER))
        begin(broker, PEER, accept(frame, broker.settings)).cancel()
        await asyncio.sleep(0.3)
        assert (first.done(), second.done()) == (True, False)
        await append(broker)
        assert await second == await fetch_general_path(broker, frame, PEER) != await first


@on_virtual_time
async def test_shared_fetch_sees_an_advanced_log_start_offset() -> None:
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        await populate(broker)
        frame = fetch_frame(broker, "c", index=2, offset=3)
        tasks.create_task(fetch_fast_path(broker, frame, PEER))
        await asyncio.sleep(0.1)
        await delete_records(broker)
        assert await fetch_fast_path(broker, frame, PEER) == await fetch_general_path(
            broker, frame, PEER
        )


@on_virtual_time
async def test_shared_fetch_still_checks_authorization() -> None:
    async with guarded_broker() as broker, asyncio.TaskGroup() as tasks:
        await broker.log.create_topic("a", 2)
        frame = fetch_frame(broker, "c")
        admin = tasks.create_task(fetch_fast_path(broker, frame, replace(PEER, client=ADMIN)))
        await asyncio.sleep(0.1)
        assert begin(broker, READER, accept(frame, broker.settings)) is None
        await allow(broker, Operation.READ, ResourceType.TOPIC, "a")
        alice = tasks.create_task(fetch_fast_path(broker, frame, READER))
        await asyncio.sleep(0.1)
        await revoke_acls(broker)
        assert await alice is None
        assert bytes(80) in await admin
