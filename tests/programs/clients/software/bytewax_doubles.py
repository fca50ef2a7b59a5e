"""Bytewax: a dataflow from one topic to another."""

import json
import sys

import bytewax.operators as op
from bytewax.connectors.kafka import KafkaSink, KafkaSinkMessage, KafkaSource
from bytewax.dataflow import Dataflow
from bytewax.testing import run_main
from confluent_kafka import Consumer, Producer

SERVERS = sys.argv[1]
COUNT = 5

producer = Producer({"bootstrap.servers": SERVERS})
for number in range(COUNT):
    producer.produce("numbers", str(number).encode())
producer.flush()

flow = Dataflow("doubles")
numbers = op.input("in", flow, KafkaSource([SERVERS], ["numbers"], tail=False))
doubles = op.map("double", numbers, lambda number: KafkaSinkMessage(None, number.value * 2))
op.output("out", doubles, KafkaSink([SERVERS], "doubles"))
run_main(flow)

consumer = Consumer(
    {"bootstrap.servers": SERVERS, "group.id": "look", "auto.offset.reset": "earliest"}
)
consumer.subscribe(["doubles"])
values = [message.value().decode() for message in consumer.consume(COUNT, timeout=30)]
consumer.close()
sys.stdout.write("\n" + json.dumps(values) + "\n")
