"""Tells binary data from text, which may be in any encoding that extends ASCII."""

import re
from collections.abc import Sequence

from tidings.errors import InvalidRequest

SAMPLE_BYTES = 8 * 1024
"""Only the beginning of an input is examined."""

_HEAD_BYTES = 32
_BYTES_PER_STRAY = 100
"""Text has few stray control characters, and not several where a binary file has its header."""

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
    if found and not _are_strays(found, sample, is_utf8=is_utf8):
        raise BinaryInput(
            f"the input is binary data (byte {found[0].end():,} is 0x{found[0][0][-1]:02x}), which "
            "would be cut at each line feed."
        )


def _are_strays(found: Sequence[re.Match[bytes]], sample: bytes, *, is_utf8: bool) -> bool:
    """Return whether control characters are accidents in text, as in a log or an export."""
    # Most Protobuf messages begin with a line feed, and may continue with long text.
    if sample.startswith(b"\n") or found[0].start() == 0:
        return False
    if is_utf8 and len(found) == 1:
        return True
    return found[0].start() >= _HEAD_BYTES and len(found) * _BYTES_PER_STRAY <= len(sample)
