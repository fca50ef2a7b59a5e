"""A consumer of confluent-kafka that asks for metadata in the middle of a backlog.

    python backlog_reader.py BOOTSTRAP TOPIC [PROPERTY=VALUE ...]

The program writes the backlog, reads one record, and prints "reading". After a line of input, it
requests metadata, and prints how many records it has read in all. It imports nothing from the
project, so it runs with any release of confluent-kafka.
"""

import sys

from confluent_kafka import Consumer, Producer, TopicPartition

RECORDS = 100
TIMEOUT_S = 60


def main(bootstrap: str, topic: str, *properties: str) -> None:
    config = {"bootstrap.servers": bootstrap, "log_level": 0}
    config |= dict(line.split("=") for line in properties)
    producer = Producer(config | {"linger.ms": 0})
    for _ in range(RECORDS):
        producer.produce(topic, bytes(1000), partition=0)
        producer.flush(TIMEOUT_S)
    # These limits stand for a backlog that exceeds the consumer's own queue.
    limits = {
        "max.partition.fetch.bytes": 10_000,
        "queued.min.messages": 5,
        "fetch.queue.backoff.ms": 10,
    }
    consumer = Consumer(config | limits | {"group.id": topic, "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0)])
    messages = consumer.consume(1, TIMEOUT_S)
    print("reading", flush=True)  # noqa: T201 -- the test waits for this line
    sys.stdin.readline()
    consumer.list_topics(timeout=TIMEOUT_S)
    while len(messages) < RECORDS and (message := consumer.poll(TIMEOUT_S)):
        messages.append(message)
    print(sum(not message.error() for message in messages), flush=True)  # noqa: T201 -- the result


if __name__ == "__main__":
    main(*sys.argv[1:])
