"""Recognizes an application that has given up, but whose process keeps running.

Kafka Connect fails a task by design after an error that it does not retry, and Kafka Streams shuts
down its client. Both log the failure, and rely on an operator or a health check to restart them.
That is the same valid reaction as exiting, unlike hanging in silence. Nodemon, with which many
compose files start a service, likewise outlives its crash.
"""

import re
from pathlib import Path

CHUNK_BYTES = 1024 * 1024
"""The most output that is searched at a time."""

LINE_BYTES_MAX = 300
"""How much of the line before an announcement is kept."""

_ANNOUNCEMENT = re.compile(
    rb"will not recover until manually restarted|State transition from PENDING_ERROR to ERROR"
    rb"|\[nodemon\] app crashed"
)


class FatalErrors:
    """Searches the application's output as it grows."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self._position = 0
        self.latest = ""
        """The line of the latest announcement, if any."""

    def poll(self) -> bool:
        """Return whether the application has announced a fatal error since the last call."""
        with self._log.open("rb") as file:
            file.seek(self._position)
            data = file.read(CHUNK_BYTES)
        if len(data) < CHUNK_BYTES:
            data = data[: data.rfind(b"\n") + 1]
        self._position += len(data)
        if match := _ANNOUNCEMENT.search(data):
            line = data[: match.end()].rpartition(b"\n")[2]
            self.latest = line[-LINE_BYTES_MAX:].decode(errors="replace")
        return match is not None

    def skip(self) -> None:
        """Ignore the output so far. A process that is stopped may repeat its announcement."""
        self._position = self._log.stat().st_size
