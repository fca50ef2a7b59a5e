"""What the judges find."""

from enum import Enum

import msgspec

from tidings.testing.trouble.promises.records import Place

INSTANCES_MAX = 32
"""How many instances of each kind a verdict keeps; all are counted."""

SHOWN_MAX = 5
"""How many of each are in its text."""


class Breach(Enum):
    """How a promise is broken."""

    LOST = "lost"
    """An input has no output."""
    REPEATED = "repeated"
    """An input has several outputs, and exactly one was promised."""
    DISORDERED = "out of order"
    """Outputs of the same key are not in the order of their inputs."""
    WITHDRAWN = "aborted"
    """There is an output of a record whose transaction was aborted."""
    EARLY = "committed early"
    """An offset was committed before the output of a record below it was written."""
    LATE = "committed late"
    """The last committed offset is below a record whose output had been written by then."""


class Broken(msgspec.Struct, frozen=True, kw_only=True):
    """One instance of a broken promise."""

    kind: Breach
    sentence: str
    """What happened, with the places of the records."""
    places: tuple[Place, ...]
    """The records concerned."""
    events: tuple[int, ...]
    """The indexes of the events that prove it, in their order."""


class Verdict(msgspec.Struct, kw_only=True):
    """The judgement of one promise."""

    source: str
    sink: str
    inputs: int = 0
    outputs: int = 0
    broken: list[Broken] = []
    """The first `INSTANCES_MAX` of each kind."""
    counts: dict[Breach, int] = {}
    """How many there are of each kind."""
    notes: list[str] = []
    """What could not be judged, and why."""

    @property
    def is_kept(self) -> bool:
        """Whether the promise was kept."""
        return not self.broken

    def add(self, broken: Broken) -> None:
        """Add an instance."""
        count = self.counts.get(broken.kind, 0) + 1
        self.counts[broken.kind] = count
        if count <= INSTANCES_MAX:
            self.broken.append(broken)

    def __str__(self) -> str:
        """Return it as text, for people."""
        said = "kept" if self.is_kept else "broken"
        counts = f"inputs: {self.inputs}, outputs: {self.outputs}"
        lines = [f"{self.source} -> {self.sink}: promise {said}, {counts}"]
        for kind, count in self.counts.items():
            found = [each.sentence for each in self.broken if each.kind is kind][:SHOWN_MAX]
            lines += [f"  {kind.value}: {sentence}" for sentence in found]
            if count > len(found):
                lines.append(f"  {kind.value}: {count - len(found)} more")
        lines += [f"  not judged: {note}" for note in self.notes]
        return "\n".join(lines)


class PromiseBroken(AssertionError):
    """An application broke a promise."""

    def __init__(self, verdicts: list[Verdict]) -> None:
        super().__init__("\n".join(str(each) for each in verdicts if not each.is_kept))
        self.verdicts = verdicts
