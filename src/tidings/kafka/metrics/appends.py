"""Counts the data that this broker appends, by observing entries as the journal is folded.

In a cluster every broker folds all entries, but counts only its own, so the counters of all brokers
add up.
"""

from collections.abc import Iterator

from tidings.core.entry import Append, Entry, Inline
from tidings.core.results import Placed
from tidings.core.state import Applied
from tidings.engine.write.gossip import node_of
from tidings.types import Slot
from tidings.web.prometheus import Family, Histogram, Sample

_BATCHES = (1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000)


class AppendMetrics:
    """A journal observer that counts appended batches, records and bytes."""

    def __init__(self, node_id: str) -> None:
        """Count only the entries that the node `node_id` published."""
        self._node_id = node_id
        # The publisher of the last entry that was counted.
        self._incarnation: str | None = None
        self._batches = Histogram(_BATCHES)
        self._records = 0
        self._bytes = 0

    def observe(self, _slot: Slot, entry: Entry, applied: list[Applied]) -> None:
        """Count the batches, records and bytes that an entry appended."""
        if entry.publisher != self._incarnation:
            if node_of(entry.publisher) != self._node_id:
                return
            self._incarnation = entry.publisher
        batches = records = size_bytes = 0
        for submission, results in applied:
            for operation, result in zip(submission.operations, results or (), strict=False):
                if type(result) is Placed and type(operation) is Append:
                    payload = operation.payload
                    batches += 1
                    records += operation.record_count
                    size_bytes += (
                        len(payload.data) if isinstance(payload, Inline) else payload.size_bytes
                    )
        if batches:
            self._batches.observe(batches)
            self._records += records
            self._bytes += size_bytes

    def families(self) -> Iterator[Family]:
        """Yield the metrics."""
        yield Family(
            "tidings_publish_batches",
            "histogram",
            "Record batches per non-empty journal entry. Measures the effect of group commit.",
            self._batches.samples({}),
        )
        yield Family(
            "tidings_appended_records_total",
            "counter",
            "Records in entries that this broker published.",
            [Sample(self._records)],
        )
        yield Family(
            "tidings_appended_bytes_total",
            "counter",
            "Compressed bytes of the record batches that this broker published.",
            [Sample(self._bytes)],
        )
