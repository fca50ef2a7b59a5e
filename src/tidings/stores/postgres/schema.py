"""The tables and their migrations.

    tidings.layout   (version)                  the number of migrations that were applied
    tidings.journal  (name, end_slot, below)    one row for each journal: its first empty slot, and
                                                its trim boundary
    tidings.slot     (journal, slot, entry)     the entry in each slot
    tidings.cell     (journal, name, value)
    tidings.blob     (journal, name, data, crc) crc over the data

New migrations are always appended. Missing ones are applied at startup, in one transaction under a
lock, so that only one broker migrates if several start together.
"""

from collections.abc import Mapping

import asyncpg

from tidings.errors import Corrupt
from tidings.ports import AccessDenied
from tidings.stores.postgres.options import TRUST_STORAGE
from tidings.stores.postgres.statements import TO_PRIMARY, DriverConnection

MIGRATIONS = (
    """
    CREATE TABLE tidings.journal (
      name text COLLATE "C" PRIMARY KEY,
      end_slot bigint NOT NULL,
      below bigint NOT NULL,
      CHECK (0 <= below AND below <= end_slot)
    ) WITH (fillfactor = 10, autovacuum_vacuum_threshold = 10000);

    CREATE TABLE tidings.slot (
      journal text COLLATE "C" NOT NULL,
      slot bigint NOT NULL,
      entry bytea NOT NULL,
      PRIMARY KEY (journal, slot)
    );
    ALTER TABLE tidings.slot ALTER entry SET STORAGE EXTERNAL;

    CREATE TABLE tidings.cell (
      journal text COLLATE "C" NOT NULL,
      name text COLLATE "C" NOT NULL,
      value bytea NOT NULL,
      PRIMARY KEY (journal, name)
    );

    CREATE TABLE tidings.blob (
      journal text COLLATE "C" NOT NULL,
      name text COLLATE "C" NOT NULL,
      data bytea NOT NULL,
      crc bigint NOT NULL,
      PRIMARY KEY (journal, name)
    );
    ALTER TABLE tidings.blob ALTER data SET STORAGE EXTERNAL;
    """,
)
"""The low fill factor of `journal` lets each append update its row within the same page.

Values are stored uncompressed, which makes range reads faster. An operator may turn on
compression for either column.
"""

MIGRATION_LOCK = 0x5449_4449_4E47_53
"""The advisory lock for migrations. It must be the same in every version."""

IS_SAFE = """(
  current_setting('synchronous_commit') <> 'off' AND
  ({trusted} OR current_setting('fsync') = 'on' AND current_setting('full_page_writes') = 'on')
)"""
"""An SQL condition for durable commits; `{trusted}` is whether the storage is trusted.

Settings may change at any time, so every statement that writes slots, cells or blobs checks it.
"""

UNSAFE = "PostgreSQL now runs with settings that would lose acknowledged writes"


def find_danger(settings: Mapping[str, str], *, trusts_storage: bool) -> str | None:
    """Return why a server could lose acknowledged data or expose it late; None if it is safe."""
    if settings["synchronous_commit"] == "off":
        return (
            "PostgreSQL runs with synchronous_commit = off, which can lose acknowledged writes:"
            " turn it on"
        )
    for name in ("fsync", "full_page_writes"):
        if settings[name] == "off" and not trusts_storage:
            return (
                f"PostgreSQL runs with {name} = off, which can lose acknowledged writes:"
                " turn it on. If its storage compensates, as some managed services document,"
                f" add {TRUST_STORAGE}=true to the URL"
            )
    isolation = settings["default_transaction_isolation"]
    if isolation != "read committed":
        return (
            f"this role or database defaults to the isolation level {isolation}; appends require "
            "ALTER ROLE … SET default_transaction_isolation = 'read committed'"
        )
    return None


OPEN_JOURNAL = f"""
WITH layout AS (SELECT max(version) = {len(MIGRATIONS)} AS is_current FROM tidings.layout),
created AS (
  INSERT INTO tidings.journal SELECT $1::text, 0, 0 FROM layout WHERE is_current
  ON CONFLICT DO NOTHING
)
SELECT is_current FROM layout
"""  # noqa: S608 -- no value of a caller's is in it
"""Does the work of `migrate` in one statement, unless it fails or the layout is not current."""


async def migrate(connection: DriverConnection, journal: str) -> None:
    """Apply missing migrations and create the journal's row. Call it in a transaction.

    Raises:
        Corrupt: The tables belong to a later version.
        AccessDenied: The role cannot create or use the tables; the message says what to grant.
    """
    is_made = await connection.fetchval(TO_PRIMARY + _HAS_SCHEMA)
    role = await connection.fetchval("SELECT quote_ident(current_user)")
    try:
        if not is_made or await _version(connection) != len(MIGRATIONS):
            await connection.execute(f"SELECT pg_advisory_xact_lock({MIGRATION_LOCK})")
            await _carry_out_missing(connection)
        await connection.execute(
            "INSERT INTO tidings.journal VALUES ($1, 0, 0) ON CONFLICT DO NOTHING", journal
        )
    except asyncpg.InsufficientPrivilegeError as error:
        raise AccessDenied(
            f"PostgreSQL does not let this role use its tables ({error}). As an administrator, "
            + (_GRANT_USE if is_made else _GRANT_CREATE).format(role=role)
        ) from error


_HAS_SCHEMA = "SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'tidings')"
"""Avoids `to_regnamespace`, which may miss a schema created during the wait for the lock."""

_GRANT_CREATE = "CREATE SCHEMA tidings AUTHORIZATION {role}"
_GRANT_USE = (
    "GRANT USAGE ON SCHEMA tidings TO {role};"
    " GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA tidings TO {role}."
    " A new version that changes the tables must be started once as the role that owns them"
)


async def _version(connection: DriverConnection) -> int:
    """Return the number of applied migrations.

    Raises:
        Corrupt: The database has more migrations than this version knows.
    """
    if await connection.fetchval(f"{TO_PRIMARY}SELECT to_regclass('tidings.layout')") is None:
        return 0
    query = "SELECT coalesce(max(version), 0) FROM tidings.layout"
    version: int = await connection.fetchval(TO_PRIMARY + query)
    if version > len(MIGRATIONS):
        raise Corrupt(
            f"the database has layout {version}, but this version supports {len(MIGRATIONS)}: use "
            "a newer Tidings"
        )
    return version


async def _carry_out_missing(connection: DriverConnection) -> None:
    # Not IF NOT EXISTS, which needs the right to create schemas even if this one exists.
    if not await connection.fetchval(TO_PRIMARY + _HAS_SCHEMA):
        await connection.execute("CREATE SCHEMA tidings")
    await connection.execute("CREATE TABLE IF NOT EXISTS tidings.layout (version int NOT NULL)")
    for number in range(await _version(connection), len(MIGRATIONS)):
        await connection.execute(MIGRATIONS[number])
        await connection.execute("INSERT INTO tidings.layout VALUES ($1)", number + 1)
