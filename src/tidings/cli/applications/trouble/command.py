"""`tidings trouble`: runs a command repeatedly, with different broker trouble each time."""

import sys
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from tidings.cli.applications.command_options import (
    registry_variable_option,
    three_nodes_option,
    topic_option,
    variable_option,
)
from tidings.cli.applications.launcher import system_options
from tidings.cli.applications.search_launcher import (
    TakesBrokerSettings,
    fixed_resource,
    launched_search,
)
from tidings.cli.applications.trouble.fault_options import fault_options, repeatable
from tidings.cli.applications.trouble.input_files import input_options
from tidings.cli.applications.trouble.result_options import result_options
from tidings.cli.applications.trouble.session import (
    Session,
    describe_obstacle,
)
from tidings.cli.applications.trouble.tasks import TaskOptions, task_of
from tidings.cli.client_options import INTERRUPTED
from tidings.cli.options import POSITIVE, SECONDS_ABOVE_ZERO
from tidings.cli.output import masking, say, say_text
from tidings.cli.promise_options import promise_options
from tidings.cli.settings.values import FilePath, ParsedValue
from tidings.errors import InvalidRequest, TidingsError
from tidings.system.headroom import cpu_count
from tidings.system.process import STOP_TIMEOUT_S
from tidings.trouble.passwords import masked, remember
from tidings.trouble.planning.plan import Plan, read_plan
from tidings.trouble.runs.idle_detection import COMMIT_TIMEOUT_S, WORK_TIMEOUT_S
from tidings.trouble.supervision.commands import CommandRunner
from tidings.trouble.supervision.guards.protection import Denied
from tidings.trouble.supervision.services import SetUpFailed, engine_arguments
from tidings.trouble.supervision.task import (
    INSTANCES_MAX,
    TIME_LIMIT_S,
    Task,
)

_ARGUMENTS = "tidings.trouble.arguments"

_NOT_REPLAYED = ("--runs", "--seed", "--jobs", "--junit")
"""The options with a value that a replay does not need."""

IDLE_TIMEOUTS_PER_RUN = 4
"""The default time limit leaves room for this many waits of --idle-timeout."""

JOBS_MAX = 64

JOBS_PER_CPU = 4
AUTOMATIC_JOBS_MAX = 8
"""The limits on the runs that overlap without --jobs. A run mostly waits."""


class _SetUpError(click.ClickException):
    """Ends a search without a verdict. The command line is not to blame, so no usage is shown."""

    exit_code = click.UsageError.exit_code


class _Replayable(TakesBrokerSettings):
    """A command that saves its raw arguments, for a replay command line, and prints no secret."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[_ARGUMENTS] = list(args)
        remember(args)
        with masking(masked):
            return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> object:
        with masking(masked):
            return super().invoke(ctx)


@click.command(
    cls=_Replayable,
    # Options after the command belong to it, even without `--`.
    context_settings={"show_default": True, "allow_interspersed_args": False},
)
@click.option(
    "--runs",
    type=POSITIVE,
    default=20,
    help="Number of runs. The first is a baseline without trouble, so a pass needs at least two.",
)
@click.option(
    "--seed",
    "plan",
    type=ParsedValue("seed", read_plan),
    help="Replay one run, as identified in a report.",
)
@click.option(
    "--time-limit",
    type=SECONDS_ABOVE_ZERO,
    default=TIME_LIMIT_S,
    help="Time limit for each run. A run that exceeds it is stopped and fails. The default "
    f"is at least {IDLE_TIMEOUTS_PER_RUN} times --idle-timeout.",
)
@click.option(
    "--jobs",
    type=click.IntRange(1, JOBS_MAX),
    help="Number of parallel runs. Runs must not share state: see TROUBLE_RUN and TROUBLE_FOLDER. "
    "Default: 1, but for a service, as many as fit once a baseline has shared nothing.",
)
@click.option(
    "--keep-going", is_flag=True, help="Continue after a failure, and group failures by cause."
)
@click.option(
    "--no-shrink",
    is_flag=True,
    help="Report a failure with all of its events, without repeating it to find a minimal set.",
)
@click.option(
    "--strict/--no-strict",
    default=True,
    help="Exit with status 3 if the search is inconclusive, or accept its doubts and exit with 0. "
    "A search that has not met its trouble never exits with 0.",
)
@click.option("--junit", type=FilePath(dir_okay=False), help="Write the results as JUnit XML.")
@result_options
@promise_options
@repeatable(
    "--sink-command",
    "COMMAND",
    "A sink outside Kafka: a shell command that prints the key of each output on a line.",
)
@repeatable(
    "--source-command",
    "COMMAND",
    "A source outside Kafka, such as an outbox: a shell command that prints the key of each input "
    "that the application has not marked as done.",
)
@click.option("--setup", metavar="COMMAND", help="Run this shell command before each run.")
@click.option(
    "--check",
    metavar="COMMAND",
    help="Run this shell command after each run. The run fails if the command does.",
)
@repeatable(
    "--relay",
    "NAME=ADDRESS",
    "Route a dependency through trouble. ADDRESS is its port, HOST:PORT or URL; the variable NAME "
    "gets the same with the relay's address.",
)
@click.option(
    "--instances",
    type=click.IntRange(1, INSTANCES_MAX),
    default=1,
    help="Number of processes of the application that run side by side.",
)
@input_options
@click.option(
    "--input-command",
    metavar="COMMAND",
    help="Write the input with this shell command once the application is ready: a producer, a "
    "script, or curl to the application itself.",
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
@fault_options
@topic_option
@click.option(
    "--partitions",
    type=POSITIVE,
    help="Partition count of new topics. Default: 1, but seeds vary it for the input.",
)
@variable_option
@registry_variable_option
@three_nodes_option(expose_value=False, hidden=True)
@system_options
@click.option(
    "--port", type=click.IntRange(0, 65535), default=0, help="Broker port; 0 picks a free one."
)
@click.option(
    "--output",
    type=FilePath(file_okay=False),
    help="Directory for each run's log and the HTML report. Default: a new temporary directory.",
)
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def trouble(
    *,
    runs: int,
    plan: Plan | None,
    jobs: int | None,
    keep_going: bool,
    no_shrink: bool,
    strict: bool,
    junit: Path | None,
    port: int,
    **options: Any,  # noqa: ANN401 -- the fields of TaskOptions
) -> None:
    """Find an application's bugs: run COMMAND with the trouble that real Kafka clusters cause.

    \b
    A service must end with the same results under trouble as without it:
      tidings trouble --input orders.jsonl \\
        --database DATABASE_URL=postgres://localhost/shop -- ./billing
    A test suite must pass:
      tidings trouble --runs 20 -- npm test

    The settings of `tidings serve` apply too, except those of stored data. With --compose or
    --procfile, COMMAND is optional.

    Each run gets a new, empty broker, whose address is in KAFKA_BOOTSTRAP_SERVERS,
    SPRING_KAFKA_BOOTSTRAP_SERVERS, KAFKA_BROKERS and other variables. SCHEMA_REGISTRY_URL has its
    schema registry, TROUBLE_RUN the run's number, and TROUBLE_FOLDER a new folder for its state.

    A run fails if the command fails, exceeds the time limit, ends with other results, or breaks the
    promise given by its sources and sinks. A service is stopped when it has nothing left to do. A
    failing run is repeated with fewer events, until a minimal set remains.

    The exit status is 0 if all runs pass, and 1 if one fails or nothing was tested. A search is
    inconclusive, and exits with 3, if it has a difference that only you can judge, or if its
    trouble has not met any work.
    """  # noqa: D301 -- click's \b keeps the lines of a paragraph
    if port and max(jobs or 1, options["instances"]) > 1:
        raise click.UsageError("--jobs and --instances need free ports: omit --port.")
    if click.get_current_context().get_parameter_source("time_limit") is ParameterSource.DEFAULT:
        waits_s = IDLE_TIMEOUTS_PER_RUN * (options["idle_timeout"] or 0)
        options["time_limit"] = max(options["time_limit"], waits_s)
    try:
        task, resources = task_of(TaskOptions(**options))
        arguments = click.get_current_context().meta[_ARGUMENTS]
        replayed = _replay_options(arguments[: len(arguments) - len(task.application.command)])
        is_free = task.is_service and not (jobs or plan) and runs > 1
        automatic_count = _automatic_count(task, port) if is_free else 0
        search = launched_search(
            task,
            resources,
            broker_count=automatic_count or (1 if plan else jobs or 1),
            port=port,
            partitions=options["partitions"],
        )
        with search as (task, resources, brokers), resources.opened():
            runner = CommandRunner(task, resources, *brokers, is_automatic=bool(automatic_count))
            if automatic_count and task.setup:
                runner.neighbors.close("the Procfile's release command may share state")
            session = Session(
                runner, replayed, junit, shrinks=not no_shrink, accepts_doubts=not strict
            )
            with closing(runner):
                status = (
                    session.replay(plan) if plan else session.explore(runs, keep_going=keep_going)
                )
        sys.exit(status)
    except KeyboardInterrupt:
        say("interrupted", err=True)
        sys.exit(INTERRUPTED)
    except Denied as error:
        say_text(f"Error: {error}", err=True)
        sys.exit(click.UsageError.exit_code)
    except SetUpFailed as error:
        raise _SetUpError(str(error)) from error
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    except BrokenPipeError:
        raise  # Click exits quietly on a broken pipe.
    except (TidingsError, OSError) as error:
        raise click.ClickException(str(error)) from error


def _automatic_count(task: Task, port: int) -> int:
    """Return how many runs may overlap. If they could interfere, say why, and return 0."""
    application, fixed = task.application, fixed_resource(port)
    reasons = (
        (fixed, f"they would share {fixed}"),
        (application.dependencies, "they would share the server of --relay"),
        (task.shell_commands, "your shell commands may share state, as --setup often does"),
        (engine_arguments(application.command), "containers may share state"),
        (not application.is_fenced, "--no-fence turns off the detection of shared state"),
    )
    for applies, reason in reasons:
        if applies:
            say(describe_obstacle(reason, allows_jobs=not fixed), err=True)
            return 0
    return min(AUTOMATIC_JOBS_MAX, max(2, round(JOBS_PER_CPU * cpu_count())))


def _replay_options(arguments: Sequence[str]) -> list[str]:
    """Return the options that a replay needs."""
    remaining = iter(arguments)
    options = []
    for argument in remaining:
        if argument in _NOT_REPLAYED:
            next(remaining)
        elif argument.partition("=")[0] not in (*_NOT_REPLAYED, "--keep-going", "--"):
            options.append(argument)
    return options
