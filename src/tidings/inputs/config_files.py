"""Reads configuration files and secrets, with limits on their size and nesting.

A path may name a log, a device or an endless pipe by mistake, so its reported size proves nothing.
"""

import errno
import json
import re
from pathlib import Path
from typing import Any

from tidings.inputs.text import decode_text

CONFIG_BYTES_MAX = 1024 * 1024
"""The maximum size of a file with settings, a password or a token."""

COLLECTION_BYTES_MAX = 16 * 1024 * 1024
"""The maximum size of a file that may list thousands of certificates, users or requests."""

DEPTH_MAX = 32
"""The maximum nesting of arrays and tables. Each dot in a TOML key counts as a level."""

_TOKEN = re.compile(
    r'''"""(?>(?:[^"\\]+|\\.|"(?!""))*)"{0,5}|"(?>(?:[^"\\\n]+|\\.)*)"?'''
    r"""|'''(?>(?:[^']+|'(?!''))*)'{0,5}|'[^'\n]*'?"""
    r"|#[^\n]*|[][{}.,\n]",
    re.DOTALL,
)
"""Matches a string or a comment of TOML or JSON, or a character that changes the depth."""


def read_config_bytes(file: Path, bytes_max: int = CONFIG_BYTES_MAX) -> bytes:
    """Return the contents of a file, device or pipe.

    Raises:
        OSError: It cannot be read, or is too large. `strerror` says which.
    """
    with file.open("rb") as source:
        data = source.read(bytes_max + 1)
    if len(data) > bytes_max:
        raise OSError(errno.EFBIG, f"the file is too large (limit: {bytes_max:,} bytes)")
    return data


def read_config_text(file: Path, bytes_max: int = CONFIG_BYTES_MAX) -> str:
    """Like `read_config_bytes`, for text. Also raises the errors of `decode_text`."""
    return decode_text(read_config_bytes(file, bytes_max))


def parse_toml(text: str) -> dict[str, Any]:
    """Parse TOML. Raises ValueError if it is malformed or nested too deeply."""
    import tomllib  # noqa: PLC0415 -- a broker without a file starts faster

    _check_depth(text)
    return tomllib.loads(text)


def parse_json(text: str) -> Any:  # noqa: ANN401 -- any JSON
    """Parse JSON. Raises ValueError if it is malformed or nested too deeply."""
    _check_depth(text)
    return json.loads(text)


def _check_depth(text: str) -> None:
    """Check before parsing: parsers recurse, and a long dotted key takes quadratic memory."""
    outer, depth = [0], 0
    for token in _TOKEN.finditer(text):
        match token[0]:
            case "[" | "{":
                depth += 1
                outer.append(depth)
            case ".":
                depth += 1
            case "]" | "}" if len(outer) > 1:
                outer.pop()
                depth = outer[-1]
            case "," | "\n":
                depth = outer[-1]
            case _:
                pass
        if depth > DEPTH_MAX:
            raise ValueError(f"it is nested too deeply (limit: {DEPTH_MAX} levels)")
