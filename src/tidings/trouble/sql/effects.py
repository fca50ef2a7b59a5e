"""Classifies SQL statements by what they can do to the stored data."""

import re
from collections.abc import Iterable, Iterator
from enum import Enum, auto

from tidings.trouble.server_types import MYSQL, POSTGRESQL
from tidings.trouble.sql.tokens import Token, statements


class Effect(Enum):
    """The effect of a statement, as far as its text shows. Later members can do more."""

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
    """Any other statement or form, such as CREATE TABLE. It may change anything."""


_SESSION_VERBS = (
    *("commit", "rollback", "savepoint", "release", "use", "show"),
    *("discard", "deallocate", "close", "unlisten"),
)
_AMBIGUOUS_VERBS = ("begin", "start", "set", "reset", "describe", "desc")
"""Only some forms of these are limited to the session; see `_SESSION_FORMS`."""
_WRITE_VERBS = ("insert", "update", "delete", "merge", "replace")
_QUERY_STARTS = ("select", "with", "(")

_READING_FUNCTIONS = (
    *("count", "sum", "min", "max", "avg", "cast", "coalesce", "distinct", "not"),
    *("current_setting", "set_config", r"pg_\w+"),
)

# These patterns match the result of `outline`.
_SESSION_FORMS = {
    POSTGRESQL: re.compile(r"(?:begin|start transaction|set|reset)\b"),
    MYSQL: re.compile(
        r"""begin (?:\ work)? $ | start\ transaction\b | desc(?:ribe)?\ (?!analyze\b)
        | set\ (?! (?:statement|password|default|resource)\b
            | (?:.*,\ )? (?:@\ @\ )? (?:global|persist|persist_only)\b )""",
        re.VERBOSE,
    ),
}
_ASSIGNED = re.compile(r"(?<!@ )@ [^@ ]+ (?:: )?= (?:\( )*(?:select )?")
"""The start of the value of a MySQL user variable."""
_STORES_RESULT = re.compile(r" into (?!@)")
_ADVANCES_SEQUENCE = re.compile(r" (?:(?:nextval|setval) \(|next value for |\. nextval\b)")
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
            yield _query_effect(f"{verb} {outline(tokens)}", dialect)
        elif verb in _WRITE_VERBS:
            yield Effect.WRITE
        elif verb in _AMBIGUOUS_VERBS:
            yield _session_effect(f"{verb} {outline(tokens)}".strip(), dialect)
        else:
            yield Effect.SESSION if verb in _SESSION_VERBS else Effect.OTHER


def _session_effect(code: str, dialect: str) -> Effect:
    if not _SESSION_FORMS[dialect].match(code):
        return Effect.OTHER
    values = {_query_effect(f"select {value}", dialect) for value in _ASSIGNED.split(code)[1:]}
    return max(values - {Effect.READ}, key=lambda effect: effect.value, default=Effect.SESSION)


def _query_effect(code: str, dialect: str) -> Effect:
    if not code.startswith("select ") and _WRITES.search(code):
        return Effect.WRITE
    if _STORES_RESULT.search(code) or (dialect == MYSQL and _ADVANCES_SEQUENCE.search(code)):
        return Effect.OTHER
    is_call = _CALLS.search(code) if code.startswith("with ") else _CALLS.match(code.lstrip("( "))
    if _LOCKS.search(code):
        return Effect.WRITE if is_call else Effect.LOCK
    return Effect.CALL if is_call else Effect.READ


def outline(tokens: Iterable[Token]) -> str:
    """Join lowercase words and symbols with spaces. Strings become `''`, and quoted names `_`."""
    return " ".join(token.word or ("''" if token.may_be_string else "_") for token in tokens)
