"""The tables of `kafka-consumer-groups`, with Kafka's columns and widths."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby

from tidings.cli.output import say
from tidings.client.cluster import Cluster
from tidings.client.group_details import (
    ConsumerGroup,
    GroupMember,
    ListedGroup,
    group_offsets,
    instance_id_of,
    partitions_of,
)
from tidings.client.topics import PartitionKey
from tidings.inputs.text_tables import aligned

MISSING = "-"

_WIDTH = 15

_WIDTHS = {
    **dict.fromkeys(("CURRENT-ASSIGNMENT", "TARGET-ASSIGNMENT", "ASSIGNMENT-STRATEGY"), 20),
    **dict.fromkeys(("COORDINATOR (ID)", "TARGET-ASSIGNMENT-EPOCH"), 25),
    "STATE": 20,
    "PARTITION": 10,
    "GROUP-INSTANCE-ID": 17,
}
"""The minimum widths of the columns that do not have `_WIDTH`."""

Row = Mapping[str, object]
"""Cells by column title."""


def say_error(message: str) -> None:
    """Report a problem with one group, on standard output as Kafka does."""
    say("")
    say(f"Error: {message}")


def say_rows(titles: Sequence[str], rows: Iterable[Row], *, pads_last: bool = False) -> None:
    """Print an empty line and a table."""
    lines = [list(titles), *([str(row.get(title, MISSING)) for title in titles] for row in rows)]
    widths_min = [_WIDTHS.get(title, _WIDTH) for title in titles]
    say("")
    for line, cells in zip(lines, aligned(lines, widths_min=widths_min), strict=True):
        say(" ".join(cells if pads_last else [*cells[:-1], line[-1]]))


def say_groups(groups: Sequence[ListedGroup], *, has_type: bool, has_state: bool) -> None:
    """Print the table of `--list --type --state`."""
    width = max([_WIDTH, *(len(group.group) for group in groups)]) + 10
    rows = [(group.group, (group.type or "classic").title(), group.state) for group in groups]
    for name, kind, state in [("GROUP", "TYPE", "STATE"), *rows]:
        kind_cell = f" {kind:20}" if has_type else ""
        state_cell = f" {state:20}" if has_state else ""
        say(f"{name:{width}}{kind_cell}{state_cell}")


def say_activity(description: ConsumerGroup) -> None:
    """Tell on standard error why a group's assignment may be incomplete."""
    if description.group_state == "Stable":
        return
    say("", err=True)
    if description.group_state == "Empty":
        say(f"Consumer group '{description.group_id}' has no active members.", err=True)
    else:
        say(f"Warning: Consumer group '{description.group_id}' is rebalancing.", err=True)


def _member_cells(description: ConsumerGroup, member: GroupMember) -> dict[str, object]:
    return {
        "GROUP": description.group_id,
        "CONSUMER-ID": member.member_id,
        "HOST": member.client_host,
        "CLIENT-ID": member.client_id,
    }


async def say_offsets(cluster: Cluster, description: ConsumerGroup) -> None:
    """Print each member's partitions with their lag, and then the unassigned ones."""
    members: list[GroupMember] = sorted(
        description.members, key=lambda member: -len(partitions_of(member))
    )
    owners = {
        partition: _member_cells(description, member)
        for member in members
        for partition in sorted(partitions_of(member))
    }
    rows: dict[PartitionKey, dict[str, object]] = dict(owners)
    for offset in await group_offsets(cluster, description.group_id, owners):
        row = rows.setdefault((offset.topic, offset.partition), {"GROUP": description.group_id})
        row["LOG-END-OFFSET"] = offset.end
        if offset.committed is not None:
            row |= {"CURRENT-OFFSET": offset.committed, "LAG": offset.end - offset.committed}
    titles = ["GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG"]
    if rows:
        say_rows(
            [*titles, "CONSUMER-ID", "HOST", "CLIENT-ID"],
            (row | {"TOPIC": topic, "PARTITION": number} for (topic, number), row in rows.items()),
        )


def say_members(description: ConsumerGroup, *, is_verbose: bool) -> None:
    """Print a row for each member."""
    titles = ["GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS"]
    if not any(map(instance_id_of, description.members)):
        titles.remove("GROUP-INSTANCE-ID")
    if is_verbose:
        titles += ["CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT"]
    rows = [
        _member_cells(description, member)
        | {
            "GROUP-INSTANCE-ID": instance_id_of(member) or "",
            "#PARTITIONS": len(partitions_of(member)),
            "CURRENT-EPOCH": getattr(member, "member_epoch", MISSING),
            "CURRENT-ASSIGNMENT": _assignment(partitions_of(member)),
            "TARGET-EPOCH": getattr(description, "assignment_epoch", MISSING),
            "TARGET-ASSIGNMENT": _assignment(partitions_of(member, "target_assignment")),
        }
        for member in description.members
    ]
    say_rows(titles, rows, pads_last=True)


def _assignment(partitions: Iterable[PartitionKey]) -> str:
    topics = (
        f"{topic}:{','.join(str(number) for _, number in its_partitions)}"
        for topic, its_partitions in groupby(sorted(partitions), lambda partition: partition[0])
    )
    return ";".join(topics) or MISSING


async def say_state(cluster: Cluster, description: ConsumerGroup, *, is_verbose: bool) -> None:
    """Print a group's coordinator, assignor and state."""
    node = await cluster.first.ask("find_coordinator", key=description.group_id, key_type=0)
    assignor = getattr(description, "assignor_name", "") or getattr(
        description, "protocol_data", ""
    )
    row: dict[str, object] = {
        "GROUP": description.group_id,
        "COORDINATOR (ID)": f"{node.host}:{node.port}  ({node.node_id})",
        "ASSIGNMENT-STRATEGY": assignor or MISSING,
        "STATE": description.group_state,
    }
    if is_verbose:
        row["GROUP-EPOCH"] = getattr(description, "group_epoch", MISSING)
        row["TARGET-ASSIGNMENT-EPOCH"] = getattr(description, "assignment_epoch", MISSING)
    row["#MEMBERS"] = len(description.members)
    say_rows(list(row), [row])
