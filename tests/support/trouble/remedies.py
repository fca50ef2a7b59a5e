"""Takes the options that a search recommends from its output, as a user would."""

import re
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from itertools import islice
from unittest.mock import patch

import click
from click.testing import CliRunner

from tidings.cli import main
from tidings.cli.applications import search_launcher
from tidings.cli.applications.trouble.command import trouble

_VALUES = {
    "--compose": "compose.json",
    "--role": "db=off",
    "--database": "URL=a.db",
    "--relay": "URL=1",
    "--allow-path": "cache",
    "--variable": "URL",
}
"""For the options that do not take a number, or any word."""


class _Accepted(BaseException):
    pass


def shell_words(line: str) -> list[str]:
    """Return the words that a shell passes on when a user pastes a line."""
    output = subprocess.check_output(["/bin/sh", "-c", rf"printf '%s\0' {line}"], text=True)
    return output.split("\0")[:-1]


def printed_option(output: str, option: str, **placeholders: str) -> list[str]:
    """Return the words of the first advice to add an option, with its placeholders filled in."""
    is_flag = any(option in p.opts and getattr(p, "is_flag", False) for p in trouble.params)
    one = option if is_flag else rf"""{option} (?:'[^']*'|"[^"]*"|[^\s'"])+"""
    match = re.search(rf"\b(?:[Aa]dd:?|[Uu]se|or|with|as in) ({one}(?: {one})*)", output)
    assert match, output
    line = match[1].rstrip(".,")
    for placeholder, value in placeholders.items():
        line = line.replace(placeholder, value)
    return shell_words(line)


def completed_option(output: str, advice: str, value: str = "") -> list[str]:
    """Return the option at the end of some advice, with a value that only the user can know."""
    assert advice in " ".join(output.split()), output
    return shell_words(f"{advice.rsplit(maxsplit=1)[-1]} {value}")


def with_last_values(words: Sequence[str]) -> list[str]:
    """Keep only the last value of each option that takes one, as a user who changes it would."""
    names = {
        name
        for p in trouble.params
        if isinstance(p, click.Option) and not (p.multiple or p.is_flag)
        for name in p.opts
    }
    rest = iter(words)
    groups = [[word, *islice(rest, None if word == "--" else word in names)] for word in rest]
    found = [group[0].partition("=")[0] for group in groups]
    is_changed = [name in names and name in found[n + 1 :] for n, name in enumerate(found)]
    return [w for group, old in zip(groups, is_changed, strict=True) if not old for w in group]


def refusal(words: Sequence[str]) -> str:
    """Return the error for a command line; empty if a search would begin."""
    with patch.object(search_launcher, "launched", side_effect=_Accepted), suppress(_Accepted):
        return CliRunner().invoke(main, ["trouble", *words]).output
    return ""


def refused_remedies(words: Sequence[str], output: str) -> dict[str, str]:
    """Add each option in an output to the arguments that caused it, and return the errors."""
    flags = {name for p in trouble.params if getattr(p, "is_flag", False) for name in p.opts}
    advice = re.sub(r"(?m)^ *(tidings trouble|Try) .*", "", output)
    options = dict.fromkeys(re.findall(r"(?<![\w-])--[a-z][a-z-]+", advice))
    assert options, output
    errors = {}
    for option in options:
        word = option if option in flags else f"{option}={_VALUES.get(option, 2)}"
        if error := refusal(with_last_values([word, *words])):
            errors[option] = error
    return errors
