r"""Escapes untrusted text for terminals and log lines.

Names and records can contain anything. Control characters can set a terminal's title or overwrite
its output, a line break can forge a log line, and bidirectional marks reorder text. All of these
become visible escapes such as `\x1b`.
"""

import re

_COMMANDS = re.compile(
    r"[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u206f\ud800-\udfff]"
)
"""Control characters, line breaks, bidirectional marks and surrogates."""

_UNESCAPED_COMMANDS = {
    0x7F: re.compile(rb"\x7f"),
    0xC2: re.compile(rb"\xc2[\x80-\x9f]"),
    0xD8: re.compile(rb"\xd8\x9c"),
    0xE2: re.compile(rb"\xe2(?:\x80[\x8e\x8f\xa8-\xae]|\x81[\xa6-\xaf])"),
}
"""Those that JSON need not escape, by their first byte in UTF-8, which is fast to search for."""

_SHORT = {"\n": r"\n", "\r": r"\r", "\t": r"\t"}


def visible(text: str, keep: str = "") -> str:
    """Escape the control characters in a string, except those in `keep`."""

    def escape(match: re.Match[str]) -> str:
        character = match[0]
        if character in keep:
            return character
        number = ord(character)
        return _SHORT.get(character) or (f"\\x{number:02x}" if number < 256 else f"\\u{number:04x}")

    return _COMMANDS.sub(escape, text)


def visible_json(text: str) -> str:
    """Return equivalent JSON in which all control characters are escaped."""
    return _COMMANDS.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def visible_json_lines(lines: bytes) -> bytes:
    """Apply `visible_json` to each line of compact JSON in UTF-8."""
    for first_byte, pattern in _UNESCAPED_COMMANDS.items():
        if first_byte in lines:
            lines = pattern.sub(lambda match: visible_json(match[0].decode()).encode(), lines)
    return lines
