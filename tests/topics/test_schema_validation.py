"""Topics that refuse records without a registered schema."""

import json
from contextlib import closing

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from confluent_kafka.schema_registry import (
    Schema,
    SchemaRegistryClient,
    header_schema_id_serializer,
    record_subject_name_strategy,
    topic_record_subject_name_strategy,
    topic_subject_name_strategy,
)
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import SerializationContext

from tests.support.cluster.started_brokers import Cluster
from tests.support.kafka.copied_cluster import client_of
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.client import admin
from tidings.client.configs import Config, ConfigResourceType, change_configs
from tidings.client.errors import BrokerRefused
from tidings.deployment.standalone import new_memory
from tidings.errors import InvalidRequest
from tidings.inputs.topic_configs import RECORD_NAME, SchemaRule, TopicDefaults
from tidings.maintenance.kafka_copy.configs import topic_configs
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.brokers.process import new_process_loop
from tidings.testing import broker
from tidings.types import TopicPartition

VALIDATED = {"confluent.value.schema.validation": "true"}
CLASSES = "io.confluent.kafka.serializers.subject."


def schema_of(name):
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": []})


@pytest.fixture(scope="module")
def kafka():
    with broker() as running:
        yield running


@pytest.fixture(scope="module")
def registry(kafka):
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as client:
        yield client


def create(kafka, topic, configs):
    client = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
    client.create_topics([NewTopic(topic, 1, config=configs)])[topic].result()
    (described,) = client.describe_configs([ConfigResource("topic", topic)]).values()
    return described.result()


def is_stored(kafka, topic, value, **fields):
    errors = []
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "compression.type": "lz4"})
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error), **fields)
    producer.flush()
    (error,) = errors
    assert error is None or error.code() == KafkaError.INVALID_RECORD
    return error is None


STRATEGIES = {
    "TopicNameStrategy": topic_subject_name_strategy,
    "RecordNameStrategy": record_subject_name_strategy,
    "TopicRecordNameStrategy": topic_record_subject_name_strategy,
}


@pytest.mark.real
@pytest.mark.parametrize("vendor", ["confluent", "redpanda"])
@pytest.mark.parametrize("strategy", STRATEGIES)
def test_only_the_subject_of_the_strategy_is_accepted(kafka, registry, strategy, vendor):
    topic = f"{vendor}-{strategy}"
    configs = VALIDATED | {"confluent.value.subject.name.strategy": CLASSES + strategy}
    if vendor == "redpanda":
        configs = {
            "redpanda.value.schema.id.validation": "true",
            "redpanda.value.subject.name.strategy": strategy,
        }
    described = create(kafka, topic, configs)
    assert {name for name in described if name.startswith(("confluent", "redpanda"))} == {*configs}
    for name, function in STRATEGIES.items():
        schema = schema_of(f"{vendor}_{strategy}_{name}")
        serialize = AvroSerializer(registry, schema, conf={"subject.name.strategy": function})
        value = serialize({}, SerializationContext(topic, "value"))
        assert is_stored(kafka, topic, value) == (name == strategy)
    for value in (b"", b"{}", b"\0\0\1\0\0"):
        assert not is_stored(kafka, topic, value)
    assert is_stored(kafka, topic, None, key=b"a tombstone")
    assert len(kafka.records(topic)) == 2


@pytest.mark.real
def test_key_with_its_id_in_a_header_is_accepted_until_its_subject_is_purged(kafka, registry):
    create(kafka, "keyed", {"confluent.key.schema.validation": "true"})
    options = {"schema.id.serializer": header_schema_id_serializer}
    context = SerializationContext("keyed", "key", headers=[])
    key = AvroSerializer(registry, schema_of("Key"), conf=options)({}, context)
    assert not is_stored(kafka, "keyed", b"any value", key=key)
    assert is_stored(kafka, "keyed", b"any value", key=key, headers=context.headers)
    registry.delete_subject("keyed-key")
    assert is_stored(kafka, "keyed", b"any value", key=key, headers=context.headers)
    registry.delete_subject("keyed-key", permanent=True)
    assert not is_stored(kafka, "keyed", b"any value", key=key, headers=context.headers)


@pytest.mark.real
def test_library_applies_the_same_rule(kafka, registry):
    create(kafka, "appended", VALIDATED)
    other = registry.register_schema("other-value", Schema(schema_of("Other")))
    own = registry.register_schema("appended-value", Schema(schema_of("Own")))
    with pytest.raises(InvalidRequest, match=r"record 1 .* under the subject appended-value"):
        kafka.append("appended", [own.to_bytes(5), other.to_bytes(5)])
    kafka.append("appended", [own.to_bytes(5)])
    assert len(kafka.records("appended")) == 1


def test_schema_that_another_broker_has_just_registered_is_accepted(monkeypatch):
    key = b'{"keytype":"SCHEMA","subject":"orders-value","version":1,"magic":1}'
    value = json.dumps({"subject": "orders-value", "version": 1, "id": 1, "schema": '"int"'})

    async def main():
        cluster = Cluster(monkeypatch)
        async with cluster.broker("a") as first, cluster.broker("b") as second:
            await first.broker.log.create_topic("_schemas")
            batch = encode_batch([RecordFields(0, key, value.encode(), ())], Compression.NONE)
            await first.broker.log.append(TopicPartition("_schemas", 0), batch, 1)
            assert second.broker.log.state.next_slot < first.broker.log.state.next_slot
            record = encode_batch([RecordFields(0, None, (1).to_bytes(5), ())], Compression.NONE)
            rules = [SchemaRule("value", "TopicNameStrategy")]
            assert await second.broker.schema_validator.refusal("orders", rules, record) is None

    with closing(new_process_loop()) as loop:
        loop.run_until_complete(main())


CONFLUENT_STRATEGY = "confluent.value.subject.name.strategy"
REDPANDA_STRATEGY = "redpanda.value.subject.name.strategy"


@on_virtual_time
async def test_synonyms_must_name_the_same_strategy():
    async with working_broker(new_memory()) as running:
        client = await client_of(running)
        configs = {CONFLUENT_STRATEGY: CLASSES + RECORD_NAME, REDPANDA_STRATEGY: RECORD_NAME}
        await admin.create_topic(client, "agreed", 1, 1, configs)
        other = {REDPANDA_STRATEGY: "TopicNameStrategy"}
        for request in (
            admin.create_topic(client, "disputed", 1, 1, configs | other),
            change_configs(client, ConfigResourceType.TOPIC, "agreed", other),
        ):
            with pytest.raises(BrokerRefused, match="different strategies"):
                await request


SWITCHES = ("confluent.value.schema.validation", "redpanda.value.schema.id.validation")


@pytest.mark.parametrize("off", ["false", None])
@pytest.mark.parametrize("changed", SWITCHES)
@pytest.mark.parametrize("enabled", [SWITCHES[:1], SWITCHES[1:], SWITCHES])
@on_virtual_time
async def test_either_name_turns_validation_off(enabled, changed, off):
    async with working_broker(new_memory()) as running:
        client, log = await client_of(running), running.log
        await admin.create_topic(client, "orders", 1, 1, dict.fromkeys(enabled, "true"))
        assert log.config_of(log.state.topics["orders"]).schema_rules
        await change_configs(client, ConfigResourceType.TOPIC, "orders", {changed: off})
        assert not log.config_of(log.state.topics["orders"]).schema_rules
        assert "true" not in log.state.topics["orders"].configs.values()


@on_virtual_time
async def test_request_that_turns_validation_on_and_off_is_refused():
    configs = dict(zip(SWITCHES, ("true", "false"), strict=True))
    async with working_broker(new_memory()) as running:
        client = await client_of(running)
        await admin.create_topic(client, "orders", 1, 1, {})
        for request in (
            admin.create_topic(client, "disputed", 1, 1, configs),
            change_configs(client, ConfigResourceType.TOPIC, "orders", configs),
        ):
            with pytest.raises(BrokerRefused, match="different values"):
                await request


def test_topic_turns_off_a_default_under_the_other_name():
    assert TopicDefaults(VALIDATED).resolve({SWITCHES[1]: "false"}).schema_rules == ()


@pytest.mark.real
def test_forwarded_record_is_validated_by_its_last_schema_header(kafka, registry):
    create(kafka, "refunds", VALIDATED)
    options, headers = {"schema.id.serializer": header_schema_id_serializer}, []
    for topic in ("purchases", "refunds"):
        serialize = AvroSerializer(registry, schema_of(topic), conf=options)
        value = serialize({}, SerializationContext(topic, "value", headers))
    assert is_stored(kafka, "refunds", value, headers=headers)
    assert not is_stored(kafka, "refunds", value, headers=headers[::-1])


def test_strategy_of_a_topic_wins_over_a_default_under_the_other_name():
    defaults = TopicDefaults(VALIDATED | {REDPANDA_STRATEGY: "TopicNameStrategy"})
    config = defaults.resolve({CONFLUENT_STRATEGY: RECORD_NAME})
    assert config.schema_rules == (SchemaRule("value", RECORD_NAME),)


@pytest.mark.real
@pytest.mark.parametrize(
    ("kind", "text", "name", "payload"),
    [
        ("PROTOBUF", 'syntax = "proto3"; package p; message A {} message B {}', "p.B", b"\2\2"),
        ("JSON", '{"title": "Titled", "type": "object"}', "Titled", b"{}"),
    ],
)
def test_record_name_of_other_formats_is_the_subject(kafka, registry, *, kind, text, name, payload):
    create(kafka, kind, VALIDATED | {CONFLUENT_STRATEGY: RECORD_NAME})
    value = registry.register_schema(f"{kind}-value", Schema(text, kind)).to_bytes(5) + payload
    assert not is_stored(kafka, kind, value)
    registry.register_schema(name, Schema(text, kind))
    assert is_stored(kafka, kind, value)


def test_copy_from_kafka_says_that_it_brings_the_config():
    (name,) = VALIDATED
    copied = topic_configs(
        (Config(name, "true", is_set=True, is_read_only=False, default="false", is_secret=False),)
    )
    assert copied.stored[name] == "true"
    assert any("without a registered schema" in note for note in copied.notes)
