"""confluent-kafka's serializers against the registry of an in-process broker."""

import json

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer
from confluent_kafka.schema_registry import (
    SchemaRegistryClient,
    header_schema_id_serializer,
    record_subject_name_strategy,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, timestamp_pb2
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

from tidings.cli import main
from tidings.testing import broker

pytestmark = pytest.mark.real

ORDERS, NOTES, BILLS = (
    SerializationContext(topic, MessageField.VALUE) for topic in ("orders", "notes", "bills")
)
AVRO = """
{"type": "record", "name": "Order", "fields": [
  {"name": "id", "type": "long"},
  {"name": "placed", "type": {"type": "long", "logicalType": "timestamp-millis"}, "default": 0}
]}
"""
JSON = """
{"$schema": "http://json-schema.org/draft-07/schema#", "title": "Order", "type": "object",
 "properties": {"id": {"type": "integer"}}, "required": ["id"]}
"""


@pytest.fixture(scope="module")
def kafka():
    with broker() as running:
        yield running


@pytest.fixture
def registry(kafka):
    kafka.reset()
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as client:
        yield client


def test_avro_serializer_round_trip(kafka, registry):
    data = AvroSerializer(registry, AVRO)({"id": 7}, ORDERS)
    assert data[:5] == b"\0\0\0\0\1"
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    producer.produce("orders", data)
    producer.flush()
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as other:
        (record,) = kafka.records("orders")
        assert AvroDeserializer(other)(record.value, ORDERS)["id"] == 7
    assert registry.get_subjects() == ["orders-value"]


def test_avro_serializer_round_trip_with_schema_id_in_header(kafka, registry):
    context = SerializationContext("orders", MessageField.VALUE, [])
    config = {"schema.id.serializer": header_schema_id_serializer}
    data = AvroSerializer(registry, AVRO, conf=config)({"id": 2**60}, context)
    assert data[:1] != b"\0"
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as other:
        assert AvroDeserializer(other)(data, context)["id"] == 2**60


def consume_decoded(kafka, *options):
    """Return the JSON lines that `tidings consume orders --decode` prints."""
    command = ["consume", "orders", "--decode", "--broker", kafka.bootstrap_servers, *options]
    result = CliRunner().invoke(main, command)
    assert result.exit_code == 0, result.output
    return [json.loads(line) for line in result.stdout.splitlines()]


def test_consume_decodes_avro_json_schema_and_protobuf(kafka, registry):
    order = order_class()
    kafka.create_topic("orders")
    values = {
        "avro": AvroSerializer(registry, AVRO)({"id": 7}, ORDERS),
        "json": JSONSerializer(JSON, registry)({"id": 7}, NOTES),
        "protobuf": ProtobufSerializer(order, registry)(order(id=7), BILLS),
    }
    kafka.append("orders", [*values.values(), b"\0\0\0\0\x09 not there", b"5"])
    avro, json_value, protobuf, unknown, plain = consume_decoded(kafka, "--json")
    assert avro["value"] == {"id": 7, "placed": "1970-01-01T00:00:00Z"}
    assert json_value["value"] == protobuf["value"] == {"id": 7}
    assert unknown["value"] == "\0\0\0\0\x09 not there"
    assert plain["value"] == "5"


def test_consume_needs_no_registry_for_plain_records(kafka):
    kafka.reset()
    kafka.create_topic("orders")
    kafka.append("orders", [b"5", b'{"a": 1}'])
    assert consume_decoded(kafka) == [5, {"a": 1}]


def test_avro_serializer_fails_on_incompatible_schema(registry):
    AvroSerializer(registry, AVRO)({"id": 7}, ORDERS)
    changed = AVRO.replace('"long"},\n', '"string"},\n')
    with pytest.raises(SchemaRegistryError, match="incompatible") as refused:
        AvroSerializer(registry, changed)({"id": "x"}, ORDERS)
    assert (refused.value.http_status_code, refused.value.error_code) == (409, 40901)


def test_json_serializer_round_trip(registry):
    data = JSONSerializer(JSON, registry)({"id": 7}, ORDERS)
    assert JSONDeserializer(None, schema_registry_client=registry)(data, ORDERS) == {"id": 7}


def order_class():
    """Build the class that protoc would generate for `Order`, the second message of its file."""
    file = descriptor_pb2.FileDescriptorProto(name="shop.proto", package="shop", syntax="proto3")
    file.dependency.append("google/protobuf/timestamp.proto")
    file.message_type.add(name="Other")
    fields = file.message_type.add(name="Order").field
    fields.add(name="id", number=1, type=3, label=1)
    fields.add(name="placed", number=2, type=11, label=1, type_name=".google.protobuf.Timestamp")
    pool = DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    pool.AddSerializedFile(file.SerializeToString())
    return GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def test_protobuf_serializer_round_trip(registry):
    order = order_class()
    data = ProtobufSerializer(order, registry)(order(id=7), ORDERS)
    assert ProtobufDeserializer(order, schema_registry_client=registry)(data, ORDERS).id == 7
    text = registry.get_latest_version("orders-value").schema.schema_str
    assert "message Order {\n  int64 id = 1;" in text


def test_schemas_survive_restart_but_not_reset(kafka, registry):
    strategy = {"subject.name.strategy": record_subject_name_strategy}
    AvroSerializer(registry, AVRO, conf=strategy)({"id": 7}, ORDERS)
    kafka.restart()
    assert registry.get_subjects() == ["Order"]
    kafka.reset()
    assert registry.get_subjects() == []
