"""Checks operations of client-controlled size just below, at and above the entry size limit."""

import pytest

from tidings.core.entry import (
    AddToTransaction,
    AlterTopic,
    CommitOffsets,
    CreateTopic,
    DeleteGroup,
    DeleteOffsets,
    EndTransaction,
    ForgetTransactionalIds,
    Inline,
    InTransaction,
    ProducerStamp,
    RegisterProducer,
    SaveDocuments,
    SaveGroup,
    operation_size,
)
from tidings.engine.log import NewBatch
from tidings.engine.write.sizes import ENVELOPE_BYTES
from tidings.errors import InvalidRequest
from tidings.types import TopicPartition

TOPIC = "limit"
NAME = TopicPartition(TOPIC, 0)
HUGE = 2**62
"""An integer with the longest encoding."""

OPERATIONS = [
    lambda text: CreateTopic("other", 1, bytes(16), {"key": text}),
    lambda text: AlterTopic("missing", {"key": text}, bytes(16)),
    lambda text: CommitOffsets("g", [(NAME, HUGE)], True, [(2**31 - 1, text)], HUGE),
    lambda text: DeleteOffsets(text, [NAME], HUGE),
    lambda text: SaveGroup("g", HUGE, text.encode()),
    lambda text: DeleteGroup(text, HUGE),
    lambda text: RegisterProducer(text, -HUGE, HUGE, HUGE),
    lambda text: AddToTransaction(InTransaction("t", HUGE, HUGE, True, HUGE), [NAME], [text]),
    lambda text: EndTransaction(text, HUGE, HUGE, True, Inline(bytes(78)), True, HUGE, True),
    lambda text: ForgetTransactionalIds([(text, HUGE, HUGE)]),
    lambda text: SaveDocuments({"name": text.encode()}, {"name": HUGE}),
]


async def check_entry_limit(log):
    """Check that records of any size are stored, and other oversized operations rejected."""
    limit = log.journal.store.entry_bytes_max - ENVELOPE_BYTES
    await log.create_topic(TOPIC, 100)
    for operation_with in OPERATIONS:
        available = limit - operation_size(operation_with(""))
        for size in (available - 1, available):
            assert len(await log._submitter.submit([operation_with("x" * size)])) == 1
        with pytest.raises(InvalidRequest, match="too large"):
            await log._submitter.submit([operation_with("x" * (available + 1))])
    for large_batches in (0, 30):
        for excess in (-5000, -1, 0, 1, 5000):
            await _check_records(log, limit + excess, large_batches)


async def _check_records(log, size_bytes, large_batches):
    """Append to 100 partitions at once, with inline batches that total `size_bytes`."""
    producer = ProducerStamp(HUGE + size_bytes + large_batches, 2**15 - 1, 2**31 - 2)
    names = [TopicPartition(TOPIC, number) for number in range(100)]
    record_bytes = size_bytes - len(names) * operation_size(log._append_of(NewBatch(NAME, b"")))
    batch_bytes, remainder = divmod(record_bytes, len(names) - large_batches)
    sizes = [log.journal.store.inline_bytes_max + 1] * large_batches
    sizes += [batch_bytes + remainder] + [batch_bytes] * (len(names) - large_batches - 1)
    batches = [
        NewBatch(name, bytes([name.partition]) * size, 1, producer, HUGE)
        for name, size in zip(names, sizes, strict=True)
    ]
    offsets = await log.append_all(batches)
    for batch, offset in list(zip(batches, offsets, strict=True))[::11]:
        assert [stored.data for stored in await log.fetch(batch.partition, offset, 1)] == [
            batch.data
        ]
