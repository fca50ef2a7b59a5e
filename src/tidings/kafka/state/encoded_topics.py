"""Keeps how topics are encoded in Metadata: many clients ask for all of them again and again."""

from tidings.core.topics import Topic

PARTITIONS_MAX = 300_000
"""The most partitions that are kept, for all versions and listeners. Each has 30 bytes."""

VIEWS_MAX = 20
"""The most different views of the cluster for which topics are kept."""

Known = dict[str, tuple[Topic, bytes]]
"""Each topic as it was when it was encoded, and its bytes."""


class EncodedTopics:
    """The encoded topics of a broker."""

    def __init__(self) -> None:
        self._known: dict[object, Known] = {}
        self._partition_count = 0

    def seen_from(self, view: object) -> Known:
        """Return the topics that are known for a view: all that their bytes depend on."""
        known = self._known.get(view)
        if known is None:
            if len(self._known) >= VIEWS_MAX:
                self._forget()
            known = self._known[view] = {}
        return known

    def keep(self, view: object, name: str, topic: Topic, data: bytes) -> None:
        """Keep a topic that was encoded for Metadata."""
        if self._partition_count + topic.partition_count > PARTITIONS_MAX:
            self._forget()
        self._partition_count += topic.partition_count
        self.seen_from(view)[name] = topic, data

    def _forget(self) -> None:
        self._known.clear()
        self._partition_count = 0
