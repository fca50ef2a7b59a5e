"""Classifies SQL statements by what they can do to the stored data."""

import re
from collections.abc import Iterable, Iterator
from enum import Enum, auto

from tidings.trouble.sql.tokens import Token, statements


class Effect(Enum):
    """The effect of a statement, as far as its text shows."""

    SESSION = auto()
    """A statement that controls a transaction or a setting, or shows metadata."""
    READ = auto()
    LOCK = auto()
    """A query that locks rows, such as SELECT … FOR UPDATE."""
    CALL = auto()
    """A query that passes a value to an unknown function, which may store that value."""
    WRITE = auto()
    """A statement that inserts, updates or deletes rows, or is both a `LOCK` and a `CALL`."""
    OTHER = auto()
    """Any other statement, such as CREATE TABLE. It may change anything."""


_SESSION_VERBS = (
    *("begin", "start", "commit", "rollback", "savepoint", "release", "set", "reset", "use"),
    *("show", "describe", "desc", "discard", "deallocate", "close", "unlisten"),
)
_WRITE_VERBS = ("insert", "update", "delete", "merge", "replace")
_QUERY_STARTS = ("select", "with", "(")

_READING_FUNCTIONS = (
    *("count", "sum", "min", "max", "avg", "cast", "coalesce", "distinct", "not"),
    *("current_setting", "set_config", r"pg_\w+"),
)

# These patterns match the result of `outline`.
_WRITES = re.compile(r" (?:(?:insert|merge) into|(?<! for )(?<! no key )update|delete) ")
_LOCKS = re.compile(r" for (?:(?:no key )?update|(?:key )?share)\b")
_CALLS = re.compile(
    rf"\bselect (?:\* from )?(?!(?:{'|'.join(_READING_FUNCTIONS)}) )"
    r"\w+(?: \. \w+)* \( (?:''|\?|\$?\d)"
)


def effects(text: str, dialect: str) -> Iterator[Effect]:
    """Yield the effect of each statement, reading no further than is needed."""
    for tokens in statements(text, dialect):
        verb = next(tokens).word
        if verb in _QUERY_STARTS:
            yield _query_effect(f"{verb} {outline(tokens)}")
        elif verb in _WRITE_VERBS:
            yield Effect.WRITE
        else:
            yield Effect.SESSION if verb in _SESSION_VERBS else Effect.OTHER


def _query_effect(code: str) -> Effect:
    if not code.startswith("select ") and _WRITES.search(code):
        return Effect.WRITE
    is_call = _CALLS.search(code) if code.startswith("with ") else _CALLS.match(code.lstrip("( "))
    if _LOCKS.search(code):
        return Effect.WRITE if is_call else Effect.LOCK
    return Effect.CALL if is_call else Effect.READ


def outline(tokens: Iterable[Token]) -> str:
    """Join lowercase words and symbols with spaces. Strings become `''`, and quoted names `_`."""
    return " ".join(token.word or ("''" if token.may_be_string else "_") for token in tokens)
