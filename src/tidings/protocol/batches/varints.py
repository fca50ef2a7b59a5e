"""Zigzag varints, as used in records: seven bits per byte, least significant first."""

from tidings.errors import InvalidRequest


def varint(number: int) -> bytes:
    """Encode a signed 64-bit integer."""
    zigzag = (number << 1) ^ (number >> 63)
    out = bytearray()
    while zigzag > 0x7F:
        out.append(zigzag & 0x7F | 0x80)
        zigzag >>= 7
    out.append(zigzag)
    return bytes(out)


def read_varint(data: bytes | memoryview, position: int, bits: int = 64) -> tuple[int, int]:
    """Decode a varint; return it and the position after it.

    Raises:
        InvalidRequest: The varint is truncated, or has more than `bits` bits.
    """
    try:
        byte = data[position]
        if byte < 0x80:
            return (byte >> 1) ^ -(byte & 1), position + 1
        value, shift = byte & 0x7F, 7
        while shift < bits:
            position += 1
            byte = data[position]
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                if value >> bits:
                    break
                return (value >> 1) ^ -(value & 1), position + 1
            shift += 7
    except IndexError:
        pass
    raise InvalidRequest(f"a varint is truncated or has more than {bits} bits")
