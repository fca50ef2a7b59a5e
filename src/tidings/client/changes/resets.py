"""Plans to move the committed offsets of a group."""

from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

from tidings.client import admin
from tidings.client.changes.groups import ActiveGroup, committed_facts, hidden_topics, line_of
from tidings.client.changes.plan import Offsets, Plan, Terms, confirmed_offsets
from tidings.client.cluster import Cluster
from tidings.client.group_details import GroupOffset, commit_all, committed_positions, group_offsets
from tidings.client.positions import AtOffset, AtTime, Position, offsets_of_position, place_of
from tidings.client.topics import (
    PartitionKey,
    TopicSummary,
    existing_topics,
    selected_partitions,
    summaries,
)
from tidings.errors import Conflict, InvalidRequest, Unavailable
from tidings.inputs.quantities import counted

type Selection = Mapping[str, Collection[int] | None]
"""The selected partitions of each topic; None for all."""


class Shift(NamedTuple):
    """A move relative to the committed offset."""

    records: int


@dataclass(frozen=True, kw_only=True)
class Reset:
    """A request to move a group's offsets."""

    group: str
    target: Position | Shift | Offsets
    """One target for the selected partitions, or an offset for each partition."""
    topics: Selection | None = None
    """None for the topics in which the group has an offset."""
    creates: bool = False
    """Whether a missing group is created."""
    group_type: str | None = None
    """`SHARE` or `CONSUMER`, if the group must be of that kind. A new group is for consumers."""
    clamps: bool = False
    """Whether an offset beyond the end stands for the end, even if that skips unread records."""
    is_preview: bool = False
    """Whether the plan is only shown, so that the group may have members."""
    only_committed: bool = False
    """Without `topics`: whether the partitions without a committed offset are left out."""
    if_uncommitted: Literal["leave", "end", "refuse"] = "leave"
    """What a shift does in a partition that has no committed offset to start from."""
    renews: bool = False
    """Whether unchanged offsets are committed again, which postpones their expiry."""


class Move(NamedTuple):
    """The old and the new offset of one partition."""

    old: GroupOffset
    new: int
    requested: int
    """It differs from `new` if it is outside the partition."""

    @property
    def is_change(self) -> bool:
        """A share group may have finished records after its offset, and gets them again."""
        return not self.old.committed == self.old.finished == self.new


@dataclass(frozen=True, kw_only=True)
class ResetPlan(Plan):
    """A plan with the move of each partition, including those that keep their offsets."""

    moves: Sequence[Move]


class MissingGroup(InvalidRequest):
    """The group does not exist, and the request does not create it."""


class BeyondEnd(InvalidRequest):
    """An offset is beyond the end of a partition, and moving to the end would skip records."""


class Uncommitted(InvalidRequest):
    """A shift has no committed offset to start from, and the request refuses that."""

    def __init__(self, topic: str, partition: int) -> None:
        super().__init__(f"Partition {partition} of {topic} has no committed offset to shift.")
        self.topic, self.partition = topic, partition


async def plan_reset(cluster: Cluster, reset: Reset, confirmed: Terms | None = None) -> ResetPlan:
    """Plan a reset. The offsets of `confirmed` stay the targets, although records have arrived.

    Raises:
        ActiveGroup, MissingGroup, BeyondEnd, Uncommitted: See `Reset`.
        BrokerRefused, TidingsError: For example, a topic or partition does not exist.
    """
    info = await admin.describe_group(cluster, reset.group)
    is_share = _is_share(info, reset)
    topics, offsets = await _selected(cluster, reset, is_share=is_share)
    moves = _moves(offsets, await _requested(cluster, topics, offsets, reset), confirmed)
    changes = [move for move in moves if move.is_change]

    async def act() -> AsyncIterator[str]:
        by_topic: dict[str, dict[PartitionKey, int]] = {}
        for move in moves if reset.renews else changes:
            by_topic.setdefault(move.old.topic, {})[move.old.key] = move.new
        for topic, new in by_topic.items():
            await commit_all(cluster, reset.group, new, is_share=is_share)
            yield f"Reset {counted(len(new), 'partition')} of {topic}."
        if not by_topic:
            yield "No offset was changed."

    words = [*_effects(changes, unmoved_count=len(offsets) - len(moves))]
    if changes and info.is_missing:
        words.append(f"The {'share' if is_share else 'consumer'} group will be created.")
    if _selection(reset) is None:
        words += await hidden_topics(cluster, "are left out")
    return ResetPlan(
        words,
        act,
        ([topic.topic_id for topic in topics], committed_facts(offsets), is_share),
        destroys=bool(changes),
        lines=[f"{line_of(move.old)} → {move.new}" for move in changes],
        offsets={move.old.key: move.new for move in moves},
        moves=moves,
    )


def _is_share(info: admin.GroupInfo, reset: Reset) -> bool:
    """Return whether the group is, or becomes, a share group. Raise if it cannot be reset."""
    if info.is_missing and not reset.creates:
        raise MissingGroup(f"Group {info.group} does not exist.")
    is_share = (reset.group_type if info.is_missing else info.type) == admin.SHARE
    if reset.group_type and is_share != (reset.group_type == admin.SHARE):
        raise Conflict(f"Group {info.group} exists, and is a {info.type} group.")
    if info.members and not reset.is_preview:
        raise ActiveGroup(info)
    return is_share


def _selection(reset: Reset) -> Selection | None:
    if not isinstance(reset.target, Mapping):
        return reset.topics
    return _by_topic(reset.target)


def _by_topic(keys: Iterable[PartitionKey]) -> dict[str, list[int]]:
    numbers: dict[str, list[int]] = {}
    for topic, number in keys:
        numbers.setdefault(topic, []).append(number)
    return numbers


async def _selected(
    cluster: Cluster, reset: Reset, *, is_share: bool
) -> tuple[list[TopicSummary], list[GroupOffset]]:
    """Return the topics and partitions to reset, including partitions without an offset."""
    selection = _selection(reset)
    if selection is None:
        committed = _by_topic(await committed_positions(cluster, reset.group, is_share=is_share))
        # The offsets of a deleted topic may outlast it.
        known = await summaries(cluster, committed) if committed else {}
        selection = {name: committed[name] if reset.only_committed else None for name in known}
    topics = await existing_topics(cluster, selection)
    keys = selected_partitions(topics, selection)
    found = await group_offsets(cluster, reset.group, keys, is_share=is_share)
    offsets = [offset for offset in found if offset.key in keys]
    if len(offsets) < len(keys):
        raise Unavailable("a partition has no leader; try again later")
    return topics, offsets


async def _requested(
    cluster: Cluster, topics: Sequence[TopicSummary], offsets: Sequence[GroupOffset], reset: Reset
) -> Offsets:
    """Return the requested offset of each partition that moves. It may be out of range."""
    target = reset.target
    if isinstance(target, Shift):
        return dict(_shifted(offsets, target.records, reset))
    if isinstance(target, Mapping):
        return _checked(offsets, target, reset)
    match place_of(target, [offset.end for offset in offsets]):
        case "beginning":
            return {offset.key: offset.start for offset in offsets}
        case "end":
            return {offset.key: offset.end for offset in offsets}
        case AtOffset(number):
            return _checked(offsets, {offset.key: number for offset in offsets}, reset)
        case AtTime() as time:
            return await _at_time(cluster, topics, offsets, time)


def _shifted(
    offsets: Sequence[GroupOffset], records: int, reset: Reset
) -> Iterator[tuple[PartitionKey, int]]:
    for offset in offsets:
        if offset.committed is not None:
            yield offset.key, offset.committed + records
        elif reset.if_uncommitted == "end":
            yield offset.key, offset.end
        elif reset.if_uncommitted == "refuse":
            raise Uncommitted(*offset.key)


def _checked(offsets: Sequence[GroupOffset], requested: Offsets, reset: Reset) -> Offsets:
    """Refuse an offset beyond the end of its partition if clamping it would skip unread records.

    Such an offset is mistyped, or belongs to another partition or cluster.
    """
    for offset in () if reset.clamps else offsets:
        if requested[offset.key] > offset.end and (offset.lag or offset.uncommitted):
            raise BeyondEnd(
                f"Offset {requested[offset.key]} is out of range: partition {offset.partition} of "
                f"{offset.topic} ends at {offset.end}."
            )
    return requested


async def _at_time(
    cluster: Cluster, topics: Sequence[TopicSummary], offsets: Sequence[GroupOffset], time: AtTime
) -> Offsets:
    all_ends = {offset.key: offset.end for offset in offsets}
    requested: dict[PartitionKey, int] = {}
    for topic in topics:
        leaders = {n: node for n, node in topic.leaders.items() if (topic.name, n) in all_ends}
        ends = {number: all_ends[topic.name, number] for number in leaders}
        firsts = await offsets_of_position(cluster, topic.name, leaders, time, ends)
        requested |= {(topic.name, n): min(first, ends[n]) for n, first in firsts.items()}
    return requested


def _moves(
    offsets: Sequence[GroupOffset], requested: Offsets, confirmed: Terms | None
) -> list[Move]:
    earlier, moves = confirmed_offsets(confirmed), []
    for offset in offsets:
        if (wanted := requested.get(offset.key)) is not None:
            new = min(max(earlier.get(offset.key, wanted), offset.start), offset.end)
            moves.append(Move(offset, new, wanted))
    return moves


def _effects(changes: Sequence[Move], *, unmoved_count: int) -> Iterator[str]:
    """Yield the sentences that say what the group will skip or repeat."""
    if changes:
        yield f"{counted(len(changes), 'partition')} will be reset."
    else:
        yield "No offset will change."
    steps = [
        move.new - max(move.old.finished, move.old.start)
        for move in changes
        if move.old.committed is not None
    ]
    if skipped := sum(step for step in steps if step > 0):
        yield f"The group will skip {counted(skipped, 'record')}."
    if repeated := sum(-step for step in steps if step < 0):
        yield f"The group will read {counted(repeated, 'record')} again."
    if firsts := [move for move in changes if move.old.uncommitted]:
        passed = sum(move.new - move.old.start for move in firsts)
        read = sum(move.old.end - move.new for move in firsts)
        yield (
            f"In {counted(len(firsts), 'partition')} without a committed offset, the group will "
            f"skip {counted(passed, 'record')} and read {read:,}."
        )
    if unmoved_count:
        partitions = counted(unmoved_count, "partition")
        yield f"The group has no committed offset to move in {partitions}."
