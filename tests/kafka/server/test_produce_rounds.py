"""Produce requests of one loop iteration are appended as one round, but answered separately."""

import asyncio
from contextlib import asynccontextmanager
from random import Random

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.security.test_quotas import entity, set_quota
from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.engine.distant_blobs import DistantBlobs
from tests.support.kafka.broker_in_memory import read_response
from tests.support.kafka.guarded_broker import ALICE, allow, guarded_broker
from tests.support.kafka.memory_transport import MemoryTransport
from tests.support.kafka.produce_requests import (
    BATCHES,
    PARTITIONS,
    TOPICS,
    interpret_codec,
    produce_frame,
)
from tests.support.kafka.single_broker import single_broker
from tests.support.stores.scripted import GatedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import ProducerStamp
from tidings.engine.log import NewBatch
from tidings.kafka.handlers import produce_codec
from tidings.kafka.known_brokers import OneBroker
from tidings.kafka.metrics.requests import RequestMetrics
from tidings.kafka.server import produce_rounds
from tidings.kafka.server.connection import Connection
from tidings.kafka.server.connections import Connections
from tidings.kafka.server.request_handler import REQUEST_HANDLER, RequestHandler, answer, begin
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.protocol.security.acls import Operation, ResourceType
from tidings.protocol.security.principal import ANONYMOUS
from tidings.stores.memory import MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.topics import append_rules
from tidings.types import TopicPartition

WITHOUT_ROUNDS = RequestHandler(answer, begin)
A0 = TopicPartition("a", 0)


class Clients:
    """Connections to one broker. `rounds` records the request count of each completed round."""

    def __init__(self, broker, tasks, handler):
        self.broker, self._tasks, self._handler = broker, tasks, handler
        self.connections = Connections(broker.settings)
        self.rounds = []
        self.connections.produce_rounds.observe = lambda count, *_: self.rounds.append(count)

    def send(self, *frames, principal=ANONYMOUS):
        """Send requests on a new connection; return its transport."""
        connection = Connection(
            self.broker, self._tasks, self.connections, self._handler, principal=principal
        )
        transport = MemoryTransport(connection)
        connection.connection_made(transport)
        connection.data_received(b"".join(len(frame).to_bytes(4) + frame for frame in frames))
        return transport


@asynccontextmanager
async def connected_clients(broker_context=None, handler=REQUEST_HANDLER):
    async with broker_context or single_broker() as broker, asyncio.TaskGroup() as tasks:
        for name, configs in TOPICS.items():
            await broker.log.create_topic(name, PARTITIONS, configs=configs)
        yield Clients(broker, tasks, handler)


def produce_request(value=b"x", *, producer=(-1, -1, -1), attributes=0, topic="a", **values):
    batch = batch_of([SampleRecord(value=value)], producer=producer, attributes=attributes)
    return produce_frame(9, [(topic, [(0, batch)])], **values)


def responses(transport):
    decoded, data = [], transport.sent
    while data:
        size = 4 + int.from_bytes(data[:4])
        decoded.append(read_response("produce", 9, data[:size]))
        data = data[size:]
    return decoded


def results(transport):
    """Return the error code, or on success the base offset, of each response's first partition."""
    partitions = [item.responses[0].partition_responses[0] for item in responses(transport)]
    return [item.error_code or item.base_offset for item in partitions]


@pytest.mark.parametrize("is_compiled", [True, False])
@pytest.mark.parametrize("version", [3, 5, 8, 9, 13])
@on_virtual_time
async def test_rounds_match_the_general_handler(version, is_compiled, monkeypatch):
    if not is_compiled:
        interpret_codec(monkeypatch)
    out_of_sequence = batch_of(producer=(2**40, 2, 30))
    requests = [[(topic, [(1, data)])] for topic in (*TOPICS, "none") for data in BATCHES.values()]
    requests += [
        [("a", [(0, BATCHES["plain"]), (1, out_of_sequence)]), ("zstd", [(2, BATCHES["zstd"])])]
    ]
    outcomes = []
    for handler in (REQUEST_HANDLER, WITHOUT_ROUNDS):
        async with connected_clients(handler=handler) as clients:
            state = clients.broker.log.state
            clients.broker.clock = SimClock(lambda: 0.0)

            def topic_id_of(name, topics=state.topics):
                return topics[name].topic_id if name in topics else b"?" * 16

            frames = [produce_frame(version, item, topic_id_of=topic_id_of) for item in requests]
            transport = clients.send(*frames)
            await asyncio.sleep(10)
            sizes = {
                name: (item.end_offset, item.end_bytes) for name, item in state.partitions.items()
            }
            outcomes.append((transport.sent, sizes))
            assert (sum(clients.rounds) >= 12) == (handler is REQUEST_HANDLER)
            assert clients.connections.held_bytes == 0
    assert outcomes[0] == outcomes[1]


@on_virtual_time
async def test_requests_in_one_loop_iteration_share_a_round():
    async with connected_clients() as clients:
        transports = [clients.send(produce_request(), produce_request()) for _ in range(50)]
        await asyncio.sleep(1)
        assert clients.rounds == [100]
        assert [results(transport) for transport in transports] == [
            [2 * n, 2 * n + 1] for n in range(50)
        ]


@on_virtual_time
async def test_mixed_fast_and_slow_path_requests_keep_their_order():
    unusual = produce_frame(9, [("a", [(0, BATCHES["max timestamp"])])])
    many = produce_frame(9, [("a", [(0, batch_of())] + [(1, batch_of())] * 300)])
    frames = [
        produce_request(),
        unusual,
        produce_request(),
        produce_request(timeout=9000),
        many,
        produce_request(),
        produce_request(bytes(50_000)),
        produce_request(),
    ]
    async with connected_clients() as clients:
        transport = clients.send(*frames * 5)
        await asyncio.sleep(5)
        assert results(transport) == list(range(40))


@on_virtual_time
async def test_round_size_is_bounded_in_batches_and_bytes(monkeypatch):
    monkeypatch.setattr(produce_rounds, "ROUND_BATCHES_MAX", 3)
    monkeypatch.setattr(produce_rounds, "ROUND_BYTES_MAX", 9000)
    async with connected_clients() as clients:
        clients.send(
            *(produce_request(bytes(size)) for size in (1, 1, 1, 5000, 5000, 1, 20_000, 1))
        )
        await asyncio.sleep(1)
        assert sorted(clients.rounds) == [1, 1, 1, 2, 3]


@on_virtual_time
async def test_blob_upload_does_not_delay_other_connections():
    order, blobs = MemoryOrderStore(inline_bytes_max=300), DistantBlobs(latency_s=1)
    async with connected_clients(single_broker(order=order, blobs=blobs)) as clients:
        uploading, other = (
            clients.send(produce_request(bytes(400)), produce_request()),
            clients.send(produce_request(producer=(7, 0, 0))),
        )
        await asyncio.sleep(0.5)
        assert [len(responses(transport)) for transport in (uploading, other)] == [0, 1]
        await asyncio.sleep(1)
        results = [
            response.responses[0].partition_responses[0] for response in responses(uploading)
        ]
        assert [result.base_offset for result in results] == [1, 2]


@on_virtual_time
async def test_request_behind_an_upload_from_another_route_delays_no_other():
    order, blobs = MemoryOrderStore(inline_bytes_max=300), DistantBlobs(latency_s=60)
    async with connected_clients(single_broker(order=order, blobs=blobs)) as clients:
        # As after a resend, or a compressed batch, the rounds have not seen this request.
        batch = NewBatch(A0, bytes(400), 1, ProducerStamp(7, 0, 0))
        _ = clients.broker.log.append_soon([batch])
        behind = clients.send(produce_request(producer=(7, 0, 1)))
        other = clients.send(produce_request(producer=(8, 0, 0)))
        await asyncio.sleep(0.5)
        assert [len(responses(transport)) for transport in (behind, other)] == [0, 1]


@on_virtual_time
async def test_b7_batches_are_dropped_after_their_timeout():
    order = GatedOrder()
    async with connected_clients(single_broker(order=order)) as clients:
        order.gate.clear()
        clients.send(produce_request(timeout=60_000))
        await asyncio.sleep(0.1)
        dropped = clients.send(produce_request(timeout=2000))
        idempotent = clients.send(produce_request(timeout=2000, producer=(1, 0, 0)))
        long_timeout = clients.send(produce_request(timeout=60_000, producer=(2, 0, 0)))
        await asyncio.sleep(3)
        assert results(dropped) == results(idempotent) == [ErrorCode.request_timed_out]
        order.gate.set()
        await asyncio.sleep(1)
        assert results(long_timeout) == [1]


@on_virtual_time
async def test_disconnect_does_not_affect_the_rest_of_a_round():
    async with connected_clients() as clients:
        disconnected, connected = clients.send(produce_request()), clients.send(produce_request())
        disconnected.abort()
        await asyncio.sleep(1)
        assert (results(disconnected), results(connected)) == ([], [1])
        assert (clients.connections.count, clients.connections.held_bytes) == (1, 0)


@on_virtual_time
async def test_possibly_evicted_broker_drops_non_idempotent_batches():
    class Stalled(OneBroker):
        may_count_as_dead = False

    async with connected_clients() as clients:
        clients.broker.brokers = brokers = Stalled(0)
        before = clients.send(produce_request())
        brokers.may_count_as_dead = True
        await asyncio.sleep(1)
        after = clients.send(produce_request(), produce_request(producer=(1, 0, 0)))
        await asyncio.sleep(1)
        assert results(before) == [ErrorCode.request_timed_out]
        assert results(after) == [ErrorCode.not_leader_or_follower, 0]


@on_virtual_time
async def test_codec_exception_falls_back_to_the_general_handler(monkeypatch, caplog):
    monkeypatch.setattr(produce_codec, "read", lambda *_: 1 / 0)
    async with connected_clients() as clients:
        transport = clients.send(produce_request())
        await asyncio.sleep(1)
        assert results(transport) == [0]
    assert "ZeroDivisionError" in caplog.text


@on_virtual_time
async def test_round_authorizes_each_client_separately():
    async with connected_clients(guarded_broker()) as clients:
        broker = clients.broker
        await allow(broker, Operation.WRITE, ResourceType.TOPIC, "a")
        producer = await broker.transactions.register("t", 60_000)
        stamp = producer.producer_id, producer.epoch, 0
        batch = batch_of(producer=stamp, attributes=TRANSACTIONAL)
        in_transaction = produce_frame(12, [("a", [(0, batch)])], transactional_id="t")
        alice = clients.send(
            produce_request(),
            produce_request(topic="small"),
            in_transaction,
            principal=ALICE.principal,
        )
        bob = clients.send(produce_request(), principal="User:bob")
        await asyncio.sleep(1)
        denied = ErrorCode.topic_authorization_failed
        assert results(alice) == [0, denied, ErrorCode.transactional_id_authorization_failed]
        assert results(bob) == [denied]
        await allow(broker, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, "t")
        alice = clients.send(in_transaction, principal=ALICE.principal)
        await asyncio.sleep(1)
        assert (results(alice), clients.rounds) == ([1], [1, 1])
        assert broker.log.state.stable_offset(A0) == 1


@on_virtual_time
async def test_round_throttles_only_the_client_over_its_quota():
    async with connected_clients() as clients:
        await set_quota(clients.broker, entity(client_id="greedy"), producer_byte_rate=100)
        greedy = clients.send(produce_request(bytes(2000), client_id="greedy"))
        modest = clients.send(produce_request(bytes(2000)))
        await asyncio.sleep(1)
        assert (clients.rounds, results(greedy), results(modest)) == ([2], [0], [1])
        delays_s = [
            responses(transport)[0].throttle_time.total_seconds() for transport in (greedy, modest)
        ]
        assert delays_s == [pytest.approx(11, abs=1), 0]


@on_virtual_time
async def test_request_metrics_are_the_same_with_and_without_rounds():
    samples = []
    for inner in (REQUEST_HANDLER, WITHOUT_ROUNDS):
        metrics = RequestMetrics(lambda: 0.0, inner)
        async with connected_clients(handler=metrics.request_handler) as clients:
            clients.broker.holds.now_s = lambda: 0.0
            clients.connections.produce_rounds.observe = metrics.observe_round
            clients.send(produce_request(), produce_request(b"longer"), produce_request())
            await asyncio.sleep(1)
        samples.append([family.samples for family in metrics.families()])
    assert samples[0] == samples[1]
    assert any(sample.value == 3 for sample in samples[0][0])


@on_virtual_time
async def test_large_compressed_request_is_decompressed_only_once(monkeypatch):
    calls, decompress = [], append_rules.decompress_strictly
    monkeypatch.setattr(
        append_rules, "decompress_strictly", lambda *a: calls.append(a) or decompress(*a)
    )
    value = Random(1).randbytes(200_000) + bytes(700_000)
    batch = encode_batch([RecordFields(0, None, value, ())], Compression.ZSTD)
    async with connected_clients() as clients:
        transport = clients.send(produce_frame(9, [("a", [(0, batch)] * 3)]))
        await asyncio.sleep(1)
        assert results(transport) == [0]
    assert len(calls) == 3


@on_virtual_time
async def test_refusal_by_the_partition_has_its_log_start_offset():
    async with connected_clients() as clients:
        clients.send(produce_request(producer=(7, 1, 0)))
        await asyncio.sleep(1)
        await clients.broker.log.delete_records(A0, 1)
        stale, skipping = (produce_request(producer=stamp) for stamp in [(7, 0, 0), (7, 1, 5)])
        transport = clients.send(stale, skipping, produce_request(bytes(200), topic="small"))
        await asyncio.sleep(5)
        partitions = [item.responses[0].partition_responses[0] for item in responses(transport)]
        assert all(partition.error_code for partition in partitions)
        assert [partition.log_start_offset for partition in partitions] == [1, 1, -1]


@on_virtual_time
async def test_reading_pauses_while_requests_in_a_round_fill_the_memory():
    request, order = produce_request(), GatedOrder()
    broker = single_broker(order=order, memory_bytes_max=4 + len(request))
    async with connected_clients(broker) as clients:
        order.gate.clear()
        transports = [clients.send(request), clients.send(request)]
        await asyncio.sleep(1)
        assert [transport.is_paused() for transport in transports] == [False, True]
        order.gate.set()
        await asyncio.sleep(1)
        assert [transport.is_paused() for transport in transports] == [False, False]
        assert [results(transport) for transport in transports] == [[0], [1]]
        assert clients.rounds == [2]


@on_virtual_time
async def test_requests_without_acks_share_a_round_and_keep_their_order():
    async with connected_clients() as clients:
        transport = clients.send(*[produce_request(acks=acks) for acks in (0, 0, 0, 1, 0, -1)])
        await asyncio.sleep(1)
        assert (results(transport), clients.rounds) == ([3, 5], [3, 1, 1, 1])
        assert clients.connections.held_bytes == 0


@on_virtual_time
async def test_refused_batch_without_acks_closes_only_its_own_connection():
    async with connected_clients() as clients:
        clients.send(produce_request(producer=(7, 0, 0)))
        await asyncio.sleep(1)
        refused = clients.send(produce_request(producer=(7, 0, 5), acks=0))
        accepted = clients.send(produce_request(producer=(8, 0, 0), acks=0))
        await asyncio.sleep(60)
        assert (refused.is_closing(), accepted.is_closing()) == (True, False)
        assert (refused.sent, accepted.sent, sum(clients.rounds)) == (b"", b"", 3)
        assert clients.broker.log.state.end_offset(A0) == 2


@on_virtual_time
async def test_requests_without_acks_outlive_their_timeout_and_their_connection():
    order = GatedOrder()
    async with connected_clients(single_broker(order=order)) as clients:
        order.gate.clear()
        for _ in range(3):
            transport = clients.send(produce_request(acks=0))
            await asyncio.sleep(1)
        await asyncio.sleep(120)
        transport.abort()
        await asyncio.sleep(1)
        order.gate.set()
        await asyncio.sleep(120)
        assert (clients.broker.log.state.end_offset(A0), sum(clients.rounds)) == (3, 3)
