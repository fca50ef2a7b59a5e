"""`tidings groups`: manages the consumer, streams and share groups of any Kafka cluster."""

from collections.abc import Mapping
from contextlib import suppress
from functools import partial

import click

from tidings.cli.administration.config_changes import (
    alter_configs,
    change_options,
    changes_of,
    say_configs,
)
from tidings.cli.administration.group_reset import reset
from tidings.cli.client_options import (
    Brokers,
    broker_option,
    json_option,
    run_with_cluster,
    warn_of_unused_json,
)
from tidings.cli.completion import group_argument
from tidings.cli.output import say, say_json, say_table, warn
from tidings.client import admin
from tidings.client.changes.alterations import Alteration
from tidings.client.changes.deletions import plan_group_deletion
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType, describe_configs
from tidings.client.errors import BrokerRefused
from tidings.client.group_details import GroupOffset, group_offsets
from tidings.client.share_status import share_status
from tidings.inputs.quantities import counted
from tidings.types import Json


@click.group()
@broker_option
@json_option
def groups(**_of_commands: object) -> None:
    """List, describe, configure, reset and delete consumer, streams and share groups."""
    warn_of_unused_json()


@groups.command(name="list")
@broker_option
@json_option
def list_groups(*, broker: Brokers, as_json: bool) -> None:
    """List the groups with their states, member counts and lag."""

    async def act(cluster: Cluster) -> None:
        infos = [
            await admin.describe_group(cluster, group, kind)
            for group, kind in (await admin.groups(cluster)).items()
        ]
        lags = [await _total_lag(cluster, info) for info in infos]
        rows = list(zip(infos, lags, strict=True))
        if as_json:
            say_json([{**info._asdict(), "lag": lag} for info, lag in rows])
        else:
            say_table(
                ("GROUP", "STATE", "MEMBERS", "TYPE", "LAG"),
                [
                    (info.group, info.state, len(info.members), info.type, _cell(lag))
                    for info, lag in rows
                ],
            )

    run_with_cluster(broker, act)


async def _total_lag(cluster: Cluster, info: admin.GroupInfo) -> int | None:
    """Return None if the group has no offsets that the client may see."""
    try:
        offsets = await group_offsets(cluster, info.group, is_share=info.type == admin.SHARE)
    except BrokerRefused:
        return None
    return sum(offset.lag for offset in offsets) if offsets else None


def _cell(number: int | None) -> int | str:
    return "-" if number is None else number


@groups.command()
@group_argument
@broker_option
@json_option
def describe(*, group: str, broker: Brokers, as_json: bool) -> None:
    """Show the members of GROUP and its lag in each partition.

    A negative lag means that the committed offset is beyond the end of the partition. The lag of a
    share group is its unfinished records, and OLDEST is the seconds since the first arrived.
    """

    async def act(cluster: Cluster) -> None:
        info = await admin.describe_group(cluster, group)
        if info.is_missing:
            await _describe_unused(cluster, info, as_json=as_json)
            return
        is_share = info.type == admin.SHARE
        offsets = await group_offsets(cluster, group, whole_topics=True, is_share=is_share)
        if waiting := [offset.uncommitted for offset in offsets if offset.uncommitted]:
            warn(
                f"the lag omits {counted(sum(waiting), 'record')} in "
                f"{counted(len(waiting), 'partition')} without a committed offset."
            )
        offsets = [offset for offset in offsets if offset.committed is not None]
        rows = [_row(offset) for offset in offsets]
        if is_share:
            status = await share_status(cluster, group)
            partitions = status.partitions if status else []
            ages_ms = {(each.topic, each.partition): each.oldest_age_ms for each in partitions}
            for row, offset in zip(rows, offsets, strict=True):
                age_ms = ages_ms.get((offset.topic, offset.partition))
                row["oldest_age_seconds"] = None if age_ms is None else age_ms // 1000
        if as_json:
            say_json({**info._asdict(), "partitions": rows})
            return
        say(f"{group}: {info.state}, members: {', '.join(info.members) or 'none'}")
        titles = ("TOPIC", "PARTITION", "COMMITTED", "END", "LAG", *["OLDEST"] * is_share)
        say_table(titles, [[*map(_cell, row.values())] for row in rows])
        for offset in offsets:
            if offset.beyond_end:
                options = "--topic", offset.topic, "--partition", offset.partition, "--to", "latest"
                warn(
                    f"the committed offset of {offset.topic} {offset.partition} is beyond the end, "
                    "so the group may skip new records. Stop its members and run "
                    f"`{cluster.commands.line('groups reset', *options, name=group)}`."
                )

    run_with_cluster(broker, act)


async def _describe_unused(cluster: Cluster, info: admin.GroupInfo, *, as_json: bool) -> None:
    """Show a group that has only configs, or raise ClickException."""
    configs = {}
    with suppress(BrokerRefused):  # Kafka before 4.0 has no group configs.
        described = await describe_configs(cluster, ConfigResourceType.GROUP, info.group)
        configs = {config.name: config.value for config in described if config.is_set}
    if not configs:
        raise click.ClickException(f"there is no group {info.group}")
    if as_json:
        say_json({**info._asdict(), "type": None, "partitions": [], "configs": configs})
        return
    say(f"{info.group} has only configs. No consumer has joined it, and it has no offsets.")
    for name, value in configs.items():
        say(f"{name}={value}")


def _row(offset: GroupOffset) -> dict[str, Json]:
    return {
        "topic": offset.topic,
        "partition": offset.partition,
        "committed_offset": offset.committed,
        "end_offset": offset.end,
        "lag": offset.lag - offset.beyond_end,
    }


@groups.command(name="configs")
@group_argument
@broker_option
@json_option
def show_configs(*, group: str, broker: Brokers, as_json: bool) -> None:
    """Show the effective configs of GROUP. The group need not exist."""

    async def act(cluster: Cluster) -> None:
        configs = await describe_configs(cluster, ConfigResourceType.GROUP, group)
        say_configs(configs, as_json=as_json)

    run_with_cluster(broker, act)


@groups.command()
@group_argument
@change_options("share.auto.offset.reset=earliest")
@broker_option
def alter(
    *, group: str, configs: Mapping[str, str], defaults: tuple[str, ...], broker: Brokers
) -> None:
    """Change the configs of GROUP. The group need not exist."""
    alteration = Alteration(ConfigResourceType.GROUP, group, changes_of(configs, defaults))
    run_with_cluster(broker, partial(alter_configs, alteration=alteration))


groups.add_command(reset)


@groups.command()
@group_argument
@broker_option
def delete(*, group: str, broker: Brokers) -> None:
    """Delete GROUP and its committed offsets. It must not have members."""

    async def act(cluster: Cluster) -> None:
        plan = await plan_group_deletion(cluster, group, asks=False)
        await plan.follow()
        say(f"deleted {group}")

    run_with_cluster(broker, act)
