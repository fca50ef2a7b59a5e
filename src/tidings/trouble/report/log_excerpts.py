"""Marks trouble in the application's log, and selects the lines around it.

The end of a log shows only the shutdown, which the supervisor has caused.
"""

import mmap
import re
from bisect import bisect
from collections.abc import Sequence
from pathlib import Path
from typing import IO, NamedTuple

LINE_BYTES_MAX = 800
"""A longer line counts as several."""

EVENTS_MAX = 4
"""The most events whose surroundings are shown. The latest are chosen."""

_MARK = b"--- tidings: "
_TROUBLE_MARK = _MARK + b"trouble: "
_END_MARK = _MARK + b"the run is over ---\n"

WARNINGS_MAX = 12
"""The most distinct warnings that are shown. A third are the earliest, the rest the latest."""

WARNING_BYTES_MAX = 16 * 1024 * 1024
"""How much of the end of a period's output is searched for warnings."""

_WARNING = re.compile(
    r"\b(?:WARN(?:ING)?|WRN|ERR(?:O|OR)?|SEVERE|FATAL|CRITICAL|PANIC)\b|^[\w.$]*(?:Exception|Error)\b"
    r'|(?i:\blevel"?[=:] ?"?(?:warn|error|fatal|[456]0\b)|\b(?:warn(?:ing)?|error|fail|panic)[]:])'
)

_VARYING = re.compile(r"[0-9a-f-]*\d[0-9a-f-]*")

_COLOR = re.compile(r"\x1b\[[0-9;]*m")


class Excerpt(NamedTuple):
    """Some lines of a log."""

    lines: list[str]
    is_around_trouble: bool = False
    """If false, the excerpt has the last lines before the shutdown."""


def mark_trouble(log: IO[bytes], words: str) -> None:
    """Write an event to the log that the application writes too."""
    log.write(b"%s%s ---\n" % (_TROUBLE_MARK, words.encode(errors="replace")))
    log.flush()


def mark_end(log: IO[bytes]) -> None:
    """Write that whatever follows is the application's shutdown."""
    log.write(_END_MARK)
    log.flush()


def read_excerpt(path: Path, line_count: int, *, includes_end: bool) -> Excerpt:
    """Return about `line_count` lines. With `includes_end`, they include the log's last lines."""
    if not path.stat().st_size:
        return Excerpt([])
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as log:
        end = log.rfind(_END_MARK)
        end = position = len(log) if end < 0 else end
        events: list[int] = []
        while len(events) < EVENTS_MAX and (position := log.rfind(_TROUBLE_MARK, 0, position)) >= 0:
            events.insert(0, position)
        includes_end |= not events
        share = line_count // (len(events) + 1 if includes_end else len(events))
        spans = [
            (_before(log, position, share // 4), _after(log, position, share - share // 4, end))
            for position in events
        ]
        if includes_end:
            spans.append((_before(log, end, share), end))
        excerpt = Excerpt(_lines(log, spans), bool(events))
        if all(line == "…" or line.startswith(_MARK.decode()) for line in excerpt.lines):
            # An application that buffers its output writes all of it during the shutdown.
            rest = _lines(log, [(max(end, _before(log, len(log), line_count)), len(log))])
            excerpt.lines.extend(rest if len(rest) > 1 else ())
        return excerpt


def read_warnings(
    path: Path, sizes: Sequence[tuple[float, int]], begin_s: float, end_s: float
) -> list[str]:
    """Return the warnings and errors that the application logged in a period.

    `sizes` has the times at which the log was seen to grow, each with the new size. Of lines that
    differ only in their numbers, the last one is kept.
    """
    first, last = (bisect(sizes, at_s, key=lambda entry: entry[0]) for at_s in (begin_s, end_s))
    start = sizes[first - 1][1] if first else 0
    end = sizes[last][1] if last < len(sizes) else path.stat().st_size
    with path.open("rb") as file:
        file.seek(start := max(start, end - WARNING_BYTES_MAX))
        text = file.read(end - start).partition(_END_MARK)[0].decode(errors="replace")
    warnings: dict[str, str] = {}
    for line in _COLOR.sub("", text).splitlines():
        if _WARNING.search(line := line[:LINE_BYTES_MAX]) and not line.startswith(_MARK.decode()):
            warnings.pop(shape := _VARYING.sub("", line), None)
            warnings[shape] = line
    lines, head_count = list(warnings.values()), WARNINGS_MAX // 3
    if len(lines) > WARNINGS_MAX:
        lines[head_count : head_count - WARNINGS_MAX] = ["…"]
    return lines


def has_logged(
    path: Path, pattern: re.Pattern[str], sizes: Sequence[tuple[float, int]], since_s: float | None
) -> bool:
    """Whether the log has a match at all, or after `since_s`. See `read_warnings` for `sizes`."""
    start, end = 0, path.stat().st_size
    if since_s is not None:  # The next growth that was seen may have happened before.
        start = next((size for at_s, size in sizes if at_s > since_s), end)
    with path.open("rb") as file:
        file.seek(max(start, end - WARNING_BYTES_MAX))
        data = file.read(WARNING_BYTES_MAX)
    if since_s is not None:  # The shutdown flushes buffered lines of any age.
        data = data.partition(_END_MARK)[0]
    return bool(pattern.search(data.decode(errors="replace")))


def _before(log: mmap.mmap, position: int, line_count: int) -> int:
    for _ in range(line_count):
        limit = max(0, position - LINE_BYTES_MAX)
        position = max(limit, log.rfind(b"\n", limit, max(0, position - 1)) + 1)
    return position


def _after(log: mmap.mmap, position: int, line_count: int, end: int) -> int:
    for _ in range(line_count):
        limit = min(end, position + LINE_BYTES_MAX)
        position = log.find(b"\n", position, limit) + 1 or limit
    return position


def _lines(log: mmap.mmap, spans: list[tuple[int, int]]) -> list[str]:
    """Return the lines of spans that may overlap, with an ellipsis for each gap between them."""
    pieces, position = [], min(spans)[0]
    for start, end in sorted(spans):
        if start > position:
            pieces.append("…\n".encode())
        pieces.append(log[max(start, position) : end])
        position = max(position, end)
    return _COLOR.sub("", b"".join(pieces).decode(errors="replace")).splitlines()
