"""Stops a search whose application does not use the scratch copies of its databases.

Such an application may be writing the user's own database. Most connect while they start, which
settles the question before they get any input. One that connects only for its first record gets
one record at a time, and the original is examined after each.
"""

import time
from collections.abc import Callable, Sequence

from tidings.errors import InvalidRequest
from tidings.testing.trouble.databases import RunDatabase

CHECK_INTERVAL_S = 1.0
"""How long an application that has yet to connect gets for each record."""

UNCONNECTED_RECORDS_MAX = 3
"""How many records it may commit without a database, as when it filters them out."""


class DatabaseGuard:
    """Watches the first run that has input."""

    def __init__(
        self, databases: Sequence[RunDatabase], has_connection: Callable[[str], bool]
    ) -> None:
        """`has_connection` tells whether the relay of a variable has had a connection."""
        self._databases = [database for database in databases if database.is_copy]
        self._has_connection = has_connection
        self._next_check_s = 0.0
        self._has_checked = False
        for database in self._databases:
            database.watch_original()

    @property
    def _unused(self) -> list[RunDatabase]:
        return [
            database
            for database in self._databases
            if not (database.has_changed or self._has_connection(database.variable))
        ]

    @property
    def is_satisfied(self) -> bool:
        """Whether the application has used all copies."""
        return not self._unused

    def allows_record(self, committed_count: Callable[[], int]) -> bool:
        """Return whether a ready application may get its next record.

        Raises:
            InvalidRequest: It does not use a copy.
        """
        if self.is_satisfied or time.perf_counter() < self._next_check_s:
            return self.is_satisfied
        for database in self._unused:
            # Before the first record, only the user's other programs can have written rows.
            if database.has_original_changed(compares_rows=self._has_checked):
                raise _refusal(database, "but your own database has new sessions or rows")
            if committed_count() >= UNCONNECTED_RECORDS_MAX:
                raise _refusal(database, "although it has processed records")
            database.watch_original()
        self._has_checked, self._next_check_s = True, time.perf_counter() + CHECK_INTERVAL_S
        return True

    def finish(self) -> None:
        """Raise InvalidRequest if a whole run has left a copy unused."""
        for database in self._unused:
            raise _refusal(database, "although it has had its whole input")


def _refusal(database: RunDatabase, evidence: str) -> InvalidRequest:
    return InvalidRequest(
        f"The application has not used the scratch copy in {database.variable}, {evidence}. It was "
        "stopped. Give --database the name of the variable from which it reads the address."
    )
