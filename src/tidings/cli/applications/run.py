"""`tidings run`: a temporary broker around a command."""

import copy
from collections.abc import Sequence
from typing import cast

import click
from click.core import ParameterSource

from tidings.cli.applications.command_options import TopicCounts, topic_option, variable_option
from tidings.cli.broker.serve import run_broker, serve
from tidings.cli.settings.listener_overrides import Serving
from tidings.cli.settings.resolution import PREFIX, is_given, variable_of
from tidings.inputs.addresses import write_address
from tidings.kafka.serve import Ready
from tidings.kafka.settings import DeclaredTopic
from tidings.services.registry import web_part as registry
from tidings.system import extras
from tidings.system.foreground import Job
from tidings.system.process import CannotStart
from tidings.testing.environment import BROKER_VARIABLES, REGISTRY_VARIABLES, reachable_host

_DEFAULTS = {
    "port": 0,
    "console_port": 0,
    "rest_proxy_port": 0,
    "schema_registry_port": 0,
    "tables_port": 0,
    "log_level": "error",
    "shutdown_timeout": 0,
    # Tests write records with old timestamps, and wait for consumers to fail.
    "retention_ms": -1,
    "group_session_timeout_min_ms": 1,
}
"""The defaults that differ from those of `serve`."""

_SHOWN = ("config", "partitions", "log_level")
"""The settings that the help lists."""

_STORAGE = ("data", "store", "order", "blobs")


class _NotExecutable(click.ClickException):
    exit_code = 126  # as in shells


class _NotFound(click.ClickException):
    exit_code = 127


@click.command(
    cls=Serving,
    # Options after the command belong to it, even without `--`.
    context_settings={
        "auto_envvar_prefix": PREFIX,
        "show_default": True,
        "allow_interspersed_args": False,
    },
)
@topic_option
@variable_option
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.pass_context
def run(
    context: click.Context,
    /,
    *,
    topics: TopicCounts,
    variables: Sequence[str],
    command: Sequence[str],
    **values: object,
) -> None:
    """Run COMMAND with a temporary broker, and exit with its status.

    The broker keeps its data in memory, and listens on free ports. COMMAND finds it in
    KAFKA_BOOTSTRAP_SERVERS, and the schema registry in SCHEMA_REGISTRY_URL. The variables of Spring
    and other frameworks are set too. Processes that COMMAND leaves behind are stopped.

    All settings of `tidings serve` can go before the command. To search for bugs, replace `run`
    with `trouble`.
    """
    if not command:
        raise click.UsageError(
            "Missing COMMAND, as in `tidings run -- npm test`. For a broker that keeps running, "
            "use `tidings serve`."
        )
    _default_to_memory(context, values)
    job: Job | None = None
    failure: CannotStart | None = None

    def start(ready: Ready) -> None:
        nonlocal job, failure
        try:
            job = Job(command, _environment(ready, variables), ready.stop)
        except CannotStart as error:
            failure = error
            ready.stop()

    declared = [DeclaredTopic(name, count, 1, ()) for name, count in topics.items()]
    # Without a stand-in, the command would use whichever registry its variables named before.
    lacks_registry = values["schema_registry"] and not extras.REGISTRY.is_installed()
    host = str(values["schema_registry_host"])
    stand_ins = [registry.missing_registry_part(host)] if lacks_registry else []
    try:
        run_broker(context, values, start, declared, stand_ins)
    finally:
        if job is not None:
            job.stop()
    if job is not None:
        job.exit()
    raise _not_started(failure)


def _default_to_memory(context: click.Context, values: dict[str, object]) -> None:
    """Select memory, unless the command line or its config file names other storage.

    Raises:
        UsageError: A variable that was meant for `serve` would expose real data to tests.
    """
    for key in _STORAGE:
        if context.get_parameter_source(key) is ParameterSource.ENVIRONMENT:
            raise click.UsageError(
                f"{variable_of(key)} in the environment would let the command change stored data. "
                f"Unset it, or confirm it with --{key}."
                + (" For a temporary broker, add --data memory:" if key == "data" else "")
            )
    if not any(is_given(context, key) for key in (*_STORAGE, "memory")):
        values["memory"] = True


def _environment(ready: Ready, more_variables: Sequence[str]) -> dict[str, str]:
    listener = ready.listening[0].advertised
    address = write_address(listener.host, listener.port)
    variables = dict.fromkeys((*BROKER_VARIABLES, "TIDINGS_BROKER", *more_variables), address)
    if web := ready.parts.get(registry.NAME):
        scheme = "https" if web.is_encrypted else "http"
        url = f"{scheme}://{write_address(reachable_host(web.host), web.port)}"
        variables |= dict.fromkeys((*REGISTRY_VARIABLES, "TIDINGS_SCHEMA_REGISTRY"), url)
    return variables


def _not_started(failure: CannotStart | None) -> click.ClickException:
    if failure is None:
        return click.ClickException("A signal stopped the broker before the command had started.")
    is_missing = isinstance(failure.__cause__, FileNotFoundError)
    return (_NotFound if is_missing else _NotExecutable)(str(failure))


def _for_run(setting: click.Parameter) -> click.Parameter:
    option = copy.copy(cast("click.Option", setting))
    option.default = _DEFAULTS.get(str(option.name), option.default)
    option.hidden = option.name not in _SHOWN
    return option


run.params += map(_for_run, serve.params)
