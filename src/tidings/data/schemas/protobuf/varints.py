"""Encodes and decodes Protobuf message indexes.

The indexes precede a Protobuf payload and select a message type in the schema.
"""

from collections.abc import Sequence

_DEPTH_MAX = 100
"""The maximum message nesting depth; protoc's own limit is lower."""


def read_indexes(payload: bytes) -> tuple[list[int], int]:
    """Return the indexes, one per nesting level, and the position where the message begins.

    The encoding is a count followed by the indexes, all as zigzag varints. A single 0 selects the
    first message. Old serializers wrote plain varints, which look negative when decoded as zigzag.

    Raises:
        ValueError: The payload has no valid message indexes.
    """
    if payload[:1] == b"\0":
        return [0], 1
    numbers, position = _read(payload, 0, 1)
    count = _signed(numbers[0])
    if count == 0:
        return [0], position
    if count > 0:
        written, position = _read(payload, position, count)
        indexes = [_signed(index) for index in written]
        if min(indexes) >= 0:
            return indexes, position
    return _read(payload, _read(payload, 0, 1)[1], numbers[0])


def write_indexes(indexes: Sequence[int]) -> bytes:
    """Encode message indexes; the inverse of `read_indexes`."""
    if list(indexes) == [0]:
        return b"\0"
    data = bytearray()
    for number in (len(indexes), *indexes):
        rest = number << 1
        while rest > 0x7F:
            data.append(rest & 0x7F | 0x80)
            rest >>= 7
        data.append(rest)
    return bytes(data)


def _read(payload: bytes, position: int, count: int) -> tuple[list[int], int]:
    if count > _DEPTH_MAX:
        raise ValueError("the record has no message indexes")
    numbers: list[int] = []
    value = shift = 0
    while len(numbers) < count:
        if position == len(payload) or shift > 28:
            raise ValueError("the record's message indexes are truncated")
        byte = payload[position]
        position += 1
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            numbers.append(value)
            value = shift = 0
    return numbers, position


def _signed(number: int) -> int:
    return number >> 1 ^ -(number & 1)
