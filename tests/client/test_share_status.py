"""The state of a share group's jobs, as the client learns it from a broker."""

import asyncio
import json

import pytest
from click.testing import CliRunner

import tidings.testing
from tidings.cli import main
from tidings.client.cluster import join
from tidings.client.share_status import share_status
from tidings.clock import SystemClock
from tidings.embedded import NewRecord
from tidings.kafka.handlers import configs

pytestmark = pytest.mark.real

DAY_MS = 86_400_000


def status_of(kafka, group):
    async def ask():
        host, port = kafka.bootstrap_servers.split(":")
        async with join((host, int(port))) as cluster:
            return await share_status(cluster, group)

    return asyncio.run(ask())


def run(kafka, line):
    result = CliRunner().invoke(main, [*line.split(), "--broker", kafka.bootstrap_servers])
    assert result.exit_code == 0, result.output
    return result.stdout


def test_age_of_a_backdated_job_counts_from_its_arrival():
    with tidings.testing.broker() as kafka:
        kafka.create_topic("jobs", partitions=2)
        run(kafka, "groups reset q --create --type share --topic jobs --to earliest --yes")
        job = NewRecord(b"job", timestamp_ms=SystemClock().now_ms() - DAY_MS)
        kafka.append("jobs", [job], partition=1)
        empty, waiting = status_of(kafka, "q").partitions
        assert empty.oldest_age_ms is None
        assert 0 <= waiting.oldest_age_ms < DAY_MS // 2
        rows = json.loads(run(kafka, "groups describe q --json"))["partitions"]
        assert 0 <= rows[1]["oldest_age_seconds"] < DAY_MS // 2000


def test_broker_without_the_request_has_no_status(monkeypatch):
    monkeypatch.setattr("tidings.client.share_status.SHARE_STATUS_RESOURCE", 99)
    assert 99 not in configs.Resource
    with tidings.testing.broker() as kafka:
        assert status_of(kafka, "q") is None
