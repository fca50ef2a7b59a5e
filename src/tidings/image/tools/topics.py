"""`kafka-topics`."""

import re
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

import click
from kio.schema.errors import ErrorCode

from tidings.cli.output import say
from tidings.client import admin
from tidings.client.changes.alterations import Alteration, plan_alteration
from tidings.client.changes.deletions import plan_topic_deletion
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType
from tidings.client.errors import BrokerRefused, check
from tidings.client.topics import summaries
from tidings.image.tools.command import (
    Tool,
    check_options,
    given_options,
    last_pairs,
    one_of,
    say_fields,
)
from tidings.image.tools.connection import ToolClient, client_options

if TYPE_CHECKING:
    from tidings.client.messages import MetadataResponsePartition

_OVERRIDES, _UNAVAILABLE = "--topics-with-overrides", "--unavailable-partitions"
_UNDER_REPLICATED = "--under-replicated-partitions"

_ACTIONS_OF_OPTIONS: dict[str, tuple[str, ...]] = {
    "--partitions": ("--create", "--alter"),
    **dict.fromkeys(("--replication-factor", "--config", "--if-not-exists"), ("--create",)),
    "--if-exists": ("--list", "--describe", "--alter", "--delete"),
    **dict.fromkeys((_OVERRIDES, _UNAVAILABLE, _UNDER_REPLICATED), ("--describe",)),
}


@click.command(cls=Tool)
@click.option("--list", is_flag=True, expose_value=False)
@click.option("--describe", is_flag=True, expose_value=False)
@click.option("--create", is_flag=True, expose_value=False)
@click.option("--alter", is_flag=True, expose_value=False)
@click.option("--delete", is_flag=True, expose_value=False)
@click.option("--topic", help="A topic name or, except with --create, a regular expression.")
@click.option("--partitions", type=click.IntRange(1))
@click.option("--replication-factor", type=click.IntRange(1))
@click.option("--config", multiple=True, metavar="NAME=VALUE", callback=last_pairs)
@click.option("--if-exists", is_flag=True)
@click.option("--if-not-exists", is_flag=True)
@click.option("--exclude-internal", is_flag=True)
@click.option(_OVERRIDES, is_flag=True, expose_value=False)
@click.option(_UNAVAILABLE, is_flag=True, expose_value=False)
@click.option(_UNDER_REPLICATED, is_flag=True, expose_value=False)
@client_options()
def kafka_topics(
    *,
    topic: str | None,
    partitions: int | None,
    replication_factor: int | None,
    config: Mapping[str, str],
    if_exists: bool,
    if_not_exists: bool,
    exclude_internal: bool,
    client: ToolClient,
) -> None:
    """List, describe, create, alter or delete topics. See also `tidings topics`."""
    action = one_of("--list", "--describe", "--create", "--alter", "--delete")
    check_options(action, _ACTIONS_OF_OPTIONS)
    is_change = action not in ("--list", "--describe")
    if is_change and topic is None:
        raise click.UsageError(f"{action} requires --topic.")
    if action == "--alter" and partitions is None:
        raise click.UsageError("--alter requires --partitions. For configs, use kafka-configs.")
    if _OVERRIDES in (given := given_options()):
        one_of(_OVERRIDES, _UNAVAILABLE, _UNDER_REPLICATED)

    async def create(cluster: Cluster) -> None:
        assert topic is not None, "checked above"
        if if_not_exists and topic in await admin.topics(cluster):
            return
        configs = {name.strip(): value.strip() for name, value in config.items()}
        try:
            await admin.create_topic(
                cluster, topic, partitions or -1, replication_factor or -1, configs
            )
        except BrokerRefused as error:
            # Init containers race with each other, and with automatic creation.
            if not (if_not_exists and error.code == ErrorCode.topic_already_exists):
                raise
        else:
            say(f"Created topic {topic}.")

    async def for_each_match(cluster: Cluster) -> None:
        visible = [
            name
            for name, summary in (await summaries(cluster)).items()
            if not (summary.is_internal and (exclude_internal or is_change))
        ]
        names = _matching(topic, visible)
        if topic is not None and not (names or if_exists or action == "--list"):
            raise click.ClickException(f"Topic '{topic}' does not exist as expected")
        for name in names:
            if partitions:
                alteration = Alteration(ConfigResourceType.TOPIC, name, {}, partitions, asks=False)
                await (await plan_alteration(cluster, alteration)).follow()
            elif action == "--delete":
                await (await plan_topic_deletion(cluster, name, asks=False)).follow()
            elif action == "--describe":
                await _describe(cluster, name, given)
            else:
                say(name)

    client.run(create if action == "--create" else for_each_match)


def _matching(pattern: str | None, names: Collection[str]) -> list[str]:
    """Return the topics that `--topic` selects.

    Unlike in Kafka, the name of an existing topic selects no other, although `.` is a wildcard.
    """
    if pattern is None:
        return sorted(names)
    if pattern in names:
        return [pattern]
    try:
        # As in Kafka, commas separate alternatives, and spaces and outer quotes are dropped.
        expression = re.compile(pattern.replace(",", "|").replace(" ", "").strip("\"'"))
    except re.error as error:
        raise click.UsageError(f"{pattern!r} is an invalid regular expression: {error}.") from error
    return sorted(filter(expression.fullmatch, names))


async def _describe(cluster: Cluster, topic: str, options: Collection[str]) -> None:
    (metadata,) = (await cluster.metadata([topic])).topics
    check(f"topic {topic}", metadata.error_code)
    partitions = sorted(metadata.partitions, key=lambda partition: partition.partition_index)
    if _UNAVAILABLE in options or _UNDER_REPLICATED in options:
        partitions = [item for item in partitions if any(map(options.__contains__, _faults(item)))]
    else:
        configs = await admin.topic_configs(cluster, topic) or {}
        if configs or _OVERRIDES not in options:
            # Kafka's tool prints null for the value of a sensitive config.
            pairs = (
                f"{name}={'null' if value is None else value}" for name, value in configs.items()
            )
            say_fields(
                f"Topic: {topic}",
                f"PartitionCount: {len(partitions)}",
                f"ReplicationFactor: {len(partitions[0].replica_nodes)}",
                f"Configs: {','.join(pairs)}",
            )
    if _OVERRIDES not in options:
        for partition in partitions:
            say_fields(
                "",
                f"Topic: {topic}",
                f"Partition: {partition.partition_index}",
                f"Leader: {'none' if partition.leader_id < 0 else partition.leader_id}",
                f"Replicas: {','.join(map(str, partition.replica_nodes))}",
                f"Isr: {','.join(map(str, partition.isr_nodes))}",
            )


def _faults(partition: MetadataResponsePartition) -> list[str]:
    """Return the options that select a partition because of its state."""
    is_lagging = len(partition.isr_nodes) < len(partition.replica_nodes)
    problems = [_UNAVAILABLE] if partition.leader_id < 0 else []
    return [*problems, _UNDER_REPLICATED] if is_lagging else problems
