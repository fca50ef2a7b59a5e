"""The plan of a run: a seed, and optionally a subset of the seed's events.

A plan is written as its seed, such as `7`, or as the seed and the names of events, such as
`7:4f0a,c21e`.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple

from tidings.errors import InvalidRequest

SEED_MAX = 2**32 - 1

_SYNTAX = re.compile(r"(?P<seed>[0-9]{1,10})(?P<only>:(?:[0-9a-f]{4}(?:,[0-9a-f]{4})*)?)?")


class Plan(NamedTuple):
    """Selects the trouble of a run. Seed 0 causes no trouble."""

    seed: int
    only: frozenset[str] | None = None
    """The names of the events that happen; None for all."""

    def __str__(self) -> str:
        return str(self.seed) if self.only is None else f"{self.seed}:{','.join(sorted(self.only))}"

    def allows(self, name: str) -> bool:
        """Whether the plan includes the event with this name."""
        return self.only is None or name in self.only

    def with_only(self, names: Iterable[str]) -> "Plan":
        """Return the plan restricted to these events."""
        return self._replace(only=frozenset(names))


BASELINE = Plan(0)
"""A run without trouble."""


def read_plan(text: str) -> Plan:
    """Parse a plan.

    Raises:
        InvalidRequest: The text is not a valid plan.
    """
    match = _SYNTAX.fullmatch(text.strip())
    if match is None:
        raise InvalidRequest(
            f"{text!r} is not a valid seed: give a number such as 7, or copy the whole seed from a "
            "report, such as 7:4f0a,c21e"
        )
    seed = int(match["seed"])
    if seed > SEED_MAX:
        raise InvalidRequest(f"the seed {seed} is too large (limit: {SEED_MAX})")
    only = None if match["only"] is None else frozenset(filter(None, match["only"][1:].split(",")))
    return Plan(seed, only)
