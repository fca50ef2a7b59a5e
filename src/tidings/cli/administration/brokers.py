"""`tidings brokers`: shows and changes the broker configs of any Kafka cluster."""

from collections.abc import Mapping
from functools import partial

import click

from tidings.cli.administration.config_changes import (
    alter_configs,
    change_options,
    changes_of,
    say_configs,
)
from tidings.cli.client_options import (
    Brokers,
    broker_option,
    json_option,
    run_with_cluster,
    warn_of_unused_json,
)
from tidings.client.changes.alterations import Alteration
from tidings.client.cluster import Cluster
from tidings.client.configs import ALL_BROKERS, ConfigResourceType, describe_configs

_NODE_ID = click.IntRange(0, 2**31 - 1)


@click.group()
@broker_option
@json_option
def brokers(**_of_commands: object) -> None:
    """Show and change the configs of brokers."""
    warn_of_unused_json()


@brokers.command(name="configs")
@click.option("--node-id", type=_NODE_ID, help="The broker to ask. Default: the lowest id.")
@broker_option
@json_option
def show_configs(*, node_id: int | None, broker: Brokers, as_json: bool) -> None:
    """Show the effective configs of a broker."""

    async def act(cluster: Cluster) -> None:
        listed = (await cluster.metadata([])).brokers
        chosen = min(node.node_id for node in listed) if node_id is None else node_id
        connection = await cluster.broker(chosen)
        kind = ConfigResourceType.BROKER
        configs = await describe_configs(cluster, kind, str(chosen), at=connection)
        say_configs(configs, as_json=as_json)

    run_with_cluster(broker, act)


@brokers.command()
@change_options("log.retention.ms=7d")
@click.option("--node-id", type=_NODE_ID, help="The broker to change. Default: all brokers.")
@click.option("--yes", is_flag=True, help="Do not ask before a change that deletes records.")
@broker_option
def alter(
    *,
    configs: Mapping[str, str],
    defaults: tuple[str, ...],
    node_id: int | None,
    yes: bool,
    broker: Brokers,
) -> None:
    """Change configs while the brokers run."""
    name = ALL_BROKERS if node_id is None else str(node_id)
    changes = changes_of(configs, defaults)
    alteration = Alteration(ConfigResourceType.BROKER, name, changes, asks=not yes)
    run_with_cluster(broker, partial(alter_configs, alteration=alteration))
