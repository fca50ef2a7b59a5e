"""Chooses the form of a `tidings trouble` command line, and builds the task for that form."""

import os
import tempfile
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple, TypedDict

import click
from msgspec.structs import replace

from tidings.cli.applications.search_launcher import (
    has_compose_file,
)
from tidings.cli.applications.trouble.fault_options import FaultOptions
from tidings.cli.applications.trouble.input_files import InputOptions
from tidings.cli.applications.trouble.short_form import (
    ResultOptions,
    learned_promise,
    sources_of,
    stand_ins,
)
from tidings.cli.output import say
from tidings.cli.promise_options import PromiseOptions
from tidings.cli.settings.topics import TopicCounts
from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest
from tidings.system import extras
from tidings.trouble.cluster.scope import Scope
from tidings.trouble.environment import BROKER_VARIABLES, REGISTRY_VARIABLES
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.promises import Promise
from tidings.trouble.promises.baseline import Rules
from tidings.trouble.relays.addresses import Dependency, read_dependency
from tidings.trouble.supervision.guards.protection import Protection
from tidings.trouble.supervision.inputs.command import CommandInput
from tidings.trouble.supervision.inputs.direct import DirectInput
from tidings.trouble.supervision.inputs.records import RecordInput
from tidings.trouble.supervision.inputs.source import InputSource
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.task import (
    Application,
    PromiseTask,
    ShortFormTask,
    Task,
    UnknownSources,
)


class TaskOptions(NamedTuple):
    """The options that describe the application, as opposed to the search."""

    time_limit: float
    promised: PromiseOptions
    results: ResultOptions
    any_sink: bool
    sink_command: tuple[str, ...]
    source_command: tuple[str, ...]
    setup: str | None
    check: str | None
    relay: tuple[str, ...]
    instances: int
    files: InputOptions
    input_command: str | None
    idle_timeout: float | None
    stop_timeout: float
    no_restart: bool
    faults: FaultOptions
    topics: TopicCounts
    partitions: int | None
    variables: tuple[str, ...]
    registry_variables: tuple[str, ...]
    output: Path | None
    command: tuple[str, ...]
    direct: DirectInput | None = None
    """The input that bypasses Kafka, such as HTTP requests. `task_of` takes it out of `files`."""

    @property
    def has_input(self) -> bool:
        """Whether an option provides or lists the application's input."""
        return bool(
            self.files.input_paths or self.direct or self.input_command or self.source_command
        )

    @property
    def listed_sources(self) -> dict[str, str]:
        """The values of `--source-command`, by the names of their sources."""
        return _named("source", self.source_command)

    @property
    def listed_sinks(self) -> dict[str, str]:
        """The values of `--sink-command`, by the names of their sinks."""
        return _named("sink", self.sink_command)

    @property
    def stated(self) -> PromiseOptions:
        """The promise's options, with the sources and sinks that other options name."""
        sources = (
            *self.promised.source,
            *sources_of(self.files, has_sources=bool(self.promised.source)),
            *([self.direct.name] if self.direct else []),
            *self.listed_sources,
        )
        return self.promised._replace(
            source=sources, sink=(*self.promised.sink, *self.listed_sinks)
        )

    def input_topics(self, promise: Promise) -> list[str]:
        """Return the origins of a promise that are Kafka topics."""
        others = (*self.listed_sources, *([self.direct.name] if self.direct else []))
        return [name for name in promise.origins if name not in others]

    def partition_count(self, topic: str) -> int:
        """Return a topic's partition count. By default, each instance gets one partition."""
        return self.topics.get(topic) or self.partitions or self.instances


def task_of(options: TaskOptions) -> tuple[Task, Resources]:
    """Return the task and the databases of a command line, and create the output directory.

    Raises:
        click.UsageError, InvalidRequest: The options are invalid.
    """
    if not options.promised.source:  # With --source, any file has records.
        files, direct = options.files.without_direct_input()
        options = options._replace(files=files, direct=direct)
    _check_input(options)
    relayed = [server.variable for server in _read_dependencies(options.relay)]
    databases = options.results.databases(relayed, options.setup)
    allowed = options.results.allow_path, options.results.allow_server
    resources = Resources(Protection(partial(say, err=True), *allowed), databases)
    if _is_short_form(options):
        return _short_form_task(options), resources
    if promise := _stated_promise(options, options.stated):
        return _promise_task(options, promise), resources
    return _suite_task(options), resources


def _is_short_form(options: TaskOptions) -> bool:
    states_source = options.promised.source or options.source_command
    # A compose file brings its own databases.
    return bool(options.results.database) or (
        options.has_input and (has_compose_file() or not states_source)
    )


def _suite_task(options: TaskOptions) -> Task:
    if options.results.ignore:
        raise click.UsageError("--ignore needs --input or --source.")
    if options.results.allow_path:
        raise click.UsageError("--allow-path needs --input or --source.")
    if options.results.allow_server:
        raise click.UsageError("--allow-server needs --input or --source.")
    if options.results.no_fence and not has_compose_file():
        raise click.UsageError("--no-fence needs --input, --source or --compose.")
    if options.idle_timeout:
        raise click.UsageError("--idle-timeout needs --source and --sink.")
    _check_counts(options, sink_count=0, is_service=False)
    return Task(**_shared_fields(options, None))


def _promise_task(options: TaskOptions, promise: Promise) -> PromiseTask:
    is_service = options.has_input or bool(options.setup)
    _check_counts(options, sink_count=len(promise.destinations), is_service=is_service)
    has_sinks = bool(options.stated.sink)
    # With --any-sink, or with a check instead of a sink, the user has said what is enough.
    is_compared = is_service and not options.any_sink and (has_sinks or not options.check)
    rules = replace(_rules(options, promise), only_sinks=has_sinks, fails_any_column=False)
    task = PromiseTask(
        promise=promise, rules=rules if is_compared else None, **_shared_fields(options, promise)
    )
    return task.with_application(is_service=is_service)


def _short_form_task(options: TaskOptions) -> ShortFormTask:
    stated, files, unknown_sources = options.stated, options.files, None
    if not stated.source:
        stated = stated._replace(source=stand_ins(files))
        file_names = [file.path.stem for file in files.input_paths]
        unknown_sources = UnknownSources(file_names, options.topics, files.schemas_of)
    promise = learned_promise(stated, any_sink=options.any_sink) or _stated_promise(options, stated)
    assert promise is not None, "it has a source"
    if options.direct:
        promise = options.direct.applied_to(promise)
    _check_counts(options, sink_count=len(promise.destinations), is_service=True)
    task = ShortFormTask(
        promise=promise,
        rules=replace(_rules(options, promise), only_sinks=False, fails_any_column=True),
        unknown_sources=unknown_sources,
        **_shared_fields(options, promise),
    )
    return task.with_application(allows_duplicates=False, is_service=True)


def _stated_promise(options: TaskOptions, stated: PromiseOptions) -> Promise | None:
    if stated.once and options.has_input and not (stated.sink or options.check):
        # Without a sink, the baselines show which outputs must not be repeated.
        promise = stated._replace(once=False).promise(needs_sink=False)
        return promise and replace(promise, once=True)
    return stated.promise(needs_sink=not (options.has_input or options.check))


def _check_input(options: TaskOptions) -> None:
    if options.direct and (options.input_command or options.source_command or options.promised.key):
        raise click.UsageError(
            f"With a file of {options.direct.noun}s, omit --input-command, --source-command "
            "and --key."
        )
    is_set_up = options.stated.source and options.setup
    if options.results.database and not (options.has_input or is_set_up):
        raise click.UsageError("--database needs --input, --input-command or --source-command.")


def _check_counts(options: TaskOptions, *, sink_count: int, is_service: bool) -> None:
    if options.any_sink and options.promised.each_sink:
        raise click.UsageError("Use either --any-sink or --each-sink, not both.")
    if options.any_sink and sink_count < 2:
        raise click.UsageError("--any-sink needs several sinks.")
    if options.instances > 1 and not is_service:
        raise click.UsageError(
            "--instances needs --input, --input-command, --setup or --source-command."
        )


def _rules(options: TaskOptions, promise: Promise) -> Rules:
    has_all_files = len(options.files.input_paths) == len(options.input_topics(promise))
    return Rules(
        topics=() if promise.sinks else options.stated.sink,
        ignored=options.results.ignore,
        has_fixed_input=has_all_files and not (options.input_command or options.source_command),
    )


class _SharedFields(TypedDict):
    application: Application
    folder: Path
    scope: Scope
    input: InputSource
    topics: Mapping[str, int]
    listings: Mapping[str, str]
    setup: str
    check: str
    schemas: Sequence[NewRecord]
    registry_variables: Sequence[str]
    learns_sinks: bool
    restarts_if_set_up: bool


def _shared_fields(options: TaskOptions, promise: Promise | None) -> _SharedFields:
    """Read the input, create the output directory, and return the fields that every task has."""
    contents = options.files.read(options.input_topics(promise) if promise else [])
    inputs = [_topic_input(options, name, records) for name, records in contents.records.items()]
    scope = options.faults.scope(has_input=bool(inputs), has_promise=promise is not None)
    folder = options.output or Path(tempfile.mkdtemp(prefix="tidings-trouble-"))
    folder.mkdir(0o700, parents=True, exist_ok=True)  # Logs and reports contain records.
    has_several_sinks = promise is not None and len(promise.destinations) > 1
    return _SharedFields(
        application=_application(options),
        folder=folder,
        scope=scope,
        input=options.direct or _input_of(inputs, options.input_command),
        topics=_empty_topics(options, promise, inputs),
        listings=options.listed_sources | options.listed_sinks,
        setup=options.setup or "",
        check=options.check or "",
        schemas=contents.schemas,
        registry_variables=_registry_variables(
            options.registry_variables, has_input_schemas=bool(contents.schemas)
        ),
        learns_sinks=has_several_sinks and not (options.any_sink or options.promised.each_sink),
        restarts_if_set_up=bool(options.setup) and not options.no_restart,
    )


def _application(options: TaskOptions) -> Application:
    return Application(
        options.command,
        (*BROKER_VARIABLES, "TIDINGS_BROKER", *options.variables),
        dependencies=_read_dependencies(options.relay),
        instance_count=options.instances,
        is_restarted=options.has_input and not options.no_restart,
        allows_duplicates=not (options.promised.once or options.check),
        time_limit_s=options.time_limit,
        idle_timeout_s=options.idle_timeout,
        stop_timeout_s=options.stop_timeout,
        is_fenced=not options.results.no_fence,
    )


def _topic_input(options: TaskOptions, topic: str, records: Sequence[NewRecord]) -> Input:
    return Input(
        topic,
        records,
        options.partition_count(topic),
        may_add_partitions=not (options.topics.get(topic) or options.partitions),
        may_repeat=options.promised.duplicate_inputs,
        may_restart=not options.no_restart,
        may_scale=options.instances > 1 and not options.no_restart,
    )


def _empty_topics(
    options: TaskOptions, promise: Promise | None, inputs: Sequence[Input]
) -> dict[str, int]:
    """Return the topics to create besides those of the input files, with their partition counts."""
    # Consumers do not create the topics that they subscribe to.
    sources = promise.sources if promise and (inputs or options.input_command) else ()
    fed = {*options.listed_sources, *(source.topic for source in inputs)}
    return {
        name: options.partition_count(name)
        for name in (*options.topics, *sources)
        if name not in fed
    }


def _input_of(topics: Sequence[Input], command: str | None) -> InputSource:
    return CommandInput(topics=topics, command=command) if command else RecordInput(topics=topics)


def _registry_variables(names: Sequence[str], *, has_input_schemas: bool) -> Sequence[str]:
    """Return the variables for a run's registry; only `names` if the environment has another."""
    has_own = any(os.environ.get(name) for name in REGISTRY_VARIABLES) and not has_input_schemas
    is_offered = extras.REGISTRY.is_installed() and not has_own
    return (*REGISTRY_VARIABLES, "TIDINGS_SCHEMA_REGISTRY", *names) if is_offered else names


def _named(role: str, commands: Sequence[str]) -> dict[str, str]:
    """Return the commands of sources or sinks by name. The names are invalid for topics."""
    if len(commands) == 1:
        return {f"the {role} command": commands[0]}
    return {f"{role} command {number}": command for number, command in enumerate(commands, 1)}


def _read_dependencies(relays: Sequence[str]) -> list[Dependency]:
    """Parse the values of --relay.

    Raises:
        InvalidRequest: One is invalid, or two have the same variable.
    """
    pairs = [relay.partition("=")[::2] for relay in relays]
    if not all(address for _, address in pairs) or len(dict(pairs)) < len(pairs):
        raise InvalidRequest(
            "each --relay needs NAME=ADDRESS, with a variable of its own, as in "
            "API_URL=http://localhost:8080"
        )
    return [read_dependency(*pair) for pair in pairs]
