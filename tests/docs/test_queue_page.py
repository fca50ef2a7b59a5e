"""docs/guides/queue.md, run against a broker. `test_queue_workers.py` has real durations."""

import os
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests import ROOT
from tidings.inputs.quantities import plain_config
from tidings.inputs.queues import BACKOFF, Queue

PAGE = (ROOT / "docs/guides/queue.md").read_text()
EXAMPLES = ROOT / "examples/queue"
TIMEOUT_S = 120


def blocks(language):
    return re.findall(rf"```{language}\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)


def test_page_shows_the_example_files():
    files = [(EXAMPLES / name).read_text() for name in ("worker.py", "worker_test.py")]
    assert [text.partition("\n\n")[2] for text in files] == blocks("py")
    assert [(EXAMPLES / "Worker.java").read_text()] == blocks("java")


def test_table_has_the_configs_of_a_queue():
    shown = {}
    for names, values in re.findall(r"^\| (`[a-z]+\.[^|]+) \| ([^|]+) \|", PAGE, re.MULTILINE):
        pairs = zip(re.findall(r"`(.+?)`", names), values.replace("`", "").split(", "), strict=True)
        shown |= {name: plain_config(name, value) for name, value in pairs}
    assert shown == Queue("jobs").group_configs | Queue("jobs").topic_configs


@pytest.mark.real
@pytest.mark.extended
def test_commands_of_the_page_work_in_their_order(fresh_kafka):
    create, send, worker, _, describe, letters, resend, alter, _, test = blocks("sh")
    address = fresh_kafka.bootstrap_servers
    variables = {"TIDINGS_BROKER": address, "KAFKA_BOOTSTRAP_SERVERS": address}
    variables["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    options = {"cwd": ROOT, "env": os.environ | variables, "text": True}

    def run(script):
        return subprocess.check_output(["sh", "-ec", script], **options)

    run(create + send)
    assert run(describe).split()[7:13] == ["jobs", "0", "4", "0", "0", "0"]
    fresh_kafka.configure_group("jobs", {BACKOFF: "10ms"})
    workers = [subprocess.Popen(["sh", "-c", f"exec {worker}"], **options) for _ in range(2)]
    try:
        deadline_s = time.perf_counter() + TIMEOUT_S
        while len(fresh_kafka.records("dlq.jobs")) < 2:
            assert time.perf_counter() < deadline_s
            time.sleep(0.1)
    finally:
        for process in workers:
            process.terminate()
        assert [process.wait() for process in workers] == [0, 0]
    assert fresh_kafka.committed("jobs", "jobs") == {0: 4}
    assert re.findall(r'"value":"(.*?)"', run(letters)) == ["nonsense", "broken -1"]
    run(resend + alter)
    assert run(describe).split()[7:13] == ["jobs", "0", "2", "0", "0", "0"]
    assert "1 passed" in run(test.replace("pytest", "pytest -p no:cacheprovider"))
