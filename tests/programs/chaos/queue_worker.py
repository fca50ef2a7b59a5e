"""A worker for `jobs`. It divides 100 by each job."""

import os

from confluent_kafka import AcknowledgeType, ShareConsumer

settings = {
    "bootstrap.servers": os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
    "group.id": "jobs",
    "log_level": 0,
    "share.acknowledgement.mode": "explicit",
}
with ShareConsumer(settings) as consumer:
    consumer.subscribe(["jobs"])
    while True:
        for job in consumer.poll(1.0):
            try:
                print(100 / int(job.value()), flush=True)  # noqa: T201
            except ValueError:  # Another attempt would fail too.
                consumer.acknowledge(job, AcknowledgeType.REJECT)
            except ZeroDivisionError:  # Try again later.
                consumer.acknowledge(job, AcknowledgeType.RELEASE)
            else:
                consumer.acknowledge(job, AcknowledgeType.ACCEPT)
