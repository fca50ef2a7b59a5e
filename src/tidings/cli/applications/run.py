"""`tidings run`: a temporary broker around a command."""

import asyncio
import operator
import signal
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NoReturn

import click

from tidings.cli.applications.command_options import (
    check_registry_variables,
    registry_variable_option,
    three_nodes_option,
    variable_option,
)
from tidings.cli.applications.launcher import (
    System,
    broker_logs,
    chosen_system,
    launched,
    system_options,
)
from tidings.cli.applications.missing_client import describe_missing_client
from tidings.cli.applications.temporary_broker import (
    DEFAULTS,
    TemporaryBroker,
    broker_options,
    default_to_memory,
    lasting_option,
    registry_stand_ins,
    variables_for,
)
from tidings.cli.applications.usage import ClientCounter, HttpUsage
from tidings.cli.broker.serve import run_broker
from tidings.cli.output import say_text
from tidings.cli.settings.listener_overrides import Serving
from tidings.cli.settings.resolution import PREFIX
from tidings.cli.settings.values import ParsedValue
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.quantities import plain_config
from tidings.kafka.serve import Ready, tune_process
from tidings.kafka.web.parts import WebPart
from tidings.system.foreground import Job, Launch
from tidings.system.process import CannotStart
from tidings.testing.real_broker import TroubleThread
from tidings.trouble.cluster.nodes import NODES
from tidings.trouble.environment import RESET_VARIABLE
from tidings.trouble.passwords import shell_line

_ARGUMENTS = f"{__name__}.arguments"


class _NotExecutable(click.ClickException):
    exit_code = 126  # as in shells


class _NotFound(click.ClickException):
    exit_code = 127


class _Run(Serving):
    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[_ARGUMENTS] = list(args)
        return super().parse_args(ctx, args)


def _group_config(text: str) -> tuple[str, str, str]:
    place, has_value, value = text.partition("=")
    group, _, name = place.rpartition(":")
    if not (group and name and has_value):
        raise InvalidRequest(f"{text!r} is not GROUP:NAME=VALUE.")
    return group, name, plain_config(name, value)


@click.command(
    cls=_Run,
    # Options after the command belong to it, even without `--`.
    context_settings={
        "auto_envvar_prefix": PREFIX,
        "show_default": True,
        "allow_interspersed_args": False,
    },
)
@variable_option
@registry_variable_option
@three_nodes_option()
@click.option(
    "--configure-group",
    "group_configs",
    multiple=True,
    metavar="GROUP:NAME=VALUE",
    type=ParsedValue("config", _group_config),
    help="Set a group config, such as workers:share.auto.offset.reset=earliest. Can be repeated.",
)
@system_options
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.pass_context
def run(
    context: click.Context,
    /,
    *,
    variables: Sequence[str],
    registry_variables: Sequence[str],
    three_nodes: bool,
    group_configs: tuple[tuple[str, str, str], ...],
    command: Sequence[str],
    **values: object,
) -> None:
    """Run COMMAND with a temporary broker, and exit with its status.

    The broker keeps its data in memory, and listens on free ports. COMMAND finds it in
    KAFKA_BOOTSTRAP_SERVERS, and the schema registry in SCHEMA_REGISTRY_URL. The variables of Spring
    and other frameworks are set too. A POST to TIDINGS_RESET_URL empties the broker. Processes that
    COMMAND leaves behind are stopped.

    All settings of `tidings serve` can go before the command. To search for bugs, replace `run`
    with `trouble`.
    """
    if not command:
        raise click.UsageError(
            "Missing COMMAND, as in `tidings run -- npm test`. For a broker that keeps running, "
            "use `tidings serve`."
        )
    default_to_memory(context, values)
    check_registry_variables(registry_variables, values)
    suite = _Suite(command, variables, registry_variables)
    if not (lasting := lasting_option(context, values)):
        _with_temporary_broker(context, values, suite, group_configs, has_three_nodes=three_nodes)
    elif option := chosen_system(context).option or (
        "--three-nodes" if three_nodes else "--configure-group" if group_configs else ""
    ):
        raise click.UsageError(f"{option} needs a temporary broker: omit {lasting}.")
    else:
        _with_lasting_broker(context, values, suite)
    suite.exit(context.meta[_ARGUMENTS])


class _Suite:
    """The command, from its start to its exit status."""

    def __init__(
        self, command: Sequence[str], broker_names: Sequence[str], registry_names: Sequence[str]
    ) -> None:
        self.variable_names = broker_names, registry_names
        self.refused_replicas = 0
        self.had_clients = self.had_http_clients = False
        self.command = command
        self.launch: Launch = operator.call
        self._job: Job | None = None
        self._failure: CannotStart | None = None
        self._variables: Mapping[str, str] = {}
        self._port = 0

    def start(self, variables: Mapping[str, str], port: int, on_exit: Callable[[], None]) -> None:
        self._variables, self._port = variables, port
        try:
            self._job = Job(self.command, variables, on_exit, self.launch)
        except CannotStart as error:
            self._failure = error
            on_exit()

    def stop(self) -> None:
        if self._job is not None:
            self._job.stop()

    @property
    def has_failed(self) -> bool:
        # A command that was interrupted has not failed.
        statuses = (0, -signal.SIGINT, -signal.SIGTERM)
        return self._job is not None and self._job.status not in statuses

    def exit(self, arguments: Sequence[str]) -> NoReturn:
        if self._failure is not None:
            is_missing = isinstance(self._failure.__cause__, FileNotFoundError)
            raise (_NotFound if is_missing else _NotExecutable)(str(self._failure))
        if self._job is None:
            raise click.ClickException(
                "A signal stopped the broker before the command had started."
            )
        if not self.had_clients and (
            advice := describe_missing_client(
                arguments,
                self._variables,
                self._port,
                has_failed=self.has_failed,
                had_http_clients=self.had_http_clients,
            )
        ):
            say_text(advice, err=True)
        if self.has_failed and 0 < self.refused_replicas <= NODES:
            line = shell_line(["tidings", "run", "--three-nodes", *arguments])
            say_text(
                f"A topic with {self.refused_replicas} replicas was refused, since there is one "
                f"broker. For three, use:\n  {line}",
                err=True,
            )
        self._job.exit()


def _with_temporary_broker(
    context: click.Context,
    values: dict[str, object],
    suite: _Suite,
    group_configs: tuple[tuple[str, str, str], ...],
    *,
    has_three_nodes: bool,
) -> None:
    try:
        with broker_logs(values):
            broker = TemporaryBroker(context, values)
            broker.has_three_nodes = has_three_nodes
            broker.declare_group_configs(group_configs)
            tune_process(broker.settings)
            with launched(broker, chosen_system(context)) as ((thread,), system):
                variables = variables_for(thread.listening, thread.parts, *suite.variable_names)
                variables[RESET_VARIABLE] = thread.reset_url()
                with _services(system, thread, variables, suite) as more_variables:
                    try:
                        asyncio.run(_until_exit(suite, thread, {**variables, **more_variables}))
                    finally:
                        suite.stop()
                suite.had_clients = thread.has_had_clients()
                suite.had_http_clients = broker.http_usage.has_had_requests
                suite.refused_replicas = thread.refused_replicas()
    except KeyboardInterrupt:
        return
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    except TidingsError as error:
        raise click.ClickException(str(error)) from error


@contextmanager
def _services(
    system: System | None, thread: TroubleThread, variables: Mapping[str, str], suite: _Suite
) -> Iterator[Mapping[str, str]]:
    """Run the services, if there are any. Their output is kept only after a failure."""
    if system is None:
        yield {}
        return
    suite.launch = system.launch
    log = Path(tempfile.mkdtemp(prefix="tidings-run-"), "services.log")
    with system.around_command(suite.command, thread, variables, log) as more_variables:
        yield more_variables
    if suite.has_failed:
        say_text(f"The output of the services is in {log}.", err=True)
    else:
        log.unlink()
        log.parent.rmdir()


async def _until_exit(suite: _Suite, thread: TroubleThread, variables: Mapping[str, str]) -> None:
    """Start the command, and wait until it has exited or the broker has crashed."""
    is_over, loop = asyncio.Event(), asyncio.get_running_loop()

    def note_end(_: object) -> None:
        with suppress(RuntimeError):  # Usually, the loop has ended first.
            loop.call_soon_threadsafe(is_over.set)

    thread.ended.add_done_callback(note_end)
    suite.start(variables, thread.port, is_over.set)
    await is_over.wait()


def _with_lasting_broker(context: click.Context, values: dict[str, object], suite: _Suite) -> None:
    """Run the broker as `serve` does, on stored data or with metrics. It cannot be reset."""

    def start(ready: Ready) -> None:
        variables = variables_for(ready.listening, ready.parts, *suite.variable_names)
        # The variable of an enclosing `tidings run` would reset the wrong broker.
        variables[RESET_VARIABLE] = ""
        suite.start(variables, ready.listening[0].address.port, ready.stop)

    counter, http_usage = ClientCounter(), HttpUsage()

    def adapt_parts(parts: list[WebPart]) -> list[WebPart]:
        return http_usage.observe(parts + registry_stand_ins(values))

    try:
        run_broker(context, values, start, adapt_parts, intercept=counter.wrap)
    finally:
        suite.stop()
    suite.had_clients = bool(counter.connections and counter.connections.arrivals)
    suite.had_http_clients = http_usage.has_had_requests


run.params += broker_options(DEFAULTS)
