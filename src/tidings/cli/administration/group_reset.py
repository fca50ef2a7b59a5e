"""`tidings groups reset`: moves the committed offsets of a group."""

import csv
import io
import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from difflib import get_close_matches
from typing import BinaryIO, NamedTuple

import click

from tidings.cli.client_options import Brokers, broker_option, json_option, run_with_cluster
from tidings.cli.completion import group_argument
from tidings.cli.confirmation import confirm
from tidings.cli.ignored_options import warn_if_given
from tidings.cli.output import say, say_json, say_table, warn
from tidings.cli.positions import position
from tidings.cli.settings.values import Word
from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.group_details import GroupOffset, commit_all, group_offsets, offsets_at
from tidings.client.positions import Position
from tidings.client.topics import PartitionKey, summaries
from tidings.errors import InvalidRequest
from tidings.inputs.quantities import counted
from tidings.inputs.rows.cells import split_rows
from tidings.inputs.rows.layout import declared_delimiter, detect_dialect
from tidings.inputs.text import decode_text
from tidings.inputs.times import EPOCH_MS_MIN, epoch_ms, epoch_seconds_hint

TARGETS = "earliest|latest|current|OFFSET|TIME|-2h|+100"

OFFSETS_FILE_BYTES_MAX = 64 * 1024 * 1024

_SAMPLE_LINES = 100
_COLUMNS = ["topic", "partition", "offset"]
_INTEGER = re.compile(r"[0-9]{1,19}")
_SHIFT = re.compile(r"[+-][0-9]{1,18}")
_VERSION_SUFFIX = re.compile(r"[-_.]?v?[0-9]+$")

_TYPO_SIMILARITY = 0.75
"""The `difflib` ratio from which a name counts as a typo: one wrong letter in four."""


class Shift(NamedTuple):
    """An offset change relative to the committed offset."""

    records: int


CURRENT = Shift(0)
"""The committed offset itself."""

ResetTarget = Position | Shift


class Move(NamedTuple):
    """The old and new offset of one partition."""

    topic: str
    partition: int
    old: int | None
    """None if the group has not committed an offset yet."""
    new: int


def _target(
    context: click.Context, parameter: click.Parameter, text: str | None
) -> ResetTarget | None:
    """Parse `--to`; a callback for click."""
    if text is None:
        return None
    text = text.strip()
    if text.lower() == "current":
        return CURRENT
    if _SHIFT.fullmatch(text):
        return Shift(int(text))
    return position(context, parameter, text)


@click.command()
@group_argument
@click.option("--topic", "topics", multiple=True, help="A topic to reset. Can be repeated.")
@click.option("--all-topics", is_flag=True, help="Reset all topics with committed offsets.")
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
    requested = None if file is None else read_offsets(file.read(OFFSETS_FILE_BYTES_MAX + 1), group)

    async def act(cluster: Cluster) -> None:
        described = await admin.describe_group(cluster, group)
        is_missing = described.state == "Dead"
        if is_missing and not create:
            _refuse_new_group(group, await admin.groups(cluster), is_preview=export or dry_run)
        is_share = (new_type if is_missing else described.type) == admin.SHARE
        if new_type and is_share != (new_type == admin.SHARE):
            raise click.ClickException(f"Group {group} exists, and is a {described.type} group.")
        if described.members and not (export or dry_run):
            raise click.ClickException(
                f"Cannot reset group {group} while it is active. Stop its members first: "
                f"{', '.join(described.members)}"
            )
        if requested is not None:
            names = tuple({topic for topic, _ in requested})
            offsets = await _offsets(cluster, group, names, is_share=is_share)
            destinations = requested
        else:
            offsets = await _offsets(cluster, group, topics or None, is_share=is_share)
            offsets = _choose(offsets, numbers, topics)
            destinations = await _destinations(cluster, offsets, target)
        if not (clamp or export) and isinstance(target, int | None):
            _check_ends(offsets, destinations)
        moves = moves_to(offsets, destinations)
        if not moves:
            raise click.ClickException(f"Group {group} has no committed offsets for these topics.")
        if export:
            _say_csv(moves)
            return
        _say(moves, as_json=as_json)
        if dry_run:
            return
        if not yes:
            confirm(f"Move {group} in {counted(len(moves), 'partition')}?")
        new = {(move.topic, move.partition): move.new for move in moves}
        await commit_all(cluster, group, new, is_share=is_share)
        say(f"moved {group} in {counted(len(moves), 'partition')}", err=True)

    run_with_cluster(broker, act)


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


def _check_ends(offsets: Sequence[GroupOffset], requested: Mapping[PartitionKey, int]) -> None:
    """Refuse an offset beyond the end of its partition if clamping it would skip unread records.

    Such an offset is mistyped, or belongs to another partition or cluster.
    """
    for current in offsets:
        offset = requested.get((current.topic, current.partition), 0)
        if offset > current.end and (current.lag or current.uncommitted):
            raise click.ClickException(
                f"Offset {offset} is out of range: partition {current.partition} of "
                f"{current.topic} ends at {current.end}. To move the group to the end, past its "
                "unread records, add --clamp."
            )


async def _offsets(
    cluster: Cluster, group: str, topics: Sequence[str] | None, *, is_share: bool
) -> list[GroupOffset]:
    """Return a group's offsets in all partitions of `topics`; if None, its committed offsets."""
    places: list[PartitionKey] = []
    if topics is not None:
        existing = await summaries(cluster, topics)
        for topic in topics:
            if topic not in existing:
                raise click.ClickException(f"Topic {topic} does not exist.")
            places += [(topic, number) for number in existing[topic].leaders]
    offsets = await group_offsets(cluster, group, places, is_share=is_share)
    return [position for position in offsets if topics is None or position.topic in topics]


def _choose(
    offsets: Sequence[GroupOffset], numbers: Sequence[int], topics: Sequence[str]
) -> list[GroupOffset]:
    """Return the partitions selected by `--partition`, or all of them by default."""
    existing = {position.partition for position in offsets}
    for number in numbers:
        if number not in existing:
            raise click.ClickException(f"{topics[0]} has no partition {number}")
    return [position for position in offsets if not numbers or position.partition in numbers]


async def _destinations(
    cluster: Cluster, offsets: Sequence[GroupOffset], target: ResetTarget | None
) -> dict[PartitionKey, int]:
    """Return the requested offset of each partition."""
    match target:
        case "beginning":
            return {(position.topic, position.partition): position.start for position in offsets}
        case Shift(records):
            return {
                (position.topic, position.partition): position.committed + records
                for position in offsets
                if position.committed is not None
            }
        case datetime():
            # Clamp times before 1970, because Kafka gives negative timestamps special meanings.
            return await offsets_at(cluster, offsets, max(epoch_ms(target), 0))
        case int() if target >= EPOCH_MS_MIN and all(target > position.end for position in offsets):
            return await offsets_at(cluster, offsets, target)
        case int():
            if all(target > position.end for position in offsets) and (
                hint := epoch_seconds_hint(target)
            ):
                raise click.ClickException(hint)
            return {(position.topic, position.partition): target for position in offsets}
        case _:
            return {(position.topic, position.partition): position.end for position in offsets}


def moves_to(offsets: Sequence[GroupOffset], requested: Mapping[PartitionKey, int]) -> list[Move]:
    """Return the moves to these offsets, clamped to the range of each partition."""
    by_partition = {(position.topic, position.partition): position for position in offsets}
    moves = []
    for place, offset in sorted(requested.items()):
        current = by_partition.get(place)
        if current is None:
            raise click.ClickException(f"{place[0]} has no partition {place[1]}")
        nearest = min(max(offset, current.start), current.end)
        if nearest != offset:
            warn(
                f"offset {offset} is out of range for partition {place[1]} of {place[0]}. Using "
                f"{nearest} instead."
            )
        moves.append(Move(*place, current.committed, nearest))
    return moves


def _say(moves: Sequence[Move], *, as_json: bool) -> None:
    if as_json:
        say_json([move._asdict() for move in moves])
        return
    rows = [(*move[:2], "-" if move.old is None else move.old, move.new) for move in moves]
    say_table(("TOPIC", "PARTITION", "OLD", "NEW"), rows)


def _say_csv(moves: Sequence[Move]) -> None:
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerows((move.topic, move.partition, move.new) for move in moves)
    for line in text.getvalue().splitlines():
        say(line)


def read_offsets(data: bytes, group: str) -> dict[PartitionKey, int]:
    """Parse a CSV file with the columns topic, partition and offset, and an optional header.

    When Kafka's tool exports several groups, it adds the group as the first column. Rows for other
    groups are skipped.

    Raises:
        ClickException: A line is invalid, or the file has no offsets for the group.
    """
    if len(data) > OFFSETS_FILE_BYTES_MAX:
        raise click.ClickException(
            f"The file is too large (limit: {OFFSETS_FILE_BYTES_MAX} bytes)."
        )
    try:
        lines = list(io.StringIO(decode_text(data), newline=None))
        declared = declared_delimiter(lines[0]) if lines else None
        if declared is not None:
            lines[0] = "\n"
        rows = list(split_rows(lines, detect_dialect(lines[:_SAMPLE_LINES], declared)))
    except (UnicodeDecodeError, InvalidRequest) as error:
        raise click.ClickException(f"Cannot read the file: {error}") from error
    offsets: dict[PartitionKey, int] = {}
    for row in rows:
        cells = [cell.strip() for cell in row.cells[: row.width]]
        if row is rows[0] and [cell.lower() for cell in cells[-3:]] == _COLUMNS:
            continue
        is_regular = len(cells) == rows[0].width and len(cells) in (3, 4)
        if not is_regular or not all(map(_INTEGER.fullmatch, cells[-2:])):
            raise click.ClickException(
                f"Line {row.line} is not topic,partition,offset: {','.join(row.cells)!r}"
            )
        *owner, topic, partition, offset = cells
        if owner not in ([], [group]):
            continue
        if offsets.setdefault((topic, int(partition)), int(offset)) != int(offset):
            raise click.ClickException(f"Line {row.line} repeats partition {partition} of {topic}.")
    if not offsets:
        raise click.ClickException(f"The file has no offsets for {group}.")
    return offsets
