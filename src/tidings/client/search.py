"""Full-text search in records, ignoring case and JSON escapes."""

import re
import unicodedata
from collections.abc import Sequence
from itertools import islice

import msgspec

from tidings.errors import InvalidRequest

TERMS_MAX = 100

_BYTES_PER_POSITION_MIN = 16

_ESCAPE = re.compile(r"\\(?:u([dD][89abAB]..)\\u([dD][c-fC-F]..)|u([0-9a-fA-F]{4})|(.))", re.DOTALL)

_ALWAYS_ESCAPED = '"\\'
"""Characters that JSON must escape, besides control characters."""

_PUNCTUATION = re.compile(r"\s*([:,{}\[\]])\s*")
"""Matches JSON punctuation and the surrounding whitespace, which varies between serializers."""

_LITERAL = re.compile(rb"[a-z0-9 _.;!?#$%()|~^-]+")
"""Characters that every JSON serializer writes unescaped and without added spaces."""

_DISGUISES = [character.encode() for character in "\u212a\u0130\u037e"]
"""The other characters that `fold` turns into one of those: k, i and the semicolon."""

_DISGUISING_ESCAPE = re.compile(rb"\\u(?:00[2-7]|212[aA]|0130|037[eE])")
"""The JSON escapes of all these characters."""

_TERM = re.compile(r'(?:"[^"]*"?|[^\s"])+')
"""Matches a search term, which may contain whitespace only inside quotes."""

_QUOTED = re.compile(r'"([^"]+)"?')


class Search:
    """A list of search terms that must all occur, in any order.

    A phrase in double quotes is one term, and so is a fragment of JSON such as `"total": 7`.
    """

    def __init__(self, query: str) -> None:
        """Raise InvalidRequest if there are too many terms."""
        query = fold(query)
        self._is_json = '"' in query
        if self._is_json:
            query = _PUNCTUATION.sub(r"\1", query)
        terms = _TERM.findall(query)
        if len(terms) > TERMS_MAX:
            raise InvalidRequest(f"The search has too many terms (limit: {TERMS_MAX}).")
        self.terms = [quoted[1] if (quoted := _QUOTED.fullmatch(term)) else term for term in terms]
        self.literal_parts = literal_parts(" \n".join(self.terms))
        """Byte strings that occur in the lowercased bytes of every matching record."""

    def matches(self, text: str) -> bool:
        """Return whether a string contains all terms."""
        text = fold(text)
        if self._is_json:
            text = _PUNCTUATION.sub(r"\1", text)
        return all(term in text for term in self.terms)


def searchable_text(data: bytes | None) -> str:
    """Convert a key, value or header to searchable text."""
    text = (data or b"").decode(errors="replace")
    return unescape(text) if "\\" in text and is_json(data or b"") else text


def is_json(data: bytes) -> bool:
    """Return whether bytes are a JSON object, array or string."""
    if not data.lstrip().startswith((b"{", b"[", b'"')):
        return False
    try:
        msgspec.json.decode(data, type=msgspec.Raw)
    except ValueError, RecursionError:
        return False
    return True


def unescape(json: str) -> str:
    r"""Return equivalent JSON without needless escapes: `ö` instead of `\u00f6`."""
    return _ESCAPE.sub(_character, json) if "\\" in json else json


def _character(escape: re.Match[str]) -> str:
    high, low, code, other = escape.groups()
    if high:
        return chr(0x10000 + (int(high, 16) - 0xD800) * 0x400 + int(low, 16) - 0xDC00)
    if other:
        return "/" if other == "/" else escape[0]
    character = chr(int(code, 16))
    is_invisible = unicodedata.category(character) in ("Cc", "Cf", "Cs")
    return escape[0] if is_invisible or character in _ALWAYS_ESCAPED else character


def fold(text: str) -> str:
    """Normalize a string for case-insensitive comparison."""
    if text.isascii():
        return text.lower()
    return unicodedata.normalize("NFC", text).lower().replace("ς", "σ")  # noqa: RUF001 -- the two forms of sigma


def possible_matches(
    records: bytes, parts: Sequence[bytes], marks: Sequence[bytes]
) -> list[int] | None:
    """Return ascending positions, of which each record with all `literal_parts` contains one.

    So does each record with one of the `marks`. If the positions are too many to save time, the
    result is None.
    """
    lowered = records.lower() if any(map(bytes.islower, parts)) else records
    longest, *others = sorted(parts, key=len, reverse=True)
    count_max = len(records) // _BYTES_PER_POSITION_MIN + 1
    positions = _positions(lowered, longest, count_max)
    if positions and not all(part in lowered for part in others):
        positions.clear()
    for mark in (*marks, *_DISGUISES):
        if mark[0] in records:  # This is ten times as fast as the search.
            positions += _positions(records, mark, count_max)
    if b"\\" in records:
        escapes = islice(_DISGUISING_ESCAPE.finditer(records), count_max)
        positions += [escape.start() for escape in escapes]
    return sorted(positions) if len(positions) < count_max else None


def _positions(data: bytes, wanted: bytes, count_max: int) -> list[int]:
    positions: list[int] = []
    position = -1
    while len(positions) < count_max and (position := data.find(wanted, position + 1)) >= 0:
        positions.append(position)
    return positions


def literal_parts(folded: str) -> list[bytes]:
    """Return the parts of a case-folded string that appear verbatim in any serialization."""
    parts = _LITERAL.findall(folded.encode(errors="replace").replace(b"?", b"\n"))
    return [stripped for part in parts if (stripped := part.strip())]
