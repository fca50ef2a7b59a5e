"""A broker in a container with 128 MB and no swap."""

import importlib
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.programs.image.docker import TIMEOUT_S, run

ADDRESS = "127.0.0.1:29092"

LIMIT_BYTES = 128_000_000


def limited(limit_bytes=LIMIT_BYTES, **variables):
    limits = {"mem_limit": limit_bytes, "memswap_limit": limit_bytes}
    variables["KAFKA_ADVERTISED_LISTENERS"] = f"PLAINTEXT://{ADDRESS}"
    return {"kafka": {"ports": [f"{ADDRESS}:29092"], "environment": variables, **limits}}


def state_of(project):
    container = project("ps", "--all", "--quiet", "kafka").strip()
    return json.loads(run("docker", "inspect", container))[0]["State"]


def check_alive(project, load):
    state = state_of(project)
    assert state["Running"], f"killed by {load}"
    assert not state["OOMKilled"], load
    with open(f"/proc/{state['Pid']}/status") as status:  # noqa: PTH123
        print(load, *(line.split()[1] for line in status if line.startswith(("VmHWM", "RssAnon"))))  # noqa: T201


@pytest.fixture
def benchmark():
    return importlib.import_module("measures")


@pytest.mark.timeout(3600)
def test_broker_survives_the_loads_of_the_benchmark_and_a_restart(project, benchmark):
    project.write(limited(TIDINGS_SERVE_METRICS_PORT="9464"))
    project.up()
    assert "too low" not in project("logs")
    process_id = state_of(project)["Pid"]
    broker = benchmark.RunningBroker(ADDRESS, process_id, Path(f"/proc/{process_id}/root/data"))
    for name, scenario in benchmark.SCENARIOS.items():
        try:
            scenario(broker, benchmark.Load())
        finally:
            check_alive(project, name)
    project("kill")
    project.up()
    check_alive(project, "restart")


def test_broker_survives_compaction_beside_many_consumers(project, benchmark):
    project.write(limited(KAFKA_LOG_CLEANER_BACKOFF_MS="500"))
    project.up()
    options = "--bootstrap-server :29092 --topic prices"
    configs = "--config cleanup.policy=compact --config segment.ms=1000"
    project.shell("kafka", f"kafka-topics {options} --create {configs}")
    producer, keys = Producer({"bootstrap.servers": ADDRESS, "log_level": 0}), 300_000
    # The first key comes again after more keys than one run of compaction holds.
    for number in [*range(keys // 5), 0, *range(keys // 5, keys)]:
        producer.produce("prices", os.urandom(300), b"key %d" % number)
        if (number + 1) % 50_000 == 0:
            assert producer.flush(TIMEOUT_S) == 0
    deadline_s = time.perf_counter() + 5 * TIMEOUT_S
    first = f"kafka-console-consumer {options} --from-beginning --max-messages 1"
    first += " --property print.key=true --property print.value=false"
    while "key 0\n" in project.shell("kafka", first):
        assert time.perf_counter() < deadline_s, "the topic was not compacted"
    with ThreadPoolExecutor(8) as threads:
        read = partial(benchmark.clients.consume, ADDRESS, "prices", keys, 1)
        for consumer in [threads.submit(read) for _ in range(8)]:
            consumer.result()
    check_alive(project, "compaction")


def test_limit_that_is_too_low_is_reported_at_startup(project):
    project.write(limited(96 * 2**20))
    project.up()
    assert "the memory limit of 96 MiB is too low" in project("logs")
