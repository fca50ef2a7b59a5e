"""Runs a command, which is a test suite or an application, with the trouble of a plan."""

import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from functools import partial, reduce
from itertools import chain, count
from math import inf
from pathlib import Path

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.embedded import EmbeddedLog, NewRecord
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.addresses import write_address
from tidings.system.fence import blocks_sudo
from tidings.trouble.cluster.moments import At
from tidings.trouble.databases import RunDatabase, changes_of
from tidings.trouble.environment import RESET_VARIABLE
from tidings.trouble.history import What
from tidings.trouble.history.listings import TableListing
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.kinds import KINDS
from tidings.trouble.kinds.inputs import (
    IdleRestart,
    LateBacklog,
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
from tidings.trouble.runs.masking import with_masked_faults
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision.guards.fenced_shell import LACKED_PRIVILEGES, fenced_shell
from tidings.trouble.supervision.inputs.source import InputSource
from tidings.trouble.supervision.learning.baselines import Baselines
from tidings.trouble.supervision.learning.examiner import Examiner
from tidings.trouble.supervision.learning.first_baselines import ServiceBaselines
from tidings.trouble.supervision.learning.learned import Learned
from tidings.trouble.supervision.learning.variations import Role
from tidings.trouble.supervision.missing_topics import with_missing_topics
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.result import End, Result
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.scheduling.experiment import Experiment
from tidings.trouble.supervision.scheduling.footprint import Footprint, Footprints
from tidings.trouble.supervision.scheduling.neighbors import Neighbors, Turn
from tidings.trouble.supervision.scheduling.plan_queue import PlanQueue
from tidings.trouble.supervision.scheduling.ports import PortPool
from tidings.trouble.supervision.scheduling.scheduler import Scheduler
from tidings.trouble.supervision.services import SetUpFailed
from tidings.trouble.supervision.supervisor import Supervisor
from tidings.trouble.supervision.task import FOLDER_VARIABLE, RUN_VARIABLE, Application, Task
from tidings.trouble.supervision.work import has_records

_RunShell = Callable[[str], list[str]]


class CommandRunner:
    """Runs a task once for each plan, on as many brokers at a time as `neighbors` allows.

    The first run and its baselines reveal the facts that the options leave open, such as the
    sources, so they must finish before other runs begin. The resources must be `opened`.
    """

    def __init__(
        self, task: Task, resources: Resources, *brokers: HostedBroker, is_automatic: bool = False
    ) -> None:
        """Create a runner. Call `close` when it is no longer needed.

        With `is_automatic`, runs overlap only if they share no port, file or server.
        """
        self.resources = resources
        self.neighbors = Neighbors(
            brokers, task.application.instance_count, is_automatic=is_automatic
        )
        self.scheduler = Scheduler(self.neighbors, self._attempt)
        learner = ServiceBaselines if task.is_service else Baselines
        self.baselines = learner(task, resources, self.scheduler.run_baselines)
        self.examiner = Examiner(self.baselines, self.scheduler)
        self.queue = PlanQueue(self.examiner, self.scheduler, self.neighbors)
        self._ports = PortPool()
        self._footprints = Footprints(self.neighbors.close, self._ports) if is_automatic else None
        # The first run that counts has the number 1, even if additional baselines precede it.
        self._extra_numbers = count(2)
        self._numbers = chain((1,), self._extra_numbers)

    @property
    def task(self) -> Task:
        """The task, with the sources that the first start has shown."""
        return self.baselines.task

    def close(self) -> None:
        """Cancel all runs."""
        self.neighbors.stop()

    def run(self, plan: Plan, *, has_short_waits: bool = False) -> Run[Result]:
        """Run the command on an empty broker, with the trouble of a plan and without neighbors.

        Raises:
            InvalidRequest: A command cannot be started, or the promise cannot be judged.
        """
        return self.queue.run_alone(plan, has_short_waits=has_short_waits)

    def _attempt(self, turn: Turn, experiment: Experiment) -> Run[Result]:
        task, learned, plan, role, *_ = experiment
        run = self.resources.protection.settle(partial(self._run, turn, task, learned, plan, role))
        if self._has_lacked_privileges(run.details):
            self.resources.protection.is_fence_dropped = True
            turn.is_void = True
        return run

    def _has_lacked_privileges(self, result: Result) -> bool:
        """Whether a run failed because an optional fence blocked `sudo`.

        The fence is optional if no original databases need protection.
        """
        application, resources = self.task.application, self.resources
        has_fence = application.is_fenced and application.is_service
        is_kept = resources.databases or resources.stack or resources.protection.is_fence_dropped
        if is_kept or not (has_fence and result.failure and blocks_sudo()):
            return False
        return bool(LACKED_PRIVILEGES.search(result.describe()))

    def _run(self, turn: Turn, task: Task, learned: Learned, plan: Plan, role: Role) -> Run[Result]:
        is_extra = role.variation is not None
        number = next(self._extra_numbers if is_extra else self._numbers)
        name = f"{'baseline' if is_extra else 'run'}-{number}"
        resources, promise, broker = self.resources, learned.promise, turn.broker
        broker.begin_trouble(plan, scope=task.scope)
        broker.trouble.expect_instances(
            task.application.instance_count, has_input_command=bool(task.input.shell_command)
        )
        folder = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=task.folder.absolute()))
        with ExitStack() as stack:
            with _as_set_up():
                broker.restart(clear_data=True, quarantine_clients=True)
                if resources.stack is not None:
                    log = task.folder / f"{name}-dependencies.log"
                    stack.enter_context(resources.stack.running(broker, log))
                databases = [
                    stack.enter_context(database.copy(number, folder, task.ignores_table))
                    for database in resources.databases
                ]
            environment = {RUN_VARIABLE: str(number), FOLDER_VARIABLE: str(folder)}
            application = _application_of(task, broker, databases, environment)
            work_timeout_s, timeout_s = None, application.idle_timeout_s or inf
            if turn.ticket.has_short_waits and timeout_s > COMMIT_TIMEOUT_S and not is_extra:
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
            with resources.protection.files.setting_up() if task.setup else nullcontext():
                _set_up(task, broker, run_shell)
            hints = resources.stack.await_connectors() if resources.stack else []
            if promise is not None:
                _record(promise, task.listings, broker, run_shell, databases)
                if task.restarts_if_set_up and any(
                    broker.with_log(partial(has_records, topic=topic)) for topic in promise.origins
                ):
                    application = application._replace(is_restarted=True)
                self._position_groups(broker, task, learned, role)
            elif role.until is not None:
                broker.record()
            if task.is_service:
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
                footprint=stack.enter_context(self._watching(folder, turn)),
                port_pool=self._ports,
            )
            supervisor = Supervisor(
                context,
                host=broker.host,
                idle_option="--idle-timeout",
                is_cancelled=lambda: turn.is_void or self.neighbors.is_cancelled(turn.ticket),
            )
            result = supervisor.run(task.folder / f"{name}.log")
            if plan == BASELINE and task.rules is not None and promise is not None:
                result = with_missing_topics(result, context, is_sparse=task.rules.is_sparse)
            turn.has_overlapped |= bool(context.footprint and context.footprint.ports)
            events, opportunities = _events(broker, result), _opportunities(broker, result)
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

    def _position_groups(
        self, broker: HostedBroker, task: Task, learned: Learned, role: Role
    ) -> None:
        """Commit initial offsets for groups, which would otherwise skip input that came early."""
        assert learned.promise is not None
        is_paced = role.variation is not None and role.variation.is_paced
        if learned.starts_at_end or task.input.shell_command or is_paced:
            broker.trouble.position_groups(learned.promise.sources)
        elif task.is_service or self.resources.services:
            broker.trouble.position_groups(learned.promise.sources, in_sources=False)

    def _watching(self, folder: Path, turn: Turn) -> AbstractContextManager[Footprint | None]:
        if self._footprints is None or not self.neighbors.is_watching:
            return nullcontext()
        return self._footprints.watching(folder, moves_ports=turn.may_overlap)


@contextmanager
def _as_set_up() -> Iterator[None]:
    try:
        yield
    except SetUpFailed:
        raise
    except (TidingsError, OSError) as error:
        raise SetUpFailed(str(error)) from error


def _events(broker: HostedBroker, result: Result) -> list[TroubleEvent]:
    events = list(broker.trouble.events)
    if not result.promises:
        return events
    return with_masked_faults(events, result.promises[0], result.history)


def _opportunities(broker: HostedBroker, result: Result) -> list[Opportunity]:
    if result.end is not End.EXITED:
        return broker.opportunities()
    # A batch job need not wait for more input.
    layouts = LateInput, LateBacklog, PacedInput, IdleRestart, ReturningPartition
    return reduce(avoid, layouts, broker.opportunities())


def _application_of(
    task: Task,
    broker: HostedBroker,
    databases: Sequence[RunDatabase],
    environment: dict[str, str],
) -> Application:
    """Return the application with the variables and databases of one run."""
    application = task.application
    environment |= {**application.environment, RESET_VARIABLE: broker.reset_url()}
    if application.is_service:  # The fence would stop `npm start` at its weekly look for updates.
        environment["npm_config_update_notifier"] = "false"
    if task.registry_variables:
        url = f"http://{write_address(broker.host, broker.registry_port())}"
        environment |= dict.fromkeys(task.registry_variables, url)
    for database in reversed(databases):
        environment |= database.variables
    servers = [database.dependency for database in databases if database.dependency]
    return application._replace(
        environment=environment,
        dependencies=(*application.dependencies, *servers),
    )


def _input_of(task: Task, broker: HostedBroker) -> InputSource:
    """Return the input with the timestamps of one run."""
    if not task.is_service:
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
    """Run the user's `--check` command, unless the run has already failed for certain."""
    may_pass = not result.failure or result.has_only_differences or result.has_only_repeats
    if task.check and may_pass and result.end is not End.CANCELLED:
        try:
            with broker.without_trouble():
                run_shell(task.check)
        except InvalidRequest as error:
            return result._replace(failed_check=f"The check failed: {error}")
    return result


def _foreseen_writes(task: Task, baseline: Result) -> list[ObservedClass]:
    """Return a class of moments for the writes to each topic that the baseline left empty.

    Only topics that the application reads, or that the user has named as sinks, are considered.
    """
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
