"""Runs a test again and again, with other trouble each time, and makes a run that fails smaller."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from tidings.testing.trouble.maker import Happened
from tidings.testing.trouble.plan import Plan

T = TypeVar("T")

SMALLER_TRIES_MAX = 24
"""The most runs to make a failing one smaller."""

SMALLER_PATIENCE_S = 30.0
"""After this time no further run begins that would only make a failing one smaller, …"""

SMALLER_TRIES_MIN = 10
"""… but slow runs get the time of so many: a run with six events needs them."""

REPEATS = 3
"""How often the smallest failing run is repeated, to see whether it always fails."""

FORMER_MAX = 3
"""How many of the smallest failing runs are repeated, if the smallest fails only sometimes."""


class Run(NamedTuple, Generic[T]):
    """What came of one run."""

    plan: Plan
    has_failed: bool
    happened: Sequence[Happened]
    """The trouble, in order."""
    details: T
    """What the runner wants to keep."""

    @property
    def names(self) -> list[str]:
        """The names of the events."""
        return [event.name for event in self.happened]


@dataclass(frozen=True, slots=True)
class Finding(Generic[T]):
    """A failing run, as small as it was found."""

    first: Run[T]
    """The run that failed first."""
    smallest: Run[T]
    """A failing run with the fewest events. With none: the test fails without trouble too."""
    repeats: int = 1
    """How often it ran with these events, …"""
    failures: int = 1
    """… and how often it failed."""


class Search(Generic[T]):
    """Looks for the fewest events that still make a run fail."""

    def __init__(self, run: Callable[[Plan], Run[T]], now_s: Callable[[], float]) -> None:
        self._run = run
        self._now_s = now_s
        self._tries = 0
        self._until_s = 0.0

    def first_failure(self, plans: Iterable[Plan]) -> Run[T] | None:
        """Return the first run that fails; None if none does."""
        return next((run for run in map(self._run, plans) if run.has_failed), None)

    def make_smaller(self, first: Run[T]) -> Finding[T]:
        """Return the smallest run found that fails as well."""
        begun_s = self._now_s()
        self._tries, self._until_s = 0, begun_s + SMALLER_PATIENCE_S
        calm = self._try(first.plan, [])
        run_s = self._now_s() - begun_s
        self._until_s = begun_s + max(SMALLER_PATIENCE_S, SMALLER_TRIES_MIN * run_s)
        if calm is not None and calm.has_failed:
            return Finding(first, calm)
        # Each has failed once, the last with the fewest events. If that fails only sometimes, it
        # may have lost an event by chance.
        failing = self._ever_smaller(first)
        findings = []
        for run in reversed(failing[-FORMER_MAX:]):
            findings.append(self._repeated(first, run))
            if findings[-1].failures == findings[-1].repeats:
                return findings[-1]
        return max(findings, key=lambda found: found.failures / found.repeats)

    def _ever_smaller(self, first: Run[T]) -> list[Run[T]]:
        """Leave out events, first many at a time, until each one that is left is needed."""
        failing = [first]
        size = max(1, len(first.happened) // 2)
        while size:
            names = failing[-1].names
            # The latest first: what happened first is the simplest to follow.
            for start in reversed(range(0, len(names), size)) if len(names) > 1 else ():
                found = self._try(first.plan, names[:start] + names[start + size :])
                if found is None:
                    return failing
                if found.has_failed:
                    failing.append(found)
                    size = max(1, min(size, len(found.happened) // 2))
                    break
            else:
                size //= 2
        return failing

    def _repeated(self, first: Run[T], run: Run[T]) -> Finding[T]:
        """Repeat a failing run."""
        tries = (self._try(run.plan, run.names) for _ in range(REPEATS))
        done = [run, *(each for each in tries if each is not None)]
        failed = [each for each in done if each.has_failed]
        return Finding(first, failed[-1], len(done), len(failed))

    def _try(self, plan: Plan, names: Iterable[str]) -> Run[T] | None:
        """Run with these events only; None if there were enough runs."""
        if self._tries >= SMALLER_TRIES_MAX or self._now_s() > self._until_s:
            return None
        self._tries += 1
        return self._run(plan.with_only(names))
