"""The trace of a run: event counts, and optionally one line per event."""

import hashlib
from collections import Counter
from collections.abc import Callable
from typing import Final

LINES_MAX: Final = 2_000_000
"""The maximum number of lines. A typical run has tens of thousands."""


class Trace:
    """Counts events by kind, and optionally keeps a line for each.

    A line has the simulated time in seconds, the node or client, the event, and its details.
    """

    def __init__(self, *, is_kept: bool) -> None:
        self.is_kept = is_kept
        self.lines: list[str] = []
        self.counts: Counter[str] = Counter()
        self.now_s: Callable[[], float] = lambda: 0.0

    def count(self, kind: str) -> None:
        """Count an event."""
        self.counts[kind] += 1

    def add(self, who: str, event: str, detail: object = "") -> None:
        """Record a trace line. Check `is_kept` first if the details are expensive to compute."""
        if self.is_kept and len(self.lines) < LINES_MAX:
            self.lines.append(f"{self.now_s():12.6f}  {who:<8}  {event:<20}  {detail}".rstrip())

    def digest(self) -> str:
        """Return a hash of all lines, which is equal for identical runs."""
        return hashlib.blake2b("\n".join(self.lines).encode(), digest_size=16).hexdigest()
