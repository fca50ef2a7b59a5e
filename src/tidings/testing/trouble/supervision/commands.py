"""Runs a command, which is a test suite or an application, with the trouble of a plan."""

import tempfile
import threading
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from functools import partial, reduce
from itertools import count
from math import inf
from pathlib import Path
from queue import SimpleQueue
from typing import NamedTuple

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest
from tidings.testing.environment import RESET_VARIABLE
from tidings.testing.judging import record_promise
from tidings.testing.real_broker import RunningBroker
from tidings.testing.trouble.history import What
from tidings.testing.trouble.injection.moments import At
from tidings.testing.trouble.injection.plan import BASELINE, Plan
from tidings.testing.trouble.injection.scope import UNLIMITED, Scope
from tidings.testing.trouble.kinds import KINDS
from tidings.testing.trouble.kinds.inputs import (
    IdleRestart,
    LateInput,
    PacedInput,
    ReturningPartition,
)
from tidings.testing.trouble.kinds.produce import FailedDelivery
from tidings.testing.trouble.kinds.restarts import KilledApplication
from tidings.testing.trouble.promises import Promise
from tidings.testing.trouble.runs.idle_detection import COMMIT_TIMEOUT_S
from tidings.testing.trouble.runs.moment_classes import ObservedClass, foreseen_write
from tidings.testing.trouble.runs.search import Run
from tidings.testing.trouble.runs.seeds import avoid
from tidings.testing.trouble.supervision.application import (
    FOLDER_VARIABLE,
    RUN_VARIABLE,
    Application,
)
from tidings.testing.trouble.supervision.result import End, Result
from tidings.testing.trouble.supervision.shell import run_shell
from tidings.testing.trouble.supervision.supervisor import Supervisor, has_records


class Task(NamedTuple):
    """An application, and what happens around each of its runs."""

    application: Application
    folder: Path
    """The directory for the log and the private folder of each run."""
    promise: Promise | None = None
    """The promise to check. If set, the command is stopped when it has finished its work."""
    scope: Scope = UNLIMITED
    topics: Mapping[str, int] = {}
    """Topics to create before each run, with their partition counts."""
    listings: Mapping[str, str] = {}
    """The shell command for each source or sink of the promise that is outside Kafka."""
    setup: str = ""
    check: str = ""
    schemas: Sequence[NewRecord] = ()
    """The records with which the schema registry starts."""
    registry_variables: Sequence[str] = ()
    """The variables that get the URL of the schema registry."""
    learns_sinks: bool = False
    """Whether the baseline decides which of the promise's sinks each need an output."""
    restarts_if_set_up: bool = False
    """Whether the application is restarted if `setup` writes its input."""
    is_short_form: bool = False
    """Whether the command line leaves the description to the baselines. It has all faults on."""


class CommandRunner:
    """Runs a task once for each plan, on as many brokers at a time as it has.

    The first run shows what the options do not say: how fast the application is, whether it starts
    at the end of its input, and which sinks go together. It must finish before others begin.
    """

    def __init__(self, task: Task, *brokers: RunningBroker) -> None:
        self.task = task
        """The task, with what the first run has shown."""
        self._job_count = len(brokers)
        self._idle_brokers: SimpleQueue[RunningBroker] = SimpleQueue()
        for broker in brokers:
            self._idle_brokers.put(broker)
        self._numbers = count(1)
        self._is_first_run = True
        self.starts_at_end = False
        """Whether the application's groups need committed offsets to see their input."""
        self.has_short_waits = False
        """Whether runs give up on an idle application early, as those that shrink a failure do."""

    def run(self, plan: Plan, cancelled: threading.Event | None = None) -> Run[Result]:
        """Run the command on an empty broker, with the trouble of a plan.

        Raises:
            InvalidRequest: A command cannot be started, or the promise cannot be judged.
        """
        if self._is_first_run and self.task.learns_sinks and plan != BASELINE:
            baseline = self.run(BASELINE, cancelled)
            if baseline.has_failed:
                return baseline
        broker = self._idle_brokers.get()
        try:
            run = self._run(broker, plan, cancelled)
            if run.details.end is End.SKIPPED_INPUT:
                self.starts_at_end = True
                run = self._run(broker, plan, cancelled)
            if self._is_first_run:
                self._learn(run.details)
            return run
        finally:
            self._idle_brokers.put(broker)

    def _learn(self, result: Result) -> None:
        self._is_first_run = False
        self.task = self.task._replace(
            application=self.task.application._replace(timing=result.timing),
            promise=result.promises[0] if result.promises else self.task.promise,
            learns_sinks=False,
        )

    def run_all(self, plans: Sequence[Plan]) -> Generator[Run[Result], None, None]:
        """Yield the runs of some plans, in order. Closing the iterator cancels the rest."""
        if self._job_count == 1:
            yield from map(self.run, plans)
            return
        cancelled = threading.Event()
        pool = ThreadPoolExecutor(self._job_count, "tidings trouble")
        try:
            yield from pool.map(partial(self.run, cancelled=cancelled), plans)
        finally:
            cancelled.set()
            pool.shutdown(cancel_futures=True)

    def _run(
        self, broker: RunningBroker, plan: Plan, cancelled: threading.Event | None
    ) -> Run[Result]:
        task, number = self.task, next(self._numbers)
        application = task.application
        broker.begin_trouble(plan, scope=task.scope)
        broker.thread.trouble.expect_instances(
            application.instance_count, has_input_command=bool(application.input_command)
        )
        broker.reset()
        log = task.folder / f"run-{number}-dependencies.log"
        with application.stack.running(broker.thread, log) if application.stack else nullcontext():
            return self._supervise(broker, plan, number, cancelled)

    def _supervise(
        self, broker: RunningBroker, plan: Plan, number: int, cancelled: threading.Event | None
    ) -> Run[Result]:
        task, application = self.task, self.task.application
        folder = tempfile.mkdtemp(prefix=f"run-{number}-", dir=task.folder.absolute())
        environment = {RUN_VARIABLE: str(number), FOLDER_VARIABLE: folder}
        environment |= application.environment
        environment[RESET_VARIABLE] = broker.thread.reset_url()
        if task.registry_variables:
            environment |= dict.fromkeys(task.registry_variables, broker.schema_registry_url)
        application = application._replace(environment=environment)
        if self.has_short_waits and (application.idle_timeout_s or inf) > COMMIT_TIMEOUT_S:
            application = application._replace(idle_timeout_s=None, work_timeout_s=COMMIT_TIMEOUT_S)
        variables = application.shell_variables(broker.bootstrap_servers)
        self._set_up(broker, variables)
        if task.promise is not None:
            if task.restarts_if_set_up and any(
                broker.thread.with_log(partial(has_records, topic=name))
                for name in task.promise.origins
            ):
                application = application._replace(is_restarted=True)
            listings = {
                name: partial(run_shell, line, variables) for name, line in task.listings.items()
            }
            record_promise(task.promise, broker.thread, listings, is_unused=True)
            # Input that arrives during a restart would otherwise be skipped.
            if self.starts_at_end or application.input_command:
                broker.thread.trouble.position_groups(task.promise.sources)
        supervisor = Supervisor(
            application,
            broker.thread,
            [task.promise] if task.promise else [],
            host=broker.thread.host,
            idle_option="--idle-timeout",
            watches_start=self._is_first_run and not self.starts_at_end,
            learns_sinks=task.learns_sinks,
            cancelled=cancelled,
        )
        result = supervisor.run(task.folder / f"run-{number}.log")
        events, opportunities = broker.trouble(), broker.opportunities()
        if task.check and not result.failure and result.end is not End.CANCELLED:
            try:
                with broker.without_trouble():
                    run_shell(task.check, variables)
            except InvalidRequest as error:
                result = result._replace(failed_check=f"The check failed: {error}")
        with suppress(OSError):  # The folder stays if the run has used it.
            Path(folder).rmdir()
        if result.end is End.EXITED:
            # A batch job need not wait for more input.
            opportunities = reduce(
                avoid, (LateInput, PacedInput, IdleRestart, ReturningPartition), opportunities
            )
        classes = broker.thread.trouble.classes
        if plan == BASELINE and result.is_restarted:
            classes += _foreseen_writes(task, result)
        has_failed = bool(result.failure)
        return Run(plan, has_failed, events, result, opportunities, result.symptoms, classes)

    def _set_up(self, broker: RunningBroker, variables: Mapping[str, str]) -> None:
        task = self.task
        for topic, partition_count in task.topics.items():
            broker.create_topic(topic, partition_count)
        if task.schemas:
            broker.create_topic(SCHEMAS_TOPIC, configs={"cleanup.policy": "compact"})
            broker.append(SCHEMAS_TOPIC, task.schemas)
        if task.setup:
            try:
                with broker.without_trouble():
                    run_shell(task.setup, variables)
            except InvalidRequest as error:
                raise InvalidRequest(f"--setup failed: {error}") from error


def _foreseen_writes(task: Task, baseline: Result) -> list[ObservedClass]:
    """Return the writes to the topics that are read or named as sinks, but were left empty."""
    assert task.promise is not None
    read = [event.topic for event in baseline.history if event.what is What.FETCHED]
    written = {event.topic for event in baseline.history if event.what is What.PRODUCED}
    kinds = [
        kind
        for kind in KINDS
        if isinstance(kind, FailedDelivery | KilledApplication)
        and kind.at is At.PRODUCE
        and kind.name not in task.scope.excluded_kinds
    ]
    return [
        foreseen_write(topic, kinds)
        for topic in dict.fromkeys((*read, *task.promise.sinks))
        if topic not in (*written, *task.promise.origins, *task.listings)
    ]
