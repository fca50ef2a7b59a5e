"""Finds the statements with which a MySQL session could change another database.

`shop.orders` is a table in the database `shop`, but may also be a column of a table or alias
`shop`. It counts as a column only within an expression, in a statement that has such a table.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise

from tidings.trouble.server_types import MYSQL
from tidings.trouble.sql.effects import Effect, effects
from tidings.trouble.sql.tokens import Kind, Token, statements, tokenize

_BEFORE_TABLES = (
    *("into", "update", "from", "join", "straight_join", "table", "tables", "insert", "replace"),
    *("truncate", "references", "call", "using", "to", "rename", "view", "trigger", "index"),
)
_BEFORE_EXPRESSIONS = ("select", "set", "where", "on", "by", "having", "returning", "values")
_BEFORE_SOURCES = ("from", "join", "like")
_READING = ("select", "show", "describe", "desc")
_COPYING = ("insert", "replace")
_OBJECT_KINDS = ("database", "schema")


def reaches(text: str, database: str) -> bool:
    """Whether any statement in `text` switches to `database`, or could change that database."""
    text, database = text.lower(), database.lower()
    # Most statements need no closer look, even if a table has the name of its database.
    name = re.escape(database.replace("`", "``"))
    if database not in text or not re.search(
        rf"{name}[`\"\s]*[./#-]|concat|use\b|database\b|schema\b", text
    ):
        return False
    return any(_reaches(statement, database) for statement in split_statements(text))


def split_statements(text: str) -> list[list[Token]]:
    """Return the lowercase tokens of each statement, without comments."""
    return [list(tokens) for tokens in statements(text.lower(), MYSQL)]


def requalified(text: str, source: str, target: str, objects: Collection[str]) -> str:
    """Replace `source.NAME` with `target.NAME` in SQL, for each lowercase NAME in `objects`."""
    tokens = list(tokenize(text, MYSQL))
    names = ["" if token.may_be_string else token.content.lower() for token in tokens]
    for index in reversed(range(len(tokens) - 2)):
        is_qualifier = names[index : index + 2] == [source.lower(), "."] and names[index - 1] != "."
        if is_qualifier and names[index + 2] in objects:
            text = f"{text[: tokens[index].start]}`{target}`{text[tokens[index].end :]}"
    return text


def created_databases(text: str) -> Iterator[str]:
    """Yield the lowercase names of the databases that the statements in `text` create."""
    for tokens in split_statements(text) if "create" in text.lower() else ():
        words = [
            token.content
            for token in tokens
            if token.word not in ("or", "replace", "if", "not", "exists")
        ]
        if len(words) > 2 and words[0] == "create" and words[1] in _OBJECT_KINDS:
            yield words[2]


def only_reads(text: str) -> bool:
    """Whether no statement in `text` writes, except possibly within a stored function."""
    allowed = Effect.SESSION, Effect.READ, Effect.LOCK, Effect.CALL
    return all(effect in allowed for effect in effects(text, MYSQL))


def _reaches(tokens: Sequence[Token], database: str) -> bool:
    words = [token.word for token in tokens]
    if {"prepare", "immediate"}.intersection(words) or ("set", "@") in pairwise(words):
        strings = [token.content for token in tokens if token.may_be_string]
        if any(reaches(text, database) for text in (*strings, "".join(strings)) if " " in text):
            return True
    uses = [
        i
        for i, token in enumerate(tokens)
        if token.content == database and token.kind is not Kind.STRING
    ]
    words += [""] * 3  # so that every token has neighbors, on both sides
    bare = [i for i in uses if "." not in (words[i - 1], words[i + 1])]
    if any(_is_database(words, index) for index in bare):
        return True
    in_expression = list(_in_expression(words))
    has_table = any(not in_expression[index] for index in bare)
    only_reads_sources = words[0] in _COPYING or (words[0] == "create" and "table" in words[1:3])
    for index in uses:
        if words[index + 1] != "." or words[index - 1] == ".":
            continue
        is_sequence = words[index - 2] in ("nextval", "setval", "value") and words[index - 1] in (
            "(",
            "for",
        )
        is_source = words[0] in _READING or (
            only_reads_sources and words[index - 1] in _BEFORE_SOURCES
        )
        if words[0] not in ("create", "alter"):  # A view could be written later.
            is_source = is_source or _is_in_query(words, index)
        is_column = has_table and (
            in_expression[index] or (words[0], words[index + 2]) == ("delete", "*")
        )
        if is_sequence or words[index + 3] == "(" or not (is_source or is_column):
            return True
    return False


def _is_in_query(words: Sequence[str], index: int) -> bool:
    """Whether a word belongs to a SELECT, such as a subquery of an UPDATE."""
    depth = 0
    for word in reversed(words[:index]):
        if word == ")":
            depth += 1
        elif word == "(":
            depth = max(depth - 1, 0)
        elif not depth and word in ("select", "update", "delete", *_COPYING):
            return word == "select"
    return False


def _is_database(words: Sequence[str], index: int) -> bool:
    """Whether the word at `index` is a database name after USE, DROP, ALTER or OR REPLACE."""
    if words[index - 1] == "exists":
        index -= 2
    is_changed = words[index - 2] in ("drop", "alter", "replace")
    return words[index - 1] == "use" or (is_changed and words[index - 1] in _OBJECT_KINDS)


def _in_expression(words: Sequence[str]) -> Iterator[bool]:
    """Yield for each word whether it is inside an expression, and so cannot be a table name."""
    clauses = [""]
    for index, word in enumerate(words):
        is_function = word in ("replace", "insert", "truncate") and words[index + 1] == "("
        # As in EXTRACT(YEAR FROM …), and in ON DUPLICATE KEY UPDATE.
        is_operand = word in ("from", "using") and clauses[-1] == "("
        if word == "(":
            clauses.append("(" if clauses[-1] in _BEFORE_EXPRESSIONS else clauses[-1])
        elif word == ")" and len(clauses) > 1:
            clauses.pop()
        elif word == "update" and words[index - 1] == "key":
            clauses[-1] = "set"
        elif word == "," and clauses[-1] == "on":
            clauses[-1] = "from"
        elif word in (*_BEFORE_TABLES, *_BEFORE_EXPRESSIONS) and not (is_function or is_operand):
            clauses[-1] = word
        yield clauses[-1] in ("(", *_BEFORE_EXPRESSIONS)
