"""`tidings topics`: manages the topics of any Kafka cluster."""

from collections.abc import Mapping, Sequence

import click
from kio.schema.errors import ErrorCode

from tidings.cli.administration.config_changes import configs_with_units
from tidings.cli.administration.plans import follow
from tidings.cli.administration.topic_changes import alter, purge
from tidings.cli.client_options import (
    Brokers,
    broker_option,
    json_option,
    run_with_cluster,
    warn_of_unused_json,
)
from tidings.cli.completion import topic_argument
from tidings.cli.output import say, say_json, say_table, warn
from tidings.cli.settings.values import PARTITION_COUNT, ParsedValue
from tidings.client import admin
from tidings.client.changes.deletions import plan_topic_deletion
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.record_counts import RecordCounts
from tidings.client.topics import sizes as sizes_of
from tidings.client.topics import summary
from tidings.inputs.numbers import read_replica_count
from tidings.inputs.quantities import counted


@click.group()
@broker_option
@json_option
def topics(**_of_commands: object) -> None:
    """List, describe, create, change and delete topics."""
    warn_of_unused_json()


@topics.command(name="list")
@broker_option
@json_option
def list_topics(*, broker: Brokers, as_json: bool) -> None:
    """List the topics with their partition counts."""

    async def act(cluster: Cluster) -> None:
        counts = await admin.topics(cluster)
        if as_json:
            say_json([{"topic": name, "partitions": count} for name, count in counts.items()])
        else:
            say_table(("TOPIC", "PARTITIONS"), counts.items())

    run_with_cluster(broker, act)


@topics.command()
@topic_argument
@broker_option
@json_option
def describe(*, topic: str, broker: Brokers, as_json: bool) -> None:
    """Show the partitions and configs of TOPIC."""

    async def act(cluster: Cluster) -> None:
        described = await admin.describe_topic(cluster, topic)
        configs = await admin.topic_configs(cluster, topic)
        records = await _records(cluster, topic, described)
        if as_json:
            partitions = [
                {**partition._asdict(), "records": records[partition.partition]}
                for partition in described
            ]
            say_json({"topic": topic, "configs": configs, "partitions": partitions})
            return
        say_table(
            ("PARTITION", "LEADER", "REPLICAS", "FIRST", "END", "RECORDS"),
            [
                (
                    partition.partition,
                    partition.leader,
                    ",".join(map(str, partition.replicas)),
                    partition.log_start_offset,
                    partition.end_offset,
                    records[partition.partition],
                )
                for partition in described
            ],
        )
        if configs is None:
            say("Not authorized to describe the configs.", err=True)
            return
        for name, value in configs.items():
            say(f"{name}={value}")

    run_with_cluster(broker, act)


async def _records(
    cluster: Cluster, topic: str, partitions: Sequence[admin.PartitionInfo]
) -> dict[int, int]:
    """Return how many records each partition has."""
    described = [await summary(cluster, topic)]
    sizes = await sizes_of(cluster, described)
    starts = {(topic, partition.partition): partition.log_start_offset for partition in partitions}
    ends = {(topic, partition.partition): partition.end_offset for partition in partitions}
    counted = await RecordCounts().count(cluster, described, starts, ends, sizes or {})
    return {number: count for (_, number), count in counted.items()}


@topics.command()
@topic_argument
@click.option(
    "--partitions",
    type=PARTITION_COUNT,
    help="The partition count. Default: the broker's setting.",
)
@click.option(
    "--replicas",
    type=ParsedValue("integer", read_replica_count),
    help="The replication factor. Default: the broker's setting.",
)
@click.option(
    "--config",
    "configs",
    multiple=True,
    metavar="NAME=VALUE",
    callback=configs_with_units,
    help="A topic config, such as retention.ms=7d. Can be repeated.",
)
@click.option(
    "--if-not-exists", is_flag=True, help="Succeed if the topic exists, and leave it unchanged."
)
@broker_option
def create(
    *,
    topic: str,
    partitions: int | None,
    replicas: int | None,
    configs: Mapping[str, str],
    if_not_exists: bool,
    broker: Brokers,
) -> None:
    """Create TOPIC."""

    async def act(cluster: Cluster) -> None:
        try:
            await admin.create_topic(cluster, topic, partitions or -1, replicas or -1, configs)
        except BrokerRefused as error:
            if not if_not_exists or error.code != ErrorCode.topic_already_exists:
                raise
            say(f"{topic} already exists")
            if partitions and (count := len(await cluster.leaders(topic))) != partitions:
                warn(f"{topic} has {counted(count, 'partition')}, not {partitions}.")
        else:
            await admin.wait_until_served(cluster, topic)
            say(f"created {topic}")

    run_with_cluster(broker, act)


topics.add_command(alter)
topics.add_command(purge)


@topics.command()
@topic_argument
@click.option("--if-exists", is_flag=True, help="Succeed if the topic does not exist.")
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
@broker_option
def delete(*, topic: str, if_exists: bool, yes: bool, broker: Brokers) -> None:
    """Delete TOPIC and its records. Asks for confirmation, so a script needs --yes."""

    async def act(cluster: Cluster) -> None:
        try:
            plan = await plan_topic_deletion(cluster, topic, asks=not yes)
            await follow(
                plan, lambda _: plan_topic_deletion(cluster, topic), f"Delete {topic}?", yes=yes
            )
        except BrokerRefused as error:
            if not if_exists or error.code != ErrorCode.unknown_topic_or_partition:
                raise
            say(f"{topic} does not exist")
        else:
            say(f"deleted {topic}")

    run_with_cluster(broker, act)
