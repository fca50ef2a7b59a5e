"""`tidings queues`: manages the job queues of a Tidings cluster."""

from collections.abc import Callable, Mapping
from functools import partial

import click
import msgspec

from tidings.cli.administration.config_changes import change_options, changes_of, configs_with_units
from tidings.cli.administration.plans import follow
from tidings.cli.client_options import (
    Brokers,
    broker_option,
    json_option,
    run_with_cluster,
    warn_of_unused_json,
)
from tidings.cli.completion import queue_argument
from tidings.cli.output import say, say_json, say_table, warn
from tidings.cli.settings.values import PARTITION_COUNT
from tidings.client import admin
from tidings.client.changes.queues import plan_creation, plan_queue_alteration, plan_queue_deletion
from tidings.client.cluster import Cluster
from tidings.client.queues import NoQueue, check_queue, job_states, own_configs, queue_names
from tidings.inputs.quantities import config_in_words, counted, short_duration
from tidings.inputs.queues import MEMBER_LOCKS, Queue
from tidings.protocol.share_status import ShareStatus
from tidings.types import Json

_COUNTS = ("workers", "waiting", "running", "retrying", "dead")


def _sizing_options[Command: Callable[..., object]](command: Command) -> Command:
    per_poll = click.option(
        "--jobs-per-poll",
        type=click.IntRange(min=1),
        help="How many jobs a worker gets at a time. Raise it for very short jobs. Default: 1.",
    )
    partitions = click.option(
        "--partitions",
        type=PARTITION_COUNT,
        help="The partition count. With one, the default, any idle worker gets the next job.",
    )
    return per_poll(partitions(command))


def _with_jobs_per_poll(configs: Mapping[str, str], count: int | None) -> dict[str, str]:
    if count is not None and configs.get(MEMBER_LOCKS, str(count)) != str(count):
        raise click.UsageError(f"--jobs-per-poll sets {MEMBER_LOCKS}. Remove one of them.")
    return {**configs} if count is None else {**configs, MEMBER_LOCKS: str(count)}


@click.group()
@broker_option
@json_option
def queues(**_of_commands: object) -> None:
    """Create, watch, change and delete job queues."""
    warn_of_unused_json()


@queues.command()
@click.argument("queue")
@_sizing_options
@click.option(
    "--config",
    "configs",
    multiple=True,
    metavar="NAME=VALUE",
    callback=configs_with_units,
    help="A config of the group or the topic, such as share.redelivery.backoff.ms=1m. Can be "
    "repeated.",
)
@click.option("--yes", is_flag=True, help="Do not ask before adopting a topic that has records.")
@broker_option
def create(
    *,
    queue: str,
    jobs_per_poll: int | None,
    partitions: int | None,
    configs: Mapping[str, str],
    yes: bool,
    broker: Brokers,
) -> None:
    """Create QUEUE: a topic and a share group of that name, and the topic dlq.QUEUE.

    A queue that exists keeps its configs, so a script can repeat the command.
    """
    wanted = _with_jobs_per_poll(configs, jobs_per_poll)

    async def act(cluster: Cluster) -> None:
        planner = partial(plan_creation, cluster, Queue(queue), partitions, wanted)
        (outcome,) = await follow(await planner(), lambda _: planner(), "Adopt the topic?", yes=yes)
        say(outcome)
        found = await own_configs(cluster, Queue(queue))
        present = {**found.group, **(found.topic or {})}
        for name in (name for name, value in wanted.items() if present.get(name) != value):
            warn(f"{queue} keeps {name}={present.get(name, 'its default')}.")
        if partitions and (count := len(await cluster.leaders(queue))) != partitions:
            warn(f"{queue} has {counted(count, 'partition')}, not {partitions}.")

    run_with_cluster(broker, act)


@queues.command(name="list")
@broker_option
@json_option
def list_queues(*, broker: Brokers, as_json: bool) -> None:
    """List the queues with their workers, their jobs, and the age of the oldest unfinished job."""

    async def act(cluster: Cluster) -> None:
        names = await queue_names(cluster)
        rows = [(await _summary(cluster, name))[0] for name in names.queues]
        if names.unknown:
            topics = counted(len(names.unknown), "topic")
            warn(f"this user may not describe the configs of {topics}, which may be queues too.")
        if as_json:
            say_json(rows)
        else:
            _say_summaries(rows)

    run_with_cluster(broker, act)


async def _summary(cluster: Cluster, name: str) -> tuple[dict[str, Json], ShareStatus]:
    status = await job_states(cluster, name)
    workers = (await admin.describe_group(cluster, name, admin.SHARE)).members
    if not status.is_complete:
        warn(f"a broker did not answer, so some running jobs of {name} count as waiting.")
    counts = len(workers), status.waiting, status.running, status.retrying, status.dead
    age_ms = status.oldest_age_ms
    return {
        "queue": name,
        **dict(zip(_COUNTS, counts, strict=True)),
        "oldest_age_seconds": None if age_ms is None else age_ms // 1000,
        "is_complete": status.is_complete,
    }, status


def _say_summaries(rows: list[dict[str, Json]]) -> None:
    names = ("queue", *_COUNTS)
    say_table(
        [*map(str.upper, names), "OLDEST"],
        [[*map(row.get, names), _age(row["oldest_age_seconds"])] for row in rows],
    )


def _age(seconds: Json) -> str:
    return short_duration(seconds * 1000) if isinstance(seconds, int) else "-"


@queues.command()
@queue_argument
@broker_option
@json_option
def describe(*, queue: str, broker: Brokers, as_json: bool) -> None:
    """Show the jobs of QUEUE by state, the running jobs with their workers, and its configs."""

    async def act(cluster: Cluster) -> None:
        await check_queue(cluster, queue)
        summary, status = await _summary(cluster, queue)
        found = await own_configs(cluster, Queue(queue))
        configs = {**found.group, **(found.topic or {})}
        if as_json:
            running = msgspec.to_builtins(status.running_jobs)
            say_json({**summary, "running_jobs": running, "configs": configs})
            return
        _say_summaries([summary])
        if status.running_jobs:
            say("")
            _say_running(status)
        say("")
        for name, value in configs.items():
            words = config_in_words(name, value)
            say(f"{name}={value}" + (f" ({words})" if words else ""))

    run_with_cluster(broker, act)


def _say_running(status: ShareStatus) -> None:
    rows = [
        (
            job.partition,
            job.offset,
            f"{job.client_id}@{job.host}",
            job.attempt,
            short_duration(job.duration_ms),
        )
        for job in status.running_jobs
    ]
    say_table(("PARTITION", "OFFSET", "WORKER", "ATTEMPT", "DURATION"), rows)
    if others := status.running - len(rows):
        say(f"and {counted(others, 'more job')}")


@queues.command()
@queue_argument
@_sizing_options
@change_options("share.delivery.count.limit=10")
@click.option("--yes", is_flag=True, help="Do not ask before a change that deletes records.")
@broker_option
def alter(
    *,
    queue: str,
    jobs_per_poll: int | None,
    partitions: int | None,
    configs: Mapping[str, str],
    defaults: tuple[str, ...],
    yes: bool,
    broker: Brokers,
) -> None:
    """Change the configs of the group and the topic of QUEUE, or add partitions.

    --default restores the value of a new queue.
    """
    changes = changes_of(_with_jobs_per_poll(configs, jobs_per_poll), defaults, is_required=False)
    if not changes and partitions is None:
        raise click.UsageError("Specify --config, --default, --jobs-per-poll or --partitions.")

    async def act(cluster: Cluster) -> None:
        request = cluster, Queue(queue), changes, partitions
        planner = partial(plan_queue_alteration, *request, asks=not yes)
        for line in await follow(
            await planner(), lambda _: planner(), "Change the configs?", yes=yes
        ):
            say(line)

    run_with_cluster(broker, act)


@queues.command()
@queue_argument
@click.option("--if-exists", is_flag=True, help="Succeed if the queue does not exist.")
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
@broker_option
def delete(*, queue: str, if_exists: bool, yes: bool, broker: Brokers) -> None:
    """Delete QUEUE with its jobs and dead letters. Stop its workers first."""

    async def act(cluster: Cluster) -> None:
        planner = partial(plan_queue_deletion, cluster, Queue(queue))
        try:
            await follow(
                await planner(), lambda _: planner(), f"Delete the queue {queue}?", yes=yes
            )
        except NoQueue:
            if not if_exists:
                raise
            say(f"the queue {queue} does not exist")
        else:
            say(f"deleted the queue {queue}")

    run_with_cluster(broker, act)
