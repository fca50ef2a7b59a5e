"""Which trouble a run has: all that a seed draws, or some of it.

A plan is written as its seed, such as `7`, and, if only some of the seed's events happen, their
names: `7:4f0a,c21e`. It is all that is needed to repeat a run.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple

from tidings.errors import InvalidRequest

SEED_MAX = 2**32 - 1

_WRITTEN = re.compile(r"(?P<seed>[0-9]{1,10})(?P<only>:(?:[0-9a-f]{4}(?:,[0-9a-f]{4})*)?)?")


class Plan(NamedTuple):
    """The trouble of a run. Seed 0 has none."""

    seed: int
    only: frozenset[str] | None = None
    """The names of the events that happen; None: all."""

    def __str__(self) -> str:
        return str(self.seed) if self.only is None else f"{self.seed}:{','.join(sorted(self.only))}"

    def allows(self, name: str) -> bool:
        """Whether an event happens that the seed has drawn."""
        return self.only is None or name in self.only

    def with_only(self, names: Iterable[str]) -> "Plan":
        """Return the plan with these events only."""
        return self._replace(only=frozenset(names))


CALM = Plan(0)
"""No trouble."""


def read_plan(text: str) -> Plan:
    """Return the plan that was written so.

    Raises:
        InvalidRequest: Nothing is written so.
    """
    found = _WRITTEN.fullmatch(text.strip())
    if found is None:
        raise InvalidRequest(
            f"{text!r} is no seed of trouble: give a number such as 7, or copy the whole text from "
            "a report, such as 7:4f0a,c21e"
        )
    seed = int(found["seed"])
    if seed > SEED_MAX:
        raise InvalidRequest(f"the seed {seed} is too large: {SEED_MAX} is the largest")
    only = None if found["only"] is None else frozenset(filter(None, found["only"][1:].split(",")))
    return Plan(seed, only)
