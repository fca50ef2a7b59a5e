"""Writes sample orders forever."""

import json
import time
from itertools import count

from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "kafka2:9092"})
for number in count(1000):
    producer.produce("orders", json.dumps({"order_id": number}))
    time.sleep(0.2)
