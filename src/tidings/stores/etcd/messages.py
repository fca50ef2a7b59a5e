"""Encodes and decodes the few etcd API messages that the order store needs.

A Protocol Buffers message is a sequence of fields, each with a number, a wire type and a value. The
field numbers come from etcd's `rpc.proto` and `kv.proto`. Unknown fields are skipped.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from tidings.errors import Corrupt

TXN = "/etcdserverpb.KV/Txn"
RANGE = "/etcdserverpb.KV/Range"
DELETE_RANGE = "/etcdserverpb.KV/DeleteRange"
WATCH = "/etcdserverpb.Watch/Watch"
AUTHENTICATE = "/etcdserverpb.Auth/Authenticate"

_VARINT, _FIXED64, _BYTES, _FIXED32 = 0, 1, 2, 5

_EQUAL, _GREATER, _LESS = 0, 1, 2
_CREATE_REVISION, _VALUE = 1, 3
_NO_DELETES = 1


# Encoding -----------------------------------------------------------------------------------------


def _varint(number: int) -> bytes:
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def _number(field: int, value: int) -> bytes:
    return _varint(field << 3 | _VARINT) + _varint(value)


def _bytes(field: int, value: bytes) -> bytes:
    return _varint(field << 3 | _BYTES) + _varint(len(value)) + value


def is_absent(key: bytes) -> bytes:
    """A condition: the key does not exist."""
    return _number(1, _EQUAL) + _number(2, _CREATE_REVISION) + _bytes(3, key) + _number(5, 0)


def is_present(key: bytes) -> bytes:
    """A condition: the key exists."""
    return _number(1, _GREATER) + _number(2, _CREATE_REVISION) + _bytes(3, key) + _number(5, 0)


def holds(key: bytes, value: bytes) -> bytes:
    """A condition: the key has this value."""
    return _number(1, _EQUAL) + _number(2, _VALUE) + _bytes(3, key) + _bytes(7, value)


def is_below(key: bytes, value: bytes) -> bytes:
    """A condition: the key's value sorts before this one, byte by byte."""
    return _number(1, _LESS) + _number(2, _VALUE) + _bytes(3, key) + _bytes(7, value)


def is_above(key: bytes, value: bytes) -> bytes:
    """A condition: the key's value is greater than this one."""
    return _number(1, _GREATER) + _number(2, _VALUE) + _bytes(3, key) + _bytes(7, value)


def begins_with(key: bytes, value: bytes) -> list[bytes]:
    """Two conditions: the key's value has this proper prefix."""
    after = (int.from_bytes(value) + 1).to_bytes(len(value))
    return [is_above(key, value), is_below(key, after)]


def put(key: bytes, value: bytes) -> bytes:
    """A transaction operation: write a key."""
    return _bytes(2, _bytes(1, key) + _bytes(2, value))


def get(key: bytes, end: bytes = b"") -> bytes:
    """A transaction operation: read a key, or the range up to `end`, in key order."""
    return _bytes(1, range_request(key, end))


def transaction(
    conditions: Iterable[bytes], success: Iterable[bytes], failure: Iterable[bytes] = ()
) -> bytes:
    """A request: execute `success` if all conditions hold, and `failure` otherwise."""
    parts = [_bytes(1, condition) for condition in conditions]
    parts += [_bytes(2, operation) for operation in success]
    parts += [_bytes(3, operation) for operation in failure]
    return b"".join(parts)


def range_request(key: bytes, end: bytes = b"", *, count_max: int = 0) -> bytes:
    """Encode a linearizable RangeRequest for `key`, or for the range [`key`, `end`)."""
    request = _bytes(1, key)
    if end:
        request += _bytes(2, end)
    if count_max:
        request += _number(3, count_max)
    return request


def keys_only(range_of: bytes) -> bytes:
    """Modify a range request to omit the values."""
    return range_of + _number(8, 1)


def delete_range_request(key: bytes, end: bytes) -> bytes:
    """A request: delete the keys from `key` up to, but excluding, `end`."""
    return _bytes(1, key) + _bytes(2, end)


def watch_request(key: bytes, end: bytes, start_revision: int) -> bytes:
    """A request: watch for all puts since `start_revision`."""
    create_request = (
        _bytes(1, key) + _bytes(2, end) + _number(3, start_revision) + _number(5, _NO_DELETES)
    )
    return _bytes(1, create_request)


def authenticate_request(name: str, password: str) -> bytes:
    """A request for an authentication token."""
    return _bytes(1, name.encode()) + _bytes(2, password.encode())


# Decoding -----------------------------------------------------------------------------------------


class Fields:
    """The fields of one message, by number. Repeated fields keep their order."""

    def __init__(self, data: bytes) -> None:
        """Decode a message.

        Raises:
            Corrupt: It is malformed.
        """
        self._numbers: dict[int, int] = {}
        self._bytes: dict[int, list[bytes]] = {}
        position = 0
        try:
            while position < len(data):
                tag, position = _read_varint(data, position)
                position = self._read_field(tag, data, position)
        except IndexError:
            raise Corrupt("etcd sent a truncated response") from None

    def _read_field(self, tag: int, data: bytes, position: int) -> int:
        field, kind = tag >> 3, tag & 7
        if kind == _VARINT:
            self._numbers[field], position = _read_varint(data, position)
        elif kind == _BYTES:
            size, position = _read_varint(data, position)
            if position + size > len(data):
                raise IndexError
            self._bytes.setdefault(field, []).append(data[position : position + size])
            position += size
        elif kind in {_FIXED64, _FIXED32}:
            position += 8 if kind == _FIXED64 else 4
        else:
            raise Corrupt(f"etcd sent a field of the unknown wire type {kind}")
        return position

    def number(self, field: int) -> int:
        """Return an integer field; 0 if it is absent."""
        return self._numbers.get(field, 0)

    def all(self, field: int) -> list[bytes]:
        """Return all values of a bytes, string or message field."""
        return self._bytes.get(field, [])

    def one(self, field: int) -> bytes:
        """Return the last value of a bytes, string or message field; empty if it is absent."""
        values = self.all(field)
        return values[-1] if values else b""


def _read_varint(data: bytes, position: int) -> tuple[int, int]:
    number = shift = 0
    while True:
        byte = data[position]
        position += 1
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number, position
        shift += 7


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A key and its value."""

    key: bytes
    value: bytes
    mod_revision: int
    """The revision at which the key was last written."""

    @classmethod
    def decode(cls, data: bytes) -> KeyValue:
        """Decode a KeyValue message."""
        fields = Fields(data)
        return cls(fields.one(1), fields.one(5), fields.number(3))


@dataclass(frozen=True, slots=True)
class RangeResponse:
    """The keys and values in a range, in order."""

    pairs: list[KeyValue]
    count: int
    """The number of keys in the range, regardless of the request's limit."""
    revision: int
    """The revision at which the range was read."""

    @classmethod
    def decode(cls, data: bytes) -> RangeResponse:
        """Decode a RangeResponse message."""
        fields = Fields(data)
        pairs = [KeyValue.decode(item) for item in fields.all(2)]
        return cls(pairs, fields.number(4), Fields(fields.one(1)).number(3))

    @property
    def value(self) -> bytes | None:
        """The value of the single requested key; None if it does not exist."""
        return self.pairs[0].value if self.pairs else None


@dataclass(frozen=True, slots=True)
class TxnResponse:
    """Whether the conditions of a transaction held, and the results of its reads."""

    succeeded: bool
    ranges: list[RangeResponse]

    @classmethod
    def decode(cls, data: bytes) -> TxnResponse:
        """Decode a TxnResponse message."""
        fields = Fields(data)
        responses = [Fields(item) for item in fields.all(3)]
        ranges = [
            RangeResponse.decode(response.one(1)) for response in responses if response.all(1)
        ]
        return cls(bool(fields.number(2)), ranges)


@dataclass(frozen=True, slots=True)
class WatchResponse:
    """A message in a watch stream."""

    is_over: bool
    """Whether the watch was cancelled, for example because its next revision was compacted."""
    reason: str
    put: list[KeyValue]

    @classmethod
    def decode(cls, data: bytes) -> WatchResponse:
        """Decode a WatchResponse message."""
        fields = Fields(data)
        events = [Fields(event) for event in fields.all(11)]
        return cls(
            is_over=bool(fields.number(4)),
            reason=fields.one(6).decode(errors="replace"),
            put=[KeyValue.decode(event.one(2)) for event in events if not event.number(1)],
        )
