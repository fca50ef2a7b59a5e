"""`tidings topics alter` and `tidings topics purge`."""

from collections.abc import Mapping

import click

from tidings.cli.administration.config_changes import change_options, changes_of, confirm_losses
from tidings.cli.client_options import Brokers, broker_option, run_with_cluster
from tidings.cli.completion import topic_argument
from tidings.cli.confirmation import confirm
from tidings.cli.output import say
from tidings.cli.positions import position
from tidings.client import admin
from tidings.client.changes import config_losses
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType, change_configs
from tidings.client.positions import Position, offsets_of_position
from tidings.client.topics import add_partitions, delete_records
from tidings.clock import SystemClock
from tidings.inputs.quantities import counted


@click.command()
@topic_argument
@click.option(
    "--partitions", type=click.IntRange(min=1), help="The new total number of partitions."
)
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

    async def act(cluster: Cluster) -> None:
        if not yes:
            confirm_losses(
                await config_losses.of_topic(cluster, topic, changes, SystemClock().now_ms())
            )
        # Adding partitions is more likely to be rejected, so try it before changing anything else.
        if partitions is not None:
            await add_partitions(cluster, topic, partitions)
            say(f"{topic} has {counted(partitions, 'partition')}")
        if changes:
            await change_configs(cluster, ConfigResourceType.TOPIC, topic, changes)
            say(f"changed {', '.join(changes)}")

    run_with_cluster(broker, act)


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
@click.option("--partition", type=click.IntRange(min=0), help="Purge only this partition.")
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
@broker_option
def purge(*, topic: str, end: Position, partition: int | None, yes: bool, broker: Brokers) -> None:
    """Delete the oldest records of TOPIC. They cannot be restored."""

    async def act(cluster: Cluster) -> None:
        leaders = await cluster.leaders(topic, partition=partition)
        starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
        ends = await admin.offsets(cluster, topic, leaders, admin.LATEST)
        before = await offsets_of_position(cluster, topic, leaders, end, ends)
        shorter = {number: offset for number, offset in before.items() if offset > starts[number]}
        if not shorter:
            say("There is nothing to delete.")
            return
        for number, offset in shorter.items():
            say(f"partition {number}: offsets {starts[number]} to {offset - 1}")
        if not yes:
            confirm(f"Delete these records from {topic}?")
        await delete_records(cluster, topic, shorter)
        say(f"deleted records from {topic}", err=True)

    run_with_cluster(broker, act)
