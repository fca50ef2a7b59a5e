"""The command line: turns options into settings, and creates the parts of the program.

`tidings serve` is in `serve`, with its `settings`; `logs` configures logging. Several commands use
`options`.

Each other command has a module with its name: `acls`, `challenge` (also `tidings check`),
`cluster`, `console`, `consume`, `copy`, `cost`, `export`, `groups`, `health`, `maelstrom`,
`produce`, `sim`,
`sql`, `top`, `topics`, `transactions`, `trouble`, `users` and `verify`. Commands that talk to a
broker share `asking`, `positions` in a topic, and `connecting` for TLS and logins; `lines` reads
the input of `produce`, and `choosing` selects the records that `consume` prints. `sql` has
`sql_answers`, which prints them, and `sql_prompt`. `trouble` and `check` share the options of
`promising`.
`changing_topics` and `resetting` have subcommands of `topics` and `groups`, which ask with
`confirming`. `completing` helps shells to complete names.
`challenge` takes options of Maelstrom from `copied_options`, and saves runs in `run_folders`.
`output` prints, and `startup` prepares the process. A command is imported only when it is used, so
that a node of the challenge starts quickly.
"""

import errno
import sys
from difflib import get_close_matches
from importlib import import_module
from typing import Any

import click

import tidings
from tidings.cli.startup import prepare_process
from tidings.inputs.visible import visible

# kio imports hypothesis if that is installed, which takes longer than the rest of a command.
sys.modules.setdefault("hypothesis", None)  # type: ignore[arg-type] # as import documents it

_COMMANDS = {
    "acls": "acls",
    "challenge": "challenge",
    "check": "challenge",
    "cluster": "cluster",
    "console": "console",
    "consume": "consume",
    "copy": "copy",
    "cost": "cost",
    "export": "export",
    "groups": "groups",
    "health": "health",
    "maelstrom": "maelstrom",
    "produce": "produce",
    "serve": "serve",
    "sql": "sql",
    "sim": "sim",
    "top": "top",
    "topics": "topics",
    "transactions": "transactions",
    "trouble": "trouble",
    "users": "users",
    "verify": "verify",
}
"""The module of each command."""


_NOT_WRITTEN = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


class _Commands(click.Group):
    def main(self, *args: Any, **settings: Any) -> Any:  # noqa: ANN401 -- click's own signature
        prepare_process()
        return super().main(*args, **settings)

    def invoke(self, ctx: click.Context) -> Any:  # noqa: ANN401 -- click's own signature
        try:
            return super().invoke(ctx)
        except click.ClickException as error:
            # It may quote a name that a client chose.
            error.message = visible(error.message)  # type: ignore[misc] # click never does
            raise
        except OSError as error:
            # Click handles a closed output itself.
            if error.errno not in _NOT_WRITTEN:
                raise
            raise click.ClickException(f"The output cannot be written: {error.strerror}") from error

    def list_commands(self, ctx: click.Context) -> list[str]:
        del ctx
        return sorted(_COMMANDS)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name = args[0]
        if name not in _COMMANDS and not name.startswith("-") and not ctx.resilient_parsing:
            near = get_close_matches(name, _COMMANDS)
            hint = f" Did you mean {' or '.join(near)}?" if near else ""
            ctx.fail(f"There is no command {name!r}.{hint}")
        return super().resolve_command(ctx, args)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        del ctx
        if cmd_name not in _COMMANDS:
            return None
        command = getattr(import_module(f"{__name__}.{_COMMANDS[cmd_name]}"), cmd_name)
        assert isinstance(command, click.Command)
        return command


@click.group(cls=_Commands, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(tidings.__version__, message="tidings %(version)s")
def main() -> None:
    """A Kafka-style log: a broker, its tools, and nodes for a distributed-systems challenge.

    Start a broker with `tidings serve`.
    """
    if not __debug__:
        raise click.UsageError(
            "Python runs with -O or PYTHONOPTIMIZE, which removes checks that Tidings relies on. "
            "Start it without."
        )
