"""Prints the output of commands, and escapes control characters in untrusted text."""

import sys
from collections.abc import Iterable, Sequence

import click
import msgspec

from tidings.inputs.escaping import visible, visible_json
from tidings.types import Json

_BAR_WIDTH = 30

_echo = click.echo  # noqa: TID251 -- everything passes here


def is_terminal() -> bool:
    """Return whether standard output is a terminal."""
    return sys.stdout.isatty()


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
    else:
        _echo(data, nl=ends_line)


def counted(count: int, noun: str) -> str:
    """Format a count with a pluralized noun: `1 record`, `2 records`, `1,000 records`."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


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
    widths = [max(len(line[column]) for line in lines) for column in range(len(titles))]
    is_number = [
        bool(row_list) and all(isinstance(row[column], int) for row in row_list)
        for column in range(len(titles))
    ]
    for line in lines:
        cells = [
            cell.rjust(width) if right else cell.ljust(width)
            for cell, width, right in zip(line, widths, is_number, strict=True)
        ]
        say("  ".join(cells).rstrip())
