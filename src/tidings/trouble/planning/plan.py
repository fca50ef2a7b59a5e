"""The plan of a run: a seed, and optionally a subset of the seed's events.

A plan is written as its seed, such as `7`, or as the seed and the names of events, such as
`7:4f0a,c21e`. A longer name, as in `7:9b31d203`, is a target, which needs no seed: see
`moment_classes`.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple

from tidings.errors import InvalidRequest

SEED_MAX = 2**32 - 1

TARGET_NAME_CHARS = 8
"""The length of a target's name. A position above 255 takes four more characters."""

_NAME = "(?:[0-9a-f]{4}){1,3}"
_SYNTAX = re.compile(rf"(?P<seed>[0-9]{{1,10}})(?P<only>:(?:{_NAME}(?:,{_NAME})*)?)?")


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

    def with_only(self, names: Iterable[str]) -> Plan:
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
        raise InvalidRequest(
            f"the seed {seed} is too large (limit: {SEED_MAX}). "
            "Copy a seed from the output of a search."
        )
    only = None if match["only"] is None else frozenset(filter(None, match["only"][1:].split(",")))
    return Plan(seed, only)
