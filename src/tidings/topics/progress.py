"""How far a group has come in a partition, for every type of group."""

from collections.abc import AsyncIterator
from typing import NamedTuple

from tidings.core.sharing import decode_share_partition
from tidings.core.state import State
from tidings.engine.log import Log
from tidings.pacing import Pace
from tidings.topics.share_documents import ShareKey, stored_keys
from tidings.types import Offset, TopicPartition


class Progress(NamedTuple):
    """A group's progress in a partition."""

    group_id: str
    partition: TopicPartition
    offset: Offset
    """The committed offset, or the first unfinished offset of a share group."""
    lag: int
    """The number of unread or unfinished offsets, without those of deleted records."""
    is_share: bool


def progress_in(state: State, group_id: str, name: TopicPartition) -> Progress | None:
    """Return a group's progress in a partition, or None if it has none."""
    if not state.has_partition(name):
        return None
    start, end = state.log_start_offset(name), state.end_offset(name)
    committed = state.committed_offset(group_id, name)
    # Negative offsets mean the beginning or the end.
    if committed is not None and committed >= 0:
        lag = max(end - max(committed, start), 0)
        return Progress(group_id, name, committed, lag, is_share=False)
    key = ShareKey(group_id, state.topics[name.topic].topic_id, name.partition)
    if (stored := state.shared.by_name.get(key.document)) is None:
        return None
    document = decode_share_partition(stored.content)
    offset = Offset(document.start_offset)
    return Progress(group_id, name, offset, document.lag(start, end), is_share=True)


async def all_progress(log: Log, count_max: int) -> list[Progress]:
    """Return the progress of all groups, in up to `count_max` partitions."""
    # A deleted share group may have left its state to a consumer group of the same name.
    found: dict[tuple[str, TopicPartition], Progress] = {}
    async for group_id, name in _places(log):
        if len(found) == count_max:
            break
        if progress := progress_in(log.state, group_id, name):
            found[group_id, name] = progress
    return list(found.values())


async def share_progress(log: Log, group_id: str) -> AsyncIterator[Progress]:
    """Yield the progress of a share group in each partition for which it has a start offset."""
    pace = Pace()
    async for key in stored_keys(log):
        if key.group_id == group_id and (topic := log.state.topic_ids.get(key.topic_id)):
            progress = progress_in(log.state, group_id, TopicPartition(topic, key.partition))
            if progress is not None and progress.is_share:
                yield progress
            await pace.step()


async def _places(log: Log) -> AsyncIterator[tuple[str, TopicPartition]]:
    pace = Pace()
    async for group_id, group in pace.over(list(log.state.groups.items())):
        async for name in pace.over(list(group.committed)):
            yield group_id, name
    async for key in stored_keys(log):
        if (topic := log.state.topic_ids.get(key.topic_id)) is not None:
            yield key.group_id, TopicPartition(topic, key.partition)
