"""`tidings topics alter` and `tidings topics purge`."""

from collections.abc import Mapping
from functools import partial

import click

from tidings.cli.administration.config_changes import alter_configs, change_options, changes_of
from tidings.cli.administration.plans import follow
from tidings.cli.client_options import Brokers, broker_option, run_with_cluster
from tidings.cli.completion import topic_argument
from tidings.cli.output import say
from tidings.cli.positions import position
from tidings.cli.settings.values import PARTITION_COUNT
from tidings.client.changes.alterations import Alteration
from tidings.client.changes.purges import plan_purge
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType
from tidings.client.positions import Position


@click.command()
@topic_argument
@click.option("--partitions", type=PARTITION_COUNT, help="The new total number of partitions.")
@change_options("retention.ms=7d")
@click.option("--yes", is_flag=True, help="Do not ask before a change that deletes records.")
@broker_option
def alter(
    *,
    topic: str,
    partitions: int | None,
    configs: Mapping[str, str],
    defaults: tuple[str, ...],
    yes: bool,
    broker: Brokers,
) -> None:
    """Change the configs of TOPIC, or add partitions."""
    changes = changes_of(configs, defaults, is_required=False)
    if not changes and partitions is None:
        raise click.UsageError("Specify --config, --default or --partitions.")
    alteration = Alteration(ConfigResourceType.TOPIC, topic, changes, partitions, asks=not yes)
    run_with_cluster(broker, partial(alter_configs, alteration=alteration))


@click.command()
@topic_argument
@click.option(
    "--before",
    "end",
    required=True,
    callback=position,
    metavar="latest|OFFSET|TIME|-7d",
    help="Delete the records before this offset or time. Use latest to delete all.",
)
@click.option(
    "--partition",
    "partitions",
    type=click.IntRange(min=0),
    multiple=True,
    help="Purge only this partition. Can be repeated.",
)
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
@broker_option
def purge(
    *, topic: str, end: Position, partitions: tuple[int, ...], yes: bool, broker: Brokers
) -> None:
    """Delete the oldest records of TOPIC. They cannot be restored."""

    async def act(cluster: Cluster) -> None:
        planner = partial(plan_purge, cluster, topic, end, partitions=partitions)
        plan = await planner()
        for line in plan.lines or plan.words:
            say(line)
        if plan.destroys:
            await follow(plan, planner, f"Delete these records from {topic}?", yes=yes)
            say(f"deleted records from {topic}", err=True)

    run_with_cluster(broker, act)
