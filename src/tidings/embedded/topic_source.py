"""Exposes the topics of an embedded log to SQL queries; see `tidings.data.sql.source`."""

from collections.abc import Mapping, Sequence

from tidings.data.sql.source import ColumnConfigs, Part
from tidings.embedded.lifetime import Lifetime
from tidings.engine.calls.base import cursors_of
from tidings.engine.log import Log
from tidings.engine.read.cursor import Cursor, Position, ReadPlan
from tidings.errors import OffsetOutOfRange, UnknownTopicOrPartition
from tidings.protocol.batches.record_batch import add_stamped
from tidings.topics.aborted import CommittedSnapshot
from tidings.topics.offsets_by_time import NOTHING, first_at_each
from tidings.types import Offset, TopicPartition

READ_BYTES = 32 * 1024 * 1024
"""A read leaves out the remaining partitions once it has this size."""


class LogSource:
    """A query source that reads an embedded log on the log's event loop."""

    def __init__(self, log: Log, lifetime: Lifetime, *, committed: bool = True) -> None:
        """If `committed` is true, `read` omits the records of open and aborted transactions."""
        self._committed = committed
        self._snapshots: dict[str, CommittedSnapshot] = {}
        self._log = log
        self._lifetime = lifetime

    async def topics(self) -> Sequence[str]:
        """See `Source`."""
        self._lifetime.check()
        await self._log.barrier()
        return sorted(self._log.state.topics)

    async def may_read(self, topic: str) -> bool:
        """See `Source`."""
        return topic in self._log.state.topics

    async def topic_id(self, topic: str) -> str:
        """See `Source`."""
        self._names(topic)
        return self._log.state.topics[topic].topic_id.hex()

    async def column_configs(self, topic: str) -> ColumnConfigs:
        """See `Source`."""
        self._names(topic)
        config = self._log.config_of(self._log.state.topics[topic])
        return ColumnConfigs(config.table_types, config.record_formats)

    async def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
        """See `Source`."""
        snapshot = self._snapshots[topic] = CommittedSnapshot(self._log, self._names(topic))
        start_of = self._log.state.log_start_offset
        return {name.partition: (start_of(name), end) for name, end in snapshot.ends.items()}

    async def offsets_at(self, topic: str, time_ms: int) -> Mapping[int, int]:
        """See `Source`."""
        firsts = await first_at_each(self._log, dict.fromkeys(self._names(topic), time_ms))
        return {name.partition: first.offset for name, first in firsts.items() if first != NOTHING}

    async def read(self, topic: str, positions: Mapping[int, int], size: int) -> Sequence[Part]:
        """See `Source`."""
        self._lifetime.check()
        wanted = [
            Position(TopicPartition(topic, n), Offset(at), size) for n, at in positions.items()
        ]
        plan = ReadPlan(len(wanted), wanted.__getitem__, size_bytes_max=READ_BYTES)
        cursor = cursors_of(self._log).open(plan)
        parts: list[Part] = []
        for place, position in enumerate(wanted):
            if cursor.left_bytes <= 0:
                break
            parts.append(await self._part(cursor, place, position))
            await cursor.note_taken(len(parts[-1].data))
        return parts

    async def _part(self, cursor: Cursor, place: int, position: Position) -> Part:
        """Return a partition's batches in Fetch response format, skipping deleted offsets."""
        state, name = self._log.state, position.name
        offset = max(position.offset, state.log_start_offset(name))
        snapshot = self._snapshots[name.topic]
        end = min(snapshot.ends.get(name, 0), state.end_offset(name))
        if offset >= end:
            if offset == state.log_start_offset(name) > 0:
                return Part(name.partition, b"", (), offset, offset)
            raise OffsetOutOfRange(f"partition {name.partition} of {name.topic} ends at {end}")
        batches = await cursor.read(place, position._replace(offset=offset))
        visible = snapshot.committed_of(name, batches) if self._committed else batches
        data = bytearray()
        for batch in batches[: len(visible)]:
            add_stamped(data, batch.data, batch.base_offset)
        return Part(
            name.partition,
            bytes(data),
            [record_batch.base_offset for record_batch in visible if not record_batch.data],
            offset,
            # Without a batch, compaction has removed the remaining records.
            visible[-1].last_offset + 1 if visible else end,
        )

    def _names(self, topic: str) -> list[TopicPartition]:
        topic_state = self._log.state.topics.get(topic)
        if topic_state is None:
            raise UnknownTopicOrPartition(f"topic {topic} does not exist")
        return [TopicPartition(topic, number) for number in range(topic_state.partition_count)]
