"""Jobs that real workers accept, reject or release, and the check of their outcomes."""

import json
import os
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from click.testing import CliRunner
from confluent_kafka import Producer

from tests.programs.chaos.clients import WAIT_TIMEOUT_S, create_topics
from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tidings.cli import main

HERE = Path(__file__).parent

PARTITIONS = 6
DRAIN_TIMEOUT_S = 300

SHORT_DELAY = "--config=share.redelivery.backoff.ms=50"

PLAIN_GROUP = (
    "--config=share.auto.offset.reset=earliest",
    "--config=share.record.lock.duration.ms=15s",
    "--config=errors.deadletterqueue.topic.name=dlq.jobs",
    "--config=errors.deadletterqueue.copy.record.enable=true",
)


def worker_command(client: str) -> list:
    if client == "confluent-kafka":
        return [sys.executable, HERE / "queue_worker.py"]
    with skip_if_missing():
        jars = dependencies.kafka_jars()
        classes = dependencies.java_classes(HERE / "QueueWorker.java", jars)
    return dependencies.java("-Xmx256m", "-cp", f"{classes}:{jars}/*", "QueueWorker")


def job_of(number: int) -> str:
    """Return a job that is released, rejected, or accepted."""
    return {0: "0", 1: "text", 2: "text"}.get(number % 11, str(number))


def wait_until(is_done) -> None:
    deadline_s = time.perf_counter() + DRAIN_TIMEOUT_S
    while not is_done():
        assert time.perf_counter() < deadline_s
        time.sleep(0.02)


class Jobs:
    """The topic and the group `jobs`, with two workers."""

    def __init__(self, address: str, folder: Path) -> None:
        self._address = address
        self._outputs = [folder / f"worker-{number}" for number in range(2)]
        self._count = 0

    def run(self, *words: str) -> str:
        result = CliRunner().invoke(main, [*words, "--broker", self._address])
        assert result.exit_code == 0, result.output
        return result.stdout

    def create_plain_group(self) -> None:
        create_topics(self._address, ["jobs"], PARTITIONS)
        letter_configs = {"errors.deadletterqueue.group.enable": "true"}
        create_topics(self._address, ["dlq.jobs"], 2, letter_configs)
        self.run("groups", "alter", "jobs", *PLAIN_GROUP, SHORT_DELAY)

    def create_queue(self) -> None:
        self.run("queues", "create", "jobs", f"--partitions={PARTITIONS}", SHORT_DELAY)

    def start_workers(self, stack: ExitStack, command: list) -> None:
        environment = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": self._address}
        for path in self._outputs:
            output = stack.enter_context(path.open("w"))
            worker = stack.enter_context(subprocess.Popen(command, env=environment, stdout=output))
            stack.callback(worker.kill)

    def results(self) -> set[float]:
        return {float(line) for path in self._outputs for line in path.read_text().split("\n")[:-1]}

    def send(self, count: int) -> None:
        """Send jobs, and wait until the workers have accepted a quarter of that number."""
        before = len(self.results())
        settings = {"bootstrap.servers": self._address, "enable.idempotence": True, "log_level": 0}
        producer = Producer(settings)
        for number in range(self._count, self._count + count):
            producer.produce("jobs", job_of(number), partition=number % PARTITIONS)
        assert producer.flush(WAIT_TIMEOUT_S) == 0
        self._count += count
        wait_until(lambda: len(self.results()) > before + count // 4)

    def _is_drained(self) -> bool:
        rows = json.loads(self.run("groups", "describe", "jobs", "--json"))["partitions"]
        return [row["lag"] for row in rows] == [0] * PARTITIONS

    def check(self) -> None:
        """Wait until all jobs are finished. Each must have a result, or exactly one letter."""
        wait_until(self._is_drained)
        letters: Counter[int] = Counter()
        for line in self.run("consume", "dlq.jobs", "--format", r"%s %h\n").splitlines():
            value, _, text = line.partition(" ")
            headers = dict(
                pair.removeprefix("__dlq.errors.").split("=") for pair in text.split(",")
            )
            number = int(headers["offset"]) * PARTITIONS + int(headers["partition"])
            assert value == job_of(number)
            letters[number] += 1
        assert set(letters.values()) == {1}
        done = self.results()
        for number in range(self._count):
            assert letters[number] or (number % 11 > 2 and 100 / number in done), number
