"""Prints the output of commands, and escapes control characters in untrusted text."""

import io
import os
import stat
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import click
import msgspec

from tidings.inputs.escaping import visible, visible_json
from tidings.inputs.text_tables import aligned
from tidings.types import Json

_BAR_WIDTH = 30

_masks: list[Callable[[str], str]] = []


@contextmanager
def masking(mask: Callable[[str], str]) -> Iterator[None]:
    """Pass all text that a block prints through `mask`, and the message of its error too."""
    _masks.append(mask)
    try:
        yield
    except click.ClickException as error:
        error.message = mask(error.message)  # type: ignore[misc] # click never does
        raise
    finally:
        _masks.remove(mask)


def _echo(text: str, *, err: bool = False, nl: bool = True) -> None:
    for mask in _masks:
        text = mask(text)
    click.echo(text, err=err, nl=nl)  # noqa: TID251 -- everything passes here


def is_terminal() -> bool:
    """Return whether standard output is a terminal."""
    return sys.stdout.isatty()


def is_final_output() -> bool:
    """Return whether a write to standard output reaches its destination, with no reader to fail.

    That holds for a terminal, a regular file, the null device and a stream in memory.
    """
    status = _output_status()
    return (
        status is None
        or is_terminal()
        or stat.S_ISREG(status.st_mode)
        or (stat.S_ISCHR(status.st_mode) and os.path.samestat(status, Path(os.devnull).stat()))
    )


def sync_output() -> None:
    """Write standard output to disk if it is a regular file. A full disk may raise only here."""
    if (status := _output_status()) is not None and stat.S_ISREG(status.st_mode):
        os.fsync(sys.stdout.fileno())


def _output_status() -> os.stat_result | None:
    try:
        return os.fstat(sys.stdout.fileno())
    except io.UnsupportedOperation:  # an in-memory stream
        return None


def say(line: str, *, err: bool = False) -> None:
    """Print a line, to standard error if `err`."""
    _echo(visible(line), err=err)


def warn(message: str) -> None:
    """Print a warning to standard error."""
    say(f"Warning: {message}", err=True)


def say_text(text: str, *, keep: str = "\n", err: bool = False) -> None:
    """Print several lines. The control characters in `keep` are not escaped."""
    _echo(visible(text, keep=keep), err=err)


def say_bytes(data: bytes, *, ends_line: bool = True) -> None:
    """Print record bytes unchanged, or as escaped text on a terminal."""
    if is_terminal():
        _echo(visible(data.decode(errors="backslashreplace"), keep="\n\t"), nl=ends_line)
        return
    # With PYTHONUNBUFFERED, a nearly full disk takes part of a write, and only the next one fails.
    rest = memoryview(data + b"\n" if ends_line else data)
    while rest:
        rest = rest[sys.stdout.buffer.write(rest) :]
    sys.stdout.buffer.flush()


def progress_bar(done: int, total: int) -> str:
    """Return a bar and a percentage for `show_progress`."""
    share = min(done / total, 1) if total else 1
    return f"[{'#' * int(share * _BAR_WIDTH):-<{_BAR_WIDTH}}] {int(share * 100):3}%"


def show_progress(text: str) -> None:
    """Redraw the progress line if stderr is a terminal."""
    if sys.stderr.isatty():
        _echo(f"\r\x1b[K{visible(text)}", err=True, nl=False)


def say_json(value: Json) -> None:
    """Print one JSON document, on one line."""
    _echo(visible_json(msgspec.json.encode(value).decode()))


def say_table(titles: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    """Print a table with right-aligned numbers. The header is printed even without rows."""
    row_list = list(rows)
    lines = [
        [visible(title) for title in titles],
        *([visible(str(cell)) for cell in row] for row in row_list),
    ]
    numbers = [
        column
        for column in range(len(titles))
        if row_list and all(isinstance(row[column], int) for row in row_list)
    ]
    for cells in aligned(lines, right=numbers):
        say("  ".join(cells).rstrip())
