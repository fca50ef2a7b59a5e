"""Builds the task of a `tidings trouble` command line: for a service, or for a test suite."""

import os
import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

import click
from msgspec.structs import replace

from tidings.cli.applications.search_launcher import (
    has_compose_file,
)
from tidings.cli.applications.trouble.fault_options import FaultOptions
from tidings.cli.applications.trouble.input_files import InputOptions
from tidings.cli.applications.trouble.result_options import ResultOptions
from tidings.cli.output import say
from tidings.cli.promise_options import PromiseOptions
from tidings.cli.settings.topics import TopicCounts
from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest
from tidings.system import extras
from tidings.trouble.environment import BROKER_VARIABLES, REGISTRY_VARIABLES
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.promises import Promise
from tidings.trouble.promises.baseline import EVERYTHING, Rules
from tidings.trouble.promises.promise import Commits
from tidings.trouble.relays.addresses import Dependency, read_dependency
from tidings.trouble.supervision.guards.protection import Protection
from tidings.trouble.supervision.inputs.command import CommandInput
from tidings.trouble.supervision.inputs.direct import DirectInput
from tidings.trouble.supervision.inputs.records import RecordInput
from tidings.trouble.supervision.inputs.source import InputSource
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.task import Application, Task, UnknownSources


class TaskOptions(NamedTuple):
    """The options that describe the application, as opposed to the search."""

    time_limit: float
    promised: PromiseOptions
    results: ResultOptions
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
    def is_service(self) -> bool:
        """Whether the search provides the input. `--setup` may write it to a named source."""
        return self.has_input or bool(self.setup and self.promised.source)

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
            *_sources_of(self.files, has_sources=bool(self.promised.source)),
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
    return (_service_task if options.is_service else _suite_task)(options), resources


def _suite_task(options: TaskOptions) -> Task:
    results, promise = options.results, options.stated.promise(needs_sink=not options.check)
    for name, is_given in (
        ("--ignore", results.ignore),
        ("--sparse-output", results.sparse_output),
        ("--allow-path", results.allow_path),
        ("--allow-server", results.allow_server),
        ("--no-fence", results.no_fence and not has_compose_file()),
        ("--instances", options.instances > 1),
        ("--database", results.database),
    ):
        if is_given:
            raise click.UsageError(f"{name} needs --input, --input-command or --source-command.")
    if options.idle_timeout and not promise:
        raise click.UsageError("--idle-timeout needs --source and --sink.")
    return _task(options, promise)


def _service_task(options: TaskOptions) -> Task:
    stated, files, unknown_sources = options.stated, options.files, None
    if not stated.source:  # The first start will reveal the names.
        count = len(files.input_paths) or 1
        stated = stated._replace(source=tuple(f"input-{n + 1}" for n in range(count)))
        file_names = [file.path.stem for file in files.input_paths]
        unknown_sources = UnknownSources(file_names, options.topics, files.schemas_of)
    promise = _service_promise(options, stated)
    if options.direct:
        promise = options.direct.applied_to(promise)
    return _task(options, promise, _rules(options, promise), unknown_sources)


def _service_promise(options: TaskOptions, stated: PromiseOptions) -> Promise:
    """Return the stated promise if the options say how to match outputs; else one to be learned."""
    needs_keys = (
        options.source_command
        or EVERYTHING in options.results.ignore
        or set(stated.sink) & set(stated.source)  # a retry topic
    )
    has_keyed_sinks = stated.sink and (stated.key or needs_keys)
    is_stated = has_keyed_sinks or stated.sink_key or stated.listed_in_order or stated.each_sink
    promised = stated if is_stated else stated._replace(sink=(), once=False)
    promise = promised.promise(needs_sink=False)
    assert promise is not None, "it has a source"
    if is_stated:
        return promise
    return replace(
        promise,
        once=stated.once,
        commits=Commits.AWAITED,
        checks_early_commits=False,
        checks_late_commits=False,
    )


def _sources_of(files: InputOptions, *, has_sources: bool) -> tuple[str, ...]:
    """Return the topics in `--input TOPIC=FILE`. Raises click.UsageError if only some have one."""
    topics = tuple(file.topic for file in files.input_paths if file.topic)
    if topics and (has_sources or len(set(topics)) < len(files.input_paths)):
        raise click.UsageError(
            "With --input TOPIC=FILE, give each file a topic of its own, and omit --source."
        )
    return topics


def _check_input(options: TaskOptions) -> None:
    if options.direct and (options.input_command or options.source_command or options.promised.key):
        raise click.UsageError(
            f"With a file of {options.direct.noun}s, omit --input-command, --source-command "
            "and --key."
        )


def _rules(options: TaskOptions, promise: Promise) -> Rules:
    has_all_files = len(options.files.input_paths) == len(options.input_topics(promise))
    return Rules(
        topics=() if promise.sinks else options.stated.sink,
        ignored=options.results.ignore,
        is_sparse=options.results.sparse_output,
        has_fixed_input=has_all_files and not (options.input_command or options.source_command),
    )


def _task(
    options: TaskOptions,
    promise: Promise | None,
    rules: Rules | None = None,
    unknown_sources: UnknownSources | None = None,
) -> Task:
    """Read the input, create the output directory, and return the task."""
    contents = options.files.read(options.input_topics(promise) if promise else [])
    inputs = [_topic_input(options, name, records) for name, records in contents.records.items()]
    scope = options.faults.scope(has_input=bool(inputs), has_promise=promise is not None)
    folder = options.output or Path(tempfile.mkdtemp(prefix="tidings-trouble-"))
    folder.mkdir(0o700, parents=True, exist_ok=True)  # Logs and reports contain records.
    has_several_sinks = promise is not None and len(promise.destinations) > 1
    return Task(
        application=_application(options),
        folder=folder,
        promise=promise,
        rules=rules,
        unknown_sources=unknown_sources,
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
        learns_sinks=has_several_sinks and not options.promised.each_sink,
        restarts_if_set_up=bool(options.setup) and not options.no_restart,
    )


def _application(options: TaskOptions) -> Application:
    return Application(
        options.command,
        (*BROKER_VARIABLES, "TIDINGS_BROKER", *options.variables),
        dependencies=_read_dependencies(options.relay),
        instance_count=options.instances,
        is_restarted=options.has_input and not options.no_restart,
        time_limit_s=options.time_limit,
        idle_timeout_s=options.idle_timeout,
        stop_timeout_s=options.stop_timeout,
        is_fenced=not options.results.no_fence,
        is_service=options.is_service,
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
