"""Runs the program that one of the image's scripts names."""

import os
import re
import sys
from typing import NoReturn

import click

from tidings.cli import main as tidings_command
from tidings.image.health_check import expect_broker
from tidings.image.tools import TOOL_MODULES, load_tool
from tidings.kafka_config.saved_users import announce_saved_users


def main() -> None:
    """Run the program that the first argument names."""
    match sys.argv[1:]:
        case ["install", user]:
            from tidings.image.scripts import install_image  # noqa: PLC0415 -- runs once

            install_image(user)
        case ["entrypoint", *arguments]:
            _start(_export(arguments) or ["serve"])
        case [name, *arguments] if name in TOOL_MODULES:
            load_tool(name).main(arguments, prog_name=name)
        case _:
            sys.exit(f"Specify a program: install, entrypoint, {', '.join(TOOL_MODULES)}")


def _export(arguments: list[str]) -> list[str]:
    """Set leading NAME=VALUE arguments as variables, as Apache's image does. Return the rest."""
    while arguments and re.match(r"[A-Za-z_]\w*=", arguments[0]):
        name, _, value = arguments.pop(0).partition("=")
        os.environ[name] = value
    return arguments


def _start(arguments: list[str]) -> NoReturn:
    """Run a `tidings` subcommand or an external program, such as an init container's shell."""
    commands = tidings_command.list_commands(click.Context(tidings_command))
    if arguments[0] in commands or arguments[0].startswith("-"):
        if arguments[0] == "serve":
            expect_broker()
        # In this order, a tool that saves a user too late notices that the broker is starting.
        announce_saved_users()
        tidings_command.main(arguments, prog_name="tidings")
    try:
        os.execvp(arguments[0], arguments)  # noqa: S606 -- running it is the purpose
    except OSError as error:
        sys.exit(f"Cannot run {arguments[0]}: {error.strerror}")
