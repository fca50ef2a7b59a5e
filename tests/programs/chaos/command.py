"""The run folder, output and exit status that both chaos commands share."""

import gc
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

from tests.programs.chaos.judge import Judgement, tally
from tidings.challenge.checker.history import Event

VALID, INVALID, CANNOT_RUN = 0, 1, 2
"""Exit statuses."""

_THRESHOLD_MAX = 2**31 - 1
"""The largest threshold that the garbage collector accepts."""


class Verdict(Protocol):
    """The result of a run."""

    @property
    def is_valid(self) -> bool:
        """Whether the run found no violation."""


def print_line(line: str) -> None:
    """Print and flush a line."""
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def run_in_folder(keep: Path | None, run: Callable[[Path], Verdict]) -> int:
    """Execute a run in a new folder, or in `keep`; return the exit status.

    The folder is kept if `keep` is given or the run fails.
    """
    folder = keep or Path(tempfile.mkdtemp(prefix="tidings-chaos-"))
    folder.mkdir(parents=True, exist_ok=True)
    if any(folder.iterdir()):
        print_line(f"{folder} is not empty: choose a new folder")
        return CANNOT_RUN
    with _without_full_collections():
        judgement = run(folder)
    if judgement.is_valid and keep is None:
        shutil.rmtree(folder)
    else:
        print_line(f"the history and logs are in {folder}")
    return VALID if judgement.is_valid else INVALID


@contextmanager
def _without_full_collections() -> Iterator[None]:
    """Let the garbage collector scan only young objects during the block.

    A pass over a long history stops the clients and the nemesis for seconds. The run would report
    that as an outage of the cluster, and would cut the next faults short.
    """
    young, middle, old = gc.get_threshold()
    gc.set_threshold(young, middle, _THRESHOLD_MAX)
    try:
        yield
    finally:
        gc.set_threshold(young, middle, old)


def outcomes(history: Sequence[Event], judgement: Judgement) -> Iterator[str]:
    """Summarize the outcomes of a history's operations."""
    counts = tally(history)
    for name in dict.fromkeys(name for name, _ in sorted(counts)):
        ok, fail, info = (counts[name, kind] for kind in ("ok", "fail", "info"))
        yield f"{name:11} {ok:9,}  ok, {fail:,} failed, {info:,} unknown"
    yield f"copies      {judgement.duplicate_count:9,}  duplicates from producer retries"
    yield f"inferred    {judgement.inferred_count:9,}  delivery reports without an offset"


def verdict(judgement: Judgement) -> Iterator[str]:
    """Yield the violations and the verdict as lines."""
    yield from judgement.lines()
    yield "VALID" if judgement.is_valid else "INVALID"
