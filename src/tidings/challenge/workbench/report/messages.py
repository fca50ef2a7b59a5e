"""Packs messages into a report, in compressed parts that the browser unpacks on demand.

A report holds at most `PACKED_BYTES_MAX`. If not all parts fit, the parts around anomalies take
priority, then the parts around faults, then the first part, then an even sample of the rest.

Each part is base64 of gzipped JSON: a list of [sent, arrived, sender, receiver, body]. Times are in
microseconds since the start, `arrived` is null for a lost message, and names are indexes into a
list.
"""

import gzip
from base64 import b64encode
from collections.abc import Iterable, Sequence
from itertools import batched
from typing import Final

import msgspec

from tidings.challenge.workbench.message_log import LoggedMessage
from tidings.challenge.workbench.network import BETWEEN_NODES
from tidings.challenge.workbench.report.series import Bins
from tidings.types import Json

PART_MESSAGES: Final = 1000
PACKED_BYTES_MAX: Final = 4 * 2**20
BODY_CHARS_MAX: Final = 4000
"""Maximum length of a message body. Longer bodies are truncated."""

_COMPRESSION: Final = 6


class MessageChunk(msgspec.Struct, kw_only=True):
    """A chunk of consecutively sent messages."""

    begin_us: int
    end_us: int
    count: int
    data: str | None = None
    """The packed messages, or None if they did not fit in the report."""


class PackedMessages(msgspec.Struct, kw_only=True):
    """All messages of a run."""

    names: list[str]
    """The names of all senders and receivers."""
    parts: list[MessageChunk]
    kept: int
    total: int


def pack(
    messages: Sequence[LoggedMessage], windows_s: Sequence[tuple[float, float]]
) -> PackedMessages:
    """Pack messages for the report.

    Args:
        messages: All messages, sorted by the time at which they were sent.
        windows_s: The periods of interest, in order of priority.
    """
    slices = list(batched(messages, PART_MESSAGES, strict=False))
    names: dict[str, int] = {}
    parts = [
        MessageChunk(
            begin_us=piece[0].sent // 1000,
            end_us=max(piece[-1].sent, piece[0].sent) // 1000,
            count=len(piece),
        )
        for piece in slices
    ]
    remaining_bytes, kept_count = PACKED_BYTES_MAX, 0
    for index in _by_importance(parts, windows_s):
        data = _pack_part(slices[index], names)
        if len(data) <= remaining_bytes:
            remaining_bytes -= len(data)
            kept_count += len(slices[index])
            parts[index].data = data
        else:
            break
    return PackedMessages(names=list(names), parts=parts, kept=kept_count, total=len(messages))


def _by_importance(
    parts: Sequence[MessageChunk], windows_s: Sequence[tuple[float, float]]
) -> list[int]:
    chosen: dict[int, None] = {}
    for begin_s, end_s in windows_s:
        for index, part in enumerate(parts):
            if part.begin_us <= end_s * 1e6 and part.end_us >= begin_s * 1e6:
                chosen[index] = None
    # Every 16th part follows, then every 8th, and so on, so that any prefix covers the whole run.
    for stride in (16, 8, 4, 2, 1):
        chosen.update(dict.fromkeys(range(0, len(parts), stride)))
    return list(chosen)


def _pack_part(messages: Sequence[LoggedMessage], names: dict[str, int]) -> str:
    rows: list[Json] = [
        [
            message.sent // 1000,
            None if message.arrived is None else message.arrived // 1000,
            names.setdefault(message.src, len(names)),
            names.setdefault(message.dest, len(names)),
            _body(message.body),
        ]
        for message in messages
    ]
    packed = gzip.compress(msgspec.json.encode(rows), _COMPRESSION, mtime=0)
    return b64encode(packed).decode()


def _body(raw: msgspec.Raw) -> str:
    text = bytes(raw).decode(errors="replace")
    return text if len(text) <= BODY_CHARS_MAX else text[:BODY_CHARS_MAX] + "…"


def message_rates(messages: Iterable[LoggedMessage], bins: Bins) -> dict[str, list[float]]:
    """Return the messages per second in each bin, by peer (clients, nodes, each service).

    Lost messages are also counted under "lost".
    """
    rates: dict[str, list[float]] = {}
    for message in messages:
        if message.sent < 0:
            continue
        names = [peer_of(message)]
        if message.arrived is None:
            names.append("lost")
        for name in names:
            counts = rates.setdefault(name, bins.zeros())
            counts[bins.index_of(message.sent)] += 1 / bins.width_s
    return dict(sorted(rates.items()))


def peer_of(message: LoggedMessage) -> str:
    """Return the peer under which a message is counted."""
    ends = (message.src, message.dest)
    if any(is_client(end) for end in ends):
        return "clients"
    return next((end for end in ends if not is_node(end)), BETWEEN_NODES)


def is_client(name: str) -> bool:
    """Whether `name` is a client id: "c" followed by a number."""
    return name[:1] == "c" and name[1:].isdecimal()


def is_node(name: str) -> bool:
    """Whether `name` is a node id: "n" followed by a number."""
    return name[:1] == "n" and name[1:].isdecimal()
