"""Parses positions in a topic: earliest, latest, an offset, a time, or a relative time."""

import re
from datetime import UTC, datetime

import click

from tidings.client.positions import Position
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.inputs.quantities import read_duration
from tidings.inputs.times import read_time

_NAMES: dict[str, Position] = {
    "earliest": "beginning",
    "beginning": "beginning",
    "start": "beginning",
    "latest": "end",
    "end": "end",
}

_NUMBER = re.compile(r"-?[0-9]{1,18}")

_AMBIGUOUS_MS = 1000
"""Negative numbers of smaller magnitude are rejected as ambiguous.

Some tools use -1 and -2 for the end and the beginning, and others use -10 for the last ten records.
A timestamp in the last second of 1969 is never what the user means.
"""


def position(context: click.Context, parameter: click.Parameter, text: str) -> Position:
    """Parse a position as a keyword, a number or a time; a click callback."""
    del context, parameter
    text = text.strip()
    if (time := _before_now(text)) is not None:
        return time
    if text.lower() in _NAMES:
        return _NAMES[text.lower()]
    if _NUMBER.fullmatch(text):
        if -_AMBIGUOUS_MS < int(text) < 0:
            raise click.BadParameter(
                f"{text} is ambiguous. Use earliest, latest or an offset. For the newest records, "
                "`tidings consume` has --last."
            )
        return int(text)
    time = read_time(text)
    if time is None:
        raise click.BadParameter(
            f"{text!r} is not a position. Use earliest, latest, an offset, a time such as "
            "2026-01-31T12:00 or -2h, or a timestamp in milliseconds."
        )
    return time


def _before_now(text: str) -> Position | None:
    """Parse a relative time such as `-2h`, or return None if the string is not one."""
    if not text.startswith("-"):
        return None
    try:
        ago_s = read_duration(text[1:])
    except InvalidRequest as error:
        raise click.BadParameter(str(error)) from error
    if ago_s is None:
        return None
    try:
        return datetime.fromtimestamp(SystemClock().now_ms() / 1000 - float(ago_s), UTC)
    except ValueError, OverflowError, OSError:
        return "beginning"
