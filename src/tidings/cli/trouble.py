"""`tidings trouble`: runs a command again and again, with other trouble of its broker each time."""

import os
import shlex
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import click

from tidings.cli.asking import INTERRUPTED
from tidings.cli.options import POSITIVE, SECONDS_ABOVE_ZERO
from tidings.cli.output import counted, say, say_text
from tidings.cli.promising import promise_options
from tidings.cli.settings.values import FilePath, Value
from tidings.errors import InvalidRequest, TidingsError
from tidings.testing import broker
from tidings.testing.trouble.commands import VARIABLES, CommandRuns, Ended, Task
from tidings.testing.trouble.plan import Plan, read_plan
from tidings.testing.trouble.promises import Promise
from tidings.testing.trouble.report import write_report
from tidings.testing.trouble.search import Run, Search
from tidings.testing.trouble.telling import describe

LINES_SHOWN = 20
"""The last lines of output that the report shows, …"""

SHOWN_BYTES_MAX = 16 * 1024
"""… as far as they are in so many bytes."""

FAILED = 1

_ENDING = [getattr(signal, name) for name in ("SIGTERM", "SIGHUP") if hasattr(signal, name)]

_WORDS = "tidings.trouble.words"


class _Repeatable(click.Command):
    """Keeps its words, for the command that repeats a run."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[_WORDS] = list(args)
        return super().parse_args(ctx, args)


@click.command(
    cls=_Repeatable,
    # The options behind the command are its own, also without `--`.
    context_settings={"show_default": True, "allow_interspersed_args": False},
)
@click.option("--runs", type=POSITIVE, default=20, help="How often. The first has no trouble.")
@click.option("--seed", "plan", type=Value("seed", read_plan), help="Repeat this run only.")
@click.option(
    "--time-limit",
    type=SECONDS_ABOVE_ZERO,
    default=300.0,
    help="A run that takes longer is stopped, and has failed.",
)
@click.option(
    "--input",
    "lines",
    type=FilePath(exists=True, dir_okay=False),
    help="A file whose lines are the records of --source when a run begins.",
)
@promise_options
@click.option(
    "--variable",
    "variables",
    multiple=True,
    metavar="NAME",
    help="Another environment variable for the broker's address; can be repeated.",
)
@click.option("--port", type=click.IntRange(0, 65535), default=0, help="0 takes a free one.")
@click.option(
    "--output",
    type=FilePath(file_okay=False),
    help="The folder for the output of each run, and the page of one that broke its promise. "
    "Default: a new one for temporary files.",
)
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def trouble(
    *,
    runs: int,
    plan: Plan | None,
    time_limit: float,
    lines: Path | None,
    promised: Promise | None,
    variables: tuple[str, ...],
    port: int,
    output: Path | None,
    command: tuple[str, ...],
) -> None:
    """Find the bugs of an application: run COMMAND with trouble that real Kafka clusters cause.

    Write our options before it: tidings trouble --runs 20 -- npm test

    Each run has a new, empty broker. Its address is in KAFKA_BOOTSTRAP_SERVERS,
    SPRING_KAFKA_BOOTSTRAP_SERVERS, KAFKA_BROKERS and other variables. A run fails by its exit
    status, by the time limit, or by what --source and --sink promise; an application that made a
    promise is stopped when it has nothing left to do. A run that fails is repeated with less
    trouble, until only what it needs is left.

    The exit status is 0 if no run fails, and 1 if one does.
    """
    if lines is not None and promised is None:
        raise click.UsageError("--input needs --source and --sink.")
    folder = output or Path(tempfile.mkdtemp(prefix="tidings-trouble-"))
    plans = [plan] if plan else [Plan(seed) for seed in range(runs)]
    try:
        folder.mkdir(parents=True, exist_ok=True)
        records = [] if lines is None else list(filter(None, lines.read_bytes().splitlines()))
        with _ending_as_by_ctrl_c(), broker(port=port) as running:

            def prepare() -> None:
                if promised is not None and records:
                    running.create_topic(promised.source)
                    running.append(promised.source, records)

            names = (*VARIABLES, *variables)
            task = Task(command, time_limit, folder, names, promised, prepare)
            search = Search(
                CommandRuns(task, running, _Telling(promised).say_run).run, time.perf_counter
            )
            sys.exit(_search(search, plans, folder, command))
    except KeyboardInterrupt:
        say("interrupted", err=True)
        sys.exit(INTERRUPTED)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    except (TidingsError, OSError) as error:
        raise click.ClickException(str(error)) from error


@contextmanager
def _ending_as_by_ctrl_c() -> Iterator[None]:
    """Let other signals that end this process end the command too."""
    former = {name: signal.getsignal(name) for name in _ENDING}
    changed = [name for name, handler in former.items() if handler is signal.SIG_DFL]
    for name in changed:
        signal.signal(name, signal.default_int_handler)
    try:
        yield
    finally:
        for name in changed:
            signal.signal(name, former[name])


def _search(
    search: Search[Ended], plans: Sequence[Plan], folder: Path, command: Sequence[str]
) -> int:
    """Run the command with each plan until one fails; return the exit status."""
    failed = search.first_failure(plans)
    if failed is None:
        say(f"{counted(len(plans), 'run')} passed. Their output is in {folder}.")
        return 0
    text = "It fails without trouble."
    if failed.plan.seed:
        say("It fails. With how little trouble?")
        finding = search.make_smaller(failed)
        failed = finding.smallest
        text = describe(finding, len(plans), lambda plan: _repeat(plan, command))
    _say_end(failed.details)
    say_text(text)
    if failed.details.verdict is not None and not failed.details.verdict.is_kept:
        page = folder / "report.html"
        write_report(page, failed.details.events, [failed.details.verdict])
        say(f"What happened: {page}")
    return FAILED


def _repeat(plan: Plan, command: Sequence[str]) -> str:
    """Return the command that repeats a run: this one, with the seed."""
    words = iter(click.get_current_context().meta[_WORDS][: -len(command)])
    kept = []
    for word in words:
        if word in {"--runs", "--seed"}:
            next(words)
        elif not word.startswith(("--runs=", "--seed=")) and word != "--":
            kept.append(word)
    return shlex.join(["tidings", "trouble", f"--seed={plan}", *kept, "--", *command])


class _Telling:
    """Prints each run, and advice for a command that cannot be tried like this."""

    def __init__(self, promised: Promise | None) -> None:
        self._promised = promised
        self._has_advised = False

    def say_run(self, run: Run[Ended]) -> None:
        """Print how a run ended."""
        events = counted(len(run.happened), "event") if run.happened else "no trouble"
        say(f"seed {run.plan.seed}, {events}, {run.details.seconds:.1f} s: {_outcome(run)}")
        advice = self.advice(run.details)
        if advice and not self._has_advised:
            self._has_advised = True
            say(advice, err=True)

    def advice(self, ended: Ended) -> str:
        """Return what to change about a command that cannot be tried like this."""
        if not ended.has_connected:
            return (
                f"No client has connected to the broker. Its address is in {VARIABLES[0]} and "
                "others: --variable adds one, and --port takes the port that your settings name."
            )
        if ended.stopped_after and self._promised is None:
            return (
                "A command that does not end by itself needs --source and --sink: then it is "
                "stopped when it has nothing left to do."
            )
        return ""


def _outcome(run: Run[Ended]) -> str:
    ended = run.details
    if not run.has_failed:
        return "passed"
    if ended.stopped_after:
        return f"stopped after {ended.stopped_after}"
    return f"failed with exit status {ended.status}" if ended.status else "broke its promise"


def _say_end(ended: Ended) -> None:
    """Print the end of the output, and which promise was broken."""
    with ended.output.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - SHOWN_BYTES_MAX))
        lines = file.read().decode(errors="replace").splitlines()
    if lines:
        say(f"The end of {ended.output}:")
        say_text("\n".join(f"  {line}" for line in lines[-LINES_SHOWN:]))
    if ended.verdict is not None:
        say_text(str(ended.verdict))
