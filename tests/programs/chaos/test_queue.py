"""Each job of a share group ends accepted or with one letter, while three brokers are killed."""

from contextlib import ExitStack

import pytest

from tests.programs.chaos.jobs import Jobs, worker_command
from tests.support.servers import databases
from tests.support.servers.members import cluster_member
from tests.support.servers.skipping import start_or_skip

pytestmark = [pytest.mark.extended, pytest.mark.sweep, pytest.mark.real]

KILLS = 6
JOBS_PER_KILL = 600


@pytest.mark.parametrize("create", [Jobs.create_plain_group, Jobs.create_queue])
@pytest.mark.parametrize("client", ["confluent-kafka", "java"])
def test_each_job_is_accepted_or_gets_one_letter(client, create, tmp_path):
    command = worker_command(client)
    with start_or_skip(databases.postgres) as store, ExitStack() as stack:
        options = ["--store", databases.postgres_url(store.address)]
        brokers = [cluster_member(stack, options) for _ in range(3)]
        for broker in brokers:
            broker.start()
        jobs = Jobs(",".join(broker.address for broker in brokers), tmp_path)
        create(jobs)
        jobs.start_workers(stack, command)
        for kill in range(KILLS):
            jobs.send(JOBS_PER_KILL)
            brokers[kill % len(brokers)].kill()
            brokers[kill % len(brokers)].start()
        jobs.check()
