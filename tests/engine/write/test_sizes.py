"""Size estimates of requests, with their batches inline and in a blob."""

from tidings.core.entry import Append, DeleteTopic, InBlob, Inline, InTransaction, operation_size
from tidings.engine.write.sizes import BLOB_PLACE_BYTES, Sizes, sizes_of
from tidings.types import TopicPartition


def test_sizes_match_the_sum_of_operation_sizes() -> None:
    name = TopicPartition("topic", 0)
    operations = [
        DeleteTopic("old"),
        Append(name, 1, Inline(bytes(1000))),
        Append(TopicPartition("äöü", 0), 1, Inline(bytes(500))),
        Append(name, 1, InBlob("data/n0/1/1", 0, 9000)),
        Append(TopicPartition("äöü", 0), 1, Inline(bytes(1001))),
        Append(name, 1, Inline(bytes(3000)), transaction=InTransaction("t", 0, 0)),
        Append(name, 1, Inline(bytes(99)), transaction=InTransaction("t", 0, 0)),
    ]
    total = sum(map(operation_size, operations))
    assert sizes_of(operations, inline_bytes_max=1000) == Sizes(
        total=total,
        inline=total - 4001 + 2 * BLOB_PLACE_BYTES,
        bare=total - 5600 + 5 * BLOB_PLACE_BYTES,
        has_large_batch=True,
    )
    assert not sizes_of(operations[:4], inline_bytes_max=1000).has_large_batch
