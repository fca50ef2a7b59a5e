"""Parses the subset of EDN, Clojure's data notation, that appears in a Jepsen history.

The result uses only JSON types. A keyword, symbol or character becomes a string (a keyword without
its colon). A list, vector or set becomes a list in written order, and a tagged value loses its tag.
Numbers that JSON lacks become strings: ratios, `##NaN`, `##Inf` and integers over 64 bits.

The parser uses an explicit stack instead of recursion.
"""

import contextlib
import math
import re
from collections.abc import Callable
from typing import NamedTuple

import msgspec

from tidings.errors import InvalidRequest
from tidings.types import Json

NESTING_MAX = 256
"""Maximum nesting depth."""

_TOKEN = re.compile(
    r"""
    [\s,]* (?: ;[^\n]* (?:\n|\Z) [\s,]* )*
    (?:
      (?P<pair>   \[[0-9]+\ [0-9]+\] )
    | (?P<open>   \#\{ | [\[({] )
    | (?P<close>  [\])}] )
    | (?P<string> "(?:[^"\\]|\\.)*" )
    | (?P<number> [+-]?[0-9][^\s,;"()\[\]{}]* )
    | (?P<keyword>:[^\s,;"()\[\]{}:][^\s,;"()\[\]{}]* )
    | (?P<discard>\#_ )
    | (?P<tag>    \#[A-Za-z][^\s,;"()\[\]{}]* )
    | (?P<character> \\(?: [^\s]\w* ) )
    | (?P<symbol> [A-Za-z.*+!_?$%&=<>/|'-][\w.*+!?$%&=<>/|'\#:-]* )
    | (?P<pattern>\#"(?:[^"\\]|\\.)*" )
    | (?P<special>\#\#(?:NaN|-?Inf) )
    | (?P<spaced> \#:[^\s,;"()\[\]{}:]+ [\s,]* \{ )
    | (?P<end>    \Z )
    )
    """,
    re.VERBOSE | re.DOTALL,
)
_INTEGER = re.compile(r"[+-]?(?:0|[1-9][0-9]*)N?")
_HEXADECIMAL = re.compile(r"[+-]?0[xX][0-9A-Fa-f]+N?")
_RATIO = re.compile(r"[+-]?[0-9]+/[0-9]+")
_FLOAT = re.compile(r"[+-]?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?M?")
_INTEGERS = range(-(2**63), 2**64)
"""The integer range that JSON libraries support."""
_INTEGER_CHARS_MAX = 21
_ESCAPE = re.compile(r"\\(u[0-9A-Fa-f]{4}|.)", re.DOTALL)

_OPENERS = ("open", "tag", "discard", "spaced")
_CLOSER = {"[": "]", "(": ")", "{": "}", "#{": "}"}
_ESCAPED = {"t": "\t", "r": "\r", "n": "\n", "b": "\b", "f": "\f", "\\": "\\", '"': '"'}
_CHARACTERS = {
    "newline": "\n",
    "return": "\r",
    "space": " ",
    "tab": "\t",
    "formfeed": "\f",
    "backspace": "\b",
}
_CONSTANTS = {"nil": None, "true": True, "false": False}


class IncompleteForm(InvalidRequest):
    """The input ends inside a collection or string."""


class _Form(NamedTuple):
    """An unclosed collection, or a prefix that awaits its value."""

    opener: str
    position: int
    items: list[Json]
    namespace: str = ""
    """The prefix of a map's keys: `a/` in `#:a{:b 1}`, which means `{:a/b 1}`."""


def read_edn(text: str) -> Json:
    """Parse a string that contains exactly one value.

    Raises:
        IncompleteForm: The input is truncated.
        InvalidRequest: The input is not exactly one EDN value. The message gives the position.
    """
    values = read_edn_values(text)
    if len(values) != 1:
        raise _syntax_error(text, 0, f"expected one value, found {len(values)}")
    return values[0]


def read_edn_values(text: str) -> list[Json]:
    """Parse all values in a string. A string with only comments yields an empty list.

    Raises:
        IncompleteForm: The input is truncated.
        InvalidRequest: The input is not EDN. The message gives the line and column.
    """
    form = _Form("", 0, [])
    enclosing: list[_Form] = []
    position = 0
    value: Json
    for token in _TOKEN.finditer(text):
        if token.start() != position:
            position = len(text) - len(text[position:].lstrip(" ,\t\r\n"))
            is_truncated = text[position : position + 1] == '"' or text.startswith('#"', position)
            raise _syntax_error(
                text, position, "invalid EDN", IncompleteForm if is_truncated else None
            )
        kind = token.lastgroup
        assert kind is not None, "every alternative of the token is a named group"
        lexeme = token[kind]
        position = token.end()
        start = position - len(lexeme)
        if kind == "keyword":
            value = lexeme[1:]
            if form.namespace and not len(form.items) % 2:
                value = _qualify(form.namespace, value)
        elif kind == "pair":
            # Most of a history is records, so one pattern reads all of [offset message].
            value = [_read_number(text, start, number) for number in lexeme[1:-1].split(" ")]
        elif kind in _OPENERS:
            if len(enclosing) == NESTING_MAX:
                raise _syntax_error(text, start, f"nested more than {NESTING_MAX} levels deep")
            enclosing.append(form)
            if kind == "spaced":
                form = _Form("{", start, [], f"{lexeme[2:-1].strip(' ,')}/")
            else:
                form = _Form(kind if kind != "open" else lexeme, start, [])
            continue
        elif kind == "close":
            value = _close(text, form, lexeme, start)
            form = enclosing.pop()
        elif kind == "end":
            break
        else:
            value = _READ[kind](text, start, lexeme)
        while form.opener == "tag":
            form = enclosing.pop()
        if form.opener == "discard":
            form = enclosing.pop()
        else:
            form.items.append(value)
    if enclosing:
        raise _syntax_error(
            text, form.position, "the form that starts here is never closed", IncompleteForm
        )
    return form.items


def _close(text: str, form: _Form, closer: str, position: int) -> Json:
    if _CLOSER.get(form.opener) != closer:
        raise _syntax_error(text, position, f"unmatched {closer!r}")
    return _read_map(text, form) if form.opener == "{" else form.items


def _qualify(namespace: str, name: str) -> str:
    """Qualify a key of a namespaced map. The prefix `_/` means no namespace."""
    return name.removeprefix("_/") if "/" in name else namespace + name


def _read_map(text: str, form: _Form) -> dict[Json, Json]:
    items = form.items
    if len(items) % 2:
        raise _syntax_error(text, form.position, "a map has a key without a value")
    entries = dict(zip(map(_read_key, items[::2]), items[1::2], strict=True))
    if 2 * len(entries) != len(items):
        raise _syntax_error(text, form.position, "a map has a duplicate key")
    return entries


def _read_key(key: Json) -> Json:
    """Return a string or integer map key unchanged, and any other key as a JSON string."""
    if isinstance(key, str) or type(key) is int:
        return key
    return msgspec.json.encode(key).decode()


def _read_symbol(_text: str, _position: int, lexeme: str) -> Json:
    return _CONSTANTS.get(lexeme, lexeme)


def _read_character(_text: str, _position: int, lexeme: str) -> str:
    name = lexeme[1:]
    if len(name) == 5 and name[0] == "u":
        with contextlib.suppress(ValueError):
            # A lone surrogate is not a valid character.
            return name if name[1] in "dD" and name[2] > "7" else chr(int(name[1:], 16))
    return _CHARACTERS.get(name, name)


def _read_number(text: str, position: int, lexeme: str) -> int | float | str:
    if len(lexeme) < 19 and lexeme.isdecimal() and lexeme.isascii() and lexeme[0] != "0":
        return int(lexeme)  # The common case.
    if _INTEGER.fullmatch(lexeme) or _HEXADECIMAL.fullmatch(lexeme):
        digits = lexeme.removesuffix("N")
        if len(digits) > _INTEGER_CHARS_MAX:
            return digits
        number = int(digits, 16 if "x" in digits.lower() else 10)
        return number if number in _INTEGERS else digits
    if _FLOAT.fullmatch(lexeme):
        real = float(lexeme.removesuffix("M"))
        return real if math.isfinite(real) else lexeme
    if _RATIO.fullmatch(lexeme):
        return lexeme
    raise _syntax_error(text, position, f"{lexeme[:40]!r} is not a number")


def _read_as_written(_text: str, _position: int, lexeme: str) -> str:
    return lexeme


def _read_string(text: str, position: int, lexeme: str) -> str:
    if "\\" not in lexeme:
        return lexeme[1:-1]

    def unescape(escape: re.Match[str]) -> str:
        name = escape[1]
        if len(name) > 1:
            return chr(int(name[1:], 16))
        if name not in _ESCAPED:
            raise _syntax_error(text, position, f"a string has the unknown escape \\{name}")
        return _ESCAPED[name]

    unescaped = _ESCAPE.sub(unescape, lexeme[1:-1])
    try:
        # Java escapes a character beyond 16 bits as a surrogate pair.
        return unescaped.encode("utf-16", "surrogatepass").decode("utf-16")
    except UnicodeDecodeError:
        raise _syntax_error(text, position, "a string has an unpaired surrogate") from None


_READ: dict[str, Callable[[str, int, str], Json]] = {
    "number": _read_number,
    "string": _read_string,
    "symbol": _read_symbol,
    "character": _read_character,
    "pattern": _read_as_written,
    "special": _read_as_written,
}
"""The parser for each scalar token type: (text, position, token) → value."""


def _syntax_error(
    text: str, position: int, problem: str, error_type: type[InvalidRequest] | None = None
) -> InvalidRequest:
    line = text.count("\n", 0, position) + 1
    column = position - (text.rfind("\n", 0, position) + 1) + 1
    return (error_type or InvalidRequest)(f"line {line}, column {column}: {problem}")
