"""The state of a share group's jobs, as the client learns it from a broker."""

import asyncio
import json

import pytest
from click.testing import CliRunner

import tidings.testing
from tests.support.kafka.queue_cluster import Worker, queue_cluster, run_as_client
from tidings.cli import main
from tidings.client.cluster import Cluster, join
from tidings.client.connection import connect
from tidings.client.share_status import share_status
from tidings.clock import SystemClock
from tidings.embedded import NewRecord
from tidings.kafka.handlers import configs
from tidings.kafka.handlers import share_status as handler
from tidings.simulator.brokers.cluster_world import CLIENT_PORT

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


@pytest.mark.real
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


@pytest.mark.real
def test_broker_without_the_request_has_no_status(monkeypatch):
    monkeypatch.setattr("tidings.client.share_status.SHARE_STATUS_RESOURCE", 99)
    assert 99 not in configs.Resource
    with tidings.testing.broker() as kafka:
        assert status_of(kafka, "q") is None


@pytest.mark.parametrize("is_inside", [False, True])
def test_any_broker_of_a_cluster_leads_to_the_running_jobs(is_inside, monkeypatch):
    async def main():
        async with queue_cluster(monkeypatch) as queue:
            await queue.send(5)
            workers = [Worker(queue, name) for name in ("first", "second")]
            for worker in workers:
                await worker.beat()
                await worker.poll()
                await asyncio.sleep(10)
            for broker in queue.leader, queue.coordinator:
                home = broker.settings.node_id if is_inside else None
                cluster = Cluster(await connect(broker.settings.host, CLIENT_PORT), home=home)
                queue.clients.append(cluster)
                status = await share_status(cluster, queue.name)
                assert status.is_complete
                assert (status.waiting, status.running, status.retrying, status.dead) == (
                    3,
                    2,
                    0,
                    0,
                )
                jobs = [
                    (job.offset, job.member_id, job.attempt, round(job.duration_ms, -4))
                    for job in status.running_jobs
                ]
                assert jobs == [(0, "first", 1, 20_000), (1, "second", 1, 10_000)]
                assert all(job.host and job.client_id for job in status.running_jobs)

            statuses = handler.partition_statuses

            async def hang_on_the_leader(broker, progress):
                await asyncio.sleep(8 if broker is queue.leader else 0)
                return await statuses(broker, progress)

            monkeypatch.setattr(handler, "partition_statuses", hang_on_the_leader)
            status = await share_status(cluster, queue.name)
            assert (status.is_complete, status.running_jobs) == (False, [])
            assert status.waiting + status.retrying == 5

    run_as_client(main())
