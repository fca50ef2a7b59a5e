"""`tidings groups`: manages the consumer, streams and share groups of any Kafka cluster."""

import click

from tidings.cli.administration.group_reset import reset
from tidings.cli.client_options import (
    Brokers,
    broker_option,
    json_option,
    run_with_cluster,
    warn_of_unused_json,
)
from tidings.cli.completion import group_argument
from tidings.cli.output import counted, say, say_json, say_table, warn
from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.group_details import GroupOffset, group_offsets


@click.group()
@broker_option
@json_option
def groups(**_of_commands: object) -> None:
    """List, describe, reset and delete consumer, streams and share groups."""
    warn_of_unused_json()


@groups.command(name="list")
@broker_option
@json_option
def list_groups(*, broker: Brokers, as_json: bool) -> None:
    """List the groups with their states and member counts."""

    async def act(cluster: Cluster) -> None:
        infos = [
            await admin.describe_group(cluster, group, kind)
            for group, kind in (await admin.groups(cluster)).items()
        ]
        if as_json:
            say_json([info._asdict() for info in infos])
        else:
            say_table(
                ("GROUP", "STATE", "MEMBERS", "TYPE"),
                [(info.group, info.state, len(info.members), info.type) for info in infos],
            )

    run_with_cluster(broker, act)


@groups.command()
@group_argument
@broker_option
@json_option
def describe(*, group: str, broker: Brokers, as_json: bool) -> None:
    """Show the members of GROUP and its lag in each partition.

    A negative lag means that the committed offset is beyond the end of the partition.
    """

    async def act(cluster: Cluster) -> None:
        info = await admin.describe_group(cluster, group)
        if info.state == "Dead":
            raise click.ClickException(f"there is no group {group}")
        if info.type == admin.SHARE:
            lags = await admin.share_lags(cluster, group)
        else:
            offsets = await group_offsets(cluster, group, whole_topics=True)
            lags = _lags(offsets)
            if waiting := [offset.uncommitted for offset in offsets if offset.uncommitted]:
                warn(
                    f"the lag omits {counted(sum(waiting), 'record')} in "
                    f"{counted(len(waiting), 'partition')} without a committed offset."
                )
        if as_json:
            say_json({**info._asdict(), "partitions": [lag._asdict() for lag in lags]})
            return
        say(f"{group}: {info.state}, members: {', '.join(info.members) or 'none'}")
        say_table(("TOPIC", "PARTITION", "COMMITTED", "END", "LAG"), lags)
        for lag in lags:
            if lag.committed_offset > lag.end_offset:
                say(
                    f"Warning: the committed offset of {lag.topic} {lag.partition} is beyond the "
                    "end, so the group may skip new records. Stop its members and run `tidings "
                    "groups reset`.",
                    err=True,
                )

    run_with_cluster(broker, act)


def _lags(offsets: list[GroupOffset]) -> list[admin.Lag]:
    """Return the lag in every partition that has a committed offset."""
    return [
        admin.Lag(
            position.topic,
            position.partition,
            position.committed,
            position.end,
            position.lag - position.beyond_end,
        )
        for position in offsets
        if position.committed is not None
    ]


groups.add_command(reset)


@groups.command()
@group_argument
@broker_option
def delete(*, group: str, broker: Brokers) -> None:
    """Delete GROUP and its committed offsets. It must not have members."""

    async def act(cluster: Cluster) -> None:
        await admin.delete_group(cluster, group)
        say(f"deleted {group}")

    run_with_cluster(broker, act)
