"""A producer and a consumer of confluent-kafka that stay connected between round trips.

    python round_trips.py BOOTSTRAP TOPIC PARTITIONS TIMEOUT_S [PROPERTY=VALUE ...]

For each line of input, the program writes that line to every partition. It then prints the number
of partitions from which it has read the line back in time. It imports nothing from the project, so
it runs with any release of confluent-kafka.
"""

import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition


def main(bootstrap: str, topic: str, partitions: int, timeout_s: float, *properties: str) -> None:
    config = {"bootstrap.servers": bootstrap, "log_level": 0}
    config |= dict(line.split("=") for line in properties)
    producer = Producer(config)
    consumer = Consumer(config | {"group.id": topic, "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(partitions)])
    for line in sys.stdin.buffer:
        for partition in range(partitions):
            producer.produce(topic, line, partition=partition)
        returned = set()
        deadline = time.monotonic() + timeout_s  # noqa: TID251 -- a real cluster
        while len(returned) < partitions and time.monotonic() < deadline:  # noqa: TID251 -- as above
            message = consumer.poll(0.1)
            if message is not None and message.value() == line:
                returned.add(message.partition())
        print(len(returned), flush=True)  # noqa: T201 -- the result of the program


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]), float(sys.argv[4]), *sys.argv[5:])
