"""Records outside Kafka, such as rows of a table, which a user's command or function lists.

Each reading is compared with the previous one, and the differences become events of the history.
The judge then treats a listing like a topic with one partition.
"""

import threading
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import msgspec

from tidings.errors import InvalidRequest
from tidings.trouble.history.events import Content, Event, What
from tidings.trouble.history.keys import FIELD, HEADER, RECORD_KEY, text_of
from tidings.trouble.history.outputs import DATABASES, TABLE_PREFIX

ROWS_MAX = 100_000
"""The maximum number of records in a listing."""

PREEXISTING = "before the application started"

Rows = Callable[[], Iterable[Any]]
"""Returns the current records, each as a key, a tuple of key parts, or a mapping of fields."""


class UnreadableListing(InvalidRequest):
    """The user's command or function failed, or its result is invalid."""


class Listing:
    """One source or sink outside Kafka. Any thread may read it."""

    def __init__(self, name: str, rows: Rows, key_names: Sequence[str]) -> None:
        self.name = name
        self._rows = rows
        self._key_names = key_names
        self._lock = threading.Lock()
        self._trackers: dict[str, _Tracker] = defaultdict(_Tracker)

    def read(self, note: Callable[..., None], now: Callable[[], float], words: str = "") -> None:
        """Pass the changes since the previous reading to `note`.

        Raises:
            UnreadableListing: The records cannot be listed.
        """
        with self._lock:
            try:
                contents = self._contents()
            except Exception as error:  # The function is the user's, and may raise anything.
                reason = str(error) if isinstance(error, InvalidRequest) else repr(error)
                raise UnreadableListing(f"cannot read {self.name}: {reason}") from error
            if any(len(records) > ROWS_MAX for records in contents.values()):
                raise UnreadableListing(
                    f"{self.name} lists too many records (limit: {ROWS_MAX:,}). List only the "
                    "records that the test writes."
                )
            event = partial(Event, at=now(), words=words)
            note(
                *(
                    event(what=what, topic=name, first=offset, last=offset, records=(content,))
                    for name in dict.fromkeys((*self._trackers, *contents))
                    for what, offset, content in self._trackers[name].changes(
                        contents.get(name, ())
                    )
                )
            )

    def _contents(self) -> Mapping[str, Sequence[Content]]:
        """Return the current records, by the name that they have in the history."""
        rows = self._rows()
        if isinstance(rows, str | bytes):
            raise InvalidRequest("it must return a list of keys, not a string")
        return {self.name: [_content_of(row, self._key_names) for row in rows]}


class TableListing(Listing):
    """The tables of the application's databases, which are read together."""

    def __init__(self, tables: Callable[[], Mapping[str, Sequence[Content]]]) -> None:
        """`tables` returns the rows that the application has written, by table."""
        super().__init__(DATABASES, tuple, ())
        self._tables = tables

    def _contents(self) -> Mapping[str, Sequence[Content]]:
        return {TABLE_PREFIX + name: rows for name, rows in self._tables().items()}


class _Tracker:
    """Numbers the records of one listing, and compares each reading with the previous one."""

    def __init__(self) -> None:
        # The offsets of equal records, including those that have disappeared.
        self._offsets: dict[Content, list[int]] = defaultdict(list)
        self._offset_count = 0
        self._present: Counter[Content] = Counter()

    def changes(self, contents: Sequence[Content]) -> Iterator[tuple[What, int, Content]]:
        counts: Counter[Content] = Counter()
        for content in contents:
            offsets = self._offsets[content]
            counts[content] += 1
            if counts[content] > len(offsets):
                offsets.append(self._offset_count)
                self._offset_count += 1
            if counts[content] > self._present[content]:
                yield What.APPEARED, offsets[counts[content] - 1], content
        for content, count in self._present.items():
            for offset in self._offsets[content][counts[content] : count]:
                yield What.DISAPPEARED, offset, content
        self._present = counts


def _content_of(row: object, key_names: Sequence[str]) -> Content:
    """Convert a row to a record, and put the row's key where `key_names` will find it."""
    if isinstance(row, bytes):
        row = row.decode(errors="replace")
    if isinstance(row, Mapping):
        return Content(value=_json(dict(row)))
    if isinstance(row, str) and row.startswith("{") and RECORD_KEY not in key_names:
        return Content(value=row)
    if isinstance(row, str) and len(key_names) > 1:
        row = [part.strip() for part in row.split("\t" if "\t" in row else "|")]
    # Database drivers return rows that are iterable, but not always tuples.
    parts = list(row) if isinstance(row, Iterable) and not isinstance(row, str) else [row]
    if len(parts) != len(key_names):
        raise InvalidRequest(
            f"{parts!r:.80} has {len(parts)} parts, but the key has {len(key_names)}. List one "
            "value for each key field."
        )
    values = {name: _text(part) for name, part in zip(key_names, parts, strict=True)}
    key = values.pop(RECORD_KEY, None)
    headers = [name for name in values if name.startswith(HEADER)]
    header_values = tuple((name.removeprefix(HEADER), values.pop(name)) for name in headers)
    fields = {name.removeprefix(FIELD): value for name, value in values.items()}
    return Content(key, _json(fields) if fields else None, header_values)


def _text(part: object) -> str | None:
    if isinstance(part, bytes):
        return part.decode(errors="replace")
    return text_of(msgspec.to_builtins(part, enc_hook=str))


def _json(fields: dict[str, Any]) -> str:
    return msgspec.json.encode(fields, enc_hook=str).decode()
