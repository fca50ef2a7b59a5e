"""Keeps passwords out of the commands and addresses that a search prints or saves.

Text is `masked`. A command has to stay usable, so `shell_line` refers to variables instead.
"""

import os
import re
import shlex
from collections.abc import Iterator, Sequence

PASSWORD_VARIABLE = "TROUBLE_PASSWORD"  # noqa: S105 -- a name
"""Stands in for a password that no variable has. The shell refuses the line until it is set."""

_KEY = r"(?i:pass(?:word|wd)|(?<=[_-])pass|(?<=[_;])pwd|secret(?:[_-](?:access[_-])?key)?)"
_SECRET_NAME = re.compile(rf"{_KEY}$")

# A command is searched as a whole, with NUL between its words. The group of a match is the secret.
_QUOTED = r"""'((?:[^'\\\n\0]|\\.|'')+)'|"((?:[^"\\\n\0]|\\.|"")+)\""""
_VALUE = rf"(?:(?<=\0)([^\0]+)|{_QUOTED}|((?:\\ |[^\s\0])*[^\s\0;]))"
_ARGUMENTS = r"\b[^\n;|&]{0,300}?[ \0]"
_PORT = r"(?:\d+|\$\{?\w+\}?)(?:[/\"'\s\0]|[,;?](?![^\s\0/=:]{0,200}@))"
_USER = rf"://(?::|[^\s\0:/\[]{{1,200}}:(?!{_PORT}|\?\}}))"
_PASSWORDS = re.compile(
    "|".join(
        (
            r"--database[ =\0]'?[\w,]+=",  # A list of variables may end in DB_PASSWORD.
            rf"{_USER}(?:([^\s\0/]{{1,2000}})|([^\s\0@]{{1,2000}})|([^\n\0/]{{1,200}}))@",
            r"\b(?:redis|valkey)s?://([^\s\0:/]{1,2000})@",  # redis-cli reads this as a password.
            r":(?!//)([^\s\0]{1,200})@(?:(?:tcp[46]?|unix)?\(|/)",
            rf"[?&]\w{{0,20}}{_KEY}=([^\s\0&]+)",
            rf"; ?(?i:password|pwd) ?= ?(?:{_QUOTED}|([^\n\0;]+))",
            rf"(?:{_KEY}(?:=| = )|\bpassword *= *)(?!\0){_VALUE}",
            rf"--(?!no-)[\w.-]{{0,40}}{_KEY}[ \0](?!-){_VALUE}",
            rf"\b(?:mysql|mariadb)(?:-?dump|-?admin)?(?=[ \0]){_ARGUMENTS}-p(?!\0){_VALUE}",
            rf"\b(?:(?:redis|valkey)-cli{_ARGUMENTS}-a|mongosh{_ARGUMENTS}-p)[ \0]{_VALUE}",
            rf"\bcurl{_ARGUMENTS}(?:-u|--user)[ \0][^\s\0:]+:([^\s\0'\"]+)",
        )
    )
)

_REFERENCE = re.compile(r"""['"]*\$(?:\{[^\n\0]*\}|\([^\n\0]*\)|([A-Za-z_]\w*))""")


def masked(text: str) -> str:
    """Replace the passwords of all addresses and commands in a text."""
    for start, end in reversed(list(_spans(text))):
        text = f"{text[:start]}…{text[end:]}"
    return text


def shell_line(words: Sequence[str]) -> str:
    """Join words for a POSIX shell, with a reference to a variable in place of each password.

    The shell expands the line to the same words, provided that it has the search's environment.
    """
    text, position, pieces = "\0".join(words), 0, []
    stand_ins: dict[str, str] = {}
    for start, end in sorted((*_spans(text), *_secret_arguments(text))):
        if start < position:  # An earlier variable has covered it.
            continue
        name, first, last = _variable_around(text, start, end, position)
        if not name:
            suffix = f"_{len(stand_ins) + 1}" if stand_ins else ""
            name = stand_ins.setdefault(text[start:end], f"{{{PASSWORD_VARIABLE}{suffix}:?}}")
        pieces += [_quoted(text[position:first]), f'"${name}"']
        position = last
    line = "".join((*pieces, _quoted(text[position:])))
    return " ".join(word or "''" for word in line.split("\0"))


def _quoted(text: str) -> str:
    return "\0".join(word and shlex.quote(word) for word in text.split("\0"))


def _spans(text: str) -> Iterator[tuple[int, int]]:
    """Yield the position of each password, except where the text refers to a variable."""
    for match in _PASSWORDS.finditer(text):
        if match.lastindex is None:
            continue
        start, end = match.span(match.lastindex)
        reference = _REFERENCE.match(text, start)
        name = reference and reference[1]
        if not reference or (name and name not in os.environ and not _SECRET_NAME.search(name)):
            yield start, end


def _secret_arguments(text: str) -> Iterator[tuple[int, int]]:
    """Yield the position of each value of a short option that a password's variable has too."""
    for name, value in os.environ.items():
        if value and _SECRET_NAME.search(name):
            matches = re.finditer(rf"[ \0]-\w[ \0]?({re.escape(value)})(?![^\s\0])", text)
            yield from (match.span(1) for match in matches)


def _variable_around(text: str, start: int, end: int, earliest: int) -> tuple[str, int, int]:
    """Return the variable whose value covers a password, and the position of that value.

    A whole address is preferred, and then the variable that the text assigns. Without any such
    variable, the name is empty.
    """
    candidates = []
    for name, value in os.environ.items():
        first = text.find(value, max(earliest, end - len(value)), start + len(value))
        is_secret = bool(_SECRET_NAME.search(name))
        if value and first >= 0 and name.isidentifier():
            candidates.append(
                (len(value), text.endswith(f"{name}=", 0, first), is_secret, name, first)
            )
    size, *_, name, first = max(candidates, default=(end - start, False, False, "", start))
    return name, first, first + size
