"""Lets `tidings trouble` take a command line of `tidings run`, and launches what it describes.

The broker's settings are parsed apart from trouble's own options, which keep their meaning where
the names are equal. Trouble does not read the variables of `serve`.
"""

import os
import re
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import PurePath
from typing import IO

import click

from tidings.cli.applications.command_options import check_registry_variables
from tidings.cli.applications.launcher import System, broker_logs, chosen_system, launched
from tidings.cli.applications.temporary_broker import (
    DEFAULTS,
    TemporaryBroker,
    broker_options,
    default_to_memory,
    lasting_option,
)
from tidings.cli.option_list import CommandBySection
from tidings.cli.output import say
from tidings.cli.settings.listener_overrides import Serving
from tidings.cli.settings.resolution import PREFIX
from tidings.cli.words import options_by_name
from tidings.errors import InvalidRequest
from tidings.inputs.setting_keys import key_of
from tidings.system.process import Process
from tidings.testing.real_broker import TroubleThread
from tidings.testing.startup import TEST_SETTINGS
from tidings.trouble.environment import BROKER_VARIABLES, SPRING_REFERENCES
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.services import Service, engine_arguments
from tidings.trouble.supervision.task import Task

SILENCE_NOTICE_S = 20.0
"""After this time without any client, the user is told. A slow start may still succeed."""

_BROKER_WORDS = f"{__name__}.broker_words"

_SETTINGS = Serving("trouble", params=list(broker_options(DEFAULTS | TEST_SETTINGS)))


_HOST_NETWORK = re.compile(r"--net(?:work)?[= ](?:host|container:)")

_BACKGROUND_JOBS = re.compile(r"(?<![&>])&(?![&>]).*\bwait\b(?! -n)", re.DOTALL)


def advice_on(
    command: Sequence[str], *, is_broker_local: bool, has_compose_file: bool = False
) -> str:
    """Return a warning about a command, or an empty string.

    Raises:
        InvalidRequest: The command starts a container that cannot reach the broker.
    """
    words = engine_arguments(command) or command
    program = PurePath(words[0]).stem
    if engine_arguments(command):
        is_plain_run = "compose" not in program and list(words[1:2]) == ["run"]
        if is_plain_run and is_broker_local and not _HOST_NETWORK.search(" ".join(words)):
            raise InvalidRequest(
                "a container on a bridge network cannot reach the broker. Describe it in a compose "
                "file, and use --compose FILE. For a test suite, --network host is enough."
            )
        return (
            f"Signals reach only {program}, not its containers. To test services in containers, "
            "use --compose FILE."
        )
    if program in ("sh", "bash", "dash", "zsh") and any(map(_BACKGROUND_JOBS.search, words)):
        return "If the command starts several services, one that exits is not restarted. " + (
            "End it with `wait -n` in Bash."
            if has_compose_file
            else "Name them in a Procfile, and use --procfile FILE."
        )
    return ""


class TakesBrokerSettings(CommandBySection):
    """A command that accepts the options of `serve` besides its own."""

    also_takes = (_SETTINGS,)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """See `click.Command`."""
        own, settings = _value_counts(self), _value_counts(_SETTINGS)
        own_words: list[str] = []
        broker_words = ctx.meta[_BROKER_WORDS] = []
        left = iter(args)
        for word in left:
            name, equals, _ = word.partition("=")
            if word == "--" or not word.startswith("-"):
                own_words += (word, *left)
            elif name not in own and (name in settings or "__listener_name_" in key_of(name)):
                broker_words += (word, *islice(left, 0 if equals else settings.get(name, 1)))
            else:
                own_words += (word, *islice(left, 0 if equals else own.get(name, 0)))
        rest = super().parse_args(ctx, own_words)
        if not (ctx.resilient_parsing or ctx.params["command"] or chosen_system(ctx).option):
            raise click.UsageError(
                "Missing COMMAND, as in `tidings trouble -- npm test`. For several services, use "
                "--compose or --procfile.",
                ctx,
            )
        return rest


def has_compose_file() -> bool:
    """Whether the current command line has --compose."""
    context = click.get_current_context(silent=True)
    return context is not None and bool(chosen_system(context).compose)


def fixed_resource(port: int) -> str:
    """Return the part of the current command line that rules out several brokers, if any."""
    context = click.get_current_context()
    if chosen_system(context).compose:
        return "the services of the compose file"
    names = [
        word.partition("=")[0] for word in context.meta[_BROKER_WORDS] if word.startswith("--")
    ]
    fixed = (
        ["--port"] if port else [name for name in names if re.search("port|listener|file", name)]
    )
    return f"the value of {fixed[0]}" if fixed else ""


def _value_counts(command: click.Command) -> dict[str, int]:
    options = options_by_name(command).items()
    return {name: 0 if option.is_flag else option.nargs for name, option in options}


@contextmanager
def launched_search(
    task: Task, resources: Resources, *, broker_count: int, port: int, partitions: int | None
) -> Iterator[tuple[Task, Resources, Sequence[TroubleThread]]]:
    """Run the brokers of a search until the block ends.

    Yields the task and the resources, completed by a compose file or a Procfile, and the brokers.

    Raises:
        UsageError, InvalidRequest: The options are invalid, or a service has failed to start.
    """
    context = click.get_current_context()
    options, command = chosen_system(context), task.application.command
    if options.option and port:
        raise click.UsageError(f"{options.option} cannot be combined with --port.")
    if options.compose and broker_count > 1:
        raise click.UsageError("--compose cannot be combined with --jobs.")
    if options.compose and (task.application.dependencies or resources.databases):
        raise click.UsageError(
            "--compose finds the dependencies itself: omit --relay and --database."
        )
    if options.option and not (command or task.promise):
        raise click.UsageError(f"{options.option} needs --input, or a COMMAND that runs tests.")
    given = {"port": port, "partitions": partitions}
    words = [f"--{name}={value}" for name, value in given.items() if value]
    broker = _described_broker([*words, *context.meta[_BROKER_WORDS]])
    if task.promise is None:
        broker.declare(task.topics)  # A suite may reset the broker.
        task = task.with_application(environment=SPRING_REFERENCES)
    check_registry_variables(context.params["registry_variables"], broker.values)
    if not broker.values["schema_registry"]:
        task = replace(task, registry_variables=())
    is_local = broker.settings.every_listener[0].host == "127.0.0.1"
    facts = {"is_broker_local": is_local, "has_compose_file": bool(options.compose)}
    if command and (advice := advice_on(command, **facts)):
        say(advice, err=True)
    with (
        broker_logs(broker.values),
        launched(broker, options, count=broker_count, has_trouble=True) as (threads, system),
    ):
        if system is not None:
            task, resources = _with_services(task, resources, system, threads[0])
        # A compose file's services have shown that they connect.
        remedies = "--variable" if options.option else "--variable, --port and --compose"
        with nullcontext() if options.compose else _notice_of_silence(threads, remedies):
            yield task, resources, threads


def _described_broker(words: list[str]) -> TemporaryBroker:
    hidden = {name: os.environ.pop(name) for name in list(os.environ) if name.startswith(PREFIX)}
    try:
        context = _SETTINGS.make_context("tidings trouble", words)
        values = dict(context.params)
        default_to_memory(context, values)
        if option := lasting_option(context, values):
            raise click.UsageError(
                f"Each run needs a new, empty broker in memory, so trouble cannot take {option}."
            )
        return TemporaryBroker(context, values)
    finally:
        os.environ.update(hidden)


def _with_services(
    task: Task, resources: Resources, system: System, thread: TroubleThread
) -> tuple[Task, Resources]:
    task, resources = system.under_trouble(thread, task, resources)
    application = task.application
    services = list(resources.services)
    if application.command:

        def start(variables: Mapping[str, str], output: IO[bytes]) -> Process:
            return system.launch(
                partial(Process, application.command, variables, output), variables
            )

        def may_start() -> bool:
            return resources.stack is None or resources.stack.is_ready()

        services.append(Service("the command", start, may_start, is_suite=True, is_consumer=False))
    # Scaling out would start the services one after the other.
    topics = [source._replace(may_scale=False) for source in task.input.topics]
    task = replace(task, input=task.input.with_topics(topics))
    return task.with_application(instance_count=len(services)), replace(
        resources, services=services
    )


@contextmanager
def _notice_of_silence(threads: Sequence[TroubleThread], remedies: str) -> Iterator[None]:
    is_over = threading.Event()

    def watch() -> None:
        for _ in range(round(SILENCE_NOTICE_S * 10)):
            if is_over.wait(0.1) or any(thread.has_had_clients() for thread in threads):
                return
        say(
            f"No client has connected in {SILENCE_NOTICE_S:g} s; still waiting. The broker's "
            f"address is in {BROKER_VARIABLES[0]}: see {remedies}.",
            err=True,
        )

    threading.Thread(target=watch, name="silence notice", daemon=True).start()
    try:
        yield
    finally:
        is_over.set()
