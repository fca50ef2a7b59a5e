"""Drops durable index entries from memory. This changes no result of the fold."""

import sys
from collections.abc import Iterable
from itertools import takewhile

from tidings.core.fold.contents import Contents
from tidings.core.limits import OFFSET_MAX
from tidings.core.partition import START
from tidings.core.steps import Steps
from tidings.types import Offset, TopicPartition

PRUNED_AT_ONCE = 1000
"""The number of partitions or committed offsets per pruning step, which takes about 1 ms."""

FREED_AT_ONCE = 2048
"""The number of index entries per pruning step. Freeing them takes about as long."""

_END = Offset(OFFSET_MAX)


def prune_in_steps(state: Contents, index_entries_max: int) -> Steps[None]:
    """See `State.prune`. Entries may be applied between the steps."""
    lowest: dict[TopicPartition, Offset] = {}
    yield from _find_lowest_committed(state, lowest)
    yield from _prune_each(state, ((name, lowest.get(name, START)) for name in [*state.prunable]))
    names = takewhile(lambda _: state.index_size > index_entries_max, [*state.prunable])
    yield from _prune_each(state, ((name, _END) for name in names))


def prune_whole_partition(state: Contents, name: TopicPartition) -> None:
    """Drop a partition's durable index entries, because pages may have newer locations."""
    if name in state.prunable:
        _prune_partition(state, name, _END, sys.maxsize)


def _prune_each(state: Contents, bounds: Iterable[tuple[TopicPartition, Offset]]) -> Steps[None]:
    """Drop the durable entries of each partition below its offset."""
    room = FREED_AT_ONCE
    for step, (name, below) in enumerate(bounds, start=1):
        while name in state.prunable:
            room -= _prune_partition(state, name, below, room)
            if room:
                break
            room = FREED_AT_ONCE
            yield
        if step % PRUNED_AT_ONCE == 0:
            yield


def _prune_partition(state: Contents, name: TopicPartition, below: Offset, count_max: int) -> int:
    partition = state.partitions[name]
    count = partition.prune(max(below, partition.log_start_offset), count_max)
    state.index_size -= count
    if partition.start_offset >= partition.durable_offset:
        del state.prunable[name]
    return count


def _find_lowest_committed(state: Contents, lowest: dict[TopicPartition, Offset]) -> Steps[None]:
    """Fill `lowest` with the lowest committed offset of each prunable partition."""
    seen = 0
    for group in list(state.groups.values()):
        for name, committed in group.committed.items():
            if name in state.prunable and committed.offset >= START:
                lowest[name] = min(committed.offset, lowest.get(name, committed.offset))
        seen += 1 + len(group.committed)
        if seen >= PRUNED_AT_ONCE:
            seen = 0
            yield
