"""`tidings groups reset`: moves the committed offsets of a group."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from difflib import get_close_matches
from functools import partial
from typing import BinaryIO

import click

from tidings.cli.administration.offset_files import read_offsets, say_csv
from tidings.cli.administration.plans import follow
from tidings.cli.client_options import Brokers, broker_option, json_option, run_with_cluster
from tidings.cli.completion import group_argument
from tidings.cli.ignored_options import warn_if_given
from tidings.cli.output import say, say_json, say_table, warn
from tidings.cli.positions import position
from tidings.cli.settings.values import Word
from tidings.client import admin
from tidings.client.changes.resets import (
    BeyondEnd,
    MissingGroup,
    Move,
    Reset,
    ResetPlan,
    Shift,
    plan_reset,
)
from tidings.client.cluster import Cluster
from tidings.client.positions import Position
from tidings.inputs.quantities import counted

TARGETS = "earliest|latest|current|OFFSET|TIME|-2h|+100"

_SHIFT = re.compile(r"[+-][0-9]{1,18}")
_VERSION_SUFFIX = re.compile(r"[-_.]?v?[0-9]+$")

_TYPO_SIMILARITY = 0.75
"""The `difflib` ratio from which a name counts as a typo: one wrong letter in four."""


ResetTarget = Position | Shift


def _target(
    context: click.Context, parameter: click.Parameter, text: str | None
) -> ResetTarget | None:
    """Parse `--to`; a callback for click."""
    if text is None:
        return None
    text = text.strip()
    if text.lower() == "current":
        return Shift(0)
    if _SHIFT.fullmatch(text):
        return Shift(int(text))
    return position(context, parameter, text)


@click.command()
@group_argument
@click.option("--topic", "topics", multiple=True, help="A topic to reset. Can be repeated.")
@click.option(
    "--all-topics", is_flag=True, help="Reset all topics in which the group has a committed offset."
)
@click.option(
    "--partition",
    "numbers",
    type=click.IntRange(min=0),
    multiple=True,
    help="Reset only this partition. Can be repeated.",
)
@click.option(
    "--to",
    "target",
    metavar=TARGETS,
    callback=_target,
    help="The new position: a keyword, an offset, an ISO 8601 time, a relative time such as -2h, "
    "or a shift such as +100.",
)
@click.option(
    "--from-file",
    "file",
    type=click.File("rb"),
    help="Read the offsets from a CSV file with topic,partition,offset, in the format of --export.",
)
@click.option("--create", is_flag=True, help="Create the group if it does not exist.")
@click.option(
    "--type",
    "new_type",
    type=Word([admin.CONSUMER, admin.SHARE]),
    help="With --create: the kind of client that will join the group. Default: consumer.",
)
@click.option(
    "--clamp",
    is_flag=True,
    help="Move to the end of a partition if the offset is beyond it, even past unread records.",
)
@click.option("--export", is_flag=True, help="Print the new offsets as CSV, and change nothing.")
@click.option("--dry-run", is_flag=True, help="Show the changes without making them.")
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
@broker_option
@json_option
def reset(
    *,
    group: str,
    topics: tuple[str, ...],
    all_topics: bool,
    numbers: tuple[int, ...],
    target: ResetTarget | None,
    file: BinaryIO | None,
    create: bool,
    new_type: str | None,
    clamp: bool,
    export: bool,
    dry_run: bool,
    yes: bool,
    broker: Brokers,
    as_json: bool,
) -> None:
    """Reset the committed offsets of GROUP. The group must have no active members.

    The command shows the old and new offset of each partition, and asks for confirmation.
    """
    if (target is None) == (file is None):
        raise click.UsageError("Specify either --to or --from-file.")
    if file is not None and (topics or all_topics or numbers):
        raise click.UsageError(
            "--from-file cannot be combined with --topic, --all-topics or --partition."
        )
    if file is None and bool(topics) == all_topics:
        raise click.UsageError("Specify either --topic or --all-topics.")
    if numbers and len(topics) != 1:
        raise click.UsageError("--partition requires a single --topic.")
    if new_type and not create:
        raise click.UsageError("--type requires --create.")
    if export:
        warn_if_given("--json", "with --export, which prints CSV")
    wanted = target if file is None else read_offsets(file, group)
    assert wanted is not None, "checked above"
    request = Reset(
        group=group,
        target=wanted,
        topics=dict.fromkeys(topics, numbers or None) or None,
        creates=create,
        group_type=new_type,
        clamps=clamp or export,
        is_preview=export or dry_run,
    )

    async def act(cluster: Cluster) -> None:
        plan = await _plan(cluster, request)
        if not plan.moves:
            raise click.ClickException(f"Group {group} has no committed offsets for these topics.")
        warn_of_clamped(plan.moves)
        if export:
            say_csv((*move.old.key, move.new) for move in plan.moves)
            return
        _say(plan.moves, as_json=as_json)
        if yes or dry_run or not plan.destroys:
            say(" ".join(plan.words), err=True)
        if plan.destroys and not dry_run:
            partitions = counted(len(plan.lines), "partition")
            planner = partial(plan_reset, cluster, request)
            await follow(plan, planner, f"Move {group} in {partitions}?", yes=yes)
            say(f"moved {group} in {partitions}", err=True)

    run_with_cluster(broker, act)


async def _plan(cluster: Cluster, request: Reset) -> ResetPlan:
    """Plan the reset, and name the options that override its refusals."""
    try:
        return await plan_reset(cluster, request)
    except BeyondEnd as error:
        remedy = "To move the group to the end, past its unread records, add --clamp."
        raise click.ClickException(f"{error} {remedy}") from error
    except MissingGroup:
        _refuse_new_group(request.group, await admin.groups(cluster), is_preview=request.is_preview)
        return await _plan(cluster, replace(request, creates=True))


def _refuse_new_group(group: str, existing: Iterable[str], *, is_preview: bool) -> None:
    """Fail for a group that does not exist. A preview only warns, unless the name is a typo.

    A name that differs only in a trailing number, such as `billing-v2`, is not a typo.
    """
    stem = _VERSION_SUFFIX.sub("", group)
    others = {name.lower(): name for name in existing if _VERSION_SUFFIX.sub("", name) != stem}
    similar = get_close_matches(group.lower(), others, 1, _TYPO_SIMILARITY)
    guess = f" Did you mean {others[similar[0]]}?" if similar else ""
    remedy = (
        "To create it, add --create for consumers, or --create --type share for share consumers."
    )
    if similar or not is_preview:
        raise click.ClickException(f"Group {group} does not exist.{guess} {remedy}")
    warn(f"group {group} does not exist. {remedy}")


def warn_of_clamped(moves: Iterable[Move]) -> None:
    """Warn of each requested offset that is outside its partition."""
    for old, new, requested in moves:
        if new != requested:
            warn(
                f"offset {requested} is out of range for partition {old.partition} of {old.topic}. "
                f"Using {new} instead."
            )


def _say(moves: Sequence[Move], *, as_json: bool) -> None:
    rows = [(*move.old.key, move.old.committed, move.new) for move in moves]
    names = ("topic", "partition", "old", "new")
    if as_json:
        say_json([dict(zip(names, row, strict=True)) for row in rows])
    else:
        cells = [["-" if cell is None else cell for cell in row] for row in rows]
        say_table([name.upper() for name in names], cells)
