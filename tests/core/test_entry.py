"""Entry encoding and operation size estimates."""

from typing import get_args

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.core.builders import A, B, topic_id_of
from tidings.core import documents
from tidings.core.entry import (
    COMMITTED_BYTES,
    OPERATION_BYTES,
    PAGE_NUMBER_BYTES,
    PARTITION_BYTES,
    RANGE_BYTES,
    TEXT_BYTES,
    TOPIC_BYTES,
    AddToTransaction,
    AllocateProducerId,
    AlterTopic,
    Append,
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
    EndTransaction,
    Entry,
    ExpireProducers,
    ForgetBlobs,
    ForgetCheckpoints,
    ForgetFormerBlobs,
    ForgetPages,
    ForgetTransactionalIds,
    InBlob,
    Inline,
    InTransaction,
    MarkPagesDurable,
    Operation,
    ProducerStamp,
    RegisterProducer,
    ReleaseSections,
    ReserveBlobs,
    RewritePage,
    SaveDocuments,
    SaveGroup,
    Submission,
    check_operation,
    decode_entry,
    encode_entry,
    operation_size,
)
from tidings.errors import Corrupt, InvalidRequest
from tidings.types import Offset, Slot, TopicPartition

CLAIM = InTransaction("tä", 2**63, 2**15, True)

EVERY_OPERATION: list[Operation] = [
    Append(A, 2, Inline(b"xyz"), ProducerStamp(5, 0, 2**31 - 1), -1, topic_id_of("a")),
    Append(TopicPartition("ä", 3), 1, InBlob("data/n0/1", 10, 20), None, 12345),
    CreateTopic("b", 4, topic_id_of("b"), {"k": "v"}),
    CommitOffsets(
        "g",
        [(A, Offset(2)), (B, Offset(0))],
        True,
        [(7, "m"), (-1, "")],
        3,
        {"a": topic_id_of("a"), "b": topic_id_of("b")},
    ),
    MarkPagesDurable(9),
    DeleteTopic("b", topic_id_of("b")),
    CreatePartitions("b", 6, topic_id_of("b")),
    AlterTopic("b", {"k": None, "other": "w"}, topic_id_of("b")),
    DeleteRecords(A, Offset(7), 99, topic_id_of("a")),
    AllocateProducerId(),
    SaveGroup("g", 3, b"members"),
    DeleteOffsets("g", [A], 3, {"a": topic_id_of("a")}),
    DeleteGroup("g", 3),
    ReleaseSections(A, topic_id_of("a"), -1, Offset(0), Offset(7), [2, 2**63], [2**63, 2**63]),
    ForgetPages([2**63]),
    ReserveBlobs(BlobRange("n0/1", 1, 2**63)),
    DoomBlobs([BlobRange("n0/1", 1, 2**63)]),
    ForgetBlobs([BlobRange("ä", 2**63, 2**63), BlobRange("b", 2**63, 2**63)]),
    ForgetCheckpoints(Slot(9)),
    RewritePage(2**63, InBlob("ä", 2**63, 2**63), InBlob("n", 2**63, 2**63), 2**63, 2**63),
    ForgetFormerBlobs({2**63: "ä", 0: "b"}),
    Append(A, 1, Inline(b""), ProducerStamp(5, 1, 2), -1, topic_id_of("a"), CLAIM),
    CommitOffsets("g", [], transaction=CLAIM),
    RegisterProducer("t", 2**63, 2**63, 2**15),
    AddToTransaction(CLAIM, [A, B], ["ä"]),
    EndTransaction("t", 2**63, 2**15, True, Inline(b"marker"), True, 2**63),
    ForgetTransactionalIds([("t", 2**63, 2**15)]),
    Append(A, 1, Inline(b""), expected_offset=2**63),
    SaveDocuments({"ä": b"x", "b": None}, {"ä": 2**63, "c": 0}),
    CompactRecords(
        A,
        topic_id_of("a"),
        Offset(0),
        Offset(2**63),
        ["ä", "b"],
        InBlob("n", 2**63, 2**63),
        2**63,
        2**63,
        2**63,
    ),
    ExpireProducers(1000),
]
"""At least one example of each operation. Other tests use this list too."""

any_int = st.integers(-(2**63), 2**64 - 1)
any_name = st.builds(TopicPartition, st.text(max_size=3), any_int)
operations: st.SearchStrategy[Operation] = st.one_of(
    st.builds(
        Append,
        any_name,
        any_int,
        st.builds(Inline, st.binary(max_size=4))
        | st.builds(InBlob, st.text(max_size=3), any_int, any_int),
        st.none() | st.builds(ProducerStamp, any_int, any_int, any_int),
    ),
    st.builds(
        CreateTopic,
        st.text(max_size=3),
        any_int,
        st.binary(max_size=16),
        st.dictionaries(st.text(max_size=3), st.text(max_size=3), max_size=2),
    ),
    st.builds(
        CommitOffsets,
        st.text(max_size=3),
        st.lists(st.tuples(any_name, any_int.map(Offset)), max_size=2),
        st.booleans(),
    ),
    st.builds(MarkPagesDurable, any_int),
    st.builds(DeleteRecords, any_name, any_int.map(Offset), any_int, st.binary(max_size=3)),
    st.builds(SaveGroup, st.text(max_size=3), any_int, st.binary(max_size=3)),
)
entries = st.builds(
    Entry,
    st.text(max_size=3),
    any_int,
    st.lists(
        st.builds(
            Submission,
            st.text(max_size=3),
            any_int,
            any_int.map(Slot),
            st.lists(operations, max_size=3),
        ),
        max_size=2,
    ),
)


def test_examples_cover_every_operation() -> None:
    assert {type(operation) for operation in EVERY_OPERATION} == set(get_args(Operation))


def test_encoding_matches_the_documented_layout() -> None:
    # A literal, so that an accidental change of the stored format fails the test.
    entry = Entry("n0/1", 7, [Submission("n0/1", 1, Slot(9), EVERY_OPERATION, 5)], 2, b"before")
    a, b, claim = ["a", 0], ["b", 0], ["tä", 2**63, 2**15, True, -1]
    ids = {"a": topic_id_of("a"), "b": topic_id_of("b")}
    assert msgspec.msgpack.decode(encode_entry(entry)[documents.HEADER_BYTES :]) == [
        "n0/1",
        7,
        [
            [
                "n0/1",
                1,
                9,
                [
                    [0, a, 2, [0, b"xyz"], [5, 0, 2**31 - 1], -1, topic_id_of("a"), None, -1],
                    [0, ["ä", 3], 1, [1, "data/n0/1", 10, 20, -1], None, 12345, b"", None, -1],
                    [1, "b", 4, topic_id_of("b"), {"k": "v"}],
                    [2, "g", [[a, 2], [b, 0]], True, [[7, "m"], [-1, ""]], 3, ids, None, 0],
                    [3, 9, ""],
                    [4, "b", ids["b"]],
                    [5, "b", 6, ids["b"]],
                    [6, "b", {"k": None, "other": "w"}, ids["b"]],
                    [7, a, 7, 99, topic_id_of("a")],
                    [8, False],
                    [9, "g", 3, b"members", False],
                    [10, "g", [a], 3, {"a": ids["a"]}],
                    [11, "g", 3],
                    [12, a, topic_id_of("a"), -1, 0, 7, [2, 2**63], [2**63, 2**63]],
                    [13, [2**63]],
                    [14, ["n0/1", 1, 2**63]],
                    [15, [["n0/1", 1, 2**63]]],
                    [16, [["ä", 2**63, 2**63], ["b", 2**63, 2**63]]],
                    [17, 9],
                    [
                        18,
                        2**63,
                        [1, "ä", 2**63, 2**63, -1],
                        [1, "n", 2**63, 2**63, -1],
                        2**63,
                        2**63,
                        -1,
                    ],
                    [19, {2**63: "ä", 0: "b"}],
                    [0, a, 1, [0, b""], [5, 1, 2], -1, topic_id_of("a"), claim, -1],
                    [2, "g", [], False, [], -1, {}, claim, 0],
                    [20, "t", 2**63, 2**63, 2**15, False],
                    [21, claim, [a, b], ["ä"]],
                    [22, "t", 2**63, 2**15, True, [0, b"marker"], True, 2**63, False],
                    [23, [["t", 2**63, 2**15]]],
                    [0, a, 1, [0, b""], None, -1, b"", None, 2**63],
                    [24, {"ä": b"x", "b": None}, {"ä": 2**63, "c": 0}, 0],
                    [
                        25,
                        a,
                        topic_id_of("a"),
                        0,
                        2**63,
                        ["ä", "b"],
                        [1, "n", 2**63, 2**63, -1],
                        2**63,
                        2**63,
                        2**63,
                        -1,
                    ],
                    [26, 1000],
                ],
                5,
            ]
        ],
        2,
        b"before",
    ]


@given(entries)
def test_entry_survives_a_round_trip(entry: Entry) -> None:
    assert decode_entry(encode_entry(entry)) == entry


@given(entries, st.integers(0))
def test_any_single_bit_flip_raises_corrupt(entry: Entry, bit: int) -> None:
    data = bytearray(encode_entry(entry))
    data[bit // 8 % len(data)] ^= 1 << bit % 8
    with pytest.raises(Corrupt):
        decode_entry(bytes(data))


def test_unknown_operation_raises_corrupt() -> None:
    class Unknown(msgspec.Struct, array_like=True, tag=99):
        name: str

    class NewerEntry(msgspec.Struct, array_like=True):
        publisher: str
        published_ms: int
        submissions: list[tuple[str, int, int, list[Unknown]]]

    newer = NewerEntry("n0/1", 0, [("n0/1", 1, 9, [Unknown("a")])])
    with pytest.raises(Corrupt, match="Invalid value 99"):
        decode_entry(documents.encode(documents.DocumentKind.ENTRY, newer))


def test_operation_size_counts_variable_length_fields() -> None:
    sizes = [operation_size(operation) - OPERATION_BYTES for operation in EVERY_OPERATION]
    blob = len("data/n0/1")
    name, topic = PARTITION_BYTES + 1, TOPIC_BYTES + 1
    text = 2 * TEXT_BYTES
    claim = RANGE_BYTES + 3
    assert sizes == [
        1 + 3,
        2 + blob,
        1 + text + 2,
        1 + 1 + 2 * (name + COMMITTED_BYTES) + 2 * topic,
        0,
        1,
        1,
        1 + text + 1 + text + 6,
        1,
        0,
        1 + len(b"members"),
        1 + name + topic,
        1,
        1 + 4 * PAGE_NUMBER_BYTES,
        PAGE_NUMBER_BYTES,
        len("n0/1"),
        RANGE_BYTES + len("n0/1"),
        2 * RANGE_BYTES + 2 + 1,
        0,
        2 + 1,
        2 * PAGE_NUMBER_BYTES + 2 + 1,
        1 + claim,
        1 + claim,
        1,
        claim + 2 * name + TEXT_BYTES + 2,
        1 + len(b"marker"),
        RANGE_BYTES + 1,
        1,
        1 + 4 * RANGE_BYTES + 2 + 1 + 2 + 1,
        1 + 1 + 2 * TEXT_BYTES + 2 + 1,
        0,
    ]


@pytest.mark.parametrize("operation", EVERY_OPERATION, ids=lambda value: type(value).__name__)
def test_operation_size_is_an_upper_bound_of_its_encoding(operation: Operation) -> None:
    assert len(msgspec.msgpack.encode(operation)) <= operation_size(operation)


def test_size_estimate_of_a_large_offset_commit_is_tight() -> None:
    """The estimate is within a factor of two, so a commit of 10,000 partitions fits an entry."""
    names = [TopicPartition("clicks-of-the-european-shop", number) for number in range(10_000)]
    for offset, epoch, metadata in ((2**63 - 1, 2**31 - 1, "x" * 300), (0, -1, "")):
        offsets = [(name, Offset(offset)) for name in names]
        details = [(epoch, metadata)] * len(names)
        commit = CommitOffsets("g", offsets, details=details, topic_ids={names[0].topic: bytes(16)})
        encoded_size = len(msgspec.msgpack.encode(commit))
        assert encoded_size <= operation_size(commit) <= 2 * encoded_size
    assert operation_size(commit) < 1_000_000


@pytest.mark.parametrize("value", [2**64, 1.0])
@pytest.mark.parametrize("field", ["producer_id", "epoch", "base_sequence"])
def test_append_with_an_unstorable_producer_field_is_rejected(field: str, value: float) -> None:
    stamp = msgspec.structs.replace(ProducerStamp(0, 0, 0), **{field: value})
    with pytest.raises(InvalidRequest, match="Append cannot be stored"):
        check_operation(Append(A, 1, Inline(b"x"), stamp))


def test_size_estimate_of_a_transactional_append_includes_its_records() -> None:
    append = Append(A, 1, Inline(bytes(1000)), transaction=CLAIM)
    assert len(msgspec.msgpack.encode(append)) <= operation_size(append)
