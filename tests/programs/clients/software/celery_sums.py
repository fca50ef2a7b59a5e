"""Celery: a task and its worker, with kombu's transport for Kafka."""

import json
import os
import sys
import tempfile

from celery import Celery
from celery.contrib.testing.worker import start_worker

app = Celery(
    "sums",
    broker=f"confluentkafka://{sys.argv[1]}",
    backend=f"file://{tempfile.mkdtemp()}",
)


@app.task
def add(x, y):
    return x + y


result = add.delay(2, 3)
with start_worker(app, perform_ping_check=False, pool="solo"):
    sys.stdout.write("\n" + json.dumps(result.get(timeout=60)) + "\n")
    sys.stdout.flush()
    # A normal shutdown would block in the transport's poll.
    os._exit(0)
