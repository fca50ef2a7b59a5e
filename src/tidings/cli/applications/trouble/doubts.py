"""Prints the doubts of a search, each with the options that would resolve it."""

import shlex
from collections.abc import Collection
from itertools import chain

from tidings.cli.applications.trouble.diagnosis import (
    IDLE_PRODUCER,
    diagnose_files,
    diagnose_topics,
    diagnose_wait,
)
from tidings.cli.applications.trouble.transcript import Transcript
from tidings.trouble.promises.verdict import Doubts
from tidings.trouble.supervision.commands import CommandRunner
from tidings.trouble.supervision.result import ONE_JOB, Result

DOUBTS_SHOWN_MAX = 10


class DoubtPrinter:
    """Names each doubt at once, since the rest of the search may take long, and all at the end."""

    def __init__(self, runner: CommandRunner, out: Transcript) -> None:
        self._runner = runner
        self._out = out
        self._shown: set[tuple[str, ...]] = set()
        self._explanations: list[str] = []
        self._has_seen_baselines = False
        self.missing_topics: Doubts = {}

    @property
    def current(self) -> Doubts:
        """The doubts so far. A missing topic hides the others, which are mostly its symptoms."""
        return self.missing_topics or self._runner.examiner.doubts

    def print_missing_writes(self, result: Result) -> None:
        """After the first run, say whether the application could write without trouble."""
        if self._has_seen_baselines:
            return
        self._has_seen_baselines = True
        baselines = [run.details for run in self._runner.baselines.learned.samples] or [result]
        self.missing_topics = next(filter(None, map(diagnose_topics, baselines)), {})
        if self.missing_topics:
            self._shown.update(self.missing_topics)
            self._out.say(self.describe_missing_topics())
        elif all(baseline.has_idle_producer for baseline in baselines):
            self._out.say(IDLE_PRODUCER)

    def describe_missing_topics(self) -> str:
        """Return the line about `missing_topics`, of which there must be some."""
        sentence = next(iter(self.missing_topics.values()))
        return f"Without trouble, {sentence}. {_remedy_for(self.missing_topics)}"

    def print_new(self, result: Result) -> None:
        """Print the doubts that a run has added."""
        new = [entry for entry in self.current.items() if entry[0] not in self._shown]
        of_baselines = self._runner.baselines.learned.doubts
        for option, sentence in new[: max(0, DOUBTS_SHOWN_MAX - len(self._shown))]:
            self._shown.add(option)
            explanation = diagnose_wait(result)
            if option in of_baselines:
                explanation = diagnose_files(self._runner.resources)
            if explanation and explanation not in self._explanations:
                self._explanations.append(explanation)
                self._out.say_briefly(f"In doubt: {sentence}.")
                self._out.say(f"{explanation}\n{_remedy_for([option])}".strip())
            else:
                self._out.say_briefly(f"In doubt: {sentence}. {_remedy_for([option])}".strip())

    def describe(self, doubts: Doubts) -> str:
        """Return the summary of some doubts; empty if there are none."""
        sentences = list(dict.fromkeys(doubts.values()))
        lines = [f"  {sentence}." for sentence in sentences[:DOUBTS_SHOWN_MAX]]
        if len(sentences) > DOUBTS_SHOWN_MAX:
            lines.append(f"  and {len(sentences) - DOUBTS_SHOWN_MAX} more")
        lines += filter(None, (*self._explanations, _remedy_for(doubts)))
        return "\n".join(("Only you can judge this:", *lines)) if doubts else ""


def _remedy_for(options: Collection[tuple[str, ...]]) -> str:
    topics = [option for option in options if option[:1] == ("--topic",)]
    remedies: dict[str, list[tuple[str, ...]]] = {
        "To create each topic that it writes": topics,
        "To search with one run at a time": [ONE_JOB] if ONE_JOB in options else [],
        "If that is intended": [option for option in options if option not in (ONE_JOB, *topics)],
    }
    lines = {purpose: shlex.join(chain(*chosen)) for purpose, chosen in remedies.items()}
    return "\n".join(f"{purpose}, add: {words}" for purpose, words in lines.items() if words)
