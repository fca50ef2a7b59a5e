"""Boundary values for the fields of each operation. `test_appends.py` has those of appends."""

import pytest

from tests.support.core.builders import A, B, create
from tidings.core.entry import (
    AllocateProducerId,
    AlterTopic,
    BlobRange,
    CommitOffsets,
    CompactRecords,
    CreatePartitions,
    CreateTopic,
    DeleteGroup,
    DeleteOffsets,
    DeleteRecords,
    DeleteTopic,
    DoomBlobs,
    ExpireProducers,
    ForgetBlobs,
    ForgetCheckpoints,
    ForgetPages,
    InBlob,
    MarkPagesDurable,
    Operation,
    RegisterProducer,
    ReleaseSections,
    ReserveBlobs,
    RewritePage,
    SaveGroup,
)
from tidings.core.limits import TOPIC_PARTITIONS_MAX, is_within_limits
from tidings.types import Offset, Slot


def compaction(start: int, end: int, highest_ms: int = -1) -> CompactRecords:
    blob = InBlob("", 0, 1)
    return CompactRecords(A, b"", Offset(start), Offset(end), [], blob, 0, highest_ms, 0)


def commit(*offsets: int) -> CommitOffsets:
    return CommitOffsets("g", [(B, Offset(offset)) for offset in offsets])


@pytest.mark.parametrize(
    "operation",
    [
        commit(),
        commit(0, 2**63 - 1),
        CommitOffsets("g", [(B, Offset(-(2**63)))], version=0),
        create("a", 1),
        create("a", TOPIC_PARTITIONS_MAX),
        MarkPagesDurable(0),
        CommitOffsets("g", [(A, Offset(1))], details=[(-1, "")]),
        CommitOffsets("g", [(A, Offset(1))], details=[(2**31 - 1, "text")]),
        CreatePartitions("a", TOPIC_PARTITIONS_MAX),
        DeleteRecords(A, Offset(0), 0, b""),
        DeleteRecords(A, Offset(2**63 - 1), 2**63 - 1, b""),
        SaveGroup("g", 2**63 - 1, b""),
        DeleteTopic("a"),
        AlterTopic("a", {}),
        AllocateProducerId(),
        DeleteOffsets("g", [], -1),
        DeleteGroup("g", 2**63 - 1),
        CommitOffsets("g", [], version=2**63 - 1),
        ReleaseSections(A, b"", -1, Offset(0), Offset(1), []),
        ForgetPages([]),
        ReserveBlobs(BlobRange("", 1, 2)),
        ReserveBlobs(BlobRange("", 2**63 - 1025, 2**63 - 1)),
        DoomBlobs([]),
        ForgetBlobs([]),
        ForgetCheckpoints(Slot(0)),
        RegisterProducer("t", 1),
        ExpireProducers(1),
        ReleaseSections(A, b"", -1, Offset(0), Offset(1), [0], [0]),
        RewritePage(0, None, InBlob("", 0, 1), 0, 0),
        compaction(0, 1),
    ],
    ids=repr,
)
def test_operation_within_its_limits_is_accepted(operation: Operation) -> None:
    assert is_within_limits(operation)


@pytest.mark.parametrize(
    "operation",
    [
        commit(0, -1),
        CommitOffsets("g", [(B, Offset(-(2**63) - 1))], version=0),
        commit(2**63, 0),
        create("", 1),
        create("a", 0),
        create("a", TOPIC_PARTITIONS_MAX + 1),
        MarkPagesDurable(-1),
        CreateTopic("a", 1, bytes(15)),
        CommitOffsets("g", [(A, Offset(1))], details=[(-1, ""), (-1, "")]),
        CommitOffsets("g", [(A, Offset(1))], details=[(-2, "")]),
        CommitOffsets("g", [(A, Offset(1))], details=[(2**31, "")]),
        CreatePartitions("a", TOPIC_PARTITIONS_MAX + 1),
        DeleteRecords(A, Offset(-1), 0, b""),
        DeleteRecords(A, Offset(2**63), 0, b""),
        DeleteRecords(A, Offset(0), -1, b""),
        DeleteRecords(A, Offset(0), 2**63, b""),
        SaveGroup("g", 2**63, b""),
        CommitOffsets("g", [], version=-2),
        DeleteOffsets("g", [], -2),
        DeleteGroup("g", 2**63),
        ReserveBlobs(BlobRange("", 0, 1)),
        ReserveBlobs(BlobRange("", 1, 1)),
        ReserveBlobs(BlobRange("", 1, 1026)),
        ReserveBlobs(BlobRange("", 2**63 - 1, 2**63)),
        RegisterProducer("", 1),
        RegisterProducer("t", 0),
        ExpireProducers(0),
        ReleaseSections(A, b"", -1, Offset(0), Offset(1), [0], [-1]),
        ReleaseSections(A, b"", -1, Offset(0), Offset(1), [0], [0, 0]),
        compaction(1, 1),
        compaction(0, 1, highest_ms=-2),
    ],
    ids=repr,
)
def test_operation_beyond_its_limits_is_rejected(operation: Operation) -> None:
    assert not is_within_limits(operation)
