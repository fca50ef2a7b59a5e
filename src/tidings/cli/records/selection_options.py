"""The options with which `consume` and `resend` select records."""

from collections.abc import Callable

import click

from tidings.cli.positions import position
from tidings.cli.settings.values import ParsedValue
from tidings.clock import SystemClock
from tidings.inputs.conditions.parser import read_condition

_OPTIONS = (
    click.option(
        "-p",
        "--partition",
        "partitions",
        type=click.IntRange(min=0),
        multiple=True,
        help="Read only this partition. Can be repeated.",
    ),
    click.option(
        "--from",
        "start",
        default="earliest",
        show_default=True,
        callback=position,
        help="Where to start: earliest, latest, an offset, an ISO 8601 time, a relative time such "
        "as -2h, or milliseconds since the epoch.",
    ),
    click.option(
        "--until",
        "stop",
        default="latest",
        show_default=True,
        callback=position,
        help="Select only the records before this offset or time, which is written as for --from.",
    ),
    click.option("-n", "--count", type=click.IntRange(min=1), help="Stop after this many records."),
    click.option(
        "--key", "wanted_keys", multiple=True, help="Select records with this key. Can be repeated."
    ),
    click.option(
        "--grep",
        "search",
        default="",
        help="Select records that have all these words in the key, value or headers. Case is "
        "ignored. Put a phrase in double quotes.",
    ),
    click.option(
        "--where",
        "conditions",
        multiple=True,
        type=ParsedValue("condition", lambda text: read_condition(text, SystemClock().now_ms())),
        help="Select records with an SQL condition, such as 'value.total > 100'. Can be repeated.",
    ),
)


def selection_options[Command: Callable[..., object]](command: Command) -> Command:
    """Add the options to a command."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command
