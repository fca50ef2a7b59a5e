"""The data that a report needs: the contents of a run's folder, and the verdict."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from tidings.challenge.checker.history import Event
from tidings.challenge.checker.operations import Operation, read_operations
from tidings.challenge.checker.verdict import Verdict
from tidings.challenge.workbench.diagnostics import ProtocolError
from tidings.challenge.workbench.figures import Figures, MessageFigures
from tidings.types import Json


@dataclass(frozen=True, kw_only=True)
class RunRecord:
    """The report data of one run."""

    name: str
    """A short name of the run."""
    history: Sequence[Event]
    verdict: Verdict
    reasons: Sequence[str]
    """The reasons why the run is invalid. Empty if it is valid."""
    figures: Figures
    notes: Sequence[str] = ()
    """Notes at the top of the report, for example that the run was interrupted."""
    settings: dict[str, Json] | None = None
    """The options, keyed by `Settings` field name; None if the run's folder does not have them."""
    messages: MessageFigures | None = None
    rate: float | None = None
    """Operations per second in the main phase."""
    messages_path: Path | None = None
    """The message log, if there is one."""
    commit_history: Sequence[Event] = ()
    commits: Verdict | None = None
    """The verdict on `commit_history`; None if the folder has no such history."""
    strict_commits: bool = False
    """Whether `reasons` includes the anomalies of `commits`."""
    protocol_errors: Sequence[ProtocolError] = ()

    @cached_property
    def operations(self) -> list[Operation]:
        """The client operations, in order of completion."""
        return read_operations(self.history)

    @cached_property
    def duration_s(self) -> float:
        """The time of the last event. Always positive."""
        return max((event.time for event in self.history), default=0) / 1e9 + 1e-3

    def node_of(self, process: int | str) -> str | None:
        """Return the node that a process talked to, if that is known."""
        if self.settings is None or not isinstance(process, int):
            return None
        worker: int = process % self.settings["concurrency"]
        index = worker % self.settings["node_count"]
        names = self.settings.get("node_names")
        return str(names[index]) if names else f"n{index}"

    def who(self, process: int | str) -> str:
        """Describe a process, with its node if that is known."""
        node = self.node_of(process)
        return f"process {process}" + (f", on {node}" if node else "")
