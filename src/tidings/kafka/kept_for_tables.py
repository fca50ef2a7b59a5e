"""Keeps records from retention and compaction until the tables of their topics have them.

Every broker keeps them, also one that writes no tables: any broker may delete records of any topic.
It does so from its start on, because the first round of retention comes at once.
"""

from collections.abc import Callable

from tidings.core.table_documents import newest_table
from tidings.engine.log import Log
from tidings.topics.configs import TABLE_ENABLE
from tidings.types import Offset, TopicPartition

KEPT_S_MAX = 24 * 60 * 60.0
"""How long records are kept for a table that does not get them."""

PARTITIONS_MAX = 100_000
"""The most partitions of which it is known how long their table has waited for a record."""


class KeptForTables:
    """Which records of a partition its table lacks."""

    def __init__(self, log: Log, now_s: Callable[[], float]) -> None:
        self._log = log
        self._now_s = now_s
        # The first record that a table lacks, by its topic, and since when that is so.
        self._lacking: dict[TopicPartition, tuple[bytes, Offset, float]] = {}

    def first(self, name: TopicPartition) -> Offset | None:
        """Return the first offset that has to stay; None if any record may be deleted.

        On a nearly full disk that is so: the table cannot grow there, nor can the topic.
        """
        state = self._log.state
        topic = state.topics.get(name.topic)
        if topic is None or topic.configs.get(TABLE_ENABLE) != "true":
            self._lacking.pop(name, None)
            return None
        if self._log.is_short_of_space:
            return None
        table = newest_table(state, name.topic)
        offsets = table.offsets if table else []
        offset = Offset(offsets[name.partition] if name.partition < len(offsets) else 0)
        if offset >= state.stable_offset(name):
            self._lacking.pop(name, None)
            return offset
        known = self._lacking.get(name)
        if known is None or known[:2] != (topic.topic_id, offset):
            if len(self._lacking) >= PARTITIONS_MAX:
                self._lacking.clear()
            self._lacking[name] = known = topic.topic_id, offset, self._now_s()
        return offset if self._now_s() - known[2] <= KEPT_S_MAX else None
