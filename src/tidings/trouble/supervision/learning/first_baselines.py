"""The baselines that learn the results of a service before its first fault."""

from dataclasses import replace

from tidings.trouble.history import What
from tidings.trouble.planning.plan import BASELINE
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.inputs.records import NO_INPUT
from tidings.trouble.supervision.learning import sources
from tidings.trouble.supervision.learning.baselines import (
    BaselineFailed,
    Baselines,
    require_usable,
)
from tidings.trouble.supervision.learning.learned import Learned
from tidings.trouble.supervision.learning.orders import order_of_files
from tidings.trouble.supervision.learning.variations import PACED, PLAIN, Role, Variation
from tidings.trouble.supervision.result import Result, amended, rejudged
from tidings.trouble.supervision.scheduling.experiment import Experiment

NOTHING_STABLE = (
    "Nothing is left to compare: the application has no output that is the same in all baselines. "
    "If its outputs are outside Kafka, add {}--sink-command or --check."
)
_OTHER_INPUT = (
    "Nothing can be compared, because the input differs between runs. Give each record a "
    "fixed value of its own, use --input, or state a promise with --key and --sink, and skip the "
    "comparison with --ignore '*'."
)


class ServiceBaselines(Baselines):
    """Finds a service's sources, and requires its first baselines to agree."""

    def begin(self) -> None:
        """Find the sources, and run the first baseline.

        That baseline gets one record at a time, which gives a database's guard the time to act.

        Raises:
            BaselineFailed: No plan can be judged.
        """
        others = self._find_sources() if self.task.unknown_sources else []
        paced = self._run(self._paced(self.learned.order))
        self._note(paced.details)
        written = {event.topic for event in paced.details.history if event.what is What.PRODUCED}
        if not written.issuperset(others):
            raise sources.ambiguity([*self.promise.origins, *others])
        self._add_sample(paced)
        self._adopt_samples()

    def _learn_from_plain(self, run: Run[Result]) -> Run[Result]:
        self._learn(samples=(require_usable(run), *self.learned.samples))
        if self._resources.databases:
            self._allow_literal_ids()
        lesson = self._investigate()
        if lesson.conflicts:
            conflicts = [
                f"With {(PACED if c.sample else PLAIN).words}, {c.sentence}."
                for c in lesson.conflicts
            ]
            wrong = self.learned.samples[lesson.conflicts[0].sample]
            raise BaselineFailed(amended(wrong, conflicts=conflicts, verdicts=()))
        if not self._can_judge(lesson, run.details):
            options = "" if self._resources.stack else "--database, --relay, "
            error = NOTHING_STABLE.format(options) if lesson.promise.baseline else _OTHER_INPUT
            raise BaselineFailed(amended(run, error=error, verdicts=()))
        if (run := rejudged(run, self.promise)).has_failed:
            raise BaselineFailed(run)
        return run

    def _allow_literal_ids(self) -> None:
        """Stop skipping generated ids if the input refers to particular ids."""
        plain, shifted = self.learned.samples
        essential = self.task.input.essential_inputs(
            plain.details.history,
            shifted.details.history,
            are_disputed=bool(self._lesson().disputed),
        )
        if essential is not None:
            self._learn(essential_inputs=essential, samples=(plain,))
            self._adopt_samples()
            self._add_sample(self._run(self._paced(self.learned.order)))

    def _find_sources(self) -> list[str]:
        """Start the application without input; return the topics that it reads besides its own."""
        task, unknown = self.task, self.task.unknown_sources
        assert unknown is not None
        idle = task.with_application(is_restarted=False)
        idle = replace(idle, input=NO_INPUT, listings={}, check="")
        role = Role(PLAIN, until=sources.has_subscribed)
        description = "Starting the application without input, to see which topics it reads."
        run = self._run(Experiment(idle, Learned(), BASELINE, role, description))
        topics = sources.topics_read(run.details.history)
        if not topics and run.has_failed:
            raise BaselineFailed(run)
        chosen = sources.choose_sources(topics, unknown.file_names)
        others = [topic for topic in topics if topic not in chosen]
        task = self.task = task.with_sources(chosen)
        order = order_of_files(task.input.selectable)
        self._learn(promise=task.promise, stated=task.promise, stages=others, order=order)
        return others

    def _note(self, result: Result) -> None:
        if not self.learned.stages:
            self._learn(stages=sources.stages_of(result.history))
        super()._note(result)

    def _role(self, variation: Variation | None) -> Role:
        return super()._role(variation)._replace(settles=True)
