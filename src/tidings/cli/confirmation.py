"""Asks for confirmation before an irreversible change."""

import sys

import click

from tidings.cli.output import say
from tidings.inputs.escaping import visible

ANSWER_BYTES_MAX = 64


def is_interactive() -> bool:
    """Return whether a user can see and answer a prompt."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def confirm(question: str) -> None:
    """Prompt for confirmation, and return only if the user agrees.

    Without a terminal, the answer is the next line of standard input.

    Raises:
        ClickException: The answer is not yes.
    """
    if not sys.stdin.isatty():
        say(f"{question} Answer yes on standard input, or add --yes.", err=True)
        if _piped_answer() not in (b"y", b"yes"):
            raise click.ClickException("Nothing was changed. Add --yes to skip the confirmation.")
        return
    try:
        if click.confirm(visible(question), err=True):
            return
    except click.Abort:
        say("", err=True)
    raise click.ClickException("Nothing was changed.")


def _piped_answer() -> bytes:
    """Read one line only. A script's input may be a list, in which a later `y` is no consent."""
    try:
        line = sys.stdin.buffer.readline(ANSWER_BYTES_MAX)
    except OSError:  # nohup leaves an input that cannot be read.
        return b""
    return line.strip().lower()
