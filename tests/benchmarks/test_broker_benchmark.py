"""The broker benchmark: its warm-up, its parsing of Kafka's perf tools, and a smoke test."""

import itertools
import re
import subprocess
import sys

import perf_tools
import pytest
from harness.session import MeasurementError
from harness.table import speed
from harness.warm_up import PLATEAU_S, warm_up

from tests import ROOT
from tests.support.servers import databases, dependencies
from tests.support.servers.skipping import skip_if_missing


def warm_up_on(speeds, passes_max=20):
    """Return whether the speeds settled, and after how many passes. Two passes are a plateau."""
    remaining, passes, pass_s = iter(speeds), [], PLATEAU_S / 2

    def run_pass():
        passes.append(next(remaining))
        return passes[-1]

    return warm_up(run_pass, (passes_max - 1) * pass_s, lambda: len(passes) * pass_s), len(passes)


def test_warm_up_outlasts_one_slow_pass_and_ends_on_a_plateau():
    assert warm_up_on([400, 500, 480, 700, 705, 690, 900]) == (True, 6)


def test_long_rise_needs_a_longer_plateau():
    assert warm_up_on([*range(1, 10), *[9] * 10]) == (True, 13)


def test_warm_up_times_out_while_small_gains_add_up():
    assert warm_up_on(1.02**number for number in itertools.count()) == (False, 20)


def test_higher_rates_and_lower_latencies_are_faster():
    assert speed("MiB/s", 2) > speed("MiB/s", 1)
    assert speed("p50 ms", 2) < speed("p50 ms", 1)


def test_producer_rate_requires_a_summary_of_all_records():
    output = (
        "90 records sent, 18.0 records/sec (1.50 MB/sec), 3.0 ms avg latency, 9.0 ms max latency.\n"
        "99 records sent, 19.0 records/sec (2.50 MB/sec), 3.0 ms avg latency, 2 ms 50th.\n"
    )
    assert perf_tools.parse_producer_output(output, 99) == 2.5
    for count in (9, 90, 100):
        with pytest.raises(MeasurementError, match="not all"):
            perf_tools.parse_producer_output(output, count)


TWO_GROUPS = """\
1970-01-01T00:00:00.000+0000, 1970-01-01T00:00:03.000+0000, 6.0, 2.0, 60, 20.0, 1000, 2000, 3, 30
consumer-metrics:incoming-byte-total:{client-id=a}      : 700.000
consumer-node-metrics:incoming-byte-total:{client-id=a, node-id=node-1} : 690.000
1970-01-01T00:00:00.000+0000, 1970-01-01T00:00:05.000+0000, 6.0, 1.2, 61, 12.2, 2000, 3000, 2, 20
consumer-metrics:incoming-byte-total:{client-id=b}      : 800.000
"""


def test_rate_of_groups_spans_the_first_join_to_the_last_record():
    replay = perf_tools.parse_consumer_output(TWO_GROUPS, 60, 2)
    assert (replay.mib_per_s, replay.received_bytes) == (3, 1500)


@pytest.mark.parametrize(("count", "groups", "error"), [(61, 2, "60 of 61"), (60, 3, "no result")])
def test_incomplete_replay_fails(count, groups, error):
    with pytest.raises(MeasurementError, match=error):
        perf_tools.parse_consumer_output(TWO_GROUPS, count, groups)


TWO_WORKERS = "".join(
    f"1970-01-01T00:00:00.000+0000, 1970-01-01T00:00:{second}.000+0000, 0.1, 0.1, 9.0, {records}, "
    f"20 for share consumer {worker}\n"
    for second, records, worker in [(10, 10, 1), (20, 40, 2), (22, 60, 2), (21, 40, 1)]
)


def test_rate_of_workers_is_that_of_the_second_half_of_their_jobs():
    assert perf_tools.parse_share_output(TWO_WORKERS, 100) == 25
    with pytest.raises(MeasurementError, match="too few"):
        perf_tools.parse_share_output(TWO_WORKERS, 200)
    with pytest.raises(MeasurementError, match="not all"):
        perf_tools.parse_share_output(f"{TWO_WORKERS}WARNING: Exiting before consuming", 100)


@pytest.mark.extended
@pytest.mark.real
def test_workers_are_measured_beside_a_table_of_jobs():
    with skip_if_missing():
        dependencies.kafka_jars()
        databases.postgres_bin_folder()
    command = [sys.executable, ROOT / "benchmarks/broker", "--quick", "--rounds=1"]
    command += ["--peers=Tidings", "--perf-tools", "queue-4"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert re.search(r"\| queue-4, jobs/s \| [\d,.]+ \| [\d,.]+ \(", result.stdout), result.stdout


@pytest.mark.extended
@pytest.mark.real
def test_perf_tools_write_and_read_on_tidings():
    with skip_if_missing():
        dependencies.kafka_jars()
        dependencies.load_generator()
        dependencies.find_program("cc")
    rows = ["keyed", "write-3-slow-sync"]
    command = [sys.executable, ROOT / "benchmarks/broker", "--quick", "--rounds=1"]
    command += ["--peers=Tidings", "--perf-tools", *rows]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert [row for row in rows if f"| {row}, MiB/s |" in result.stdout] == rows
