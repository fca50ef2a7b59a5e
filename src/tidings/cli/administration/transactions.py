"""`tidings transactions`: manages the transactions of any Kafka cluster."""

import click

from tidings.cli.client_options import (
    Brokers,
    broker_option,
    json_option,
    run_with_cluster,
    warn_of_unused_json,
)
from tidings.cli.output import say, say_json, say_table, warn
from tidings.client import transactions as client
from tidings.client import visibility
from tidings.client.cluster import Cluster
from tidings.protocol.security.acls import ResourceType


@click.group()
@broker_option
@json_option
def transactions(**_of_commands: object) -> None:
    """List, describe and abort the transactions of any Kafka cluster."""
    warn_of_unused_json()


@transactions.command(name="list")
@broker_option
@json_option
def list_transactions(*, broker: Brokers, as_json: bool) -> None:
    """List transactional ids with their producer and the state of their last transaction."""

    async def act(cluster: Cluster) -> None:
        infos = await client.transactional_ids(cluster)
        if as_json:
            names = ("transactional_id", "producer_id", "state")
            say_json([dict(zip(names, transaction, strict=True)) for transaction in infos])
        else:
            say_table(("TRANSACTIONAL ID", "PRODUCER ID", "STATE"), infos)
        right = await visibility.missing_right(cluster, ResourceType.TRANSACTIONAL_ID)
        if right not in (None, visibility.DESCRIBE_CLUSTER):
            warn(f"The list may be incomplete, because this user lacks {right}.")

    run_with_cluster(broker, act)


@transactions.command()
@click.argument("transactional_id")
@broker_option
@json_option
def describe(*, transactional_id: str, broker: Brokers, as_json: bool) -> None:
    """Show the producer of a TRANSACTIONAL_ID and the partitions of its open transaction."""

    async def act(cluster: Cluster) -> None:
        transaction = await client.describe(cluster, transactional_id)
        if as_json:
            say_json(transaction._asdict())
            return
        say(
            f"{transactional_id}: {transaction.state}, producer {transaction.producer_id}, "
            f"epoch {transaction.epoch}, timeout {transaction.timeout_ms} ms"
        )
        say_table(("TOPIC", "PARTITION"), transaction.partitions)

    run_with_cluster(broker, act)


@transactions.command()
@click.argument("transactional_id")
@broker_option
def abort(*, transactional_id: str, broker: Brokers) -> None:
    """Abort the open transaction of a TRANSACTIONAL_ID. This fences its producer."""

    async def act(cluster: Cluster) -> None:
        if await client.abort(cluster, transactional_id):
            say(f"aborted the transaction of {transactional_id}")
        else:
            say(f"{transactional_id} has no open transaction: nothing was done")

    run_with_cluster(broker, act)
