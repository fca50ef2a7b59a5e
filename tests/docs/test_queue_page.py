"""docs/guides/queue.md, run against a broker, with what each interface shows on the way."""

import json
import os
import re
import shlex
import subprocess
import sys
import time

import pytest
from click.testing import CliRunner

from tests import ROOT
from tests.kafka.metrics.test_broker_metrics import running_broker, scrape, value
from tidings.cli import main

PAGE = (ROOT / "docs/guides/queue.md").read_text()
WORKER = ROOT / "examples/queue_worker.py"
TIMEOUT_S = 120


def test_page_shows_the_example_file_and_existing_alerts():
    (block,) = re.findall(r"```py\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)
    assert WORKER.read_text().replace("  # noqa: T201", "").endswith(f"\n\n{block}")
    rules = (ROOT / "examples/prometheus-alerts.yaml").read_text()
    alerts = re.findall(r"`(Tidings\w+)`", PAGE)
    assert [f"alert: {alert}\n" in rules for alert in alerts] == [True] * 3


@pytest.mark.real
def test_poison_job_gets_a_letter_and_is_sent_back(tmp_path):
    set_up, send, watch, resend = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)
    with running_broker(tmp_path) as broker:

        def run(line, stdin=None):
            words = [*shlex.split(line)[1:], "--broker", broker.address]
            result = CliRunner().invoke(main, words, input=stdin)
            assert result.exit_code == 0, result.output
            return result.stdout

        def unfinished():
            rows = json.loads(run("tidings groups describe workers --json"))["partitions"]
            return [row for row in rows if row["lag"]]

        for line in set_up.splitlines():
            run(line)
        environment = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": broker.address}
        command = [sys.executable, WORKER]
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as worker:
            try:
                source, _, produce = send.partition(" | ")
                assert source == "seq 0 2"
                run(produce, stdin="0\n1\n2\n")
                assert {worker.stdout.readline() for _ in range(2)} == {b"100.0\n", b"50.0\n"}
                deadline_s = time.perf_counter() + TIMEOUT_S
                while unfinished():
                    assert time.perf_counter() < deadline_s
                    time.sleep(0.1)
            finally:
                worker.kill()
        _, letters = map(run, watch.splitlines())
        assert letters.count("delivery count exceeded the threshold") == 1
        metrics = scrape(broker)
        assert value(metrics["tidings_partition_end_offset"], topic="dlq.jobs", partition="0") == 1
        assert value(metrics["tidings_share_exhausted_records"], group="workers") == 1

        run(resend)
        assert sorted(run("tidings consume jobs").split()) == ["0", "0", "1", "2"]
        (row,) = unfinished()
        assert (row["lag"], row["oldest_age_seconds"] is None) == (1, False)
        labels = {"group": "workers", "topic": "jobs", "partition": str(row["partition"])}
        metrics = scrape(broker)
        assert value(metrics["tidings_group_lag_records"], **labels) == 1
        assert value(metrics["tidings_share_oldest_unfinished_seconds"], **labels) > 0
