"""Reads the tables of a PostgreSQL database. Triggers log the changes to the large ones."""

# ruff: noqa: S608 -- the server has quoted the identifiers

from contextlib import suppress

from tidings.errors import InvalidRequest
from tidings.trouble.databases.engine import (
    READ_TIMEOUT_S,
    SMALL_TABLE_ROWS_MAX,
    IsIgnored,
    Table,
    Tables,
)
from tidings.trouble.databases.postgres.session import Session
from tidings.trouble.history.listings import ROWS_MAX

LOCK_TIMEOUT_MS = 200
"""Shorter than the server's `deadlock_timeout`, so that a reading yields to a migration."""

_TABLES = """
select case nspname when 'public' then relname else nspname || '.' || relname end,
    format('%I.%I', nspname, relname),
    array(select attname::text from pg_index join pg_attribute
        on attrelid = indrelid and attnum = any(indkey) where indrelid = c.oid and indisprimary),
    c.oid,
    (select xmin::text from pg_trigger where tgrelid = c.oid and tgname = 'tidings_rows')
from pg_class c join pg_namespace n on n.oid = relnamespace
where relkind in ('r', 'p') and not relispartition
    and nspname !~ '^pg_' and nspname not in ('information_schema', 'tidings_trouble')
order by 1
"""

_LOG = (
    "create schema if not exists tidings_trouble",
    "create unlogged table if not exists tidings_trouble.log (source oid, sign int, content text)",
    """
create or replace function tidings_trouble.log() returns trigger language plpgsql security definer
set timezone from current set intervalstyle from current set extra_float_digits from current as $$
begin
    if tg_op = 'TRUNCATE' then
        execute format(
            'insert into tidings_trouble.log select %s, -1, to_jsonb(t.*) from only %s t',
            tg_argv[0], tg_relid::regclass);
    end if;
    if tg_op in ('UPDATE', 'DELETE') then
        insert into tidings_trouble.log values (tg_argv[0]::oid, -1, to_jsonb(old));
    end if;
    if tg_op in ('UPDATE', 'INSERT') then
        insert into tidings_trouble.log values (tg_argv[0]::oid, 1, to_jsonb(new));
    end if;
    return null;
end $$
""",
)

_LOGGED = f"""
select content, sum(sign) from tidings_trouble.log where source = $1
group by 1 having sum(sign) <> 0 limit {2 * ROWS_MAX + 1}
"""


class Reader:
    """Reads one database. Its first reading adds the triggers, if it `may_change` the database."""

    def __init__(self, session: Session, *, may_change: bool) -> None:
        self._session = session
        # The version of each table's trigger. It changes when a trigger is disabled for a while.
        self._triggers: dict[int, str] | None = None if may_change else {}
        session.fetch(f"set lock_timeout = {LOCK_TIMEOUT_MS}")
        session.fetch(f"set statement_timeout = '{READ_TIMEOUT_S}s'")
        session.fetch("set row_security = off")  # A policy must not hide rows silently.

    def __call__(self, is_ignored: IsIgnored) -> Tables:
        """Return the tables at one point in time."""
        session, tables = self._session, {}
        if self._triggers is None:
            self._triggers = self._add_triggers(is_ignored)
        with session.transaction("isolation level repeatable read read only"):
            for name, table, primary_key, oid, trigger in session.fetch(_TABLES):
                if trigger and self._triggers.get(oid) == trigger:
                    counts = session.fetch(_LOGGED, oid)
                    rows = [row for row, count in counts for _ in range(count)]
                    replaced = [row for row, count in counts for _ in range(-count)]
                    tables[name] = Table(primary_key, rows, replaced)
                elif not is_ignored(name):
                    query = f"select to_jsonb(t.*)::text from {table} t limit {ROWS_MAX + 1}"
                    tables[name] = Table(primary_key, session.column(query))
        return tables

    def _add_triggers(self, is_ignored: IsIgnored) -> dict[int, str]:
        session = self._session
        for name, table, _, oid, _ in session.fetch(_TABLES):
            query = f"select from {table} offset {SMALL_TABLE_ROWS_MAX} limit 1"
            if not is_ignored(name) and session.fetch(query):
                # The table of another owner is read in full.
                with suppress(InvalidRequest), session.transaction():
                    for statement in _LOG:
                        session.fetch(statement)
                    self._add_trigger(table, oid)
        return {oid: trigger for *_, oid, trigger in session.fetch(_TABLES)}

    def _add_trigger(self, table: str, oid: int) -> None:
        fetch, action = self._session.fetch, f"execute function tidings_trouble.log({oid})"
        events = "after insert or update or delete"
        fetch(f"create trigger tidings_rows {events} on {table} for each row {action}")
        fetch(f"alter table {table} enable always trigger tidings_rows")
        parts = self._session.column("select relid::text from pg_partition_tree($1::oid)", oid)
        for part in parts or [table]:
            fetch(f"create trigger tidings_truncation before truncate on {part} {action}")
            fetch(f"alter table {part} enable always trigger tidings_truncation")

    def checksums(self, is_ignored: IsIgnored) -> object:
        """Return a value that changes with the rows."""
        return {
            name: self._session.column(
                f"select sum(hashtextextended(row(t.*)::text, 0)) from {table} t"
            )
            for name, table, *_ in self._session.fetch(_TABLES)
            if not is_ignored(name)
        }
