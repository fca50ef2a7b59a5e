"""`kafka-consumer-groups`.

As in Kafka, a group that is missing or still active is reported with exit status 0, on which
scripts with `set -e` rely. Any other failure has status 1.
"""

from collections.abc import Sequence
from functools import partial

import click
from kio.schema.errors import ErrorCode

from tidings.cli.output import say, warn
from tidings.client import admin
from tidings.client.changes.deletions import plan_group_deletion
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.group_details import group_description, listed_groups
from tidings.image.tools import group_offsets, group_tables
from tidings.image.tools.command import Tool, check_options, given_options, one_of
from tidings.image.tools.connection import FILE, ToolClient, client_options
from tidings.image.tools.group_tables import say_error

_ACTIONS = ("--list", "--describe", "--delete", "--reset-offsets", "--delete-offsets")

_VIEWS = ("--offsets", "--members", "--state")

_ACTIONS_OF_OPTIONS: dict[str, tuple[str, ...]] = {
    "--group": _ACTIONS[1:],
    "--all-groups": _ACTIONS[:-1],
    "--topic": ("--reset-offsets", "--delete-offsets"),
    **dict.fromkeys(("--offsets", "--members", "--verbose"), ("--describe",)),
    "--state": ("--list", "--describe"),
    "--type": ("--list",),
    **dict.fromkeys(
        (*group_offsets.TARGETS, "--all-topics", "--dry-run", "--execute", "--export"),
        ("--reset-offsets",),
    ),
}

_STATES = (
    *("Stable", "Empty", "Dead", "PreparingRebalance", "CompletingRebalance"),
    *("Assigning", "Reconciling"),
)

_TYPES = ("Classic", "Consumer")

_DELETION_ERRORS = {
    ErrorCode.group_id_not_found: "GroupIdNotFoundException: The group id does not exist.",
    ErrorCode.non_empty_group: "GroupNotEmptyException: The group is not empty.",
}


@click.command(cls=Tool)
@click.option("--group", "groups", multiple=True)
@click.option("--topic", "topics", multiple=True, metavar="TOPIC[:PARTITION,…]")
@click.option("--state", is_flag=False, flag_value="", metavar="[STATE,…]")
@click.option("--type", "group_type", is_flag=False, flag_value="", metavar="[TYPE,…]")
@click.option("--verbose", is_flag=True, help="With --members or --state.")
@click.option("--to-offset", type=int)
@click.option("--shift-by", type=int)
@click.option("--to-datetime", metavar="YYYY-MM-DDTHH:mm:SS.sss", help="In UTC by default.")
@click.option("--by-duration", metavar="PnDTnHnMnS")
@click.option("--from-file", type=FILE)
@click.option("--timeout", type=click.IntRange(0), help="How long to wait for a broker, in ms.")
@client_options()
def kafka_consumer_groups(
    *,
    groups: tuple[str, ...],
    topics: tuple[str, ...],
    state: str | None,
    group_type: str | None,
    verbose: bool,
    timeout: int | None,
    client: ToolClient,
    **target_values: object,
) -> None:
    """List, describe or delete consumer groups, or change offsets. See also `tidings groups`."""
    action, given = one_of(*_ACTIONS), given_options()
    check_options(action, _ACTIONS_OF_OPTIONS)
    client = client.with_timeout(timeout)
    if action == "--list":
        states, types = _filter("--state", state, _STATES), _filter("--type", group_type, _TYPES)
        client.run(partial(_list, states=states, types=types))
        return
    one_of("--group", "--all-groups")
    if action == "--describe":
        view = one_of(*_VIEWS) if any(name in given for name in _VIEWS) else "--offsets"
        if state or (verbose and view == "--offsets"):
            raise click.UsageError(
                "With --describe, --state takes no value, and --verbose needs --members or --state."
            )
        act = partial(_describe, view=view, is_verbose=verbose)
    elif action == "--delete":
        act = partial(_delete)
    elif action == "--reset-offsets":
        act = partial(
            group_offsets.reset, options=group_offsets.read_options(topics, target_values)
        )
        if "--dry-run" not in given and "--execute" not in given:
            warn("no offset is changed without --execute.")
    else:
        if len(groups) != 1 or not topics:
            raise click.UsageError("--delete-offsets requires one --group, and --topic.")
        act = partial(group_offsets.delete, topics=group_offsets.read_topics(topics))

    async def run(cluster: Cluster) -> None:
        names = groups or [
            listed.group for listed in await listed_groups(cluster, only_consumers=True)
        ]
        await act(cluster, sorted(set(names)))

    client.run(run)


kafka_consumer_groups.params[:0] = [
    click.Option([name], is_flag=True, expose_value=False)
    for name in (
        *(*_ACTIONS, "--all-groups", "--all-topics", "--offsets", "--members"),
        *("--to-earliest", "--to-latest", "--to-current", "--dry-run", "--execute", "--export"),
    )
]


def _filter(option: str, text: str | None, choices: Sequence[str]) -> list[str] | None:
    """Return the values that an option lists in lowercase; all if it lists none."""
    if text is None:
        return None
    known = [choice.lower() for choice in choices]
    values = [value.strip().lower() for value in text.split(",")] if text else known
    if any(value not in known for value in values):
        raise click.UsageError(f"{option} must be a list of {', '.join(choices)}.")
    return values


async def _list(
    cluster: Cluster, states: Sequence[str] | None, types: Sequence[str] | None
) -> None:
    groups = [
        group
        for group in await listed_groups(cluster, only_consumers=True)
        if (states is None or group.state.lower() in states)
        and (types is None or (group.type or admin.CLASSIC) in types)
    ]
    if states is None and types is None:
        for group in groups:
            say(group.group)
    else:
        group_tables.say_groups(groups, has_type=types is not None, has_state=states is not None)


async def _describe(
    cluster: Cluster, groups: Sequence[str], *, view: str, is_verbose: bool
) -> None:
    for group in groups:
        try:
            description = await group_description(cluster, group)
        except BrokerRefused as error:
            if error.code != ErrorCode.group_id_not_found:
                raise
            say_error(f"Consumer group '{group}' does not exist.")
            continue
        group_tables.say_activity(description)
        if view == "--offsets":
            await group_tables.say_offsets(cluster, description)
        elif view == "--members":
            group_tables.say_members(description, is_verbose=is_verbose)
        else:
            await group_tables.say_state(cluster, description, is_verbose=is_verbose)


async def _delete(cluster: Cluster, groups: Sequence[str]) -> None:
    failures = {}
    for group in groups:
        plan = await plan_group_deletion(cluster, group, asks=False)
        try:
            await plan.follow()
        except BrokerRefused as error:
            if error.code not in _DELETION_ERRORS:
                raise
            failures[group] = f"org.apache.kafka.common.errors.{_DELETION_ERRORS[error.code]}"
    deleted = ", ".join(f"'{group}'" for group in groups if group not in failures)
    if not failures:
        say(f"Deletion of requested consumer groups ({deleted}) was successful.")
        return
    say_error("Deletion of some consumer groups failed:")
    for group, reason in failures.items():
        say(f"* Group '{group}' could not be deleted due to: {reason}")
    if deleted:
        say("")
        say(f"These consumer groups were deleted successfully: {deleted}")
