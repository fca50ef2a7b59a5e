"""Replaces secrets in text. A command has to stay usable, so it refers to variables instead."""

import os
import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence

from tidings.trouble.passwords.positions import Span, is_secret_name, positions
from tidings.trouble.passwords.values import known_secrets

PASSWORD_VARIABLE = "TROUBLE_PASSWORD"  # noqa: S105 -- a name
"""Stands in for a password that no variable has. The shell refuses the line until it is set."""


def masked(text: str) -> str:
    """Replace the passwords of all addresses and commands in a text, and all known secrets."""
    return _replaced(text, (*positions(text), *known_secrets().spans(text)))


def masker() -> Callable[[str], str]:
    """Return a function that replaces only known secrets, and is fast enough for each event."""
    secrets = known_secrets()
    return lambda text: _replaced(text, secrets.spans(text))


def _replaced(text: str, spans: Iterable[Span]) -> str:
    for start, end in reversed(_merged(spans)):
        text = f"{text[:start]}…{text[end:]}"
    return text


def _merged(spans: Iterable[Span]) -> list[Span]:
    merged: list[Span] = []
    for start, end in sorted(spans):
        if merged and start < merged[-1][1]:
            merged[-1] = merged[-1][0], max(merged[-1][1], end)
        else:
            merged.append((start, end))
    return merged


def shell_line(words: Sequence[str]) -> str:
    """Join words for a POSIX shell, with a reference to a variable in place of each password.

    The shell expands the line to the same words, provided that it has the search's environment.
    """
    text, position, pieces = "\0".join(words), 0, []
    stand_ins: dict[str, str] = {}
    spans = *positions(text), *known_secrets(text).spans(text), *_secret_arguments(text)
    for beginning, end in _merged(spans):
        if (start := max(beginning, position)) >= end:  # An earlier variable has covered it.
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


def _secret_arguments(text: str) -> Iterator[Span]:
    """Yield the position of each value of a short option that a password's variable has too."""
    for name, value in os.environ.items():
        if value and is_secret_name(name):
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
        is_secret = is_secret_name(name)
        if value and first >= 0 and name.isidentifier():
            candidates.append(
                (len(value), text.endswith(f"{name}=", 0, first), is_secret, name, first)
            )
    size, *_, name, first = max(candidates, default=(end - start, False, False, "", start))
    return name, first, first + size
