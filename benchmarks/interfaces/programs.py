"""The Python programs that the benchmark times: `python programs.py NAME ARGUMENT ...`.

Each imports only what it needs, because its start counts.
"""

# ruff: noqa: PLC0415, D103, ANN202, ANN401, PTH123, SIM115

import os
import sys
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

SINGLE_COUNT = 5000
"""The number of single appends, and of lookups in the registry."""

RESET_COUNT = 200

FIELDS = {"city": "string", "total": "long", "id": "long", "customer": "string", "note": "string"}


def _chunks(file: str) -> Iterator[list[bytes]]:
    lines = open(file, "rb")
    while chunk := list(islice(lines, 1000)):
        yield chunk


def _lines() -> Iterator[bytes]:
    return islice(open("orders.jsonl", "rb"), SINGLE_COUNT)


# The library and its peer -------------------------------------------------------------------------


def _with_log(folder: str, use: Callable[[Any], Any]) -> None:
    import asyncio

    import tidings

    async def main():
        async with tidings.open(folder) as log:
            if "orders" not in await log.topics():
                await log.create_topic("orders")
            await use(log)

    asyncio.run(main())


def append_many(folder: str) -> None:
    async def use(log: Any):
        for chunk in _chunks("orders.jsonl"):
            await log.append_many("orders", chunk)

    _with_log(folder, use)


def append(folder: str) -> None:
    async def use(log: Any):
        for line in _lines():
            await log.append("orders", line)

    _with_log(folder, use)


def read(folder: str) -> None:
    async def use(log: Any):
        print(sum([len(record.value) async for record in log.read("orders")]))

    _with_log(folder, use)


def _insert_all(file: str, chunks: Iterator[list[bytes]]) -> None:
    import sqlite3
    import time

    database = sqlite3.connect(file)
    database.executescript(
        "pragma journal_mode=wal; pragma synchronous=full;"
        "create table log(id integer primary key, time, key, value)"
    )
    for chunk in chunks:
        with database:
            now = time.time_ns()
            rows = [(now, line) for line in chunk]
            database.executemany("insert into log(time, value) values(?, ?)", rows)


def insert_many(file: str) -> None:
    _insert_all(file, _chunks("orders.jsonl"))


def insert(file: str) -> None:
    _insert_all(file, ([line] for line in _lines()))


def select(file: str) -> None:
    import sqlite3

    print(sum([len(row[3]) for row in sqlite3.connect(file).execute("select * from log")]))


def query(text: str) -> None:
    import duckdb

    print(duckdb.execute(text).fetchall())


def to_json(file: str) -> None:
    import duckdb

    duckdb.execute(f"copy (from '{file}') to '/dev/stdout' (format json)")


# Test brokers -------------------------------------------------------------------------------------


def _send_one(config: dict[str, object]) -> None:
    from confluent_kafka import Producer

    producer = Producer({"linger.ms": 0, "log_level": 0, **config})
    producer.produce("orders", b"value")
    assert producer.flush(30) == 0


def resets() -> None:
    import tidings.testing

    with tidings.testing.broker() as kafka:
        for _ in range(RESET_COUNT):
            kafka.create_topic("orders")
            _send_one({"bootstrap.servers": kafka.bootstrap_servers})
            kafka.reset()


def mock_clusters() -> None:
    for _ in range(RESET_COUNT):
        _send_one({"test.mock.num.brokers": 1})


# Schemas ------------------------------------------------------------------------------------------


def _registry():
    from confluent_kafka.schema_registry import SchemaRegistryClient

    return SchemaRegistryClient({"url": os.environ["REGISTRY"]})


def register() -> None:
    import json

    from confluent_kafka.schema_registry import Schema
    from grpc_tools import protoc

    fields = [{"name": name, "type": kind} for name, kind in FIELDS.items()]
    avro = json.dumps({"type": "record", "name": "Order", "fields": fields})
    members = " ".join(
        f"{kind.replace('long', 'int64')} {name} = {number};"
        for number, (name, kind) in enumerate(FIELDS.items(), 1)
    )
    proto = f'syntax = "proto3"; message Order {{ {members} }}'
    with open("order.proto", "w") as file:
        file.write(proto)
    assert protoc.main(["protoc", "-I.", "--python_out=.", "order.proto"]) == 0
    _registry().register_schema("avro-value", Schema(avro, "AVRO"))
    _registry().register_schema("protobuf-value", Schema(proto, "PROTOBUF"))


def _order_class():
    sys.path.insert(0, ".")
    import order_pb2

    return order_pb2.Order


def serialize(kind: str, topic: str) -> None:
    import json

    from confluent_kafka import Producer
    from confluent_kafka.serialization import SerializationContext

    config = {"auto.register.schemas": False, "use.latest.version": True}
    if kind == "avro":
        from confluent_kafka.schema_registry.avro import AvroSerializer

        convert, serializer = dict, AvroSerializer(_registry(), conf=config)
    else:
        from confluent_kafka.schema_registry.protobuf import ProtobufSerializer

        convert = _order_class()
        serializer = ProtobufSerializer(convert, _registry(), config)
    producer = Producer({"bootstrap.servers": os.environ["TIDINGS_BROKER"]})
    context = SerializationContext(kind, "value")
    for chunk in _chunks("sample.jsonl"):
        for line in chunk:
            producer.produce(topic, serializer(convert(**json.loads(line)), context))
        while len(producer) > 50_000:
            producer.poll(0.01)
    assert producer.flush(60) == 0


def deserialize(topic: str) -> None:
    import json

    from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
    from confluent_kafka.serialization import SerializationContext

    if topic == "avro":
        from confluent_kafka.schema_registry.avro import AvroDeserializer

        convert, deserializer = dict, AvroDeserializer(_registry())
    else:
        from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
        from google.protobuf.json_format import MessageToDict

        convert, deserializer = MessageToDict, ProtobufDeserializer(_order_class())
    config = {"group.id": "none", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer({"bootstrap.servers": os.environ["TIDINGS_BROKER"], **config})
    unread = set(consumer.list_topics(topic).topics[topic].partitions)
    consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in unread])
    context = SerializationContext(topic, "value")
    while unread:
        for message in consumer.consume(1000, 0.1):
            if message.error():
                unread.discard(message.partition())
            else:
                print(json.dumps(convert(deserializer(message.value(), context))))


# HTTP ---------------------------------------------------------------------------------------------


def _client(variable: str, *, status: int = 200) -> Callable[..., bytes]:
    from http.client import HTTPConnection

    connection = HTTPConnection(os.environ[variable].removeprefix("http://"))

    def request(path: str, body: bytes | None = None, media_type: str = "*/*") -> bytes:
        headers = {"Content-Type": media_type} if body else {"Accept": media_type}
        connection.request("POST" if body else "GET", path, body, headers)
        response = connection.getresponse()
        data = response.read()
        assert response.status == status, data
        return data

    return request


def post(topic: str) -> None:
    request = _client("REST_PROXY")
    for chunk in _chunks("sample.jsonl"):
        body = b'{"records": [{"value": %s}]}' % b'}, {"value": '.join(chunk)
        request(f"/topics/{topic}", body, "application/vnd.kafka.json.v2+json")


def get(topic: str) -> None:
    request, offset = _client("REST_PROXY"), 0
    path = f"/topics/{topic}/partitions/0/records?timeout=0&offset="
    media_type = "application/vnd.kafka.json.v2+json"
    while count := request(f"{path}{offset}", None, media_type).count(b'"offset"'):
        offset += count
    assert offset


def look_up(prefix: str = "") -> None:
    request = _client("REGISTRY", status=404 if prefix else 200)
    for _ in range(SINGLE_COUNT):
        request(f"/{prefix}schemas/ids/1")


def search(topic: str) -> None:
    assert _client("CONSOLE")(f"/api/topics/{topic}/records.jsonl?find=c4711")


def upload(topic: str) -> None:
    with open("sample.csv", "rb") as file:
        _client("CONSOLE", status=201)(f"/api/topics/{topic}/upload?name=sample.csv", file.read())


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
