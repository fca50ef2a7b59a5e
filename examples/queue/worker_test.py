"""Tests the worker of docs/guides/queue.md with a broker in the test's own process."""

import threading
import time

from worker import work


def test_failed_jobs_get_a_letter(fresh_kafka):
    """Only the jobs that cannot succeed end as dead letters."""
    fresh_kafka.create_queue("jobs", configs={"share.redelivery.backoff.ms": "10ms"})
    fresh_kafka.append("jobs", ["report 0", "nonsense", "broken -1"])
    stopping = threading.Event()
    worker = threading.Thread(target=work, args=(fresh_kafka.bootstrap_servers, stopping))
    worker.start()
    deadline = time.monotonic() + 60
    while fresh_kafka.committed("jobs", "jobs") != {0: 3} and time.monotonic() < deadline:
        time.sleep(0.05)
    stopping.set()
    worker.join()
    letters = [record.value for record in fresh_kafka.records("dlq.jobs")]
    assert letters == [b"nonsense", b"broken -1"]
