"""`kafka-consumer-groups --reset-offsets` and `--delete-offsets`."""

import re
from collections.abc import Mapping, Sequence
from datetime import UTC
from pathlib import Path
from typing import Literal, NamedTuple

import click
from kio.schema.errors import ErrorCode

from tidings.cli.administration.group_reset import warn_of_clamped
from tidings.cli.administration.offset_files import read_offsets, say_csv
from tidings.cli.output import say
from tidings.client import admin
from tidings.client.changes.deletions import plan_offsets_deletion
from tidings.client.changes.groups import ActiveGroup
from tidings.client.changes.plan import Offsets
from tidings.client.changes.resets import (
    Reset,
    ResetPlan,
    Selection,
    Shift,
    Uncommitted,
    plan_reset,
)
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.positions import AtOffset, AtTime, Position
from tidings.client.topics import existing_topics, selected_partitions
from tidings.clock import SystemClock
from tidings.image.tools.command import given_options, one_of
from tidings.image.tools.group_tables import say_error, say_rows
from tidings.inputs.times import epoch_ms, read_duration_ms, read_time

TARGETS = (
    *("--to-earliest", "--to-latest", "--to-current", "--to-offset", "--shift-by"),
    *("--to-datetime", "--by-duration", "--from-file"),
)

_DELETION_ERRORS = {
    ErrorCode.group_id_not_found: "The group id does not exist.",
    ErrorCode.non_empty_group: "The group is not empty.",
    ErrorCode.group_subscribed_to_topic: "Deleting offsets of a topic is forbidden while the "
    "consumer group is actively subscribed to it.",
}


class ResetOptions(NamedTuple):
    """The options of `--reset-offsets`."""

    topics: Selection
    """Empty for all topics with committed offsets."""
    target: Position | Shift | Path
    if_uncommitted: Literal["end", "refuse"]
    executes: bool
    exports: bool


def read_topics(texts: Sequence[str]) -> Selection:
    """Parse the values of `--topic`, or raise UsageError."""
    topics: dict[str, Sequence[int] | None] = {}
    for text in texts:
        if not re.fullmatch(r"[^:]+(:[0-9]{1,9}(,[0-9]{1,9})*)?", text):
            raise click.UsageError(f"Invalid --topic {text!r}. Use TOPIC or TOPIC:0,1,2.")
        topic, _, numbers = text.partition(":")
        earlier = topics.get(topic, ())
        is_whole = earlier is None or not numbers
        topics[topic] = None if is_whole else [*(earlier or ()), *map(int, numbers.split(","))]
    return topics


def read_options(topics: Sequence[str], values: Mapping[str, object]) -> ResetOptions:
    """Return the running command's options, or raise UsageError."""
    option, given = one_of(*TARGETS), given_options()
    if "--dry-run" in given and "--execute" in given:
        raise click.UsageError("--dry-run and --execute cannot be combined.")
    if option != "--from-file":
        one_of("--topic", "--all-topics")
    elif topics:
        raise click.UsageError("--from-file and --topic cannot be combined.")
    return ResetOptions(
        read_topics(topics),
        _target(option, values.get(option.removeprefix("--").replace("-", "_"))),
        "end" if option == "--to-current" else "refuse",
        "--execute" in given,
        "--export" in given,
    )


def _target(option: str, value: object) -> Position | Shift | Path:
    match value:
        case Path():
            return value
        case str():
            return AtTime(_timestamp_ms(option, value))
        case int():
            return Shift(value) if option == "--shift-by" else AtOffset(value)
        case _ if option == "--to-current":
            return Shift(0)
        case _:
            return "beginning" if option == "--to-earliest" else "end"


def _timestamp_ms(option: str, text: str) -> int:
    if option == "--to-datetime":
        time = read_time(text, UTC)
        timestamp_ms = None if time is None else epoch_ms(time)
    else:
        age_ms = read_duration_ms(text.upper())
        timestamp_ms = None if age_ms is None else SystemClock().now_ms() - age_ms
    if timestamp_ms is None:
        example = "2026-01-31T12:00:00.000" if option == "--to-datetime" else "PT1H30M"
        raise click.UsageError(f"Invalid {option} {text!r}. Use a value such as {example}.")
    return timestamp_ms


async def reset(cluster: Cluster, groups: Sequence[str], *, options: ResetOptions) -> None:
    """Print the new offsets of inactive groups, and commit them if the options say so."""
    plans = {group: plan for group in groups if (plan := await _plan(cluster, group, options))}
    for plan in plans.values():
        warn_of_clamped(plan.moves)
        if options.executes:
            await plan.follow()
    rows = [(group, *move.old.key, move.new) for group in plans for move in plans[group].moves]
    if options.exports:
        is_single = len(groups) == 1 and "--all-groups" not in given_options()
        say_csv(row[1:] if is_single else row for row in rows)
        say("")
    else:
        titles = ("GROUP", "TOPIC", "PARTITION", "NEW-OFFSET")
        say_rows(titles, (dict(zip(titles, row, strict=True)) for row in rows))


async def _plan(cluster: Cluster, group: str, options: ResetOptions) -> ResetPlan | None:
    """Plan a reset by Kafka's rules. Return None for an active group."""
    request = Reset(
        group=group,
        target=_target_of(group, options.target),
        topics=options.topics or None,
        creates=True,
        group_type=admin.CONSUMER,
        clamps=True,
        only_committed=True,
        if_uncommitted=options.if_uncommitted,
        renews=True,
    )
    try:
        return await plan_reset(cluster, request)
    except ActiveGroup as error:
        say_error(
            f"Assignments can only be reset if the group '{group}' is inactive, but the current "
            f"state is {error.state}."
        )
        return None
    except Uncommitted as error:
        raise click.ClickException(
            f"Cannot shift offset for partition {error.topic}-{error.partition} since there is no "
            "current committed offset"
        ) from error


def _target_of(group: str, target: Position | Shift | Path) -> Position | Shift | Offsets:
    if not isinstance(target, Path):
        return target
    with target.open("rb") as file:
        return read_offsets(file, group)


async def delete(cluster: Cluster, groups: Sequence[str], *, topics: Selection) -> None:
    """Delete a group's offsets, and print the result for each partition."""
    (group,) = groups
    partitions = selected_partitions(await existing_topics(cluster, topics), topics)
    failures = {}
    for topic in topics:
        numbers = [number for name, number in partitions if name == topic]
        plan = await plan_offsets_deletion(cluster, group, topic, unasked_partitions=numbers)
        try:
            await plan.follow()
        except BrokerRefused as error:
            if error.code not in _DELETION_ERRORS:
                raise
            failures[topic] = _DELETION_ERRORS[error.code]
    if failures:
        say_error(next(iter(failures.values())))
    else:
        say(f"Request succeeded for deleting offsets from group {group}.")
    rows = [
        {
            "TOPIC": topic,
            "PARTITION": number,
            "STATUS": f"Error: {failures[topic]}" if topic in failures else "Successful",
        }
        for topic, number in sorted(partitions)
    ]
    say_rows(("TOPIC", "PARTITION", "STATUS"), rows, pads_last=True)
