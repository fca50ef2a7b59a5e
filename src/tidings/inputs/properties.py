"""Java properties files: `name=value` lines, as Kafka's tools read them."""

import re

from tidings.errors import InvalidRequest

_LINE = re.compile(r"((?:\\.|[^\\:=\s])*)\s*[:=]?\s*(.*)", re.DOTALL)
_ESCAPE = re.compile(r"\\(u[0-9a-fA-F]{4}|.)", re.DOTALL)
_CONTROL = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}


def read_properties(text: str) -> dict[str, str]:
    """Parse a properties file. If a name is repeated, the last value wins.

    Raises:
        InvalidRequest: A line has no name, or an invalid escape.
    """
    properties = {}
    for line in _logical_lines(text):
        match = _LINE.fullmatch(line)
        assert match is not None, "the pattern matches every line"
        name, value = map(_without_escapes, match.groups())
        if not name:
            raise InvalidRequest("a line of the properties file has no name")
        properties[name] = value
    return properties


def _logical_lines(text: str) -> list[str]:
    """Return the lines without comments; a backslash at the end joins a line with the next."""
    lines = []
    unfinished: list[str] = []
    for line in re.split(r"\r\n?|\n", text):
        stripped = line.lstrip()
        if not unfinished and (not stripped or stripped[0] in "#!"):
            continue
        if (len(stripped) - len(stripped.rstrip("\\"))) % 2 == 0:
            lines.append("".join((*unfinished, stripped)))
            unfinished = []
        elif stripped[:-1]:
            unfinished.append(stripped[:-1])
    return [*lines, "".join(unfinished)] if unfinished else lines


def _without_escapes(text: str) -> str:
    # Java escapes a character above U+FFFF as a surrogate pair, which UTF-16 joins.
    units = _ESCAPE.sub(_unescaped, text).encode("utf-16", "surrogatepass")
    return units.decode("utf-16", "surrogatepass")


def _unescaped(match: re.Match[str]) -> str:
    escaped = match[1]
    if escaped == "u":
        raise InvalidRequest(r"a property has an invalid \u escape. Write \\ for a backslash.")
    if len(escaped) > 1:
        return chr(int(escaped[1:], 16))
    return _CONTROL.get(escaped, escaped)
