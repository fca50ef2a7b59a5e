"""The command line: turns options into settings, and assembles the parts of the program.

A command is imported only when it is used, so that a challenge node starts quickly.

- The commands are in a package for each section of the help: `broker`, `applications`, `records`,
  `administration`, `operations` and `challenge`. `sim` runs the simulator.
- `settings` resolves the broker's settings, and `logs` configures logging.
- Clients share `client_options` (`--broker` and error handling), `security_options` (TLS and
  logins), `positions`, `confirmation` and `completion`. Commands that judge runs share `options`
  and `promise_options`.
- `command_list` and `option_list` group commands and options by task. `spellings` translates the
  options of other Kafka tools, and `examples` has the examples in the help. `outline` shows help
  and completions without importing a command, from a file that `make generated` writes.
- `repeats` joins or refuses repeated options. Like `spellings`, it reads them with `words`.
- `output` prints, `error_messages` tidies errors, and `ignored_options` reports options without
  effect. `startup` prepares the process.
"""

import errno
import os
import sys
from contextlib import suppress
from typing import Any

import click

import tidings
from tidings.cli.command_list import COMMANDS, GroupBySection, module_of, unknown_command
from tidings.cli.error_messages import tidy_errors
from tidings.cli.examples import add_examples
from tidings.cli.startup import import_without_gc, prepare_process

# kio imports hypothesis if it is installed, which would take longer than the command itself.
sys.modules.setdefault("hypothesis", None)  # type: ignore[arg-type] # as import documents it

_HELP_OPTIONS = ["-h", "--help"]

_ARGUMENTS = f"{__name__}.arguments"

_NOT_WRITTEN = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


def _discard_unwritable_output() -> None:
    """Keep Python from failing again, with status 120, when it flushes standard output at exit."""
    try:
        sys.stdout.flush()
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _say_version() -> None:
    """Print what `--version` does, and the highest format level that this version supports."""
    from tidings.cli.output import say  # noqa: PLC0415 -- help starts faster
    from tidings.core.levels import NEWEST_LEVEL  # noqa: PLC0415

    say(f"tidings {tidings.__version__} (format level {NEWEST_LEVEL})")


class _Commands(GroupBySection):
    def main(self, *args: Any, **settings: Any) -> Any:  # noqa: ANN401 -- click's own signature
        prepare_process()
        if not args and not settings:
            self._answer_from_outline(sys.argv[1:])
        return super().main(*args, **settings)

    def _answer_from_outline(self, words: list[str]) -> None:
        """Print help or completions and exit, or return if the commands themselves are needed."""
        is_completion = "_TIDINGS_COMPLETE" in os.environ
        if words[:1] == ["help"]:
            words = [*words[1:], "--help"]
        if not is_completion and words and words[-1] not in _HELP_OPTIONS:
            return
        from tidings.cli import outline  # noqa: PLC0415 -- other command lines never need it

        group = outline.outlined_group(self)
        if is_completion or outline.names_command(group, words[:-1]):
            with suppress(outline.NeedsCommand):
                group.main(words)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if args[:1] == ["help"] and not ctx.resilient_parsing:
            args = [*self._command_path(ctx, args[1:]), "--help"]
        elif args == ["version"] and not ctx.resilient_parsing:
            _say_version()
            ctx.exit()
        elif args[:1] == ["version"]:
            args = ["--version", *args[1:]]
        ctx.meta[_ARGUMENTS] = list(args)
        with tidy_errors(args):
            return super().parse_args(ctx, args)

    def _command_path(self, ctx: click.Context, words: list[str]) -> list[str]:
        """Return the words that name a command. Others are dropped, or `run` would execute them."""
        if not words or words[0] in ("help", "version"):
            return []
        return words[: 2 if isinstance(self.get_command(ctx, words[0]), click.Group) else 1]

    def invoke(self, ctx: click.Context) -> Any:  # noqa: ANN401 -- click's own signature
        try:
            with tidy_errors(ctx.meta[_ARGUMENTS]):
                return super().invoke(ctx)
        except OSError as error:
            # Click handles a broken pipe itself.
            if error.errno not in _NOT_WRITTEN:
                raise
            _discard_unwritable_output()
            raise click.ClickException(f"Cannot write the output: {error.strerror}") from error

    def list_commands(self, ctx: click.Context) -> list[str]:
        del ctx
        return COMMANDS

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        from tidings.cli.repeats import merge_repeats  # noqa: PLC0415 -- help starts faster
        from tidings.cli.spellings import translate  # noqa: PLC0415

        name = args[0]
        if name not in COMMANDS and not name.startswith("-") and not ctx.resilient_parsing:
            ctx.fail(unknown_command(name))
        _, command, words = super().resolve_command(ctx, args)
        if command is None or ctx.resilient_parsing:
            return name, command, words
        return name, command, merge_repeats(name, command, translate(name, command, words))

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        del ctx
        if cmd_name not in COMMANDS:
            return None
        module = import_without_gc(f"{__name__}.{module_of(cmd_name)}")
        command = getattr(module, cmd_name)
        assert isinstance(command, click.Command)
        add_examples(cmd_name, command)
        return command


@click.group(
    cls=_Commands,
    context_settings={"help_option_names": _HELP_OPTIONS},
    epilog="`tidings help COMMAND` describes a command, with examples.",
)
@click.version_option(tidings.__version__, message="tidings %(version)s")
def main() -> None:
    """A Kafka-compatible broker, and tools for any Kafka cluster.

    \b
    Start a broker, then write and read a record in a second terminal:
      tidings serve
      echo hello | tidings produce news
      tidings consume news
    """  # noqa: D301 -- click does not rewrap a paragraph that starts with \b
    if not __debug__:
        raise click.UsageError(
            "Python was started with -O or PYTHONOPTIMIZE, which disables assertions that Tidings "
            "relies on. Remove that option."
        )
