"""Checks that a search accepts the options that it recommends."""

import re
from collections.abc import Sequence
from contextlib import suppress
from unittest.mock import patch

from click.testing import CliRunner

from tidings.cli import main
from tidings.cli.applications import search_launcher
from tidings.cli.applications.trouble.command import trouble

_VALUES = {
    "--compose": "compose.json",
    "--role": "db=off",
    "--database": "URL=a.db",
    "--relay": "URL=1",
    "--variable": "URL",
}
"""For the options that do not take a number, or any word."""


class _Accepted(BaseException):
    pass


def refused_remedies(words: Sequence[str], output: str) -> dict[str, str]:
    """Add each option in an output to the arguments that caused it, and return the errors."""
    flags = {name for p in trouble.params if getattr(p, "is_flag", False) for name in p.opts}
    advice = re.sub(r"(?m)^ *(tidings trouble|Try) .*", "", output)
    options = dict.fromkeys(re.findall(r"(?<![\w-])--[a-z][a-z-]+", advice))
    assert options, output
    errors = {}
    for option in options:
        word = option if option in flags else f"{option}={_VALUES.get(option, 2)}"
        with patch.object(search_launcher, "launched", side_effect=_Accepted), suppress(_Accepted):
            errors[option] = CliRunner().invoke(main, ["trouble", word, *words]).output
    return errors
