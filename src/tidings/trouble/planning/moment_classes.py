"""Groups moments into classes, and finds the moments that a plan has targeted.

Moments of one class are the same step of the application's work for different records: writes to
one topic, commits of one group, or relayed requests of one shape. Each class counts its own
positions, so that a *target*, which is a kind of trouble at a position of a class, hits the same
step in every run, whatever the application does besides.

A target's name is a hash of the class and the kind, followed by the position. A plan therefore
carries its targets in its text, and a replay needs no baseline.
"""

import zlib
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from tidings.trouble.cluster.moments import LAYOUT_MOMENTS, SUBJECTS_MAX, At, Moment
from tidings.trouble.kinds import Kind
from tidings.trouble.planning.plan import TARGET_NAME_CHARS
from tidings.trouble.planning.schedule import DrawnEvent, without_random_parts

POSITION_MAX = 0xFF
"""The last position at which a baseline records an occurrence."""

FINAL_POSITION_MAX = 0xFFFFFF
"""The last position that a target can have."""

_PREFIX_CHARS = 6

CLASSES_MAX = 2000
"""The most classes that a baseline records."""

OCCURRENCES_MAX = 64
"""The most moments of one class that a baseline records."""


class MomentClass(NamedTuple):
    """A class of equivalent moments, which stands for one step of the application's work."""

    at: At
    subject: str
    """The topic, group, transactional id or relay, without the random parts of its name."""
    shape: str = ""
    """The key of a relayed request's shape."""
    is_startup: bool = False
    """Whether the process has neither received nor written its first record."""


class Occurrence(NamedTuple):
    """One occurrence of a step in the baseline run."""

    first: int
    last: int
    """The positions of the moment within its class."""
    kinds: Sequence[Kind]
    """The kinds that fit."""


class ObservedClass(NamedTuple):
    """A step of the application, and its occurrences in the baseline run."""

    identity: MomentClass
    text: str
    """The text that a report may show for a relayed request."""
    occurrences: list[Occurrence]
    is_foreseen: bool = False
    """Whether the baseline lacked the class, but a failed request may lead to the class."""
    final_position: int = 0
    """The position of the step's last moment, which may lie beyond the recorded occurrences."""
    recency: int = 0
    """The number of that moment among all moments of the baseline."""


def class_of(moment: Moment) -> MomentClass:
    """Return the step of the application to which a moment belongs."""
    subject = moment.partition.topic if moment.at is At.FETCH else moment.subject
    return MomentClass(
        moment.at, without_random_parts(subject), moment.shape.key, moment.is_startup
    )


def describe_step(identity: MomentClass, text: str) -> str:
    """Describe a step, using the text of its requests. The result is empty for an input layout."""
    if identity.at in (At.DEPENDENCY, At.REGISTRY):
        return f"a request to {identity.subject}" + (f" ({text})" if text else "")
    if identity.at is At.SQLITE:
        return f"a transaction on {identity.subject} ({text})"
    return "" if identity.at in LAYOUT_MOMENTS else f"{identity.at.value} ({identity.subject})"


def foreseen_write(topic: str, kinds: Sequence[Kind]) -> ObservedClass:
    """Return a class of moments for writes to a topic that stayed empty in the baseline.

    Retry topics and dead-letter topics receive records only after a fault.
    """
    identity = MomentClass(At.PRODUCE, without_random_parts(topic))
    return ObservedClass(identity, "", [Occurrence(1, 1, kinds)], is_foreseen=True)


def target_name(identity: MomentClass, kind: Kind, position: int) -> str:
    """Return the name by which a plan targets one occurrence of a step with a kind of trouble."""
    return moved_target(_prefix(identity, kind), position)


def target_prefix(name: str) -> str:
    """Return the part of a target's name that identifies its step and its kind."""
    return name[:_PREFIX_CHARS]


def target_position(name: str) -> int:
    """Return the position in a target's name."""
    return int(name[_PREFIX_CHARS:], 16)


def moved_target(name: str, position: int) -> str:
    """Return the name of the target with the same step and kind, at another position."""
    digits = 2 if position <= POSITION_MAX else 6
    return f"{target_prefix(name)}{min(position, FINAL_POSITION_MAX):0{digits}x}"


def _prefix(identity: MomentClass, kind: Kind) -> str:
    label = f"{identity.at.value} {identity[1:]} {kind.name} {kind.variant}"
    return f"{zlib.crc32(label.encode()) & 0xFFFFFF:06x}"


class MomentClasses:
    """The classes of one run. Pass each moment to either `record` or `draw`."""

    def __init__(self, names: Iterable[str], kinds: Sequence[Kind]) -> None:
        """`names` are the names of a plan's events. Names that are not targets are ignored."""
        self._targets = sorted(name for name in names if len(name) >= TARGET_NAME_CHARS)
        self._kinds = kinds
        self._positions: dict[MomentClass, int] = {}
        self._moment_count = 0
        self.observed: dict[MomentClass, ObservedClass] = {}
        """The recorded classes, in the order of their first moments."""

    def record(self, moment: Moment, fits: Callable[[Kind], bool]) -> None:
        """Add a moment of the baseline run."""
        identity, first, last = self._advance(moment)
        if identity not in self.observed and len(self.observed) >= CLASSES_MAX:
            return
        self._moment_count += 1
        observed = self.observed.get(identity) or ObservedClass(identity, moment.shape.text, [])
        self.observed[identity] = observed._replace(final_position=last, recency=self._moment_count)
        occurrences = observed.occurrences
        if first <= POSITION_MAX and len(occurrences) < OCCURRENCES_MAX:
            kinds = [kind for kind in self._kinds if kind.at is moment.at and fits(kind)]
            occurrences.append(Occurrence(first, min(last, POSITION_MAX), kinds))

    def draw(self, moment: Moment, fits: Callable[[Kind], bool]) -> DrawnEvent | None:
        """Return the targeted event that is due at a moment, if there is one.

        A target whose kind does not fit this moment stays due, and is tried at the next moment.
        """
        if not self._targets:
            return None
        identity, _, last = self._advance(moment)
        kinds = {_prefix(identity, kind): kind for kind in self._kinds if kind.at is moment.at}
        for name in self._targets:
            kind, position = kinds.get(target_prefix(name)), target_position(name)
            if kind is not None and position <= last and fits(kind):
                self._targets.remove(name)
                return DrawnEvent(name, kind, position)
        return None

    def _advance(self, moment: Moment) -> tuple[MomentClass, int, int]:
        identity = class_of(moment)
        first = self._positions.get(identity, 0) + 1
        last = first + moment.last - moment.first
        if first > 1 or len(self._positions) < SUBJECTS_MAX:
            self._positions[identity] = last
        return identity, first, last
