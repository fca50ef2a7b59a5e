"""Reduces Debezium's change events to the change.

Their place in the database's log depends on connections, rollbacks and the server's own work.
"""

from tidings.trouble.promises.rows import Row

_ENVELOPES = ("", "payload.")
"""The prefixes of an event's columns, without and with the JSON converter's schema."""

_MARKS = ("op", "source.connector", "source.version")

_ORIGIN = ("source.db", "source.schema", "source.table", "source.collection")


def without_log_position(row: Row) -> Row:
    """Return a change event without the columns that say how it was captured; any other as is."""
    for prefix in _ENVELOPES:
        if all(prefix + mark in row for mark in _MARKS):
            capture = f"{prefix}source.", f"{prefix}transaction."
            return {
                # A row that precedes the end of the snapshot is "read" instead of "created".
                column: "c" if (column, value) == (f"{prefix}op", "r") else value
                for column, value in row.items()
                if not column.startswith(capture) or column.removeprefix(prefix) in _ORIGIN
            }
    return row
