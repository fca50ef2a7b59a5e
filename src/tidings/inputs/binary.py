"""Tells binary data from text, which may be in any encoding that extends ASCII."""

import re

from tidings.errors import InvalidRequest

SAMPLE_BYTES = 8 * 1024
"""Only the beginning of an input is examined."""

_HEAD_BYTES = 32
_BYTES_PER_STRAY = 100
"""A log may have a stray control character, but not many, and not where a file has its header."""

_CONTROL = re.compile(
    rb"[\0\x04-\x06\x10-\x19]|\A\x08|\A\n[\x80-\xff]?[\x01-\x08\x0b\x0e\x0f\x1a\x1c-\x1f]"
)
"""The control characters that neither terminals nor FIX, Hive, HL7 and ISO 2022 put into text, and
the beginnings of Protobuf messages.
"""

_CONTROL_OUTSIDE_UTF8 = re.compile(_CONTROL.pattern + rb"|[\x01-\x03\x07\x08](?![ -~\r\n])")
"""The separators of such text are followed by more text."""


class BinaryInput(InvalidRequest):
    """An input that would be split into lines is not text."""


def check_text(start: bytes) -> None:
    """Raise BinaryInput if the beginning of an input is binary data."""
    sample = start[:SAMPLE_BYTES]
    # The sample may end inside a character.
    is_utf8 = "\ufffd" not in sample.decode(errors="replace")[:-1]
    found = [*(_CONTROL if is_utf8 else _CONTROL_OUTSIDE_UTF8).finditer(sample)]
    # Most Protobuf messages begin with a line feed, and may continue with long text.
    head_bytes = len(sample) if sample.startswith(b"\n") else _HEAD_BYTES
    if found and (found[0].start() < head_bytes or len(found) * _BYTES_PER_STRAY > len(sample)):
        raise BinaryInput(
            f"the input is binary data (byte {found[0].end():,} is 0x{found[0][0][-1]:02x}), which "
            "would be cut at each line feed."
        )
