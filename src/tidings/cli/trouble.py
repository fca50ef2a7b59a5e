"""`tidings trouble`: runs a command repeatedly, with different broker trouble each time."""

import signal
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import click
from click.decorators import FC

from tidings.cli.client_options import INTERRUPTED
from tidings.cli.options import POSITIVE, SECONDS_ABOVE_ZERO
from tidings.cli.output import say
from tidings.cli.promise_options import promise_options
from tidings.cli.settings.values import FilePath, Value
from tidings.cli.trouble_session import Session
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.lines import read_lines, split_line
from tidings.inputs.text import read_separator
from tidings.testing import broker
from tidings.testing.trouble.commands import VARIABLES, CommandRunner, Task
from tidings.testing.trouble.history.events import content_of
from tidings.testing.trouble.idle_detection import COMMIT_TIMEOUT_S, WORK_TIMEOUT_S
from tidings.testing.trouble.input_writer import Input
from tidings.testing.trouble.kinds import excluded_kinds
from tidings.testing.trouble.plan import Plan, read_plan
from tidings.testing.trouble.process import STOP_TIMEOUT_S
from tidings.testing.trouble.promises import Promise
from tidings.testing.trouble.promises.keys import FIELD, key_of
from tidings.testing.trouble.scope import Scope

_EXIT_SIGNALS = [getattr(signal, name) for name in ("SIGTERM", "SIGHUP") if hasattr(signal, name)]

_ARGUMENTS = "tidings.trouble.arguments"


class _Replayable(click.Command):
    """A command that saves its raw arguments, so that it can print a replay command line."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[_ARGUMENTS] = list(args)
        return super().parse_args(ctx, args)


def _repeatable(name: str, metavar: str, text: str) -> Callable[[FC], FC]:
    return click.option(name, multiple=True, metavar=metavar, help=f"{text} Can be repeated.")


@click.command(
    cls=_Replayable,
    # Options after the command belong to it, even without `--`.
    context_settings={"show_default": True, "allow_interspersed_args": False},
)
@click.option(
    "--runs",
    type=POSITIVE,
    default=20,
    help="Number of runs. The first is a baseline without trouble.",
)
@click.option(
    "--seed",
    "plan",
    type=Value("seed", read_plan),
    help="Replay one run, as identified in a report.",
)
@click.option(
    "--time-limit",
    type=SECONDS_ABOVE_ZERO,
    default=300.0,
    help="Time limit for each run. A run that exceeds it is stopped and fails.",
)
@promise_options
@click.option(
    "--input",
    "input_path",
    type=FilePath(exists=True, dir_okay=False),
    help="Write this file's lines to --source before each run, and restart the command if it "
    "exits before processing them all.",
)
@click.option(
    "--input-key",
    metavar="FIELD",
    help="Use this JSON field of each input line as its record key. Order is checked per key.",
)
@click.option(
    "--key-separator",
    metavar="TEXT",
    help=r"Split each input line into key and value at this separator, such as ':' or '\t'.",
)
@click.option(
    "--idle-timeout",
    type=SECONDS_ABOVE_ZERO,
    help=f"Check the promise after this long without progress. Default: {WORK_TIMEOUT_S:g}s while "
    f"records are unprocessed, otherwise {COMMIT_TIMEOUT_S:g}s.",
)
@click.option(
    "--stop-timeout",
    type=SECONDS_ABOVE_ZERO,
    default=STOP_TIMEOUT_S,
    help="Grace period between SIGTERM and SIGKILL.",
)
@click.option(
    "--no-restart", is_flag=True, help="Never restart the command: a crash fails the run."
)
@_repeatable(
    "--exempt-client",
    "PATTERN",
    "Exempt clients whose client.id matches this pattern, such as 'test-*'.",
)
@_repeatable("--exempt-topic", "PATTERN", "Exempt topics whose name matches this pattern.")
@_repeatable("--exempt-group", "PATTERN", "Exempt consumer groups whose id matches this pattern.")
@_repeatable("--exclude", "KIND", "Exclude this kind of trouble, such as lost-acknowledgement.")
@_repeatable("--only", "KIND", "Inject only this kind of trouble.")
@click.option(
    "--known-bugs",
    is_flag=True,
    help="Also inject faults that trigger known bugs in librdkafka, KafkaJS and kafka-go.",
)
@_repeatable("--topic", "NAME", "Create this topic before each run.")
@click.option("--partitions", type=POSITIVE, default=1, help="Partition count of new topics.")
@_repeatable("--variable", "NAME", "Also put the broker's address in this environment variable.")
@click.option(
    "--port", type=click.IntRange(0, 65535), default=0, help="Broker port; 0 picks a free one."
)
@click.option(
    "--output",
    type=FilePath(file_okay=False),
    help="Directory for each run's log and the HTML report. Default: a new temporary directory.",
)
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def trouble(
    *,
    runs: int,
    plan: Plan | None,
    time_limit: float,
    promised: Promise | None,
    input_path: Path | None,
    input_key: str | None,
    key_separator: str | None,
    idle_timeout: float | None,
    stop_timeout: float,
    no_restart: bool,
    exempt_client: tuple[str, ...],
    exempt_topic: tuple[str, ...],
    exempt_group: tuple[str, ...],
    exclude: tuple[str, ...],
    only: tuple[str, ...],
    known_bugs: bool,
    topic: tuple[str, ...],
    partitions: int,
    variable: tuple[str, ...],
    port: int,
    output: Path | None,
    command: tuple[str, ...],
) -> None:
    """Find an application's bugs: run COMMAND with the trouble that real Kafka clusters cause.

    Options go before the command: tidings trouble --runs 20 -- npm test

    Each run gets a new, empty broker, whose address is in KAFKA_BOOTSTRAP_SERVERS,
    SPRING_KAFKA_BOOTSTRAP_SERVERS, KAFKA_BROKERS and other variables. A run fails if the command
    fails, exceeds the time limit, or breaks the promise given by --source and --sink. With a
    promise, the command is stopped when it has nothing left to do. A failing run is repeated with
    fewer events, until a minimal set remains.

    The exit status is 0 if all runs pass, and 1 if one fails or nothing was tested.
    """
    if promised is None and (input_path or idle_timeout):
        option = "--input" if input_path else "--idle-timeout"
        raise click.UsageError(f"{option} needs --source and --sink.")
    if input_path is None and (input_key or key_separator):
        raise click.UsageError("--input-key and --key-separator need --input.")
    if input_key and key_separator:
        raise click.UsageError("Use either --input-key or --key-separator, not both.")
    try:
        excluded = excluded_kinds(exclude, only)
        scope = Scope(exempt_client, exempt_topic, exempt_group, excluded, known_bugs)
        source = None
        if promised is not None and input_path is not None:
            records = _read_input(input_path, input_key, key_separator)
            source = Input(promised.source, records, partitions)
        folder = output or Path(tempfile.mkdtemp(prefix="tidings-trouble-"))
        folder.mkdir(parents=True, exist_ok=True)
        task = Task(
            command,
            time_limit,
            folder,
            (*VARIABLES, *variable),
            promised,
            source,
            scope,
            idle_timeout,
            stop_timeout,
            may_restart=not no_restart,
            topics=dict.fromkeys(topic, partitions),
        )
        options = _replay_options(click.get_current_context().meta[_ARGUMENTS][: -len(command)])
        with _signals_as_ctrl_c(), broker(port=port, partitions=partitions) as running:
            session = Session(task, CommandRunner(task, running).run, options)
            sys.exit(session.replay(plan) if plan else session.explore(runs))
    except KeyboardInterrupt:
        say("interrupted", err=True)
        sys.exit(INTERRUPTED)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    except BrokenPipeError:
        raise  # Click exits quietly on a broken pipe.
    except (TidingsError, OSError) as error:
        raise click.ClickException(str(error)) from error


def _read_input(
    path: Path, key_field: str | None, separator: str | None
) -> list[tuple[bytes | None, bytes]]:
    """Return the keys and values in an input file.

    Raises:
        InvalidRequest: The file has no records, or a line has no key.
    """
    split_at = read_separator(separator) if separator else None

    def parse(number: int, line: bytes) -> tuple[bytes | None, bytes] | None:
        record = split_line(number, line, split_at)
        if record is None or key_field is None:
            return record
        (key,) = key_of(content_of(None, line, ()), (f"{FIELD}{key_field}",))
        if key is None:
            raise InvalidRequest(f"--input-key: line {number} has no JSON field {key_field!r}")
        return key.encode(), line

    with path.open("rb") as file:
        records = [r for lines in read_lines(file) for line in lines if (r := parse(*line))]
    if not records:
        raise InvalidRequest(f"--input: {path} has no records")
    return records


def _replay_options(arguments: Sequence[str]) -> list[str]:
    """Return the options without --runs and --seed."""
    remaining = iter(arguments)
    options = []
    for argument in remaining:
        if argument in {"--runs", "--seed"}:
            next(remaining)
        elif not argument.startswith(("--runs=", "--seed=")) and argument != "--":
            options.append(argument)
    return options


@contextmanager
def _signals_as_ctrl_c() -> Iterator[None]:
    """Treat SIGTERM and SIGHUP like Ctrl-C, so that the command is stopped too."""
    defaults = [number for number in _EXIT_SIGNALS if signal.getsignal(number) is signal.SIG_DFL]
    for number in defaults:
        signal.signal(number, signal.default_int_handler)
    try:
        yield
    finally:
        for number in defaults:
            signal.signal(number, signal.SIG_DFL)
