"""The output of a search: a few lines on the terminal, and all details in a file."""

import time
from pathlib import Path

from tidings.cli.output import say, say_text, show_progress
from tidings.inputs.escaping import visible

SILENCE_MAX_S = 60.0
"""Some CI systems end a job that prints nothing for a few minutes."""


class Transcript:
    """Writes the file `search.log` in a folder."""

    def __init__(self, folder: Path) -> None:
        self.path = folder / "search.log"
        self.path.write_bytes(b"")
        self._said_s = time.perf_counter()

    def say(self, text: str) -> None:
        """Print some lines, and save them."""
        self._print(text)
        self.save(text)

    def _print(self, text: str) -> None:
        show_progress("")
        say_text(text)
        self._said_s = time.perf_counter()

    def warn(self, line: str) -> None:
        """Print a line to standard error, and save it."""
        show_progress("")
        say(line, err=True)
        self.save(line)

    def progress(self, line: str) -> None:
        """Show a line until the next one. After a long silence, print it."""
        if time.perf_counter() > self._said_s + SILENCE_MAX_S:
            self._print(line)
        else:
            show_progress(line)

    def save(self, text: str) -> None:
        """Add details to the file."""
        with self.path.open("a", encoding="utf-8", errors="replace") as file:
            file.write(visible(text, keep="\n") + "\n")
