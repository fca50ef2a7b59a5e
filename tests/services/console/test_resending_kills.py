"""A page and two commands send Spring's letters at once, while they and the broker are killed."""

import json
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack
from random import Random
from subprocess import PIPE

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.support.servers import brokers, dependencies
from tests.support.servers.console_pages import Page
from tests.support.servers.consoles import running_console
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import skip_if_missing
from tests.support.sweeps import sample

pytestmark = [pytest.mark.extended, pytest.mark.real]

JOBS = sample(5000, sweep=15_000)
PARTITIONS = 3
ROUNDS = sample(2, sweep=6)
TIMEOUT_S = 600
TIDINGS = [sys.executable, "-m", "tidings"]


class Program:
    """A command that runs until it is killed."""

    def __init__(self, *arguments):
        command = [*TIDINGS, *map(str, arguments)]
        self.process = subprocess.Popen(command, stdin=PIPE, stdout=PIPE, text=True)

    def wait_for(self, text):
        assert any(text in line for line in self.process.stdout)

    def kill(self):
        with self.process:
            self.process.kill()


class KilledBroker:
    """Tidings or Apache Kafka, on a folder."""

    def __init__(self, kind, folder):
        self.address = f"127.0.0.1:{(port := free_port())}"
        self._stack = ExitStack()
        self._kind, self._folder, self._ports = kind, folder, (port, free_port())
        self.start()

    def start(self):
        port, controller_port = self._ports
        if self._kind == "kafka":
            running = brokers.kafka(
                data_folder=self._folder, port=port, controller_port=controller_port
            )
            self._stack.callback(self._stack.enter_context(running).process.kill)
        else:
            services = ["--no-console", "--no-schema-registry", "--no-tables"]
            program = Program("serve", "--port", port, "--data", self._folder, *services)
            self._stack.callback(program.kill)
            assert program.process.stdout.readline()

    def kill(self):
        self._stack.close()


def fail_all_jobs(address):
    """Write the jobs. Two groups fail each of them, so that each job has two letters."""
    for topic in ("orders", "orders-dlt"):
        options = ["--partitions", str(PARTITIONS), "--broker", address]
        subprocess.run([*TIDINGS, "topics", "create", topic, *options], check=True)
    producer = Producer({"bootstrap.servers": address})
    for number in range(JOBS):
        producer.produce("orders", str(number), None if number % 5 == 0 else str(number))
    assert producer.flush(TIMEOUT_S) == 0
    folder = dependencies.spring_letters()
    java = dependencies.java("-cp", f"{folder}/*:{folder}", "SpringLetters")
    subprocess.run([*java, address, "orders", str(JOBS), "a", "b"], check=True, timeout=TIMEOUT_S)


def records_of(address, topic):
    command = [*TIDINGS, "consume", topic, "--json", "--broker", address]
    return [*map(json.loads, subprocess.check_output(command).splitlines())]


def arrived(consumer):
    partitions = (TopicPartition("orders", number) for number in range(PARTITIONS))
    return sum(consumer.get_watermark_offsets(each, TIMEOUT_S)[1] for each in partitions) - JOBS


def send_and_kill(browser, broker, rng):
    """Let a page and two commands begin at the same moment. Kill all programs while they send."""
    port, address = free_port(), broker.address
    consumer = Consumer({"bootstrap.servers": address, "group.id": "g", "log_level": 0})
    with ExitStack() as stack:
        stack.callback(consumer.close)
        console = Program("console", "--port", port, "--broker", address)
        commands = [Program("resend", "orders-dlt", "--broker", address) for _ in range(2)]
        for program in (console, *commands):
            stack.callback(program.kill)
        console.wait_for("is at")
        page = Page(browser, f"http://127.0.0.1:{port}/topics/orders-dlt")
        page.click("Send all records to…")
        page.wait_for_text("will be sent to orders.")
        for command in commands:
            command.wait_for("Every group that reads")
        before, deadline_s = arrived(consumer), time.perf_counter() + TIMEOUT_S
        page.click("Send")
        for command in commands:
            command.process.stdin.write("yes\n")
            command.process.stdin.flush()
        while (count := arrived(consumer)) <= before < JOBS:
            assert time.perf_counter() < deadline_s
        for victim in rng.sample([broker, console, *commands], 4):
            time.sleep(rng.uniform(0, 0.03))
            victim.kill()
    broker.start()
    return count


@pytest.mark.parametrize("seed", range(sample(1, sweep=3)))
@pytest.mark.parametrize("kind", ["tidings", pytest.param("kafka", marks=pytest.mark.sweep)])
def test_each_job_arrives_once_or_is_named_despite_kills(
    browser, tmp_path, record_property, kind, seed
):
    rng = Random(seed)
    with ExitStack() as stack:
        with skip_if_missing():
            broker = KilledBroker(kind, tmp_path)
            stack.callback(broker.kill)
            fail_all_jobs(address := broker.address)
        record_property("kills", [send_and_kill(browser, broker, rng) for _ in range(ROUNDS)])
        resend = [*TIDINGS, "resend", "orders-dlt", "--yes", "--broker", address]
        last = subprocess.run(resend, capture_output=True, text=True, check=False)
        with running_console("--broker", address) as console:
            totals = console.get("topics/orders-dlt/account")["totals"]
        arrivals = Counter(record["value"] for record in records_of(address, "orders"))
        letters = records_of(address, "orders-dlt")
    assert len(letters) == 2 * JOBS
    ranges = [each for total in totals for each in total["ranges"]]
    doubts = {
        letter["value"]
        for letter in letters
        for partition, first, last_offset in ranges
        if letter["partition"] == partition and first <= letter["offset"] <= last_offset
    }
    record_property("doubts", len(doubts))
    assert max(arrivals.values()) == 2
    assert {value for value, count in arrivals.items() if count == 1} <= doubts, last.stderr
    assert len(doubts) < JOBS / 4
    assert last.returncode == 0 or "may have been sent" in last.stderr, last.stderr
