"""A run as its report needs it: the contents of its folder, and the verdict."""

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
    """One run."""

    name: str
    """A short name of the run."""
    history: Sequence[Event]
    verdict: Verdict
    reasons: Sequence[str]
    """Why the run is not valid; empty if it is."""
    figures: Figures
    notes: Sequence[str] = ()
    """Remarks at the top of the report, such as that the run was interrupted."""
    settings: dict[str, Json] | None = None
    """The options, by the names of `Settings`; None if the folder lacks them."""
    messages: MessageFigures | None = None
    rate: float | None = None
    """Operations a second in the main phase."""
    messages_path: Path | None = None
    """Where the messages are, if they were kept."""
    commit_history: Sequence[Event] = ()
    commits: Verdict | None = None
    """The verdict on `commit_history`; None if the folder has no such history."""
    strict_commits: bool = False
    """Whether `reasons` includes the anomalies of `commits`."""
    protocol_errors: Sequence[ProtocolError] = ()

    @cached_property
    def operations(self) -> list[Operation]:
        """The clients' operations, in the order in which they completed."""
        return read_operations(self.history)

    @cached_property
    def duration_s(self) -> float:
        """When the last event happened; at least a little."""
        return max((event.time for event in self.history), default=0) / 1e9 + 1e-3

    def node_of(self, process: int | str) -> str | None:
        """Return the node that a process talked to, if that is known."""
        if self.settings is None or not isinstance(process, int):
            return None
        worker: int = process % self.settings["concurrency"]
        place = worker % self.settings["node_count"]
        names = self.settings.get("node_names")
        return str(names[place]) if names else f"n{place}"

    def who(self, process: int | str) -> str:
        """Return a process's name for a reader, with its node if that is known."""
        node = self.node_of(process)
        return f"process {process}" + (f", on {node}" if node else "")
