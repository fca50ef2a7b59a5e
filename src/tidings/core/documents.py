"""The envelope of every stored document: its kind, its layout version, and a checksum.

byte 0      kind      E entry, P index page, C checkpoint, G group
byte 1      version   layout version, from 1; for entries and checkpoints, the format level
bytes 2-5   checksum  CRC-32 of the body, seeded with version - 1, big-endian
bytes 6-    body      MessagePack; structures are arrays, so fields may only be added at the end
"""

import zlib
from enum import Enum

import msgspec

from tidings.core.levels import FIRST_LEVEL, NEWEST_LEVEL
from tidings.errors import Corrupt

HEADER_BYTES = 6
VERSION = 1
"""The layout version of documents that have no format level."""

MOVED = b"M"
"""The first byte of the final slot in a journal that `tidings copy` has moved.

It is not a valid document kind, so every version of Tidings stops reading there.
"""

GROUP_VERSION = 7
"""The newest layout of group documents; each group protocol has its own."""


class DocumentKind(Enum):
    """The kind of a document."""

    ENTRY = b"E", NEWEST_LEVEL
    PAGE = b"P", VERSION
    CHECKPOINT = b"C", NEWEST_LEVEL
    GROUP = b"G", GROUP_VERSION

    def __init__(self, letter: bytes, newest_version: int) -> None:
        self.letter = letter
        self.newest_version = newest_version
        # The first bytes of its documents, by version. There is no version 0.
        self.starts = [letter + version.to_bytes() for version in range(newest_version + 1)]
        self.known_starts = frozenset(self.starts[FIRST_LEVEL:])


_encoder = msgspec.msgpack.Encoder()


def encode(kind: DocumentKind, body: msgspec.Struct, version: int = VERSION) -> bytes:
    """Encode and frame `body`. Equal bodies with the same mapping order give equal bytes."""
    packed = _encoder.encode(body)
    return header(kind, version, checksum(packed, version - 1)) + packed


def header(kind: DocumentKind, version: int, body_checksum: int) -> bytes:
    """Return the header that precedes a body.

    Its checksum is `checksum(body, version - 1)`, so that a damaged version is noticed.
    """
    return kind.starts[version] + body_checksum.to_bytes(4, "big")


def array_header(count: int) -> bytes:
    """Return the MessagePack header of an array with `count` items."""
    if count < 16:
        return (0x90 | count).to_bytes()
    return b"\xdc" + count.to_bytes(2) if count < 2**16 else b"\xdd" + count.to_bytes(4)


checksum = zlib.crc32
"""Returns the checksum of some bytes, given the checksum of the preceding bytes."""


def decode[T](kind: DocumentKind, data: bytes, decoder: msgspec.msgpack.Decoder[T]) -> T:
    """Return the body of a stored document.

    Raises:
        Corrupt: Wrong kind, unknown version, damaged bytes or a body that does not match the
        schema.
    """
    if data[:2] not in kind.known_starts:
        raise _foreign(kind, data)
    if not is_intact(kind, data):
        raise Corrupt(f"{kind.name.lower()} fails its checksum: the stored bytes have changed")
    return decode_body(kind, data, decoder)


def is_intact(kind: DocumentKind, data: bytes) -> bool:
    """Whether bytes are a document of this kind that passes its checksum."""
    if data[:2] not in kind.known_starts:
        return False
    body = memoryview(data)[HEADER_BYTES:]
    return header(kind, data[1], checksum(body, data[1] - 1)) == data[:HEADER_BYTES]


def decode_body[T](kind: DocumentKind, data: bytes, decoder: msgspec.msgpack.Decoder[T]) -> T:
    """Decode the body of a document whose frame has already been validated.

    Raises:
        Corrupt: The body does not match the schema.
    """
    try:
        return decoder.decode(memoryview(data)[HEADER_BYTES:])
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt(f"{kind.name.lower()} is malformed: {error}") from error


def _foreign(kind: DocumentKind, data: bytes) -> Corrupt:
    """Return the error for a document with an unexpected header."""
    if data[:1] == MOVED:
        return Corrupt(
            "the journal ends here: `tidings copy` has moved it to other stores. Restart this "
            "process to see the new location"
        )
    if data[:1] != kind.letter:
        return Corrupt(f"expected a document of kind {kind.letter!r}, found {data[:1]!r}")
    return Corrupt(
        f"{kind.name.lower()} has layout {data[1:2].hex() or 'none'}, but this version of "
        f"Tidings reads {kind.newest_version}: run the version that wrote it"
    )
