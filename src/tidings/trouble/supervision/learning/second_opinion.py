"""Judges the runs of an inconclusive search again, with the options that its doubts name.

The judge is pure, so the saved histories are enough. Nothing is run.
"""

import shlex
from collections.abc import Collection, Sequence
from itertools import chain

from tidings.trouble.promises.verdict import Doubts
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.learning.baselines import NotRun
from tidings.trouble.supervision.learning.examiner import Examiner
from tidings.trouble.supervision.result import Result

ROUNDS_MAX = 3
"""How often further options are added, since accepting one doubt may reveal another."""

_IGNORE = "--ignore"


def second_opinion(
    examiner: Examiner, seeds: Collection[Sequence[Run[Result]]]
) -> tuple[Doubts, str]:
    """Return the doubts of a search without failures, and a sentence on their `--ignore` options.

    The sentence says how the search would have ended with those options. `seeds` has the runs of
    each seed, and all runs of one seed count as a single outcome.
    """
    doubts = examiner.doubts
    for _ in range(ROUNDS_MAX):
        options = shlex.join(chain(*doubts))
        if others := [option for option in doubts if option[:1] != (_IGNORE,)]:
            words = shlex.join(chain(*others))
            return doubts, words and f"Only new runs can show whether it passes with {words}."
        try:
            judge = examiner.ignoring([name for _, name in doubts])
        except NotRun:
            return doubts, f"Only new runs can show whether it passes with {options}."
        if judge is None:
            return doubts, f"With {options}, nothing is left to compare."
        outcomes = [_worst([judge.passes(run) for run in runs]) for runs in seeds]
        sentence = f"With {options}, {_counts(outcomes)}."
        if judge.doubts.keys() <= doubts.keys():
            return doubts, sentence
        doubts = judge.doubts | doubts
    return doubts, "Further doubts may follow from these options."


def _worst(outcomes: Sequence[bool | None]) -> bool | None:
    return next((outcome for outcome in (False, None) if outcome in outcomes), True)


def _counts(outcomes: Sequence[bool | None]) -> str:
    if all(outcomes):
        return f"all {len(outcomes)} runs pass" if len(outcomes) > 1 else "the run passes"
    counts = [f"{outcomes.count(True)} of {len(outcomes)} runs pass"]
    if None in outcomes:
        counts.append(f"{outcomes.count(None)} would need a baseline that was not run")
    if False in outcomes:
        counts.append(f"{outcomes.count(False)} would not pass")
    return ", and ".join(counts)
