"""Embeds the events of a run in a page, as gzipped JSON in base64."""

import gzip
from base64 import b64encode
from collections.abc import Iterable, Sequence

import msgspec

from tidings.trouble.history.events import Event, is_empty_fetch
from tidings.trouble.history.outputs import Medium, medium_of, output_of
from tidings.trouble.passwords import masker
from tidings.trouble.report.sentences import action_of, actor_of, label_of

EVENTS_MAX = 200_000
"""The most events in a page. Later events are omitted, unless a story needs them."""

_COMPRESSION = 6


class Packed(msgspec.Struct):
    """The events of a page. Names are stored once, and events refer to them by index."""

    kinds: list[str]
    lanes: list[str]
    """Clients and partitions."""
    events: list[tuple[int, float, int, int, int, str, str]]
    """For each: its index in the history, its time, its type, the actor's lane, the partition's
    lane or -1, its offsets, and its description."""


class _Names:
    def __init__(self) -> None:
        self.indexes: dict[str, int] = {}

    def index(self, name: str) -> int:
        return self.indexes.setdefault(name, len(self.indexes))


def pack(events: Sequence[Event], needed: Iterable[int]) -> tuple[str, int]:
    """Return the packed events, and their number.

    Empty fetches are omitted, unless their indexes are in `needed`.
    """
    required = dict.fromkeys(needed)
    kinds, lanes = _Names(), _Names()
    rows, mask = [], masker()
    room = EVENTS_MAX
    for index, event in enumerate(events):
        if index not in required:
            if room <= 0 or is_empty_fetch(event):
                continue
            room -= 1
        is_in_kafka = event.topic and medium_of(output_of(event)) is Medium.TOPIC
        partition = f"{event.topic}/{event.partition}" if is_in_kafka else ""
        rows.append(
            (
                index,
                round(event.at, 4),
                kinds.index(event.what.value),
                lanes.index(actor_of(event)),
                lanes.index(partition) if partition else -1,
                label_of(event),
                mask(action_of(event)),
            )
        )
    packed = msgspec.json.encode(Packed(list(kinds.indexes), [*map(mask, lanes.indexes)], rows))
    return b64encode(gzip.compress(packed, _COMPRESSION, mtime=0)).decode(), len(rows)
