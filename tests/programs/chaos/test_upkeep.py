"""The replays of a chaos run excuse only the records that compaction or retention may remove."""

import pytest

from tests.programs.chaos.upkeep import (
    COMPACTED,
    EXPIRING,
    KEPT,
    RETENTION_MS,
    Position,
    Record,
    losses,
)

OLD, NEW = Record(b"key", b"old", 0), Record(b"key", b"new", 1)


@pytest.mark.parametrize(
    ("topic", "returned", "lost_offsets"),
    [
        (KEPT, {0: OLD, 1: NEW}, []),
        (KEPT, {1: NEW}, [0]),
        (COMPACTED, {1: NEW}, []),
        (COMPACTED, {0: OLD}, [1]),
        (COMPACTED, {2: Record(b"other", b"new", 2)}, [0, 1]),
        (COMPACTED, {0: NEW, 1: NEW}, [0]),
        (EXPIRING, {}, [1]),
    ],
)
def test_absent_or_changed_record_is_a_loss_unless_its_topic_allows_it(
    topic, returned, lost_offsets
):
    def in_topic(records):
        return {Position(topic, 0, offset): record for offset, record in records.items()}

    lost = losses(in_topic({0: OLD, 1: NEW}), in_topic(returned), now_ms=RETENTION_MS)
    assert [position.offset for position in lost] == lost_offsets
