"""Packs the events of a run into a page: base64 of gzip of JSON, which the browser unpacks."""

import gzip
from base64 import b64encode
from collections.abc import Iterable, Sequence

import msgspec

from tidings.testing.trouble.history.events import Event, is_empty_fetch
from tidings.testing.trouble.report.sentences import mark, what, who

EVENTS_MAX = 200_000
"""How many events a page has. If there are more, the last ones are left out, but for those of
stories."""

_COMPRESSION = 6


class Packed(msgspec.Struct):
    """The events of a page. Names are written once; events have their indexes."""

    kinds: list[str]
    lanes: list[str]
    """Clients and partitions."""
    events: list[tuple[int, float, int, int, int, str, str]]
    """Of each: index in the history, seconds, kind, lane of who did it, lane of the partition or
    -1, offsets, and what happened."""


class _Names:
    def __init__(self) -> None:
        self.indexes: dict[str, int] = {}

    def index(self, name: str) -> int:
        return self.indexes.setdefault(name, len(self.indexes))


def pack(events: Sequence[Event], needed: Iterable[int]) -> tuple[str, int]:
    """Return events for a page, and how many they are.

    Waits for records are left out, unless they are among the `needed` ones.
    """
    must = dict.fromkeys(needed)
    kinds, lanes = _Names(), _Names()
    rows = []
    room = EVENTS_MAX
    for index, event in enumerate(events):
        if index not in must:
            if room <= 0 or is_empty_fetch(event):
                continue
            room -= 1
        place = f"{event.topic}/{event.partition}" if event.topic else ""
        rows.append(
            (
                index,
                round(event.at, 4),
                kinds.index(event.what.value),
                lanes.index(who(event)),
                lanes.index(place) if place else -1,
                mark(event),
                what(event),
            )
        )
    packed = msgspec.json.encode(Packed(list(kinds.indexes), list(lanes.indexes), rows))
    return b64encode(gzip.compress(packed, _COMPRESSION, mtime=0)).decode(), len(rows)
