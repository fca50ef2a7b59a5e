"""The command line: turns options into settings, and assembles the parts of the program.

A command is imported only when it is used, so that a challenge node starts quickly.

- `serve` runs a broker with its `settings`; `serve_output` reports its addresses, and `logs`
  configures logging.
- `acls`, `cluster`, `console`, `consume`, `export`, `groups`, `health`, `produce`, `schemas`,
  `tables`, `top`, `topics`, `transactions` and `users` are clients. They share `client_options`
  (`--broker` and error handling), `security_options` (TLS and logins), `positions`, `confirmation`
  and `completion`.
- `produce_input` reads the input formats of `produce`, and `record_format` has the format strings
  of `consume`. `topic_changes` and `group_reset` have subcommands of `topics` and `groups`.
- `sql` prints results with `sql_results`, and has the shell in `sql_shell`.
- `copy`, `verify` and `cost` are for operators. `image` configures the container image.
- `challenge` (also `tidings check`), `maelstrom` and `sim` share `options`. `maelstrom_options` has
  Maelstrom's options, and `run_folders` saves runs.
- `trouble` prints its runs with `trouble_session`, and shares the options in
  `promise_options` with `check`.
- `output` prints, and `startup` prepares the process.
"""

import errno
import sys
from difflib import get_close_matches
from importlib import import_module
from typing import Any

import click

import tidings
from tidings.cli.startup import prepare_process
from tidings.inputs.escaping import visible

# kio imports hypothesis if it is installed, which would take longer than the command itself.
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
    "schemas": "schemas",
    "serve": "serve",
    "sql": "sql",
    "sim": "sim",
    "tables": "tables",
    "top": "top",
    "topics": "topics",
    "transactions": "transactions",
    "trouble": "trouble",
    "users": "users",
    "verify": "verify",
}
"""Maps each command name to its module."""


_NOT_WRITTEN = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


class _Commands(click.Group):
    def main(self, *args: Any, **settings: Any) -> Any:  # noqa: ANN401 -- click's own signature
        prepare_process()
        return super().main(*args, **settings)

    def invoke(self, ctx: click.Context) -> Any:  # noqa: ANN401 -- click's own signature
        try:
            return super().invoke(ctx)
        except click.ClickException as error:
            # The message may quote a client-supplied name.
            error.message = visible(error.message)  # type: ignore[misc] # click never does
            raise
        except OSError as error:
            # Click handles a broken pipe itself.
            if error.errno not in _NOT_WRITTEN:
                raise
            raise click.ClickException(f"Cannot write the output: {error.strerror}") from error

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
            ctx.fail(f"Unknown command {name!r}.{hint}")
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
            "Python was started with -O or PYTHONOPTIMIZE, which disables assertions that Tidings "
            "relies on. Remove that option."
        )
