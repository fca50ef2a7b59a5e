"""A dictionary with copy-on-write snapshots.

Copying a dictionary with a million rows would block the event loop for tens of milliseconds.
"""

from collections.abc import Mapping, Sequence
from itertools import islice

CHUNK_ROWS_MAX = 200
"""The maximum number of rows in a chunk. Encoding or scanning one takes under a millisecond."""

type Snapshot[V] = Sequence[Mapping[str, V]]
"""The rows of a table in chunks, in insertion order. Later changes do not affect it."""


class Table[V]:
    """Rows by name, also stored in copy-on-write chunks that snapshots share."""

    def __init__(self, rows: dict[str, V] | None = None) -> None:
        self.rows = rows or {}
        """All rows, for reading. Change them only with `put` and `remove`."""
        # By number, ascending. None is empty.
        self._chunks: dict[int, dict[str, V]] = {}
        self._chunk_numbers: dict[str, int] = {}
        # The chunks that no snapshot shares.
        self._private: dict[int, None] = {}
        items = iter(self.rows.items())
        while chunk := dict(islice(items, CHUNK_ROWS_MAX)):
            self._chunk_numbers |= dict.fromkeys(chunk, len(self._chunks))
            self._chunks[len(self._chunks)] = chunk

    def put(self, name: str, value: V) -> None:
        """Add or replace a row. Do not mutate the value after a snapshot, which shares it."""
        number = self._chunk_numbers.get(name)
        if number is None:
            number = next(reversed(self._chunks), 0)
            number += len(self._chunks.get(number, ())) == CHUNK_ROWS_MAX
            self._chunk_numbers[name] = number
        self.rows[name] = self._writable(number)[name] = value

    def remove(self, name: str) -> None:
        """Remove a row, if it exists."""
        number = self._chunk_numbers.pop(name, None)
        if number is None:
            return
        chunk = self._writable(number)
        del self.rows[name], chunk[name]
        if not chunk:
            del self._chunks[number], self._private[number]

    def snapshot(self) -> Snapshot[V]:
        """Return the current rows, in time proportional to the number of chunks."""
        self._private.clear()
        return list(self._chunks.values())

    def _writable(self, number: int) -> dict[str, V]:
        if number not in self._private:
            self._chunks[number] = dict(self._chunks.get(number, ()))
            self._private[number] = None
        return self._chunks[number]
