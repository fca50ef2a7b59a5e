"""The rows that compare share groups with a table of jobs in PostgreSQL."""

import itertools
import re
from dataclasses import dataclass
from functools import partial

import clients
import perf_tools
from harness import processes
from harness.session import MeasurementError
from measures import Figures, Load, RunningBroker, Scenario
from perf_rows import Backlog, fill

from tests.support.servers import databases, dependencies

TABLE = "SKIP LOCKED"
"""The column of the table of jobs."""

RATE = "jobs/s"

JOBS = Backlog(6, 200, share=0.25)

ONE_AT_A_TIME = ("max.poll.records=1", "share.acquire.mode=record_limit")

_CREATE = """
create table jobs (id bigint primary key, payload bytea not null);
insert into jobs select id, repeat('j', {size})::bytea from generate_series(1, {count}) id;
analyze jobs;
"""

_WORK = """
begin;
delete from jobs where id = any(array(
  select id from jobs order by id limit {count} for update skip locked
)) returning payload;
commit;
"""
"""The job is locked while its worker holds it, and the commit is its acknowledgement."""

_group_numbers = itertools.count()


@dataclass(frozen=True, slots=True)
class Workers:
    """Workers that do nothing with their jobs."""

    count: int
    jobs_per_poll: int
    share: float
    """The part of the backlog that they finish."""

    def jobs(self, load: Load) -> int:
        """Return how many jobs they finish together."""
        return int(JOBS.count(load) * self.share)


def on_broker(workers: Workers, broker: RunningBroker, load: Load) -> Figures:
    """Let a new share group work from the beginning of the backlog."""
    fill(JOBS, broker, load)
    group, count = f"workers-{next(_group_numbers)}", workers.jobs(load)
    clients.set_group_config(broker.address, group, "share.auto.offset.reset", "earliest")
    properties = ONE_AT_A_TIME if workers.jobs_per_poll == 1 else ()
    with processes.measuring(broker.process_id) as usage:
        rate = perf_tools.share(
            broker.address, JOBS.topic(broker), count, group, workers.count, properties
        )
    return {RATE: rate, "broker CPU µs per job": usage.cpu_s / count * 1e6}


def on_table(workers: Workers, load: Load) -> Figures:
    """Let pgbench work on a new table. PostgreSQL syncs each commit."""
    polls = max(workers.jobs(load) // workers.jobs_per_poll // workers.count, 1)
    count = polls * workers.count * workers.jobs_per_poll
    programs = databases.postgres_bin_folder()
    with databases.postgres("shared_buffers=1GB") as server:
        url = databases.postgres_url(server.address)
        create = _CREATE.format(size=JOBS.record_bytes, count=count)
        dependencies.run([str(programs / "psql"), url, "-c", create, "-c", "checkpoint"])
        options = ["--no-vacuum", "--protocol=prepared", f"--client={workers.count}", "--file=-"]
        output = perf_tools.output_of(
            [str(programs / "pgbench"), *options, f"--transactions={polls}", url],
            _WORK.format(count=workers.jobs_per_poll),
        )
    if (polls_per_s := re.search(r"^tps = ([\d.]+)", output, re.MULTILINE)) is None:
        raise MeasurementError(f"pgbench printed no rate: {output}")
    return {RATE: float(polls_per_s[1]) * workers.jobs_per_poll}


WORKERS = {
    "queue-1": Workers(1, 500, share=1),
    "queue-4": Workers(4, 1, share=0.012),
    "queue-50": Workers(50, 1, share=0.016),
}
"""A poll returns about 500 records by default."""

ROWS: dict[str, Scenario] = {name: partial(on_broker, each) for name, each in WORKERS.items()}
