"""The queue guide's workers, with the defaults of the queue and real durations.

The backlog comes from one pipe. Workers in Python and Java are added, replaced and killed.
"""

import asyncio
import json
import os
import re
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack
from itertools import count

import pytest

from tests import ROOT
from tests.support.cluster.operator import NO_SERVICES
from tests.support.servers import databases, dependencies
from tests.support.servers.members import cluster_member
from tests.support.servers.skipping import skip_if_missing, start_or_skip
from tidings.client.cluster import join
from tidings.client.connection import VERSIONS
from tidings.inputs.addresses import read_addresses

pytestmark = [pytest.mark.extended, pytest.mark.real]

LANGUAGES = PYTHON, JAVA = "python", "java"
TIMEOUT_S = 600


def wait_until(is_done, timeout_s=TIMEOUT_S):
    deadline_s = time.perf_counter() + timeout_s
    while not is_done():
        assert time.perf_counter() < deadline_s
        time.sleep(0.5)


class Worker:
    def __init__(self, stack, language, address, log):
        self.language, self._log = language, log
        command = [sys.executable, ROOT / "examples/queue/worker.py"]
        if language == JAVA:
            with skip_if_missing():
                jars = dependencies.kafka_jars()
                command = dependencies.java(
                    "-cp", f"{jars}/*", f"{ROOT}/examples/queue/Worker.java"
                )
        output = stack.enter_context(log.open("w"))
        environment = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": address}
        self.process = subprocess.Popen(command, env=environment, stdout=output, stderr=output)
        stack.enter_context(self.process)
        stack.callback(self.process.kill)

    def jobs(self, event):
        return re.findall(rf"^{event} (\S+)$", self._log.read_text(), re.MULTILINE)


class Site:
    """Brokers with the queue `jobs`, and all workers that have ever run."""

    def __init__(self, stack, folder, addresses):
        self._stack, self._folder, self.address = stack, folder, ",".join(addresses)
        self.workers = []

    def run(self, line, stdin=None):
        command = [sys.executable, "-m", "tidings", *line.split(), "-b", self.address]
        return subprocess.check_output(command, input=stdin, text=True)

    def send(self, jobs):
        self.run("produce jobs", "".join(f"{job}\n" for job in jobs))

    def queue(self):
        return json.loads(self.run("queues describe jobs --json"))

    def start(self, *languages):
        logs = (self._folder / f"worker-{number}" for number in count(len(self.workers)))
        new = [Worker(self._stack, language, self.address, next(logs)) for language in languages]
        self.workers += new
        return new

    def counts(self, event):
        return Counter(job for worker in self.workers for job in worker.jobs(event))

    def wait_until_drained(self):
        def is_drained():
            time.sleep(2)
            return self.queue()["oldest_age_seconds"] is None and self.committed_all()

        wait_until(is_drained)

    def committed_all(self):
        return json.loads(self.run("groups describe jobs --json"))["partitions"][0]["lag"] == 0


@pytest.fixture
def site(request, tmp_path):
    with ExitStack() as stack:
        options = [[f"--data={tmp_path}/data"]]
        if request.param == "postgres":
            store = stack.enter_context(start_or_skip(databases.postgres))
            options = [[f"--store={databases.postgres_url(store.address)}", "--queue=jobs"]] * 2
        brokers = [cluster_member(stack, [*NO_SERVICES, *own]) for own in options]
        for broker in brokers:
            broker.start()
        site = Site(stack, tmp_path, [broker.address for broker in brokers])
        site.run("queues create jobs")
        yield site


@pytest.mark.parametrize("site", ["folder", "postgres"], indirect=True)
def test_only_the_jobs_of_killed_workers_run_twice(site):
    short = {f"job-{number}": (0.05, 0.5, 3)[number % 3] for number in range(300)}
    poison = ["nonsense", "broken -1"]
    site.send(["python 90", "java 90", *poison, *(f"{name} {short[name]}" for name in short)])

    # From one worker to eight. Each language gets one of the long jobs.
    for language in LANGUAGES:
        (worker,) = site.start(language)
        wait_until(lambda worker=worker: worker.jobs("started") == [worker.language])
    old = [*site.workers, *site.start(*LANGUAGES * 3)]
    wait_until(lambda: len(site.counts("finished")) > 60)
    running = {job["offset"]: job["client_id"] for job in site.queue()["running_jobs"]}
    assert [running[offset] for offset in (0, 1)] == [f"worker-{w.process.pid}" for w in old[:2]]

    # A deployment, during the long jobs.
    for worker in old:
        worker.process.terminate()
    new = site.start(*LANGUAGES * 2)
    for worker in old:
        assert worker.process.wait(TIMEOUT_S) in (0, 143)
        assert {*worker.jobs("started")} - {*worker.jobs("finished")} <= {"broken"}
    wait_until(lambda: site.counts("finished").keys() >= short.keys())

    # Each worker gets one slow job, and one worker of each language is killed.
    slow = [f"slow-{number}" for number in range(len(new))]
    site.send(f"{name} 25" for name in slow)
    wait_until(lambda: site.counts("started").keys() >= {*slow})
    interrupted = []
    for worker in new[:2]:
        worker.process.kill()
        worker.process.wait()
        interrupted += {*worker.jobs("started")} - {*worker.jobs("finished"), "broken"}
    site.wait_until_drained()

    once = Counter([*LANGUAGES, *short, *slow])
    started = site.counts("started")
    assert site.counts("finished") == once
    assert (started.pop("broken"), started) == (5, once + Counter(interrupted))
    assert len(interrupted) == 2
    assert sorted(site.run("consume dlq.jobs").splitlines()) == sorted(poison)


async def roles(address):
    async with join(*read_addresses(address)) as cluster:
        found = await cluster.first.ask("find_coordinator", key="jobs", key_type=0)
        return found.node_id, (await cluster.leaders("jobs"))[0]


async def separate_roles(address):
    coordinator, _ = await roles(address)
    async with join(*read_addresses(address)) as cluster:
        brokers = (await cluster.first.ask("metadata", topics=[])).brokers
        (other,) = {broker.node_id for broker in brokers} - {coordinator}
        topics = [{"name": "jobs", "partitions": [{"partition_index": 0, "replicas": [other]}]}]
        await cluster.first.ask("alter_partition_reassignments", topics=topics)


@pytest.mark.sweep
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("site", ["postgres"], indirect=True)
def test_job_outlasts_the_idle_timeouts_with_coordinator_and_leader_apart(site, monkeypatch):
    monkeypatch.setitem(VERSIONS, "alter_partition_reassignments", (0, 0))
    asyncio.run(separate_roles(site.address))
    wait_until(lambda: len({*asyncio.run(roles(site.address))}) == 2, 60)
    site.send([f"{language} 660" for language in LANGUAGES])
    for language in LANGUAGES:
        (worker,) = site.start(language)
        wait_until(lambda worker=worker: worker.jobs("started") == [worker.language])
    site.start(*LANGUAGES)  # They would get a job whose lock has ended.
    wait_until(lambda: len(site.counts("finished")) == 2, 660 + TIMEOUT_S)
    site.wait_until_drained()
    assert site.counts("started") == site.counts("finished") == Counter(LANGUAGES)
    assert len({*asyncio.run(roles(site.address))}) == 2
