"""The tools that health checks use to see whether a cluster is up."""

import click

from tidings.cli.client_options import carry_out
from tidings.cli.output import say
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.errors import TidingsError
from tidings.image.tools.command import Tool
from tidings.image.tools.connection import ToolClient, client_options


@click.command(cls=Tool)
@client_options()
def kafka_broker_api_versions(*, client: ToolClient) -> None:
    """List the brokers, as a health check. The API versions are not printed."""

    async def run(cluster: Cluster) -> None:
        for node in (await cluster.metadata([])).brokers:
            say(f"{node.host}:{node.port} (id: {node.node_id} rack: {node.rack or 'null'})")

    client.run(run, waits=False)


@click.command(cls=Tool)
@click.argument("subcommand", type=click.Choice(["cluster-id"]), expose_value=False)
@client_options("--config", "-c")
def kafka_cluster(*, client: ToolClient) -> None:
    """Print the cluster id."""

    async def run(cluster: Cluster) -> None:
        cluster_id = getattr(await cluster.metadata([]), "cluster_id", None)
        say(
            "No cluster ID found. The Kafka version is probably too old."
            if cluster_id is None
            else f"Cluster ID: {cluster_id}"
        )

    client.run(run, waits=False)


@click.command(cls=Tool)
@click.argument("subcommand", type=click.Choice(["kafka-ready"]), expose_value=False)
@click.argument("count", type=click.IntRange(1))
@click.argument("timeout", type=click.FloatRange(0))
@client_options("--config", "-c")
def cub(*, count: int, timeout: float, client: ToolClient) -> None:
    """Wait up to TIMEOUT seconds for a cluster with COUNT brokers."""
    # Another container may still have to create the user.
    carry_out(client.wait_for(count, timeout, (TidingsError, BrokerRefused)))
