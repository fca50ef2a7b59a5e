"""The stored form of a group whose members name many topics."""

import zlib

import pytest

from tidings.core import documents
from tidings.core.membership import document as module
from tidings.core.membership.document import (
    GroupDocument,
    MemberDocument,
    MemberProtocol,
    PackedGroupDocument,
    decode_group,
    encode_group,
    is_packed,
)
from tidings.errors import Corrupt, InvalidRequest


def group_of(size: int) -> GroupDocument:
    protocols = [MemberProtocol("range", bytes(size))]
    member = MemberDocument("a", None, "", "", 1, 1, protocols, b"")
    return GroupDocument(1, "consumer", "range", "a", is_assigned=False, members=[member])


def test_group_is_packed_only_if_it_would_not_fit_an_entry() -> None:
    for size, expected in ((900_000, False), (1_000_000, True)):
        data = encode_group(group_of(size))
        assert is_packed(data) == expected
        assert decode_group(data) == group_of(size)


def test_group_that_is_larger_than_all_limits_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "DOCUMENT_BYTES_MAX", 1_000_500)
    encode_group(group_of(1_000_000))
    with pytest.raises(InvalidRequest, match="is too large"):
        encode_group(group_of(1_001_000))


@pytest.mark.parametrize("spoil", ["cut", "changed", "twice"])
def test_packed_group_that_is_damaged_is_noticed(spoil: str) -> None:
    packed = zlib.compress(documents.encode(documents.Kind.GROUP, group_of(1)))
    match spoil:
        case "cut":
            packed = packed[:-1]
        case "changed":
            packed = packed[:5] + b"?" + packed[6:]
        case _:
            packed = zlib.compress(encode_group(group_of(1_000_000)))
    data = documents.encode(documents.Kind.GROUP, PackedGroupDocument(packed), 5)
    with pytest.raises(Corrupt):
        decode_group(data)
