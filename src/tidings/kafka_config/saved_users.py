"""Passes users from a tool that runs before the broker to the broker that starts next."""

import json
import os
from pathlib import Path

import click

from tidings.kafka_config.files import read_text

_VARIABLE = "TIDINGS_IMAGE_SAVED_USERS"
"""Names the file for the broker. Only the entry point sets it."""


def save_user(name: str, password: str) -> None:
    """Save a user, in addition to those saved earlier.

    Raises:
        UsageError: The user was saved with another password.
    """
    file = _file()
    users = json.loads(read_text(file)) if file.exists() else {}
    if users.setdefault(name, password) != password:
        raise click.UsageError(
            f"Before the broker starts, {name!r} can have only one password for all mechanisms."
        )
    # A broker that is starting must not read half of the file.
    unfinished = file.with_suffix(f".{os.getpid()}")
    # The group, because the broker may run as the owner of its volume.
    unfinished.touch(0o640)
    unfinished.write_text(json.dumps(users), "utf-8")
    unfinished.replace(file)


def announce_saved_users() -> None:
    """Make `saved_users` return the users saved so far, in this process and its children."""
    if (file := _file()).exists():
        os.environ[_VARIABLE] = str(file)


def saved_users() -> dict[str, str]:
    """Return the password of each announced user."""
    file = os.environ.get(_VARIABLE)
    return json.loads(read_text(Path(file))) if file else {}


def _file() -> Path:
    return Path(os.environ.get("TIDINGS_SERVE_READY_FILE", "ready.json")).with_name("tidings-users")
