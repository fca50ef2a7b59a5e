"""A worker for the job queue of docs/guides/queue.md."""

import logging
import os
import signal
import threading
import time

from confluent_kafka import AcknowledgeType, ShareConsumer

log = logging.getLogger("worker")


class InvalidJob(Exception):
    """No later attempt can succeed."""


def run(job: bytes) -> None:
    """Do the work. Here, a job is a name and a duration in seconds, such as `report 2.5`."""
    try:
        name, number = job.decode().split()
        seconds = float(number)
    except ValueError as error:
        raise InvalidJob(job) from error
    log.info("started %s", name)
    time.sleep(seconds)
    log.info("finished %s", name)


def attempt(job: bytes) -> AcknowledgeType:
    """Run a job, and say what the queue should do with it."""
    try:
        run(job)
    except InvalidJob:
        log.exception("rejected a job")
        return AcknowledgeType.REJECT  # It gets a dead letter at once.
    except Exception:
        log.exception("a job has failed")
        return AcknowledgeType.RELEASE  # It runs again after a delay.
    return AcknowledgeType.ACCEPT


def work(servers: str, stopping: threading.Event) -> None:
    """Run jobs until `stopping` is set. A job that has begun is finished first."""
    settings = {
        "bootstrap.servers": servers,
        "group.id": "jobs",
        "client.id": f"worker-{os.getpid()}",
        "share.acknowledgement.mode": "explicit",
        # With the client's defaults, a job would lose its lock after five or nine minutes.
        "max.poll.interval.ms": 7_200_000,
        "connections.max.idle.ms": 0,
    }
    with ShareConsumer(settings) as consumer:  # Closing sends the last acknowledgement.
        consumer.subscribe(["jobs"])
        while not stopping.is_set():
            for job in consumer.poll(1.0):
                if job.error():
                    log.error("cannot read a job: %s", job.error())
                else:
                    consumer.acknowledge(job, attempt(job.value() or b""))


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    stop = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stop.set())
    work(os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "127.0.0.1:9092"), stop)
