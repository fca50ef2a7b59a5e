"""Splits a script into steps that can be restarted separately.

A query restarts when it discovers a topic, or when a record changes a column. A rollback undoes
changes to tables, but not the files that `COPY` has written. So a statement with such side effects
is a step of its own, and runs only after its records have been read.
"""

from itertools import groupby
from typing import NamedTuple

import duckdb

from tidings.data.sql import syntax
from tidings.errors import InvalidRequest

_WRITES = ("CREATE", "INSERT", "UPDATE", "DELETE", "MERGE_INTO")
_REPEATABLE = ("SELECT", "EXPLAIN", "ALTER", "DROP", *_WRITES)
"""The statement types whose effects a rollback undoes."""


class QueryStep(NamedTuple):
    """Consecutive statements that run in one transaction."""

    statements: list[str]
    writes_tables: bool = False
    has_side_effects: bool = False
    """Whether it is one statement whose effects a rollback would not undo."""


def steps_of(
    connection: duckdb.DuckDBPyConnection, query: str, *, is_locked: bool
) -> list[QueryStep]:
    """Split a query. In a locked session, no statement can have side effects.

    Raises:
        InvalidRequest: The query controls transactions or connections itself.
        duckdb.Error: The query has a syntax error.
    """
    # Report a syntax error with its position in the whole query.
    if "TRANSACTION" in _kinds(connection, query):
        raise InvalidRequest(
            "BEGIN, COMMIT and ROLLBACK are not supported: each query is one transaction"
        )
    singles = [_step(connection, statement) for statement in syntax.statements(query)]
    steps: list[QueryStep] = []
    for is_alone, group in groupby(singles, lambda step: step.has_side_effects and not is_locked):
        members = list(group)
        if is_alone:
            steps += members
        else:
            statements = [statement for step in members for statement in step.statements]
            steps.append(QueryStep(statements, any(step.writes_tables for step in members)))
    return steps


def _kinds(connection: duckdb.DuckDBPyConnection, text: str) -> list[str]:
    statements = connection.extract_statements(text)
    try:
        return [parsed.type.name for parsed in statements]
    except ValueError:
        # DuckDB's Python client has no name for these types.
        raise InvalidRequest(
            "CONNECT, DISCONNECT, UPDATE EXTENSIONS and statements on external resources are not "
            "supported. Run them in DuckDB itself"
        ) from None


def _step(connection: duckdb.DuckDBPyConnection, statement: str) -> QueryStep:
    kinds = _kinds(connection, statement)
    words = {token.text.lower() for token in syntax.tokens(statement)}
    has_side_effects = (
        any(kind not in _REPEATABLE for kind in kinds)
        or "nextval" in words
        # EXPLAIN ANALYZE runs its statement.
        or ("EXPLAIN" in kinds and not words.isdisjoint(("copy", "export", "execute")))
    )
    return QueryStep([statement], any(kind in _WRITES for kind in kinds), has_side_effects)
