"""Shifts the counters of MySQL, and the sequences of MariaDB."""

# ruff: noqa: S608 -- identifiers cannot be parameters, and are quoted instead

import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from tidings.errors import InvalidRequest
from tidings.trouble.databases.engine import (
    Column,
    shift_of,
)
from tidings.trouble.databases.mysql.session import Session, quoted

_COUNTERS = """
select table_name, column_name, data_type from information_schema.columns
where table_schema = database() and extra like '%auto_increment%' order by 1
"""

_INTEGER_BITS = {"tinyint": 7, "smallint": 15, "mediumint": 23, "bigint": 63}

_SEQUENCE_COLUMNS = """
select table_name, column_name, data_type, column_default from information_schema.columns
where table_schema = database() and column_default like '%nextval(`%'
"""

_CONNECTION_COLUMNS = """
select table_name, column_name from information_schema.columns
where table_schema = database() and lower(column_default) like '%connection_id()%'
"""


def advance_sequences(session: Session, database: str, step: int) -> list[Column]:
    """See `Engine`."""
    session.fetch("set lock_wait_timeout = 1")
    with suppress(InvalidRequest):  # Debezium would publish these statements as schema changes.
        session.fetch("set sql_log_bin = 0")
    counters, sequences = session.fetch(_COUNTERS), session.sequences()
    count, defaults = len(counters) + len(sequences), session.fetch(_SEQUENCE_COLUMNS)
    unshifted = [
        (table, column)
        for rank, (table, column, kind) in enumerate(counters)
        if not _advance_counter(session, table, kind, partial(shift_of, step, rank, count))
    ]
    for rank, name in enumerate(sequences, len(counters)):
        own = [row for row in defaults if f"{quoted(database)}.{quoted(name)}" in row[3]]
        kinds = [row[2] for row in own]
        if _advance_sequence(session, name, kinds, partial(shift_of, step, rank, count)):
            defaults = [row for row in defaults if row not in own]
    return unshifted + [row[:2] for row in (*defaults, *session.fetch(_CONNECTION_COLUMNS))]


def _advance_counter(
    session: Session, table: str, kind: str, shift_for: Callable[[int], int]
) -> bool:
    with suppress(InvalidRequest):
        definition = session.fetch(f"show create table {quoted(table)}")[0][1]
        counter = re.search(r"\n\).* AUTO_INCREMENT=(\d+)", definition)
        next_id = int(counter[1]) if counter else 1
        if shift := shift_for(_largest(kind) - next_id):
            session.fetch(f"alter table {quoted(table)} auto_increment = {next_id + shift}")
            return True
    return False


def _advance_sequence(
    session: Session, name: str, kinds: list[str], shift_for: Callable[[int], int]
) -> bool:
    with suppress(InvalidRequest):
        sequence = quoted(name)
        (last,) = session.column(f"select nextval({sequence})")
        ((end, increment),) = session.fetch(f"select maximum_value, increment from {sequence}")
        if increment >= 0 and (shift := shift_for(min([end, *map(_largest, kinds)]) - last)):
            session.fetch(f"select setval({sequence}, {last + shift + -shift % (increment or 1)})")
            return True
    return False


def _largest(kind: str) -> int:
    return (1 << _INTEGER_BITS.get(kind, 31)) - 1
