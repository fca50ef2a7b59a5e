"""Finds the database that a MySQL permission error is about."""

import re
from collections.abc import Collection

_TABLE_DENIED, _COLUMN_DENIED, _DATABASE_DENIED, _ROUTINE_DENIED = 1142, 1143, 1044, 1370

_VIEW_DENIED = (1288, 1356, 1395, 1471)
"""The errors for a write through a view that is read-only, or whose definer lacks the right."""

_NAME = re.compile(r"[\w$]+")


class Catalog:
    """Metadata about the user's databases on one server."""

    def __init__(self) -> None:
        self.databases: list[str] = []
        self.exposed: list[str] = []
        """The databases that every login may write, such as `test` on MariaDB."""
        self.tables: dict[str, list[str]] = {}
        """The databases that have a table of each name."""
        self.views: dict[str, str] = {}
        """For each view of the copies that uses another database, that database."""

    def denied_database(
        self, code: int, message: str, statement: str, current: str, originals: Collection[str]
    ) -> str:
        """Return the database whose change an error has prevented; empty for any other error.

        `current` is the session's default database.
        """
        if code in _VIEW_DENIED:
            words = _NAME.findall(f"{message} {statement}")  # The message may name an alias.
            return next(filter(None, map(self.views.get, words)), "")
        names = re.findall(r"['`]([^'`]*)['`]", message)
        if not names or message.startswith(("SELECT command", "SHOW")):
            return ""
        if code == _DATABASE_DENIED:
            return str(names[-1])
        if code == _ROUTINE_DENIED:
            return str(names[-1].partition(".")[0])
        if code not in (_TABLE_DENIED, _COLUMN_DENIED):
            return ""
        if message.endswith("`") and "`.`" in message:  # Only MariaDB names the database.
            return str(names[-2])
        table = names[-1]
        qualified = re.findall(rf"(`[^`]+`|[\w$]+)\s*\.\s*`?{re.escape(table)}(?![\w$])", statement)
        candidates = [name.strip("`") for name in qualified] + [current]
        # The copy of a program never names its own original, so another database is more likely.
        candidates += sorted(self.tables.get(table, ()), key=lambda name: name in originals)
        known = (name for name in candidates if name in self.databases)
        return self.views.get(table) or next(known, candidates[0] if qualified else "")
