"""Metrics about the other brokers of a cluster."""

import asyncio

import pytest

from tests.support.stores.scripted import ScriptedOrder
from tidings.core.entry import Append, DeleteTopic, Entry, InBlob, Inline, Submission
from tidings.core.results import Done, Placed, Reason, Refused
from tidings.deployment.registrations import Registration
from tidings.engine.write.gossip import incarnation_of
from tidings.kafka.cluster.metrics import families
from tidings.kafka.cluster.node_ids import register
from tidings.kafka.cluster.presence import Presence
from tidings.kafka.cluster.settings import PresenceSettings
from tidings.kafka.metrics.appends import AppendMetrics
from tidings.stores.memory import MemoryOrderStore
from tidings.testing.loop import run
from tidings.types import Offset, Slot, TopicPartition
from tidings.web.prometheus import Family, Sample

SETTINGS = PresenceSettings()


async def presence_of(order: MemoryOrderStore, broker: Registration) -> Presence:
    own = await register(order, broker, node_id=None, settings=SETTINGS)
    return Presence(order, own, settings=SETTINGS, is_linked=lambda _: True)


def samples(by_name: dict[str, Family], name: str) -> list[Sample]:
    return list(by_name[name].samples)


def test_metrics_list_live_brokers_and_connections() -> None:
    async def main() -> dict[str, Family]:
        order = MemoryOrderStore()
        registrations = [
            Registration(0, "life 1", "one", 9092, "one", 9093, "a", 0, metrics_port=9464),
            Registration(0, "life 2", "::2", 9092, "::2", 9093, None, 0),
            Registration(0, "life 3", "three", 9092, "three", 9093, None, 0),
        ]
        presences = [await presence_of(order, registration) for registration in registrations]
        async with asyncio.TaskGroup() as tasks:
            heartbeats = [tasks.create_task(presence.serve()) for presence in presences]
            await asyncio.sleep(2 * SETTINGS.beat_interval_s)
            collected = {family.name: family for family in families(presences[0], [3])}
            for task in heartbeats:
                task.cancel()
        return collected

    by_name = run(main())
    assert samples(by_name, "tidings_broker_id") == [Sample(1)]
    assert samples(by_name, "tidings_cluster_brokers") == [Sample(3)]
    assert [sample.labels for sample in samples(by_name, "tidings_cluster_broker_info")] == [
        {"broker": "1", "address": "one:9092", "rack": "a", "metrics": "one:9464"},
        {"broker": "2", "address": "[::2]:9092", "rack": "", "metrics": ""},
        {"broker": "3", "address": "three:9092", "rack": "", "metrics": ""},
    ]
    assert samples(by_name, "tidings_gossip_connected") == [
        Sample(False, {"broker": "2"}),
        Sample(True, {"broker": "3"}),
    ]


def test_heartbeat_age_grows_during_a_store_outage() -> None:

    async def main() -> tuple[float, float]:
        order = ScriptedOrder()
        presence = await presence_of(order, Registration(0, "life", "h", 1, "h", 2, None, 0))
        async with asyncio.TaskGroup() as tasks:
            heartbeats = tasks.create_task(presence.serve())
            await asyncio.sleep(100.5 * SETTINGS.beat_interval_s)
            before = presence.beat_age_s
            order.respond("swap_cell", result=False)
            await asyncio.sleep(100)
            after = presence.beat_age_s
            heartbeats.cancel()
        return before, after

    before, after = run(main())
    assert before < SETTINGS.beat_interval_s
    assert 100 <= after <= 100 + SETTINGS.beat_interval_s


@pytest.mark.parametrize(("publisher", "count"), [("n1", 3), ("n11", 0), ("n2", 0)])
def test_appended_records_are_counted_only_by_the_publisher(publisher: str, count: int) -> None:
    metrics = AppendMetrics("n1")
    append = Append(TopicPartition("news", 0), 3, Inline(b"batch"))
    submission = Submission("n2/nonce.0", 1, Slot(9), [append])
    entry = Entry(incarnation_of(publisher, "nonce"), 0, [submission])
    metrics.observe(Slot(0), entry, [(submission, [Placed(Offset(0))])])
    by_name = {family.name: family for family in metrics.families()}
    assert samples(by_name, "tidings_appended_records_total") == [Sample(count)]


def test_only_appended_batches_are_counted() -> None:
    name, placed, refused = TopicPartition("news", 0), Placed(Offset(0)), Refused(Reason.FENCED)
    small, in_blob = Append(name, 3, Inline(b"batch")), Append(name, 20, InBlob("blob", 0, 700))
    applied = [
        (Submission("n2/nonce.0", 1, Slot(9), operations), results)
        for operations, results in [
            ([small, small, in_blob], [placed] * 3),
            ([in_blob, small, DeleteTopic("old")], [refused, placed, Done()]),
            ([small], [refused]),
            ([small], None),
            ([], []),
        ]
    ]
    metrics = AppendMetrics("n1")
    metrics.observe(Slot(0), Entry(incarnation_of("n1", "nonce"), 0, []), applied)
    by_name = {family.name: family for family in metrics.families()}
    assert samples(by_name, "tidings_appended_records_total") == [Sample(29)]
    assert samples(by_name, "tidings_appended_bytes_total") == [Sample(715)]
    assert [sample.value for sample in samples(by_name, "tidings_publish_batches")][-2:] == [4, 1]
