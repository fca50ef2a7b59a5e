"""The output of a search: a few lines on the terminal, and all details in a file."""

import re
import shutil
import threading
import time
from collections import Counter
from collections.abc import Sequence
from math import ceil
from pathlib import Path

from tidings.cli.output import say, say_text, show_progress
from tidings.inputs.escaping import visible
from tidings.inputs.quantities import counted
from tidings.trouble.passwords import masked

SILENCE_MAX_S = 60.0
"""Some CI systems end a job that prints nothing for a few minutes."""

LINE_CHARS_MAX = 300
"""How much of a line of evidence is printed. The report and `search.log` have all of it."""

_OPTIONS = re.compile(r"^ *tidings trouble |^(?! |In doubt|Warning).* --[a-z]|add: --[a-z]|$")
"""Finds where shortening must end: a command and a line of advice are printed in full."""


class Transcript:
    """Prints text, and saves it in a folder's `search.log` without secrets. It is thread-safe."""

    def __init__(self, folder: Path) -> None:
        self.path = folder / "search.log"
        self.path.write_bytes(b"")
        self._said_s = time.perf_counter()
        self._terminal = threading.RLock()

    def say(self, text: str) -> None:
        """Print some lines, and save them."""
        self._print(text)
        self.save(text)

    def say_briefly(self, text: str) -> None:
        """Like `say`, but omit the middle of long lines on the terminal. Options stay whole."""
        self._print("\n".join(map(_shortened, masked(text).split("\n"))))
        self.save(text)

    def _print(self, text: str) -> None:
        with self._terminal:
            show_progress("")
            say_text(text)
            self._said_s = time.perf_counter()

    def warn(self, line: str) -> None:
        """Print a line to standard error, and save it."""
        with self._terminal:
            show_progress("")
            say(line, err=True)
        self.save(line)

    def progress(self, line: str) -> None:
        """Show a line until the next one. After a long silence, print it."""
        with self._terminal:
            if line and time.perf_counter() > self._said_s + SILENCE_MAX_S:
                self._print(line)
            else:
                show_progress(line[: shutil.get_terminal_size().columns - 1])

    def save(self, text: str) -> None:
        """Add details to the file."""
        with self.path.open("a", encoding="utf-8", errors="replace") as file:
            file.write(visible(masked(text), keep="\n") + "\n")


def _shortened(line: str) -> str:
    end = next(_OPTIONS.finditer(line)).start()
    if end <= LINE_CHARS_MAX:
        return line
    tail_chars = LINE_CHARS_MAX // 3
    return f"{line[: LINE_CHARS_MAX - tail_chars - 1]}…{line[end - tail_chars :]}"


class Forecast:
    """Estimates how long the runs of a search have left."""

    def __init__(self) -> None:
        self.retry_count = 0
        """How many further runs are known to follow, for faults that did not fire."""
        self._run_count = 0
        self._began_s = self._baseline_s = 0.0

    def begin(self, run_count: int, baseline_s: float) -> None:
        """Note that some runs begin now, after a baseline that took `baseline_s`."""
        self._run_count, self.retry_count = run_count, 0
        self._began_s, self._baseline_s = time.perf_counter(), baseline_s

    def describe(self, running: Sequence[str], finished_count: int) -> str:
        """Return a line with the runs in progress, and an estimate if there is one."""
        counts = Counter(running)
        names = [name if count == 1 else f"{count} baselines" for name, count in counts.items()]
        doing = f"Running {', '.join(names)}." if running else ""
        left_count = self._run_count + self.retry_count - finished_count
        if left_count <= 0:
            return doing
        if finished_count:
            begun = min(len(running), left_count) / 2  # On average, each of these is half done.
            elapsed_s = time.perf_counter() - self._began_s
            left_s = elapsed_s * (left_count - begun) / (finished_count + begun)
        else:
            left_s = self._baseline_s * left_count / max(1, len(running))
        left = f"{round(left_s / 60)} min" if left_s >= 90 else f"{10 * ceil(left_s / 10)} s"
        return f"{counted(left_count, 'run')} left, about {left}. {doing}".strip()
