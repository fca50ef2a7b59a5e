"""Stand-ins for the Kafka tools that health checks and init containers run.

They accept the options that such scripts use. Any other option is an error.
"""

import time
from collections.abc import Mapping

import click

from tidings.cli.client_options import Brokers, ask, broker_option, pairs
from tidings.cli.output import say, say_bytes
from tidings.cli.produce import produce
from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.topics import add_partitions

RETRY_INTERVAL_S = 0.25

CONNECT_TIMEOUT_S = 60.0
"""Kafka's tools wait this long for a broker, and init containers rely on that."""


def _wait_for(brokers: Brokers, count: int = 1, timeout_s: float = CONNECT_TIMEOUT_S) -> None:
    """Wait until the cluster has at least `count` brokers. Raises ClickException on timeout."""

    async def check(cluster: Cluster) -> None:
        if (alive := len((await cluster.metadata([])).brokers)) < count:
            raise click.ClickException(f"Expected {count} brokers, but found {alive}.")

    deadline = time.perf_counter() + timeout_s
    while True:
        try:
            return ask(brokers, check)
        except click.UsageError:
            raise
        except click.ClickException:
            if time.perf_counter() >= deadline:
                raise
        time.sleep(RETRY_INTERVAL_S)


@click.command()
@click.option("--list", "action", flag_value="list")
@click.option("--describe", "action", flag_value="describe")
@click.option("--create", "action", flag_value="create")
@click.option("--alter", "action", flag_value="alter")
@click.option("--delete", "action", flag_value="delete")
@click.option("--topic", help="A topic name. Regular expressions are not supported.")
@click.option("--partitions", type=click.IntRange(1))
@click.option("--replication-factor", type=click.IntRange(1))
@click.option("--config", "configs", multiple=True, metavar="NAME=VALUE", callback=pairs)
@click.option("--if-exists", is_flag=True)
@click.option("--if-not-exists", is_flag=True)
@broker_option
def kafka_topics(
    *,
    action: str | None,
    topic: str | None,
    partitions: int | None,
    replication_factor: int | None,
    configs: Mapping[str, str],
    if_exists: bool,
    if_not_exists: bool,
    broker: Brokers,
) -> None:
    """List, describe, create, alter or delete topics. See also `tidings topics`."""
    if action is None:
        raise click.UsageError("Specify --list, --describe, --create, --alter or --delete.")
    if action in ("create", "alter", "delete") and topic is None:
        raise click.UsageError(f"--{action} requires --topic.")
    if action == "alter" and (partitions is None or configs):
        raise click.UsageError(
            "--alter only changes --partitions. Use `tidings topics` for configs."
        )

    async def run(cluster: Cluster) -> None:
        existing = await admin.topics(cluster)
        names = list(existing) if topic is None else [topic]
        for name in names:
            if (if_not_exists and name in existing) or (
                (if_exists or action == "list") and name not in existing
            ):
                continue
            if action == "create":
                await admin.create_topic(
                    cluster, name, partitions or -1, replication_factor or -1, configs
                )
                say(f"Created topic {name}.")
            elif action == "alter" and partitions:
                await add_partitions(cluster, name, partitions)
            elif action == "delete":
                await admin.delete_topic(cluster, name)
            elif action == "describe":
                await _describe(cluster, name)
            else:
                say(name)

    _wait_for(broker)
    ask(broker, run)


async def _describe(cluster: Cluster, topic: str) -> None:
    partitions = await admin.describe_topic(cluster, topic)
    configs = await admin.topic_configs(cluster, topic) or {}
    _say_fields(
        f"Topic: {topic}",
        f"PartitionCount: {len(partitions)}",
        f"ReplicationFactor: {len(partitions[0].replicas)}",
        f"Configs: {','.join(map('='.join, configs.items()))}",
    )
    for partition in partitions:
        _say_fields(
            "",
            f"Topic: {topic}",
            f"Partition: {partition.partition}",
            f"Leader: {partition.leader}",
            f"Replicas: {','.join(map(str, partition.replicas))}",
        )


def _say_fields(*fields: str) -> None:
    say_bytes("\t".join(fields).encode())


@click.command()
@click.option("--topic", required=True)
@click.option("--property", "--reader-property", "properties", multiple=True, callback=pairs)
@broker_option
@click.pass_context
def kafka_console_producer(
    context: click.Context, *, topic: str, properties: Mapping[str, str], broker: Brokers
) -> None:
    """Send each line of standard input as a record. See also `tidings produce`."""
    if unsupported := sorted(properties.keys() - {"parse.key", "key.separator"}):
        raise click.UsageError(f"Unsupported properties: {', '.join(unsupported)}.")
    arguments = []
    if properties.get("parse.key", "").lower() == "true":
        arguments = ["--key-separator", properties.get("key.separator", "\t")]
    _wait_for(broker)
    # The new context inherits the broker and the credentials from this one.
    with produce.make_context("produce", [*arguments, "--", topic], context) as inner:
        produce.invoke(inner)


@click.command()
@broker_option
def kafka_broker_api_versions(*, broker: Brokers) -> None:
    """List the brokers, as a health check. The API versions are not printed."""

    async def run(cluster: Cluster) -> None:
        for node in (await cluster.metadata([])).brokers:
            say(f"{node.host}:{node.port} (id: {node.node_id} rack: {node.rack or 'null'})")

    ask(broker, run)


@click.command()
@click.argument("subcommand", type=click.Choice(["cluster-id"]), expose_value=False)
@broker_option
def kafka_cluster(*, broker: Brokers) -> None:
    """Print the cluster id."""

    async def run(cluster: Cluster) -> None:
        say(f"Cluster ID: {(await cluster.metadata([])).cluster_id}")

    ask(broker, run)


@click.command()
@click.argument("subcommand", type=click.Choice(["kafka-ready"]), expose_value=False)
@click.argument("count", type=click.IntRange(1))
@click.argument("timeout", type=click.FloatRange(0))
@broker_option
def cub(*, count: int, timeout: float, broker: Brokers) -> None:
    """Wait up to TIMEOUT seconds for a cluster with COUNT brokers."""
    _wait_for(broker, count, timeout)


TOOLS: dict[str, click.Command] = {
    "kafka-topics": kafka_topics,
    "kafka-console-producer": kafka_console_producer,
    "kafka-broker-api-versions": kafka_broker_api_versions,
    "kafka-cluster": kafka_cluster,
    "cub": cub,
}
