"""Clients get leaders in their zone, and consumers with a rack are sent to a replica there."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import (
    PEER,
    call,
    read_response,
    request_frame,
    response_bytes,
)
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.registrations import RELEASE
from tidings.inputs.zones import read_zone_subnets
from tidings.kafka.broker import Broker
from tidings.kafka.cluster.preferences import Preferences
from tidings.kafka.groups.share_clients import SCAN_INTERVAL_S
from tidings.kafka.known_brokers import KnownBroker
from tidings.kafka.server.request_handler import Peer
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.batches.compression import Compression
from tidings.protocol.batches.records import NO_PRODUCER, RecordFields, encode_batch
from tidings.protocol.security.principal import Client
from tidings.types import TopicPartition

RACKS = {1: "a", 2: "a", 3: "b", 4: "b", 5: "c"}
PARTITIONS = 40
SUBNETS = read_zone_subnets("a=10.0.0.0/8;b=10.1.0.0/16;c=fd00::/64")


class Brokers:
    """Five brokers in three zones."""

    absent_ids = ()
    hides_leader_epochs = False
    oldest_release = RELEASE
    may_count_as_dead = False
    is_dropped = False

    def __init__(self, log):
        self.node_ids = list(RACKS)
        self._preferences = Preferences(lambda _: self.node_ids)
        self._preferences.follow(log)
        self.preferred = lambda thing, listener=None, among=(): self._preferences.of(
            thing, listener, among
        )

    def live(self, _listener):
        return [KnownBroker(node_id, "host", node_id, RACKS[node_id]) for node_id in self.node_ids]

    def keep_only(self, *node_ids):
        self.node_ids = list(node_ids)
        self._preferences.clear()


@asynccontextmanager
async def cluster(replication_factor=1):
    """Yield the brokers by node id. They share one log, which has the topic `news`."""
    async with single_broker() as single:
        known = Brokers(single.log)
        brokers = {
            node_id: Broker(
                single.log,
                single.clock,
                BrokerSettings(node_id=node_id, rack=rack, client_zones=SUBNETS),
                single.cluster_id,
                known,
            )
            for node_id, rack in RACKS.items()
        }
        topic = {"num_partitions": PARTITIONS, "replication_factor": replication_factor}
        await call(brokers[1], "create_topics", 7, topics=[{"name": "news", **topic}], timeout=1000)
        yield brokers


async def ask(broker, module, version, client_id="app", host="192.0.2.1", **values):
    frame = request_frame(module, version, values, client_id)
    data = await response_bytes(broker, frame, Peer(Client(host), PEER.listener))
    return read_response(module, version, data)


async def partitions_for(broker, *client):
    (topic,) = (await ask(broker, "metadata", 12, *client, topics=[{"name": "news"}])).topics
    return topic.partitions


async def leaders_for(broker, *client):
    return [partition.leader_id for partition in await partitions_for(broker, *client)]


@pytest.mark.parametrize(
    ("client_id", "host", "leaders"),
    [
        ("app", "192.0.2.1", [1, 2, 3, 4, 5]),
        (None, "not an address", [1, 2, 3, 4, 5]),
        ("app,tidings_az=b", "192.0.2.1", [3, 4]),
        ("tidings_az=c,app", "10.0.0.1", [5]),
        ("app,ws_az=a", "192.0.2.1", [1, 2]),
        ("app,diskless_az=b-StreamThread-1-producer", "192.0.2.1", [3, 4]),
        ("laws_az=a", "192.0.2.1", [1, 2, 3, 4, 5]),
        ("app", "10.0.0.1", [1, 2]),
        (None, "10.1.0.1", [3, 4]),
        ("app", "::ffff:10.1.0.1", [3, 4]),
        ("app", "fd00::1", [5]),
    ],
)
@on_virtual_time
async def test_all_brokers_name_the_same_evenly_spread_leaders_in_the_zone(
    client_id, host, leaders
):
    async with cluster() as brokers:
        # This fills the cache of encoded topics with the view of a client without a zone.
        await leaders_for(brokers[1])
        views = [await leaders_for(broker, client_id, host) for broker in brokers.values()]
        assert Counter(views[0]) == dict.fromkeys(leaders, PARTITIONS // len(leaders))
        assert all(view == views[0] for view in views)


@on_virtual_time
async def test_leaders_in_a_zone_stay_when_brokers_of_other_zones_die():
    async with cluster() as brokers:
        before = await leaders_for(brokers[1], "tidings_az=a")
        brokers[1].brokers.keep_only(1, 2, 3)
        assert await leaders_for(brokers[1], "tidings_az=a") == before


@on_virtual_time
async def test_client_of_a_zone_without_brokers_uses_the_others_until_they_return(caplog):
    async with cluster() as brokers:
        before = await leaders_for(brokers[1], "tidings_az=b")
        brokers[1].brokers.keep_only(1, 2, 5)
        for _ in range(2):
            assert await leaders_for(brokers[1], "tidings_az=b") == await leaders_for(brokers[1])
        assert caplog.messages == [
            "no live broker has --rack 'b', so its clients use other zones (racks: a, c)"
        ]
        brokers[1].brokers.keep_only(*RACKS)
        assert await leaders_for(brokers[1], "tidings_az=b") == before


@on_virtual_time
async def test_manual_assignment_prefers_its_replica_in_the_zone():
    async with cluster() as brokers:
        await brokers[1].assignments.assign(
            brokers[1].log.state.topics["news"], {0: [1, 4], 1: [5]}
        )
        assert (await leaders_for(brokers[1], "tidings_az=b"))[:2] == [4, 5]
        assert (await leaders_for(brokers[1]))[:2] == [1, 5]


@on_virtual_time
async def test_share_consumer_gets_the_leaders_that_hold_the_locks():
    async with cluster() as brokers:
        coordinator = brokers[brokers[1].brokers.preferred("group/queue")]
        member = {"group_id": "queue", "member_id": "m", "rack_id": None}

        async def heartbeat(epoch, topics):
            values = {**member, "member_epoch": epoch, "subscribed_topic_names": topics}
            response = await ask(coordinator, "share_group_heartbeat", 1, "worker", **values)
            assert response.error_code is ErrorCode.none
            await asyncio.sleep(SCAN_INTERVAL_S)

        async with asyncio.TaskGroup() as tasks:
            coordinating = tasks.create_task(coordinator.coordinator.run())
            in_zone = await leaders_for(brokers[2], "worker", "10.1.0.1")
            await heartbeat(0, ["news"])
            for broker in brokers.values():
                assert await leaders_for(broker, "worker", "10.1.0.1") == await leaders_for(broker)
                assert await leaders_for(broker, "producer", "10.1.0.1") == in_zone
            await heartbeat(-1, None)
            assert await leaders_for(brokers[2], "worker", "10.1.0.1") == in_zone
            coordinating.cancel()


async def fetch(broker, version, partitions, rack, client_id="app", *, offset=0, **values):
    topic = {"topic": "news", "topic_id": broker.log.state.topics["news"].topic_id}
    wanted = [
        {"partition": number, "fetch_offset": offset, "partition_max_bytes": 1000}
        for number in partitions
    ]
    values |= {"max_wait": 500, "min_bytes": 1, "forgotten_topics_data": [], "rack_id": rack}
    return await ask(
        broker, "fetch", version, client_id, topics=[{**topic, "partitions": wanted}], **values
    )


async def append_to_all(broker):
    batch = encode_batch([RecordFields(0, None, b"value", ())], Compression.NONE, NO_PRODUCER)
    for number in range(PARTITIONS):
        await broker.log.append(TopicPartition("news", number), batch)


@pytest.mark.parametrize("version", [11, 12, 17])
@on_virtual_time
async def test_leader_sends_a_consumer_to_the_replica_in_its_rack(version):
    async with cluster(replication_factor=3) as brokers:
        await append_to_all(brokers[1])
        for partition in await partitions_for(brokers[1]):
            broker, numbers = brokers[partition.leader_id], [partition.partition_index]
            (result,) = (await fetch(broker, version, numbers, "b")).responses[0].partitions
            if broker.settings.rack != "b":
                assert (result.records, result.high_watermark) == (b"", 1)
                assert result.preferred_read_replica in partition.isr_nodes
                broker = brokers[result.preferred_read_replica]
                (result,) = (await fetch(broker, version, numbers, "b")).responses[0].partitions
            assert (broker.settings.rack, result.preferred_read_replica) == ("b", -1)
            assert result.records


@pytest.mark.parametrize(
    ("replication_factor", "rack", "client_id"),
    [(1, "b", "app"), (3, "", "app"), (3, "unknown", "app"), (3, "b", "tidings_az=a")],
)
@on_virtual_time
async def test_leader_serves_a_consumer_that_could_not_follow(replication_factor, rack, client_id):
    async with cluster(replication_factor) as brokers:
        await append_to_all(brokers[1])
        numbers = [(await leaders_for(brokers[1])).index(1)]
        (result,) = (await fetch(brokers[1], 17, numbers, rack, client_id)).responses[0].partitions
        assert (bool(result.records), result.preferred_read_replica) == (True, -1)


@on_virtual_time
async def test_leader_reports_an_offset_out_of_range_itself():
    async with cluster(replication_factor=3) as brokers:
        numbers = [(await leaders_for(brokers[1])).index(1)]
        (result,) = (await fetch(brokers[1], 17, numbers, "b", offset=9)).responses[0].partitions
        assert result.error_code is ErrorCode.offset_out_of_range


@on_virtual_time
async def test_session_ends_when_a_broker_of_the_rack_returns():
    async with cluster(replication_factor=3) as brokers:
        await append_to_all(brokers[1])
        brokers[1].brokers.keep_only(1)
        opened = await fetch(brokers[1], 17, range(PARTITIONS), "b", session_epoch=0)
        session = {"session_id": opened.session_id, "offset": 1}
        response = await fetch(brokers[1], 17, range(PARTITIONS), "b", session_epoch=1, **session)
        assert response.error_code is ErrorCode.none
        brokers[1].brokers.keep_only(1, 3)
        response = await fetch(brokers[1], 17, range(PARTITIONS), "b", session_epoch=2, **session)
        assert response.error_code is ErrorCode.fetch_session_id_not_found
