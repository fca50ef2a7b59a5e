"""Reads EDN, the notation of Clojure, as far as Clojure prints it into a Jepsen history.

The result is what JSON can express: a keyword, symbol or character becomes a plain string (a
keyword without its colon), a list, vector or set becomes a list in its written order, and a tagged
value becomes the value alone. Numbers that JSON lacks stay as written, in a string: ratios, `##NaN`
and `##Inf`, integers of more than 64 bits.

The reader uses its own stack instead of recursion.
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
"""How many brackets may be open at once; more is an error."""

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
"""Those that JSON libraries exchange."""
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


class Unfinished(InvalidRequest):
    """The text ends within a collection or a string."""


class _Form(NamedTuple):
    """A collection whose closing bracket has not come yet, or a prefix that awaits its value."""

    opener: str
    position: int
    items: list[Json]
    namespace: str = ""
    """What stands before the keys of a map: `a/` in `#:a{:b 1}`, which is `{:a/b 1}`."""


def read_edn(text: str) -> Json:
    """Return the one value that `text` holds.

    Raises:
        Unfinished: The text ends too early.
        InvalidRequest: Not EDN, no value, or more than one; says at which column of which line.
    """
    values = read_edn_values(text)
    if len(values) != 1:
        raise _refuse(text, 0, f"expected one value, found {len(values)}")
    return values[0]


def read_edn_values(text: str) -> list[Json]:
    """Return the values that `text` holds: none if there are only comments.

    Raises:
        Unfinished: The text ends too early.
        InvalidRequest: Not EDN; says at which column of which line.
    """
    form = _Form("", 0, [])
    around: list[_Form] = []
    position = 0
    value: Json
    for token in _TOKEN.finditer(text):
        if token.start() != position:
            position = len(text) - len(text[position:].lstrip(" ,\t\r\n"))
            is_cut = text[position : position + 1] == '"' or text.startswith('#"', position)
            raise _refuse(text, position, "this is not EDN", Unfinished if is_cut else None)
        kind = token.lastgroup
        assert kind is not None, "every alternative of the token is a named group"
        written = token[kind]
        position = token.end()
        start = position - len(written)
        if kind == "keyword":
            value = written[1:]
            if form.namespace and not len(form.items) % 2:
                value = _qualify(form.namespace, value)
        elif kind == "pair":
            # Most of a history is records, so one pattern reads all of [offset message].
            value = [_read_number(text, start, number) for number in written[1:-1].split(" ")]
        elif kind in _OPENERS:
            if len(around) == NESTING_MAX:
                raise _refuse(text, start, f"more than {NESTING_MAX} brackets are open")
            around.append(form)
            if kind == "spaced":
                form = _Form("{", start, [], f"{written[2:-1].strip(' ,')}/")
            else:
                form = _Form(kind if kind != "open" else written, start, [])
            continue
        elif kind == "close":
            value = _close(text, form, written, start)
            form = around.pop()
        elif kind == "end":
            break
        else:
            value = _READ[kind](text, start, written)
        while form.opener == "tag":
            form = around.pop()
        if form.opener == "discard":
            form = around.pop()
        else:
            form.items.append(value)
    if around:
        raise _refuse(text, form.position, "what begins here is never finished", Unfinished)
    return form.items


def _close(text: str, form: _Form, closer: str, position: int) -> Json:
    if _CLOSER.get(form.opener) != closer:
        raise _refuse(text, position, f"{closer!r} closes nothing that is open here")
    return _read_map(text, form) if form.opener == "{" else form.items


def _qualify(namespace: str, name: str) -> str:
    """Return a key of a map whose keys share a namespace; `_/` takes one out of it."""
    return name.removeprefix("_/") if "/" in name else namespace + name


def _read_map(text: str, form: _Form) -> dict[Json, Json]:
    items = form.items
    if len(items) % 2:
        raise _refuse(text, form.position, "a map has a key without a value")
    entries = dict(zip(map(_read_key, items[::2]), items[1::2], strict=True))
    if 2 * len(entries) != len(items):
        raise _refuse(text, form.position, "a map has the same key twice")
    return entries


def _read_key(key: Json) -> Json:
    """Return a key that JSON allows: others become their text."""
    if isinstance(key, str) or type(key) is int:
        return key
    return msgspec.json.encode(key).decode()


def _read_symbol(_text: str, _position: int, written: str) -> Json:
    return _CONSTANTS.get(written, written)


def _read_character(_text: str, _position: int, written: str) -> str:
    name = written[1:]
    if len(name) == 5 and name[0] == "u":
        with contextlib.suppress(ValueError):
            # Half of a pair of surrogates is no character, and no text can carry it.
            return name if name[1] in "dD" and name[2] > "7" else chr(int(name[1:], 16))
    return _CHARACTERS.get(name, name)


def _read_number(text: str, position: int, written: str) -> int | float | str:
    if len(written) < 19 and written.isdecimal() and written.isascii() and written[0] != "0":
        return int(written)  # nearly all of them
    if _INTEGER.fullmatch(written) or _HEXADECIMAL.fullmatch(written):
        digits = written.removesuffix("N")
        if len(digits) > _INTEGER_CHARS_MAX:
            return digits
        number = int(digits, 16 if "x" in digits.lower() else 10)
        return number if number in _INTEGERS else digits
    if _FLOAT.fullmatch(written):
        real = float(written.removesuffix("M"))
        return real if math.isfinite(real) else written
    if _RATIO.fullmatch(written):
        return written
    raise _refuse(text, position, f"{written[:40]!r} is not a number")


def _read_as_written(_text: str, _position: int, written: str) -> str:
    return written


def _read_string(text: str, position: int, written: str) -> str:
    if "\\" not in written:
        return written[1:-1]

    def unescape(escape: re.Match[str]) -> str:
        name = escape[1]
        if len(name) > 1:
            return chr(int(name[1:], 16))
        if name not in _ESCAPED:
            raise _refuse(text, position, f"a string has the unknown escape \\{name}")
        return _ESCAPED[name]

    unescaped = _ESCAPE.sub(unescape, written[1:-1])
    try:
        # Java writes a character beyond 16 bits as two escapes.
        return unescaped.encode("utf-16", "surrogatepass").decode("utf-16")
    except UnicodeDecodeError:
        raise _refuse(text, position, "a string has half a character") from None


_READ: dict[str, Callable[[str, int, str], Json]] = {
    "number": _read_number,
    "string": _read_string,
    "symbol": _read_symbol,
    "character": _read_character,
    "pattern": _read_as_written,
    "special": _read_as_written,
}
"""What reads each kind of token that is a value by itself: text, position, token → value."""


def _refuse(
    text: str, position: int, what: str, kind: type[InvalidRequest] | None = None
) -> InvalidRequest:
    line = text.count("\n", 0, position) + 1
    column = position - (text.rfind("\n", 0, position) + 1) + 1
    return (kind or InvalidRequest)(f"line {line}, column {column}: {what}")
