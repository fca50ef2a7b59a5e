"""Which clients get a leader epoch in Metadata responses."""

from functools import partial

from tests.support.cluster.started_brokers import Cluster, run
from tests.support.kafka.broker_in_memory import (
    PEER,
    broker_on,
    read_response,
    request_frame,
    response_bytes,
)
from tests.support.kafka.topics_log import TopicsLog
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.apis import OFFSET_FOR_LEADER_EPOCH_KEY
from tidings.kafka.server.request_handler import Peer

SETTLING_S = 10

EPOCHS = {
    "librdkafka 2.4.0": -1,
    "librdkafka 2.3.0": 0,
    "confluent-kafka-go 2.10.0-RC1": -1,
    "confluent-kafka-python 2.3.0-rdkafka-2.6.1": -1,
    "confluent-kafka-python 2.6.1-rdkafka-2.3.0": 0,
    "confluent-kafka-javascript 1.0.0-librdkafka-2.8.0": -1,
    "karafka v2.4.0-rdkafka-ruby-v0.15.1-librdkafka-v2.3.0": 0,
    "librdkafka unknown": -1,
    "confluent-kafka-python 1.4.0": -1,
    "billing 1.4.0": -1,
    "billing 2.3.0": -1,
    "kgo 1.17.0": 0,
    "apache-kafka-java 4.2.0": 0,
}


async def handshake(broker, peer, software, version=3) -> set[int]:
    """Return the keys of the APIs that the broker offers."""
    name, release = software.split()
    fields = {"client_software_name": name, "client_software_version": release}
    data = await response_bytes(broker, request_frame("api_versions", version, fields), peer)
    return {api.api_key for api in read_response("api_versions", version, data).api_keys}


async def epochs_for(broker, software="librdkafka 2.16.0", api_versions=3, metadata=12) -> set[int]:
    peer = Peer(PEER.client, PEER.listener)
    await handshake(broker, peer, software, api_versions)
    data = await response_bytes(broker, request_frame("metadata", metadata, {"topics": None}), peer)
    topics = read_response("metadata", metadata, data).topics
    return {partition.leader_epoch for topic in topics for partition in topic.partitions}


async def offers_validation(broker, software) -> bool:
    keys = await handshake(broker, Peer(PEER.client, PEER.listener), software)
    return OFFSET_FOR_LEADER_EPOCH_KEY in keys


def test_cluster_hides_the_epoch_only_from_librdkafka_2_4_and_later(monkeypatch):
    async def main():
        async with Cluster(monkeypatch).broker("one") as serving:
            # The second round is served from the cache of encoded topics.
            for software in [*EPOCHS] * 2:
                assert await epochs_for(serving.broker, software) == {EPOCHS[software]}, software
                assert await offers_validation(serving.broker, software) == (EPOCHS[software] == 0)

    run(main())


def test_unknown_client_gets_the_epoch_unless_its_versions_fit_librdkafka_2_3_or_later(monkeypatch):
    async def main():
        async with Cluster(monkeypatch).broker("one") as serving:
            epochs = partial(epochs_for, serving.broker, "billing 1.4.0")
            assert await epochs(api_versions=4) == await epochs(metadata=9) == {0}
            assert await epochs(metadata=10) == {-1}

    run(main())


@on_virtual_time
async def test_broker_outside_a_cluster_reports_the_epoch():
    assert await epochs_for(broker_on(TopicsLog(news=1))) == {0}
    assert await offers_validation(broker_on(TopicsLog()), "librdkafka 2.6.0")
