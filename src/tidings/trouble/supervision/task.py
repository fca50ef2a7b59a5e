"""The immutable specification of a search.

A `Task` runs a test suite, or provides the input of a service and compares all results with those
of baselines. Both may have a stated promise.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple, Self

from msgspec import structs

from tidings.embedded import NewRecord
from tidings.system.process import STOP_TIMEOUT_S
from tidings.trouble.cluster.scope import UNLIMITED, Scope
from tidings.trouble.environment import BROKER_VARIABLES
from tidings.trouble.promises import Promise
from tidings.trouble.promises.baseline import Rules
from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.supervision.inputs.records import NO_INPUT
from tidings.trouble.supervision.inputs.source import InputSource

RUN_VARIABLE = "TROUBLE_RUN"
FOLDER_VARIABLE = "TROUBLE_FOLDER"
INSTANCE_VARIABLE = "TROUBLE_INSTANCE"

TIME_LIMIT_S = 300.0

INSTANCES_MAX = 8


class Application(NamedTuple):
    """A command, and how to run it."""

    command: Sequence[str]
    variables: Sequence[str] = BROKER_VARIABLES
    environment: Mapping[str, str] = {}
    """Further variables, with their values."""
    dependencies: Sequence[Dependency] = ()
    instance_count: int = 1
    is_restarted: bool = False
    """Whether trouble may end the processes, and whether they are restarted when they exit."""
    time_limit_s: float = TIME_LIMIT_S
    idle_timeout_s: float | None = None
    stop_timeout_s: float = STOP_TIMEOUT_S
    is_fenced: bool = True
    """Whether the application is denied the originals of its databases, and unnamed stores."""
    is_service: bool = False
    """Whether the search provides its input. Only a service is kept from unnamed stores."""

    def shell_variables(self, broker_address: str) -> dict[str, str]:
        """Return the variables of a command that reaches the dependencies without their relays."""
        direct = {
            server.variable: server.value(None, self.environment)
            for server in self.dependencies
            if not server.is_copy
        }
        return {**dict.fromkeys(self.variables, broker_address), **self.environment, **direct}


class UnknownSources(NamedTuple):
    """The input of a command line that names no source."""

    file_names: Sequence[str]
    """The names of the input files, without their suffixes."""
    partition_counts: Mapping[str, int | None]
    """The values of `--topic`."""
    schemas_of: Callable[[Sequence[str]], Sequence[NewRecord]]
    """Returns the registry's records if the files go to these topics."""


@dataclass(frozen=True)
class Task:
    """A test suite or a service, and the set-up of each run."""

    application: Application
    folder: Path
    """The directory for the log and the private folder of each run."""
    promise: Promise | None = None
    """The promise to check. If set, the command is stopped when it has finished its work."""
    scope: Scope = UNLIMITED
    input: InputSource = field(default_factory=lambda: NO_INPUT)
    topics: Mapping[str, int] = field(default_factory=dict)
    """Topics to create before each run, with their partition counts."""
    listings: Mapping[str, str] = field(default_factory=dict)
    """The shell command for each source or sink of the promise that is outside Kafka."""
    setup: str = ""
    check: str = ""
    schemas: Sequence[NewRecord] = ()
    """The records with which the schema registry starts."""
    registry_variables: Sequence[str] = ()
    """The variables that get the URL of the schema registry."""
    learns_sinks: bool = False
    """Whether the baseline decides which of the promise's sinks each need an output."""
    restarts_if_set_up: bool = False
    """Whether the application is restarted if `setup` writes its input."""
    rules: Rules | None = None
    """How results are compared with the results of baselines; None for a test suite."""
    unknown_sources: UnknownSources | None = None
    """Set if a first start has to show the sources, which have placeholder names until then."""

    @property
    def is_service(self) -> bool:
        """Whether the search provides the input, rather than running a test suite."""
        return self.application.is_service

    @property
    def shell_commands(self) -> list[str]:
        """All shell commands that a run executes besides the application."""
        commands = (self.setup, self.check, self.input.shell_command, *self.listings.values())
        return [command for command in commands if command]

    def with_application(self, **changes: Any) -> Self:  # noqa: ANN401 -- those of its fields
        """Return the task with some fields of its application replaced."""
        return replace(self, application=self.application._replace(**changes))

    def ignores_table(self, name: str) -> bool:
        """Whether the user has excluded a table from the comparison."""
        return self.rules is not None and self.rules.ignores(name)

    def ignoring(self, names: Sequence[str]) -> Self:
        """Return the task with additional `--ignore` options. It must have `rules`."""
        assert self.rules is not None
        return replace(
            self, rules=structs.replace(self.rules, ignored=(*self.rules.ignored, *names))
        )

    def input_topics(self, read_topics: Sequence[str]) -> Sequence[str]:
        """Return the topics that will get the input, given those that the application reads."""
        if self.unknown_sources is None:
            return [source.topic for source in self.input.topics]
        return read_topics if len(read_topics) == 1 else self.unknown_sources.file_names

    def with_sources(self, sources: Sequence[str]) -> Self:
        """Return the task with real topics instead of the placeholders for unknown sources."""
        assert self.unknown_sources is not None
        assert self.promise is not None
        names = dict(zip(self.promise.sources, sources, strict=True))
        counts = self.unknown_sources.partition_counts
        inputs = [
            source._replace(
                topic=(name := names[source.topic]),
                partition_count=counts.get(name) or source.partition_count,
                may_add_partitions=source.may_add_partitions and not counts.get(name),
            )
            for source in self.input.topics
        ]
        # A count from --topic comes first in the task, and so has the last word here.
        topics = {names.get(name, name): count for name, count in reversed([*self.topics.items()])}
        return replace(
            self,
            input=self.input.with_topics(inputs),
            promise=structs.replace(
                self.promise, source=sources[0], other_sources=tuple(sources[1:])
            ),
            topics={name: n for name, n in topics.items() if not (inputs and name in sources)},
            schemas=self.unknown_sources.schemas_of(sources),
            unknown_sources=None,
        )
