"""Reads the tables of a MySQL database, or for a large table, its changes since the snapshot.

Triggers log the primary keys of changed rows. Where triggers are not allowed or could miss a
change, the server divides the rows into many buckets, and computes a checksum for each bucket. Only
the buckets whose checksums differ are read.
"""

# ruff: noqa: S608 -- identifiers cannot be parameters, and are quoted instead

from collections.abc import Sequence
from contextlib import suppress
from itertools import filterfalse
from typing import Any

import msgspec

from tidings.errors import InvalidRequest
from tidings.trouble.databases.engine import SMALL_TABLE_ROWS_MAX, IsIgnored, Table, Tables
from tidings.trouble.databases.mysql.session import Session, quoted
from tidings.trouble.history.listings import ROWS_MAX

BUCKET_COUNT = 16_384

LOG_SUFFIX = "_log"
"""A copy's logs are in a database of their own, where no migration sees them."""

_PRIMARY_KEYS = """
select table_name, column_name from information_schema.key_column_usage
where table_schema = database() and constraint_name = 'PRIMARY' order by ordinal_position
"""

_CASCADING = """
select table_name from information_schema.referential_constraints
where constraint_schema = database() and concat(update_rule, delete_rule) regexp 'CASCADE|SET'
"""
"""The actions of foreign keys fire no triggers."""

_LOGGED = r"""
select event_object_table from information_schema.triggers
where trigger_schema = database() and trigger_name like 'tidings\_log\_%'
group by 1 having count(*) = 3
"""

_IMAGES = {"insert": ["new"], "update": ["old", "new"], "delete": ["old"]}


class Reader:
    """Reads the tables of the database `name`.

    If a `snapshot` is given, the database must still equal the snapshot when the reader is created.
    """

    def __init__(self, session: Session, name: str, snapshot: str) -> None:
        self._session = session
        self._snapshot = snapshot
        self._logs = name + LOG_SUFFIX
        self._has_begun = False
        self._snapshot_buckets: dict[str, set[Any]] = {}
        session.fetch("set lock_wait_timeout = 1")
        session.fetch("set session transaction isolation level repeatable read")
        keys = session.fetch(_PRIMARY_KEYS)
        self._large = {
            table: [quoted(column) for owner, column in keys if owner == table]
            for table in (session.tables() if snapshot else ())
            if self._is_large(quoted(table))
        }
        for number, (table, key) in enumerate(self._large.items()):
            if key:
                with suppress(InvalidRequest):  # With a binary log, triggers need further rights.
                    self._add_triggers(number, quoted(table), key)

    def _add_triggers(self, number: int, table: str, key: Sequence[str]) -> None:
        fetch, log = self._session.fetch, f"{self._logs}.{table}"
        fetch(f"create database if not exists {self._logs}")
        fetch(f"create table {log} select {', '.join(key)} from {table} limit 0")
        for event, images in _IMAGES.items():
            rows = ", ".join(f"({', '.join(f'{row}.{name}' for name in key)})" for row in images)
            fetch(
                f"create trigger tidings_log_{event}_{number} after {event} on {table} "
                f"for each row insert into {log} values {rows}"
            )

    def __call__(self, is_ignored: IsIgnored) -> Tables:
        """Return the tables at one point in time."""
        self._session.fetch("start transaction with consistent snapshot, read only")
        try:
            tables = self._read(is_ignored)
        except InvalidRequest:  # After Ctrl-C, the connection is in no state for a rollback.
            self._session.fetch("rollback")
            raise
        self._session.fetch("rollback")
        return tables

    def _read(self, is_ignored: IsIgnored) -> Tables:
        session, tables = self._session, {}
        keys = session.fetch(_PRIMARY_KEYS)
        logged = self._large and {*session.column(_LOGGED)} - {*session.column(_CASCADING)}
        for name in filterfalse(is_ignored, session.tables()):
            table, key = quoted(name), [column for owner, column in keys if owner == name]
            # A set-up command may have emptied a large table.
            if name in self._large and not (self._has_begun or self._is_large(table)):
                del self._large[name]
            if name not in self._large:
                tables[name] = Table(key, self._rows(f"{table} t"))
                continue
            sources = self._logged_rows(table, self._large[name]) if name in logged else None
            present, former = sources or self._differing_buckets(table)
            rows = self._rows(present)
            tables[name] = Table(key, rows, self._rows(former, session.columns))
        self._has_begun = True
        return tables

    def _is_large(self, table: str) -> bool:
        return bool(self._session.fetch(f"select 1 from {table} limit {SMALL_TABLE_ROWS_MAX}, 1"))

    def _rows(self, source: str, columns: Sequence[str] = ()) -> list[str]:
        rows = self._session.fetch(f"select t.* from {source} limit {ROWS_MAX + 1}")
        objects = [dict(zip(self._session.columns, row, strict=True)) for row in rows]
        if columns:  # A migration may have added or dropped some.
            objects = [{name: row.get(name) for name in columns} for row in objects]
        return [msgspec.json.encode(row, enc_hook=str).decode() for row in objects]

    def _logged_rows(self, table: str, key: Sequence[str]) -> list[str] | None:
        """Return FROM clauses for a table's changed rows: one for the copy, one for the snapshot.

        Return None if the table seems to have been truncated, which the triggers do not log.
        """
        columns, log, former = ", ".join(key), f"{self._logs}.{table}", f"{self._snapshot}.{table}"
        untouched = f"select {columns} from {former} where ({columns}) not in (select * from {log})"
        if not self._session.fetch(f"select 1 from ({untouched} limit 1) k natural join {table}"):
            return None
        equal = " and ".join(f"k.{column} = t.{column}" for column in key)
        return [
            f"(select distinct * from {log}) k straight_join {source} t on {equal}"
            for source in (table, former)
        ]

    def _differing_buckets(self, table: str) -> list[str]:
        former = f"{self._snapshot}.{table}"
        if table not in self._snapshot_buckets:
            self._snapshot_buckets[table] = self._buckets(former)
        differing = self._buckets(table) ^ self._snapshot_buckets[table]
        numbers = ", ".join(str(bucket[0]) for bucket in sorted(differing))
        return [
            f"{source} t where "
            + (f"{self._checksum(source)} % {BUCKET_COUNT} in ({numbers})" if numbers else "false")
            for source in (table, former)
        ]

    def _buckets(self, table: str) -> set[Any]:
        checksum = self._checksum(table)
        query = (
            f"select {checksum} % {BUCKET_COUNT}, sum({checksum}), count(*) from {table} group by 1"
        )
        return set(self._session.fetch(query))

    def _checksum(self, table: str) -> str:
        """Return an SQL expression for the checksum of a row.

        Adding a column of nulls to the table does not change the checksum.
        """
        self._session.fetch(f"select * from {table} limit 0")
        values = (
            f"concat(x'{name.encode().hex()}', cast({quoted(name)} as binary))"
            for name in self._session.columns
        )
        return f"crc32(concat_ws(x'00', {', '.join(values)}))"
