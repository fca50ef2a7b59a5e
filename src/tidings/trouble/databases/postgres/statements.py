"""Finds the statements with which a PostgreSQL session could reach beyond its own database."""

import re
from collections.abc import Collection, Mapping
from typing import NamedTuple

from tidings.trouble.server_types import POSTGRESQL
from tidings.trouble.sql.tokens import Kind, spans

NESTING_MAX = 16
"""How many levels of dollar quotes are read as SQL. Deeper levels keep their comments."""

_RUNS_STRINGS = re.compile(r"(?i)(?:^|;)\s*do\b|\b(?:execute|function|procedure|dblink\w*)\b")
_CONNECTS = re.compile(r"(?i)\b(?:dblink\w*\s*\(|(?:create|alter)\s+(?:server|subscription)\b)")
_ON_DATABASE = r"(?i)\b(?:drop|alter|on|in)\s+database\b\s*(?:if\s+exists\b\s*)?"
_OWNED = re.compile(r"(?is)\b(drop|reassign)\s+owned\s+by\b(.*?)(?:\bto\b|[;']|$)")
_CREATES_DATABASE = re.compile(
    r'(?i)(?:^|;)\s*create\s+database\b\s*(?:u&)?(?:"([^"]*)"|([^\s;]+))'
)


_ON_SERVER = re.compile(
    r"""(?: ^ | ; | \$ | \b(?:begin|then|else|loop)\b
        | \b(?:do|as|execute) \s* (?:format\s*\(\s*)? ' ) \s*
    (?P<words> (?:create|alter|drop|comment\s+on) \s+
            (?:role|user(?!\s+mapping\b)|group|tablespace|system) \b (?!\s*\S+\s+in\s+database\b)
        | (?:grant|revoke) (?=\s) (?![^;]*\bon\s+(?!tablespace\s|parameter\s))
    ) \s* (?: "(?P<quoted>[^"]*)" | (?P<plain>\w+) )?""",
    re.IGNORECASE | re.VERBOSE,
)
"""Finds commands for roles, tablespaces and the server's settings, also in the body of DO."""


class Original(NamedTuple):
    """A database that must not change."""

    name: str
    roles: Mapping[str, Collection[str]]
    """By verb, the roles for which DROP OWNED or REASSIGN OWNED would affect the database."""


def text_and_code(statement: str, depth: int = 0) -> tuple[str, str]:
    """Return a statement without its comments, and a second version with empty strings too.

    Dollar quotes usually hold code, so both versions keep their content, read as SQL of its own.
    """
    texts, codes = [], []
    for span in spans(statement, POSTGRESQL):
        text = code = " " if span.kind is Kind.COMMENT else span.text
        if span.kind is Kind.STRING:
            code = "''"
        elif span.kind is Kind.DOLLAR_STRING and depth < NESTING_MAX:
            text, code = (f"$${body} $$" for body in text_and_code(span.content, depth + 1))
        texts.append(text)
        codes.append(code)
    return "".join(texts), "".join(codes)


def created_databases(statement: str) -> list[str]:
    """Return the names of the databases that a statement creates."""
    _, code = text_and_code(statement)
    return [quoted or plain.lower() for quoted, plain in _CREATES_DATABASE.findall(code)]


def server_change(statement: str, roles: Collection[str]) -> str:
    """Return the first words of a command that changes the whole server; otherwise "".

    Creating one of the existing `roles` does not count, because it changes nothing. Migrations
    often try that.
    """
    text, code = text_and_code(statement)
    for match in _ON_SERVER.finditer(text if _RUNS_STRINGS.search(code) else code):
        words = " ".join(match["words"].upper().split())
        name = match["quoted"] or (match["plain"] or "").lower()
        if not (words in ("CREATE ROLE", "CREATE USER", "CREATE GROUP") and name in roles):
            return words
    return ""


def reaches(statement: str, original: Original) -> bool:
    """Whether a statement that runs in another database could change the `original` database."""
    text, code = text_and_code(statement)
    name = rf"{re.escape(original.name)}(?![\w$-])"
    if _CONNECTS.search(code) and re.search(rf"(?:dbname[\s=']+|://[^/']*/){name}", text):
        return True
    if _RUNS_STRINGS.search(code):
        code = text
        if re.search(f"{_ON_DATABASE}[%']", text) and f"'{original.name}'" in text:
            return True
    for verb, roles in _OWNED.findall(code):
        names = {quoted or plain.lower() for quoted, plain in re.findall(r'"([^"]*)"|(\w+)', roles)}
        affected = original.roles[verb.lower()]
        if affected and ("%" in roles or not names or not names.isdisjoint(affected)):
            return True
    return bool(re.search(rf'{_ON_DATABASE}(?:[^\s,;]+\s*,\s*)*(?:u&)?"?{name}', code))
