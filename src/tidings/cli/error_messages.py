"""Makes the message of a command's error safe and short, whatever arguments it repeats."""

import os.path
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import click

from tidings.inputs.escaping import visible

LONG_ARGUMENT_CHARACTERS = 400
"""An error repeats only the beginning of a longer argument. Every topic name is shorter."""

_KEPT_CHARACTERS = 100

_TO_PASTE = re.compile(r"(`tidings [^`]*`|--resume-at \S+)")
"""Advice that would no longer work if it were shortened."""


@contextmanager
def tidy_errors(arguments: Sequence[str]) -> Iterator[None]:
    """Remove passwords, control characters and the ends of long arguments from an error."""
    arguments = list(arguments)
    try:
        yield
    except click.ClickException as error:
        from tidings.inputs.urls import describe_url  # noqa: PLC0415 -- help starts faster

        message = error.message
        for argument in arguments:
            # Click quotes an argument that it does not expect.
            if isinstance(error, click.UsageError) and "://" in argument and "@" in argument:
                message = message.replace(argument, describe_url(argument))
        # The message may quote a client-supplied name.
        message = visible(message)
        for argument in arguments:
            if len(argument) > LONG_ARGUMENT_CHARACTERS:
                message = _shortened(message, argument)
        error.message = message  # type: ignore[misc] # click never does
        raise


def _shortened(message: str, argument: str) -> str:
    """Shorten each long part of a message that is from an argument, as typed or as quoted."""
    pieces = _TO_PASTE.split(message)
    for text in (visible(argument), repr(argument), argument.lower()):
        pieces[::2] = ["".join(_without_repeats(piece, text)) for piece in pieces[::2]]
    return "".join(pieces)


def _without_repeats(message: str, text: str) -> Iterator[str]:
    position = 0
    while piece := message[position : position + _KEPT_CHARACTERS]:
        yield piece
        start = text.find(piece)
        common = os.path.commonprefix([message[position:], text[start:]]) if start >= 0 else ""  # noqa: RUF071 -- no paths
        if len(common) > 2 * _KEPT_CHARACTERS:
            yield "…"
            position += len(common)
        else:
            position += len(piece)
