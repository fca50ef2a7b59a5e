"""Finds words in text, as people see it: in any case, and without the escapes of JSON."""

import re
import unicodedata

WORDS_MAX = 20
"""The most words that are looked for; others are ignored."""

_ESCAPE = re.compile(r"\\(?:u([dD][89abAB]..)\\u([dD][c-fC-F]..)|u([0-9a-fA-F]{4})|(.))", re.DOTALL)

_NEEDED = '"\\'
"""Characters that JSON has to escape, beside control characters."""

_AROUND_MARKS = re.compile(r"\s*([:,{}\[\]])\s*")
"""Serializers put spaces around these, or none."""

_SURE = re.compile(rb"[a-z0-9 _.;!?#$%()|~^-]+")
"""Characters that every serializer of JSON writes as they are, and without spaces around them."""


def readable(json: str) -> str:
    r"""Return JSON of the same value with `ö` instead of `\u00f6`."""
    return _ESCAPE.sub(_character, json) if "\\" in json else json


def _character(found: re.Match[str]) -> str:
    high, low, code, other = found.groups()
    if high:
        return chr(0x10000 + (int(high, 16) - 0xD800) * 0x400 + int(low, 16) - 0xDC00)
    if other:
        return "/" if other == "/" else found[0]
    character = chr(int(code, 16))
    is_needed = character in _NEEDED or unicodedata.category(character) in ("Cc", "Cf", "Cs")
    return found[0] if is_needed else character


def folded(text: str) -> str:
    """Return a text for comparisons that ignore case."""
    if text.isascii():
        return text.lower()
    return unicodedata.normalize("NFC", text).lower().replace("ς", "σ")  # noqa: RUF001 -- the two forms of sigma


def sure_parts(text: str) -> list[bytes]:
    """Return parts of a folded text that are in all data, in lower case, with this text in it."""
    return [found for part in _SURE.findall(text.encode()) if (found := part.strip())]


_WORD = re.compile(r'(?:"[^"]*"?|[^\s"])+')
"""Text without spaces, but for those in quotes."""

_QUOTED = re.compile(r'"([^"]+)"?')


class Words:
    """The words of a search, which may be in any order.

    In quotes, several are one word. So is a part of JSON, such as `"total": 7`.
    """

    def __init__(self, text: str) -> None:
        whole = folded(text)
        self._is_json = '"' in whole
        if self._is_json:
            whole = _AROUND_MARKS.sub(r"\1", whole)
        found = _WORD.findall(whole)[:WORDS_MAX]
        self.words = [quoted[1] if (quoted := _QUOTED.fullmatch(each)) else each for each in found]
        self._sure = sure_parts(" \n".join(self.words))

    def may_be_in(self, lowered: bytes) -> bool:
        """Whether the words could be in bytes whose letters are small.

        This takes less time than decoding them.
        """
        return all(part in lowered for part in self._sure)

    def are_in(self, text: str) -> bool:
        """Whether all words are in a text that `folded` returned."""
        if self._is_json:
            text = _AROUND_MARKS.sub(r"\1", text)
        return all(word in text for word in self.words)
