"""Changes a request before it is handled, so that clients do not wait and all writes are seen."""

import struct

import msgspec

from tidings.kafka.server.request_handler import Pending
from tidings.protocol.wire.codec import is_flexible
from tidings.protocol.wire.decoding import Cursor

_CLIENT_ID_AT = 8
"""Where the size of the client id is in every request."""

_NO_REPLICA_ID_FROM = 15
"""From this version of Fetch on, the time to wait is the first field; before, the second."""

_LEADER_ONLY = 1

_SIZE = struct.Struct(">h")
_NUMBER = struct.Struct(">i")


def without_waiting(pending: Pending) -> Pending:
    """Return a Fetch request that is answered at once."""
    frame, cursor = _opened(pending)
    if pending.prefix.api_version < _NO_REPLICA_ID_FROM:
        cursor.take(_NUMBER.size)
    _NUMBER.pack_into(frame, cursor.position, 0)
    return msgspec.structs.replace(pending, frame=bytes(frame))


def with_acknowledgement(pending: Pending) -> Pending:
    """Return a Produce request that is answered, also if its producer wants no answer."""
    frame, cursor = _opened(pending)
    # The transactional id, which may be null, is before `acks`.
    if is_flexible(pending.api.module, pending.prefix.api_version):
        cursor.take(max(0, cursor.uvarint() - 1))
    else:
        (size,) = _SIZE.unpack(cursor.take(_SIZE.size))
        cursor.take(max(0, size))
    _SIZE.pack_into(frame, cursor.position, _LEADER_ONLY)
    return msgspec.structs.replace(pending, frame=bytes(frame))


def _opened(pending: Pending) -> tuple[bytearray, Cursor]:
    """Return a copy of a request that can be changed, and where its body begins."""
    frame = bytearray(pending.frame)
    (size,) = _SIZE.unpack_from(frame, _CLIENT_ID_AT)
    cursor = Cursor(memoryview(frame), _CLIENT_ID_AT + _SIZE.size + max(0, size))
    if is_flexible(pending.api.module, pending.prefix.api_version):
        cursor.skip_tagged()
    return frame, cursor
