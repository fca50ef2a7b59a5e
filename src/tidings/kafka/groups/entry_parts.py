"""Splits an operation on many partitions into parts that each fit in one journal entry."""

from collections.abc import Iterable, Mapping
from typing import Final

from tidings.core.entry import COMMITTED_BYTES, PARTITION_BYTES, TOPIC_BYTES
from tidings.pacing import slices
from tidings.types import TopicPartition

PART_BYTES_MAX: Final = 980_000
"""The part size limit. Leaves room in a 1 MiB entry for 32 KiB group and transactional ids."""

NAMES_PER_PART: Final = 2_000
"""The maximum number of partitions per part when an operation is split."""


async def in_parts(
    names: Iterable[TopicPartition],
    details: Mapping[TopicPartition, tuple[int, str]] | None = None,
) -> list[list[TopicPartition]]:
    """Split partitions into parts, in order. `details` holds the commit metadata.

    If everything fits one entry, there is one part. Otherwise the parts are small, because an entry
    is folded without yielding.
    """
    part: list[TopicPartition] = []
    room_bytes = PART_BYTES_MAX
    full_entries: list[list[TopicPartition]] = []
    # The topics whose ids the part includes.
    topics: dict[str, None] = {}
    async for chunk in slices(names):
        for name in chunk:
            metadata = details[name][1] if details and name in details else ""
            topic_size = _size(name.topic)
            size = PARTITION_BYTES + COMMITTED_BYTES + topic_size + _size(metadata)
            needed_bytes = size if name.topic in topics else size + TOPIC_BYTES + topic_size
            if needed_bytes > room_bytes and part:
                full_entries.append(part)
                part, topics, room_bytes = [], {}, PART_BYTES_MAX
                needed_bytes = size + TOPIC_BYTES + topic_size
            part.append(name)
            topics[name.topic] = None
            room_bytes -= needed_bytes
    if not full_entries:
        return [part] if part else []
    return [
        entry[start : start + NAMES_PER_PART]
        for entry in (*full_entries, part)
        for start in range(0, len(entry), NAMES_PER_PART)
    ]


def _size(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode())
