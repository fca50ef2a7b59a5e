"""Makes the output of `kcat -J` valid JSON: kcat copies binary data into its strings."""

import base64
import json
import re

_START = re.compile(
    rb'\{"topic": ?"[^"]*", ?"partition": ?\d+, ?"offset": ?\d+, ?"(?:tstype|ts|broker)":'
)
_STRING = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*"?')


def is_from_kcat(data: bytes) -> bool:
    """Return whether a line or a file starts as the output of `kcat -J` does."""
    return _START.match(data) is not None


def with_base64(line: bytes) -> bytes:
    """Replace the binary strings in a line of kcat by `{"base64": …}`. Keep any other line."""
    return _STRING.sub(_replacement, line) if is_from_kcat(line) and not _is_utf8(line) else line


def _replacement(string: re.Match[bytes]) -> bytes:
    if _is_utf8(string[0]):
        return string[0]
    try:
        text = json.loads(string[0].decode(errors="surrogateescape"))
        return b'{"base64":"%s"}' % base64.b64encode(text.encode(errors="surrogateescape"))
    except ValueError:
        return b"?"  # The line is damaged. Its error must not suggest another encoding.


def _is_utf8(data: bytes) -> bool:
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return True
