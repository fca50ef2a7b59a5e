"""Each job of a share group ends accepted or with one letter, while three brokers are killed."""

import json
import os
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from tests import ROOT
from tests.programs.chaos.clients import WAIT_TIMEOUT_S, create_topics
from tests.support.servers import databases, dependencies
from tests.support.servers.members import cluster_member
from tests.support.servers.skipping import skip_if_missing, start_or_skip
from tidings.cli import main

pytestmark = [pytest.mark.extended, pytest.mark.sweep, pytest.mark.real]

PARTITIONS = 6
KILLS = 6
JOBS_PER_KILL = 600
DRAIN_TIMEOUT_S = 300

GROUP_CONFIGS = (
    "share.auto.offset.reset=earliest",
    "share.record.lock.duration.ms=15s",
    "share.redelivery.backoff.ms=50",
    "errors.deadletterqueue.topic.name=dlq.jobs",
    "errors.deadletterqueue.copy.record.enable=true",
)


def worker_command(client):
    if client == "confluent-kafka":
        return [sys.executable, ROOT / "examples/queue_worker.py"]
    with skip_if_missing():
        jars = dependencies.kafka_jars()
        classes = dependencies.java_classes(Path(__file__).with_name("QueueWorker.java"), jars)
    return dependencies.java("-Xmx256m", "-cp", f"{classes}:{jars}/*", "QueueWorker")


def job_of(number):
    """Return a job that is released, rejected, or accepted."""
    return {0: "0", 1: "text", 2: "text"}.get(number % 11, str(number))


@pytest.mark.parametrize("client", ["confluent-kafka", "java"])
def test_each_job_is_accepted_or_gets_one_letter(client, tmp_path):
    command = worker_command(client)
    with start_or_skip(databases.postgres) as store, ExitStack() as stack:
        options = ["--store", databases.postgres_url(store.address)]
        brokers = [cluster_member(stack, options) for _ in range(3)]
        for broker in brokers:
            broker.start()
        address = ",".join(broker.address for broker in brokers)

        def run(*words):
            result = CliRunner().invoke(main, [*words, "--broker", address])
            assert result.exit_code == 0, result.output
            return result.stdout

        def wait_until(is_done):
            deadline_s = time.perf_counter() + DRAIN_TIMEOUT_S
            while not is_done():
                assert time.perf_counter() < deadline_s
                time.sleep(0.02)

        def is_drained():
            rows = json.loads(run("groups", "describe", "workers", "--json"))["partitions"]
            return [row["lag"] for row in rows] == [0] * PARTITIONS

        create_topics(address, ["jobs"], PARTITIONS)
        create_topics(address, ["dlq.jobs"], 2, {"errors.deadletterqueue.group.enable": "true"})
        run("groups", "alter", "workers", *(f"--config={config}" for config in GROUP_CONFIGS))
        outputs = [tmp_path / f"worker-{number}" for number in range(2)]
        environment = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": address}
        for path in outputs:
            output = stack.enter_context(path.open("w"))
            worker = stack.enter_context(subprocess.Popen(command, env=environment, stdout=output))
            stack.callback(worker.kill)

        def results():
            return {float(line) for path in outputs for line in path.read_text().split("\n")[:-1]}

        producer = Producer({"bootstrap.servers": address, "enable.idempotence": True})
        for kill in range(KILLS):
            before = len(results())
            for number in range(kill * JOBS_PER_KILL, (kill + 1) * JOBS_PER_KILL):
                producer.produce("jobs", job_of(number), partition=number % PARTITIONS)
            assert producer.flush(WAIT_TIMEOUT_S) == 0
            wait_until(lambda before=before: len(results()) > before + JOBS_PER_KILL // 4)
            brokers[kill % len(brokers)].kill()
            brokers[kill % len(brokers)].start()
        wait_until(is_drained)
        letters = Counter()
        for line in run("consume", "dlq.jobs", "--format", r"%s %h\n").splitlines():
            value, _, text = line.partition(" ")
            headers = dict(
                pair.removeprefix("__dlq.errors.").split("=") for pair in text.split(",")
            )
            number = int(headers["offset"]) * PARTITIONS + int(headers["partition"])
            assert value == job_of(number)
            letters[number] += 1
        done = results()
    assert set(letters.values()) == {1}
    for number in range(KILLS * JOBS_PER_KILL):
        assert letters[number] or (
            job_of(number) == str(number) and number and 100 / number in done
        )
