"""Runs a command, which is a test suite or an application, with the trouble of a plan."""

import tempfile
import threading
from collections.abc import Callable, Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial, reduce
from itertools import chain, count
from math import inf
from pathlib import Path
from queue import SimpleQueue

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.embedded import EmbeddedLog, NewRecord
from tidings.errors import InvalidRequest
from tidings.inputs.addresses import write_address
from tidings.trouble.cluster.moments import At
from tidings.trouble.databases import RunDatabase, changes_of
from tidings.trouble.environment import RESET_VARIABLE
from tidings.trouble.history import What
from tidings.trouble.history.listings import TableListing
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.kinds import KINDS
from tidings.trouble.kinds.inputs import (
    IdleRestart,
    LateInput,
    PacedInput,
    ReturningPartition,
)
from tidings.trouble.kinds.produce import FailedDelivery
from tidings.trouble.kinds.restarts import KilledApplication
from tidings.trouble.planning.moment_classes import ObservedClass, foreseen_write
from tidings.trouble.planning.plan import BASELINE, Plan
from tidings.trouble.planning.seeds import Opportunity, avoid
from tidings.trouble.promises import Promise
from tidings.trouble.runs.idle_detection import COMMIT_TIMEOUT_S
from tidings.trouble.runs.judging import record_promise
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.baselines import Baselines
from tidings.trouble.supervision.examiner import Examiner
from tidings.trouble.supervision.fenced_shell import fenced_shell
from tidings.trouble.supervision.inputs.source import InputSource
from tidings.trouble.supervision.learned import Learned
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.result import End, Result
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.supervisor import Supervisor
from tidings.trouble.supervision.task import (
    FOLDER_VARIABLE,
    RUN_VARIABLE,
    Application,
    Task,
)
from tidings.trouble.supervision.variations import Role
from tidings.trouble.supervision.work import has_records

_RunShell = Callable[[str], list[str]]


class CommandRunner:
    """Runs a task once for each plan, on as many brokers at a time as it has.

    The first run, and the baselines before it, show what the options do not say. They must finish
    before other runs begin. The resources must be `opened`.
    """

    def __init__(self, task: Task, resources: Resources, *brokers: HostedBroker) -> None:
        self.resources = resources
        self.baselines = Baselines(task, resources, partial(self._execute, None), len(brokers))
        self.examiner = Examiner(self.baselines)
        self._job_count = len(brokers)
        self._idle_brokers: SimpleQueue[HostedBroker] = SimpleQueue()
        for broker in brokers:
            self._idle_brokers.put(broker)
        # The first run that counts has the number 1, even if additional baselines precede it.
        self._extra_numbers = count(2)
        self._numbers = chain((1,), self._extra_numbers)
        self.has_short_waits = False
        """Whether runs give up on an idle application early, as those that shrink a failure do."""

    @property
    def task(self) -> Task:
        """The task, with the sources that the first start has shown."""
        return self.baselines.task

    def run(self, plan: Plan, cancelled: threading.Event | None = None) -> Run[Result]:
        """Run the command on an empty broker, with the trouble of a plan.

        Raises:
            InvalidRequest: A command cannot be started, or the promise cannot be judged.
        """
        return self.examiner.run(plan, partial(self._execute, cancelled))

    def _execute(
        self,
        cancelled: threading.Event | None,
        task: Task,
        learned: Learned,
        plan: Plan,
        role: Role,
    ) -> Run[Result]:
        broker = self._idle_brokers.get()
        try:
            return self.resources.protection.settle(
                partial(self._run, broker, task, learned, plan, role, cancelled=cancelled)
            )
        finally:
            self._idle_brokers.put(broker)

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
        self,
        broker: HostedBroker,
        task: Task,
        learned: Learned,
        plan: Plan,
        role: Role,
        *,
        cancelled: threading.Event | None,
    ) -> Run[Result]:
        is_extra = role.variation is not None
        number = next(self._extra_numbers if is_extra else self._numbers)
        name = f"{'baseline' if is_extra else 'run'}-{number}"
        resources, promise = self.resources, learned.promise
        broker.begin_trouble(plan, scope=task.scope)
        broker.trouble.expect_instances(
            task.application.instance_count, has_input_command=bool(task.input.shell_command)
        )
        broker.restart(clear_data=True, quarantine_clients=True)
        folder = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=task.folder.absolute()))
        with ExitStack() as stack:
            if resources.stack is not None:
                log = task.folder / f"{name}-dependencies.log"
                stack.enter_context(resources.stack.running(broker, log))
            databases = [
                stack.enter_context(database.copy(number, folder, task.ignores_table))
                for database in resources.databases
            ]
            environment = {RUN_VARIABLE: str(number), FOLDER_VARIABLE: str(folder)}
            application = _application_of(task, learned, broker, databases, environment)
            work_timeout_s, timeout_s = None, application.idle_timeout_s or inf
            if self.has_short_waits and timeout_s > COMMIT_TIMEOUT_S and not is_extra:
                application = application._replace(idle_timeout_s=None)
                work_timeout_s = COMMIT_TIMEOUT_S
            run_input = _input_of(task, broker)
            variables = application.shell_variables(write_address(broker.host, broker.port))
            shell = stack.enter_context(
                fenced_shell(
                    application, resources.protection, broker, databases, task.shell_commands
                )
            )
            run_shell = partial(shell.run, variables=variables)
            _set_up(task, broker, run_shell)
            hints = resources.stack.await_connectors() if resources.stack else []
            if promise is not None:
                _record(promise, task.listings, broker, run_shell, databases)
                if task.restarts_if_set_up and any(
                    broker.with_log(partial(has_records, topic=topic)) for topic in promise.origins
                ):
                    application = application._replace(is_restarted=True)
                # Input that arrives during a start or restart would otherwise be skipped.
                is_paced = role.variation is not None and role.variation.is_paced
                if learned.starts_at_end or task.input.shell_command or is_paced:
                    broker.trouble.position_groups(promise.sources)
                elif task.is_short_form or resources.services:
                    broker.trouble.position_groups(promise.sources, in_sources=False)
            elif role.until is not None:
                broker.record()
            if task.is_short_form:
                broker.trouble.create_requested_topics()
            context = RunContext(
                broker,
                application,
                [promise] if promise else [],
                input=run_input,
                learned=learned,
                resources=resources,
                role=role,
                databases=databases,
                shell=shell,
                work_timeout_s=work_timeout_s,
            )
            supervisor = Supervisor(
                context, host=broker.host, idle_option="--idle-timeout", cancelled=cancelled
            )
            result = supervisor.run(task.folder / f"{name}.log")
            events, opportunities = list(broker.trouble.events), _opportunities(broker, result)
            result = _checked(
                result._replace(hints=[*result.hints, *hints]), task, broker, run_shell
            )
        with suppress(OSError):  # The folder stays if the run has used it.
            folder.rmdir()
        classes = broker.trouble.classes
        if plan == BASELINE and result.is_restarted:
            classes += _foreseen_writes(task, result)
        has_failed = bool(result.failure)
        return Run(plan, has_failed, events, result, opportunities, result.symptoms, classes)


def _opportunities(broker: HostedBroker, result: Result) -> list[Opportunity]:
    if result.end is not End.EXITED:
        return broker.opportunities()
    # A batch job need not wait for more input.
    layouts = LateInput, PacedInput, IdleRestart, ReturningPartition
    return reduce(avoid, layouts, broker.opportunities())


def _application_of(
    task: Task,
    learned: Learned,
    broker: HostedBroker,
    databases: Sequence[RunDatabase],
    environment: dict[str, str],
) -> Application:
    """Return the application with the variables and databases of one run."""
    application = task.application
    environment |= {**application.environment, RESET_VARIABLE: broker.reset_url()}
    if task.registry_variables:
        url = f"http://{write_address(broker.host, broker.registry_port())}"
        environment |= dict.fromkeys(task.registry_variables, url)
    for database in reversed(databases):
        environment |= database.variables
    servers = [database.dependency for database in databases if database.dependency]
    return application._replace(
        environment=environment,
        dependencies=(*application.dependencies, *servers),
        allows_duplicates=application.allows_duplicates and not learned.has_listed_values,
    )


def _input_of(task: Task, broker: HostedBroker) -> InputSource:
    """Return the input with the timestamps of one run."""
    if task.rules is None or task.rules.only_sinks:
        return task.input
    # Otherwise the pace of the input would decide which records share a time window.
    now_ms = broker.trouble.cluster.broker.clock.now_ms()
    return task.input.with_topics(
        [
            source._replace(records=[_stamped(record, now_ms) for record in source.records])
            for source in task.input.topics
        ]
    )


def _stamped(record: NewRecord, now_ms: int) -> NewRecord:
    if record.timestamp_ms is not None:
        return record
    return NewRecord(record.value, record.key, record.headers, now_ms)


def _set_up(task: Task, broker: HostedBroker, run_shell: _RunShell) -> None:
    async def create_topics(log: EmbeddedLog) -> None:
        for topic, partition_count in task.topics.items():
            await log.create_topic(topic, partition_count)
        if task.schemas:
            await log.create_topic(SCHEMAS_TOPIC, 1, configs={"cleanup.policy": "compact"})
            await log.append_many(SCHEMAS_TOPIC, task.schemas)

    broker.with_log(create_topics)
    if task.setup:
        try:
            with broker.without_trouble():
                run_shell(task.setup)
        except InvalidRequest as error:
            raise InvalidRequest(f"--setup failed: {error}") from error


def _record(
    promise: Promise,
    commands: Mapping[str, str],
    broker: HostedBroker,
    run_shell: _RunShell,
    databases: Sequence[RunDatabase],
) -> None:
    """Start the history, with the outputs outside Kafka."""
    listings = {name: partial(run_shell, line) for name, line in commands.items()}
    record_promise(promise, broker, listings, is_unused=True)
    for database in databases:
        database.begin()
    if databases:
        tables = TableListing(partial(changes_of, databases))
        broker.record().add_listing(tables, is_sink=True, is_unused=True)


def _checked(result: Result, task: Task, broker: HostedBroker, run_shell: _RunShell) -> Result:
    """Run the user's check, unless the run has failed in a way that no baseline can excuse."""
    may_pass = not result.failure or result.has_only_differences or result.has_only_repeats
    if task.check and may_pass and result.end is not End.CANCELLED:
        try:
            with broker.without_trouble():
                run_shell(task.check)
        except InvalidRequest as error:
            return result._replace(failed_check=f"The check failed: {error}")
    return result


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
