"""An application, and what happens around each of its runs."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from tidings.embedded import NewRecord
from tidings.trouble.cluster.scope import UNLIMITED, Scope
from tidings.trouble.databases import Database
from tidings.trouble.promises import Promise
from tidings.trouble.promises.baseline import Rules
from tidings.trouble.supervision.application import Application
from tidings.trouble.supervision.presets import STATED, Preset


class UnknownSources(NamedTuple):
    """The input of a command line that names no source."""

    file_names: Sequence[str]
    """Those of the input files, without their suffixes."""
    bind: Callable[["Task", Sequence[str]], "Task"]
    """Returns a task with these topics as its sources, in the order of the files."""


class Task(NamedTuple):
    """What the command line says."""

    application: Application
    folder: Path
    """The directory for the log and the private folder of each run."""
    promise: Promise | None = None
    """The promise to check. If set, the command is stopped when it has finished its work."""
    scope: Scope = UNLIMITED
    topics: Mapping[str, int] = {}
    """Topics to create before each run, with their partition counts."""
    listings: Mapping[str, str] = {}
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
    preset: Preset = STATED
    databases: Sequence[Database] = ()
    rules: Rules | None = None
    """How results are compared with those of baselines; None if they are not."""
    unknown_sources: UnknownSources | None = None
    """Set until a first start has shown the sources, which have stand-in names meanwhile."""

    def with_application(self, **changes: Any) -> "Task":  # noqa: ANN401 -- those of its fields
        """Return the task with some fields of its application replaced."""
        return self._replace(application=self.application._replace(**changes))

    def ignores_table(self, name: str) -> bool:
        """Whether the user has excluded a table from the comparison."""
        return self.rules is not None and self.rules.ignores(name)

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Provide what the runs share. Raises InvalidRequest if a database cannot be copied."""
        with ExitStack() as stack:
            for database in self.databases:
                stack.enter_context(database.opened())
            yield
