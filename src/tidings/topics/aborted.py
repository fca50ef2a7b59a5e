"""Recognizes the stored batches of aborted transactions."""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from tidings.core.isolation import AbortedRanges, AbortedTransaction
from tidings.engine.log import Log
from tidings.engine.read.batches import RecordBatch
from tidings.protocol.batches.record_batch import read_header
from tidings.types import Offset, TopicPartition


def is_aborted(batch: RecordBatch, aborted: AbortedRanges) -> bool:
    """Return whether a batch belongs to one of its partition's `aborted` transactions."""
    if not aborted:
        return False
    header = read_header(batch.data)
    return header.is_transactional and aborted.include(header.producer_id, batch.base_offset)


def committed_of(
    log: Log, name: TopicPartition, batches: Sequence[RecordBatch]
) -> list[RecordBatch]:
    """Return the batches below the last stable offset, with the data of aborted batches removed."""
    if not batches:
        return []
    stable = log.state.stable_offset(name)
    end = min(stable, Offset(batches[-1].last_offset + 1))
    aborted = AbortedRanges(log.state.aborted_between(name, batches[0].base_offset, end))
    return [
        replace(batch, data=b"") if is_aborted(batch, aborted) else batch
        for batch in batches
        if batch.base_offset < stable
    ]


class CommittedSnapshot:
    """The records that some partitions have committed at one moment, up to their end offsets."""

    def __init__(self, log: Log, names: Iterable[TopicPartition]) -> None:
        self._log = log
        self.ends = {name: log.state.end_offset(name) for name in names}
        self._open = {
            name: [
                AbortedTransaction(producer_id, first, end)
                for producer_id, first in log.state.partitions[name].isolation.open_since.items()
            ]
            for name, end in self.ends.items()
            if log.state.stable_offset(name) < end
        }

    def committed_of(
        self, name: TopicPartition, batches: Sequence[RecordBatch]
    ) -> list[RecordBatch]:
        """Return the batches below the end, with the data of uncommitted batches removed."""
        if not batches:
            return []
        stop = Offset(batches[-1].last_offset + 1)
        aborted = self._log.state.aborted_between(name, batches[0].base_offset, stop)
        hidden = AbortedRanges([*aborted, *self._open.get(name, ())])
        return [
            replace(batch, data=b"") if is_aborted(batch, hidden) else batch
            for batch in batches
            if batch.base_offset < self.ends[name]
        ]
