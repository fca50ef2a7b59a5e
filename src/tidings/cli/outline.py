"""Answers `--help` and shell completion from `outline.json`, without importing any command.

Importing a command takes several times as long as starting Python. The outline holds the texts and
option names of all commands, and click formats it as it would format the commands themselves.
`make generated` writes the file, and a test checks that it is current.
"""

import json
import os
from typing import Any, NoReturn

import click
from click.shell_completion import CompletionItem

from tidings.cli.command_list import GroupBySection
from tidings.cli.option_list import CommandBySection

FILE = os.path.join(os.path.dirname(__file__), "outline.json")  # noqa: PTH118, PTH120 -- pathlib is slow to import

_Entry = dict[str, Any]


class NeedsCommand(Exception):
    """The outline cannot answer, so the command itself must be imported."""


def outlined_group(main: click.Group) -> click.Group:
    """Return `main` with stand-ins for its commands, which can only show help and complete."""
    names = ("name", "help", "epilog", "params", "context_settings")
    with open(FILE, encoding="utf-8") as file:  # noqa: PTH123
        entry = {"params": [], "commands": json.load(file)}
    return _Main(entry, **{name: getattr(main, name) for name in names})


def names_command(group: click.Group, words: list[str]) -> bool:
    """Return whether the words are exactly the name of a command in an outlined group."""
    command: click.Command | None = group
    for name in words:
        command = command.get_command(None, name) if isinstance(command, _Group) else None
    return command is not None


class _Command(CommandBySection):
    def __init__(self, entry: _Entry, **attributes: Any) -> None:  # noqa: ANN401
        self._usage: list[str] | None = entry.get("usage")
        params = [_parameter(parameter) for parameter in entry["params"]]
        super().__init__(**({"params": params} | entry.get("attributes", {}) | attributes))

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        return self._usage or super().collect_usage_pieces(ctx)


class _Group(_Command, click.Group):
    def __init__(self, entry: _Entry, **attributes: Any) -> None:  # noqa: ANN401
        super().__init__(entry, **attributes)
        self._entries: dict[str, _Entry] = entry["commands"]

    def list_commands(self, ctx: click.Context) -> list[str]:
        del ctx
        return sorted(self._entries)

    def get_command(self, ctx: click.Context | None, cmd_name: str) -> click.Command | None:
        del ctx
        if (entry := self._entries.get(cmd_name)) is None:
            return None
        return (_Group if "commands" in entry else _Command)(entry, name=cmd_name)


class _Main(_Group, GroupBySection):
    pass


class _Option(click.Option):
    record: tuple[str, str] | None = None

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        del ctx
        return self.record


def _parameter(entry: _Entry) -> click.Parameter:
    attributes = dict(entry["attributes"])
    if entry.get("is_live"):
        attributes["shell_complete"] = _needs_command
    elif completions := entry.get("completions"):
        attributes["shell_complete"] = lambda _context, _parameter, begun: [
            CompletionItem(value if kind == "plain" else begun, kind)
            for kind, value in completions
            if kind != "plain" or value.lower().startswith(begun.lower())
        ]
    if "record" not in entry:
        return click.Argument(**attributes)
    option = _Option(**attributes)
    option.record = entry["record"] and tuple(entry["record"])
    return option


def _needs_command(*_: object) -> NoReturn:
    raise NeedsCommand
