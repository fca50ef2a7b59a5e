"""The stored form of a group, from which it is restored after a restart.

`SaveGroup` stores it in the journal, framed by `core/documents.py` as kind G. The frame's layout
version identifies the group type.

A group can also be stored as a *chain*: the bytes `G` and 6, then a whole document, then any number
of `GroupAmendment` documents. Each document is preceded by its size in 4 bytes, so the fold adds an
amendment by appending bytes.
"""

import zlib
from collections.abc import Iterator

import msgspec

from tidings.core import documents
from tidings.core.membership.task_assignor import Role
from tidings.core.membership.topology import Topology
from tidings.errors import Corrupt, InvalidRequest


class MemberProtocol(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An assignment protocol that a member supports, with its metadata."""

    name: str
    metadata: bytes


class MemberDocument(msgspec.Struct, frozen=True, array_like=True):
    """One member; `assignment` is empty until the leader has sent it."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocols: list[MemberProtocol]
    assignment: bytes


class GroupDocument(msgspec.Struct, frozen=True, array_like=True):
    """One generation of a classic group, which may be empty."""

    generation: int
    protocol_type: str
    protocol: str | None
    leader: str | None
    is_assigned: bool
    """Whether the leader has sent the assignments of this generation."""
    members: list[MemberDocument]
    """In the order in which they joined."""
    saved_ms: int = 0
    """The wall-clock time of the save. A group without members has been empty since then."""


type Held = dict[bytes, dict[int, int]]
"""The epoch in which each partition was assigned, by topic id and partition."""

type Planned = dict[bytes, list[int]]
"""Partitions by topic id."""


class ConsumerMemberDocument(msgspec.Struct, frozen=True, array_like=True):
    """A member of a consumer group."""

    member_id: str
    instance_id: str | None
    rack_id: str | None
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    topics: list[str]
    """The subscribed topic names."""
    pattern: str
    """The subscribed regular expression; empty for none."""
    assignor: str | None
    """The preferred server-side assignor."""
    epoch: int
    previous_epoch: int
    assigned: Held
    """The partitions that the member may currently read."""
    revoking: Held
    """The partitions pending revocation."""
    target: Planned
    """The target assignment."""
    session_timeout_ms: int
    protocols: list[MemberProtocol]
    """In order of preference; empty for a member that sends ConsumerGroupHeartbeat."""


class ConsumerGroupDocument(msgspec.Struct, frozen=True, array_like=True):
    """A consumer group (KIP-848), which may be empty."""

    epoch: int
    """Increases when members, subscriptions or topics change."""
    target_epoch: int
    """The epoch for which the targets were computed."""
    topics: dict[bytes, int]
    """The partition count of each topic that the targets cover."""
    members: list[ConsumerMemberDocument]
    """In the order in which they joined."""
    saved_ms: int = 0
    """As in `GroupDocument`."""


class ShareGroupDocument(msgspec.Struct, frozen=True, array_like=True):
    """A share group (KIP-932); fields as in a consumer group.

    Its members get their targets at once, so `assigned` and `revoking` are empty.
    """

    epoch: int
    target_epoch: int
    topics: dict[bytes, int]
    members: list[ConsumerMemberDocument]
    saved_ms: int = 0


type SubscribedGroupDocument = ConsumerGroupDocument | ShareGroupDocument
"""A group whose members subscribe to topics, with broker-side assignment."""

type HeldTasks = dict[Role, dict[str, dict[int, int]]]
"""The epoch in which each task was assigned, by role, subtopology and partition."""

type PlannedTasks = dict[Role, dict[str, list[int]]]
"""Partitions by role and subtopology."""


class StreamsMemberDocument(msgspec.Struct, frozen=True, array_like=True):
    """A member of a streams group; like a consumer group member, but with tasks."""

    member_id: str
    rack_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    process_id: str
    """The member's process, which may host several members."""
    endpoint: tuple[str, int] | None
    """Host and port where the process answers interactive queries."""
    client_tags: dict[str, str]
    epoch: int
    previous_epoch: int
    assigned: HeldTasks
    revoking: HeldTasks
    target: PlannedTasks


class StreamsGroupDocument(msgspec.Struct, frozen=True, array_like=True):
    """A group whose members run the tasks of a Kafka Streams application (KIP-1071)."""

    epoch: int
    target_epoch: int
    topology: Topology | None
    """None until the first member has joined."""
    topics: dict[bytes, int]
    """The partition count of each existing topic in the topology, as of the last assignment."""
    task_counts: dict[str, int] | None
    """By subtopology; None while topics are missing or incorrectly partitioned."""
    standby_count: int
    """The number of standby replicas of each stateful task."""
    members: list[StreamsMemberDocument]
    saved_ms: int = 0


type AssignedGroupDocument = SubscribedGroupDocument | StreamsGroupDocument
"""A group with broker-side assignment."""

type AnyGroupDocument = (
    GroupDocument | ConsumerGroupDocument | ShareGroupDocument | StreamsGroupDocument
)


class PackedGroupDocument(msgspec.Struct, frozen=True, array_like=True):
    """A compressed group document. Repeated topic names can make a group too large for an entry."""

    packed: bytes
    """The document in its own layout, compressed with zlib."""


class GroupAmendment(msgspec.Struct, frozen=True, array_like=True):
    """An incremental change to the preceding documents of a chain. Requires format level 8."""

    removed_ids: list[str]
    """The ids of the members that have left."""
    changes: bytes
    """The group in its own layout, with only new and changed members. New ones join at the end."""


PACKED_FROM_BYTES = 1_000_000
"""The compression threshold. Smaller documents fit any entry, and older brokers can read them."""

DOCUMENT_BYTES_MAX = 64 * 1024 * 1024
"""The maximum size of a group document before compression."""

_LAYOUTS: dict[int, type[AnyGroupDocument]] = {
    1: GroupDocument,
    2: ConsumerGroupDocument,
    3: ShareGroupDocument,
    4: StreamsGroupDocument,
}
_PACKED = 5
_CHAIN_START = documents.DocumentKind.GROUP.starts[6]
_AMENDMENT = 7
_SIZE_BYTES = 4
_LAYOUT_OF = {kind: layout for layout, kind in _LAYOUTS.items()}
_decoders: dict[int, msgspec.msgpack.Decoder[AnyGroupDocument]] = {
    layout: msgspec.msgpack.Decoder(kind) for layout, kind in _LAYOUTS.items()
}


def encode_group(document: AnyGroupDocument) -> bytes:
    """Serialize a group for storage.

    Raises:
        InvalidRequest: The encoded document is larger than `DOCUMENT_BYTES_MAX`.
    """
    return pack_group(layout_group(document))


def layout_group(document: AnyGroupDocument) -> bytes:
    """Encode a group without compression, as input for `pack_group`."""
    return documents.encode(documents.DocumentKind.GROUP, document, _LAYOUT_OF[type(document)])


def pack_group(data: bytes) -> bytes:
    """Compress an encoded group for storage if it is large; see `encode_group`.

    Compression takes 50 ms per megabyte.
    """
    if len(data) <= PACKED_FROM_BYTES:
        return data
    if len(data) > DOCUMENT_BYTES_MAX:
        raise InvalidRequest(f"the member metadata of a group is too large: {len(data)} bytes")
    packed = PackedGroupDocument(zlib.compress(data, level=1))
    return documents.encode(documents.DocumentKind.GROUP, packed, _PACKED)


def is_packed(data: bytes) -> bool:
    """Whether a stored group is compressed, which requires format level 7."""
    return data[1] == _PACKED


def begin_chain(data: bytes) -> bytes:
    """Convert a stored group to a chain, to which amendments can be appended."""
    return _CHAIN_START + _link(data)


def encode_amendment(removed_ids: list[str], changes: AnyGroupDocument) -> bytes:
    """Return the bytes to append to a chain; see `GroupAmendment`."""
    amendment = GroupAmendment(removed_ids, layout_group(changes))
    return _link(documents.encode(documents.DocumentKind.GROUP, amendment, _AMENDMENT))


def _link(data: bytes) -> bytes:
    return len(data).to_bytes(_SIZE_BYTES) + data


def _links(chain: bytes) -> Iterator[bytes]:
    end = len(_CHAIN_START)
    while end < len(chain):
        start = end + _SIZE_BYTES
        end = start + int.from_bytes(chain[end:start])
        if end > len(chain):
            raise Corrupt("group is truncated in the middle of an amendment")
        yield chain[start:end]


def decode_group(data: bytes) -> AnyGroupDocument:
    """Decode a stored group. Raises `Corrupt` on invalid input."""
    if not data.startswith(_CHAIN_START):
        return _decode_whole(data)
    links = _links(data)
    document = _decode_whole(next(links, b""))
    members = {member.member_id: member for member in document.members}
    for link in links:
        amendment = documents.decode(documents.DocumentKind.GROUP, link, _amendment_decoder)
        for member_id in amendment.removed_ids:
            members.pop(member_id, None)
        document = _decode_whole(amendment.changes)
        members.update((member.member_id, member) for member in document.members)
    return msgspec.structs.replace(document, members=list(members.values()))


def _decode_whole(data: bytes) -> AnyGroupDocument:
    if data[1:2] == bytes([_PACKED]):
        data = _unpacked(documents.decode(documents.DocumentKind.GROUP, data, _packed_decoder))
    # Any decoder rejects an unknown layout.
    decoder = _decoders.get(int.from_bytes(data[1:2]), _decoders[1])
    return documents.decode(documents.DocumentKind.GROUP, data, decoder)


_amendment_decoder = msgspec.msgpack.Decoder(GroupAmendment)
_packed_decoder = msgspec.msgpack.Decoder(PackedGroupDocument)


def _unpacked(document: PackedGroupDocument) -> bytes:
    stream = zlib.decompressobj()
    try:
        data = stream.decompress(document.packed, DOCUMENT_BYTES_MAX)
    except zlib.error as error:
        raise Corrupt(f"group cannot be unpacked: {error}") from error
    if not stream.eof or is_packed(data):
        raise Corrupt("group cannot be unpacked: it is cut off, or too large")
    return data


def generation_of(document: AnyGroupDocument) -> int:
    """Return the generation or the epoch of a group, which never decreases."""
    return document.generation if isinstance(document, GroupDocument) else document.epoch


def without_members(document: AnyGroupDocument, now_ms: int) -> AnyGroupDocument:
    """Return a group as if all of its members had left at this time."""
    if not document.members:
        return msgspec.structs.replace(document, saved_ms=now_ms)
    epoch = generation_of(document) + 1
    if isinstance(document, GroupDocument):
        kind = document.protocol_type
        return GroupDocument(
            epoch, kind, None, None, is_assigned=False, members=[], saved_ms=now_ms
        )
    return msgspec.structs.replace(
        document, epoch=epoch, target_epoch=epoch, members=[], saved_ms=now_ms
    )
