"""Encodes the successive documents of one group, as a whole or as amendments.

In a rebalance with broker-side assignment, each member changes in a heartbeat of its own. Storing
the whole group each time would write bytes in proportion to the square of its size.
"""

from itertools import compress
from operator import attrgetter, is_not

import msgspec
from msgspec.structs import replace

from tidings.core.membership.document import (
    PACKED_FROM_BYTES,
    AnyGroupDocument,
    GroupDocument,
    begin_chain,
    encode_amendment,
    layout_group,
)

AMENDED_FROM_MEMBERS = 3
"""The minimum group size for amendments. Smaller groups are always stored in full."""

AMENDMENTS_MAX = 500
"""The maximum number of amendments in a chain, which is decoded in one step."""

_encoder = msgspec.msgpack.Encoder()
_member_id = attrgetter("member_id")


class GroupEncoder:
    """Encodes a group, reusing the cached encoding of each member whose document is unchanged.

    Documents are compared by identity with those of the previous call.

    Each result must be stored before the next call, because an amendment refers to it.
    """

    def __init__(self) -> None:
        # The members of the previous document and their encodings, by id and in order.
        self._members: dict[str, object] = {}
        self._encoded: dict[str, msgspec.Raw] = {}
        # How many amendments may follow, and their total size.
        self._room_count = 0
        self._room_bytes = 0

    def layout(self, document: AnyGroupDocument) -> bytes:
        """Encode the whole group without compression, as input for `pack_group`."""
        member_ids = list(map(_member_id, document.members))
        self._update(document, member_ids)
        if list(self._members) != member_ids:
            self._members = dict(zip(member_ids, document.members, strict=True))
        encoded = list(map(self._encoded.__getitem__, member_ids))
        data = layout_group(replace(document, members=encoded))
        self._room_count, self._room_bytes = 0, min(len(data), PACKED_FROM_BYTES)
        return data

    def make_amendable(self, document: AnyGroupDocument, packed: bytes) -> bytes:
        """Return the bytes to store for a whole group, if the journal supports amendments."""
        if not _is_amendable(document):
            return packed
        self._room_count = AMENDMENTS_MAX
        return begin_chain(packed)

    def amendment(self, document: AnyGroupDocument) -> bytes | None:
        """Return an amendment to the stored document, or None if a full rewrite is needed.

        The amendments of a chain are never larger than the document that begins it.
        """
        if not self._room_count or not _is_amendable(document):
            return None
        member_ids = list(map(_member_id, document.members))
        removed_ids, changed = self._update(document, member_ids)
        data = encode_amendment(removed_ids, replace(document, members=changed))
        self._room_count -= 1
        self._room_bytes -= len(data)
        # An amendment cannot move a member, as when it has left and rejoined since the last save.
        is_in_order = list(self._members) == member_ids
        return data if is_in_order and self._room_bytes >= 0 else None

    def _update(
        self, document: AnyGroupDocument, member_ids: list[str]
    ) -> tuple[list[str], list[msgspec.Raw]]:
        """Return the ids of removed members, and the encodings of new and changed ones."""
        removed_ids = sorted(self._members.keys() - member_ids)
        for member_id in removed_ids:
            del self._members[member_id], self._encoded[member_id]
        has_changed = list(map(is_not, document.members, map(self._members.get, member_ids)))
        changed = []
        members = zip(member_ids, document.members, strict=True)
        for member_id, member in compress(members, has_changed):
            self._members[member_id] = member
            self._encoded[member_id] = encoded = msgspec.Raw(_encoder.encode(member))
            changed.append(encoded)
        return removed_ids, changed


def _is_amendable(document: AnyGroupDocument) -> bool:
    # All members of a classic group change together.
    return not isinstance(document, GroupDocument) and len(document.members) >= AMENDED_FROM_MEMBERS
