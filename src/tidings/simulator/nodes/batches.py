"""The batch format of simulated nodes, whose clients also append plain text."""

from tidings.errors import Corrupt
from tidings.topics.compaction_keys import KeyedBatches


class SimulatedBatches(KeyedBatches):
    """A batch format that allows bare numbers, which have no header with a producer id."""

    def is_intact(self, data: bytes | memoryview) -> bool:
        """See `BatchFormat`. Plain text has no checksum."""
        return bytes(data).isascii() or super().is_intact(data)

    def is_empty(self, data: bytes) -> bool:
        """See `BatchFormat`. Plain text is a record."""
        return not data.isascii() and super().is_empty(data)

    def transaction_of(self, data: bytes) -> int:
        """See `BatchFormat`. Nodes skip work that needs the producer of a bare number."""
        if data.isdigit():
            raise Corrupt("a bare number has no producer")
        return super().transaction_of(data)

    def without_first(self, data: bytes, offset_count: int) -> bytes | None:
        """See `BatchFormat`. Plain text cannot be divided."""
        return data if data.isascii() else super().without_first(data, offset_count)
