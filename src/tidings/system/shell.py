"""Quotes a command that a user is meant to paste."""

import os
import re
import shlex
from collections.abc import Iterable


def shell_line(words: Iterable[str]) -> str:
    """Join words for the shells of this platform."""
    if os.name != "nt":
        return shlex.join(words)
    # Unlike PowerShell, cmd.exe knows only double quotes.
    return " ".join(
        word if re.fullmatch(r"[\w.:=/\\\[\]+-]+", word) else '"{}"'.format(word.replace('"', '""'))
        for word in words
    )
