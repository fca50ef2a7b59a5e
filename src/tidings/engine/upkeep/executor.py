"""The executor: asks the `planner` for jobs, and runs them. There is one on each node.

Each track is a task of its own, which a jump to a checkpoint restarts (J4). Before the deletions of
a turn, the executor confirms the node's history (J3). Copies go through its `copier`.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Mapping
from contextlib import suppress
from itertools import batched

from tidings.core import entry
from tidings.core.results import Done
from tidings.core.state import Applied
from tidings.engine.journal import Journal
from tidings.engine.read.reader import Reader
from tidings.engine.settings import Settings
from tidings.engine.upkeep import jobs, planner
from tidings.engine.upkeep.backlog import Backlog
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.engine.upkeep.copier import Copier
from tidings.engine.upkeep.delete_delay import LOOKUP_S, DeleteDelay
from tidings.engine.upkeep.erasure_pass import Stage
from tidings.engine.upkeep.garbage import combined
from tidings.engine.upkeep.jobs import Job, Outcome, Purpose, Report
from tidings.engine.upkeep.planner import Collected, Event, Plan, Situation, Track
from tidings.engine.upkeep.retention import log_deletions
from tidings.engine.upkeep.schedule import Schedule
from tidings.engine.upkeep.workers import Workers
from tidings.engine.wakeup import Wakeup
from tidings.engine.write.lane import Lane
from tidings.engine.write.preference import Preference
from tidings.engine.write.reserve import Reserve
from tidings.engine.write.submitter import Submitter
from tidings.errors import TidingsError
from tidings.inputs.topic_configs import TopicDefaults
from tidings.pacing import Pace, with_pauses
from tidings.ports import BlobStore, Clock
from tidings.types import Slot

logger = logging.getLogger(__name__)

TURN_S = 0.5
"""The time after which a turn begins no further job, and records its progress in the journal.
Without this limit, a short-lived program would repeat the same work on every run.
"""

OPERATIONS_PER_ENTRY = 1000
"""The number of operations that record jobs in one entry, to keep each fold short."""

CHANGE_DELAY_SHARE = 1 / 50
"""How long a change waits for further ones, as a fraction of the collection interval."""

SPACE_WAIT_INTERVALS_MAX = 3
"""The number of collection intervals for which a compaction waits for reclaiming."""

DEFAULTS_GRACE_S = 30.0
"""Even on a full disk, retention follows the cluster's defaults only this long after a start."""

TIMER_TOLERANCE_S = 1e-6

_CREATE_GARBAGE = (
    entry.DeleteTopic,
    entry.DeleteRecords,
    entry.CompactRecords,
    entry.RewritePage,
    entry.ReleaseSections,
    entry.MarkPagesDurable,
    entry.DoomBlobs,
)
_PROGRESS = (Outcome.DONE, Outcome.MORE, Outcome.CLEAN, Outcome.LOW_YIELD)


class _Agenda:
    """The execution of one purpose."""

    def __init__(self, purpose: Purpose, wakeup: Wakeup) -> None:
        self.backlog: Backlog[Job] = Backlog(purpose.value)
        self.plan = Plan()
        self.due_s = math.inf
        """The loop time of the next plan. That also waits until the backlog is empty."""
        self.has_advanced = False
        """Whether a job of the current plan has made progress."""
        self._wakeup = wakeup
        # These events are set when the next plan, and the current one, has been carried out.
        self._next_done = asyncio.Event()
        self._done: asyncio.Event | None = None

    @property
    def is_settled(self) -> bool:
        """Whether the last plan has left nothing to do, now or in a moment."""
        return self.plan.is_final and not self.has_advanced

    def request(self, due_s: float = -math.inf) -> asyncio.Event:
        """Ask for a plan, and return an event that is set when its jobs have ended."""
        if due_s < self.due_s:
            self.due_s = due_s
            self._wakeup.set()
        return self._next_done

    def begin(self) -> None:
        self.due_s, self.has_advanced, self.plan = math.inf, False, Plan()
        self._done, self._next_done = self._next_done, asyncio.Event()

    def end(self) -> None:
        self.backlog.jobs.clear()
        if self._done is not None:
            self._done.set()
            self._done = None

    def restart(self) -> None:
        """Drop the current plan, if there is one, and ask for another."""
        self.plan = Plan()
        if self._done is not None:
            self.end()
            self.request()


class _Agendas(dict[Purpose, _Agenda]):
    """Creates each agenda at its first use, because a test broker pays for it at every reset."""

    def __init__(self, wakeups: Mapping[Track, Wakeup]) -> None:
        self._wakeups = wakeups

    def __missing__(self, purpose: Purpose) -> _Agenda:
        (track,) = (track for track in self._wakeups if purpose in track.value)
        agenda = self[purpose] = _Agenda(purpose, self._wakeups[track])
        return agenda


class Executor:
    """Runs the upkeep of one node."""

    def __init__(
        self,
        incarnation: str,
        journal: Journal,
        reader: Reader,
        blobs: BlobStore,
        clock: Clock,
        *,
        submitter: Submitter,
        new_lane: Callable[[str], Lane],
        preference: Preference,
        reserve: Reserve,
        topic_defaults: TopicDefaults,
        batch_format: BatchFormat | None,
        request_checkpoint: Callable[[], None],
        settings: Settings,
    ) -> None:
        """Without a `batch_format`, nothing is compacted or gathered."""
        self._journal = journal
        self._clock = clock
        self._submitter = submitter
        self._preference = preference
        self._topic_defaults = topic_defaults
        self._settings = settings
        self._sole_incarnation = incarnation if journal.store.is_exclusive else None
        self._loop = asyncio.get_running_loop()
        self.delay = DeleteDelay(journal, reserve)
        self.copier = Copier(
            incarnation,
            new_lane,
            reserve,
            blobs,
            self.delay,
            delete_originals=self._collect,
            await_space=self._await_space,
        )
        self.workers = Workers(
            journal,
            reader,
            blobs,
            clock,
            self.copier,
            delay=self.delay,
            submitter=submitter,
            preference=preference,
            reserve=reserve,
            topic_defaults=topic_defaults,
            batch_format=batch_format,
            request_checkpoint=request_checkpoint,
            on_pass_due=self._look_for_pass,
            settings=settings,
        )
        self._wakeups = {track: Wakeup() for track in Track}
        self._agendas = _Agendas(self._wakeups)
        self.workers.compactor.queued_jobs = lambda: self._agendas[Purpose.COMPACTION].backlog.jobs
        intervals_s = {
            Event.RETENTION_TIMER: settings.retention_interval_s,
            Event.COLLECTION_TIMER: settings.collect_interval_s,
            Event.COMPACTION_TIMER: settings.compaction_interval_s,
        }
        self._schedules = {
            event: Schedule(preference, interval_s, is_alone=journal.store.is_exclusive)
            for event, interval_s in intervals_s.items()
        }
        # Each event is set after the first round of its timer, which `tidied` waits for.
        self._has_looked = {event: asyncio.Event() for event in self._schedules}
        self._started_s = math.inf
        # These operations record finished jobs. They wait here, so that one entry takes many.
        self._unrecorded: list[entry.Operation] = []
        self._has_more_to_release = False
        self._collected = Collected.NOTHING
        self._space_waiter_count = 0
        self._logged_problem = ""
        self._pass_ended = asyncio.Event()
        reserve.on_shortage = lambda: self.wake(Event.DISK_FILLED)
        journal.observers.append(self._observe)
        journal.jump_observers.append(self._observe_jump)

    # Waking -------------------------------------------------------------------------------------

    def wake(self, event: Event, delay_s: float = 0.0) -> list[asyncio.Event]:
        """Plan what an event calls for, and return events that are set when that has been done."""
        due_s = self._loop.time() + delay_s
        purposes = planner.woken_by(event, self.copier.space)
        return [self._agendas[purpose].request(due_s) for purpose in purposes]

    def set_compaction_interval(self, interval_s: float | None) -> None:
        """See `Log.set_compaction_interval`."""
        schedule = self._schedules[Event.COMPACTION_TIMER]
        schedule.set_interval(interval_s or self._settings.compaction_interval_s)

    def _observe(self, _slot: Slot, folded: entry.Entry, _applied: list[Applied]) -> None:
        if not self.copier.was_tight:
            # The planner would ignore these events, and this runs for every entry.
            return
        kinds = {type(each): None for part in folded.submissions for each in part.operations}
        delay_s = CHANGE_DELAY_SHARE * self._settings.collect_interval_s
        if any(kind in kinds for kind in _CREATE_GARBAGE):
            self.wake(Event.GARBAGE_CHANGED, delay_s)
        if entry.AlterTopic in kinds:
            self.wake(Event.CONFIGS_CHANGED, delay_s)

    def _observe_jump(self) -> None:
        self._unrecorded.clear()
        self._collected = Collected.NOTHING
        for agenda in self._agendas.values():
            agenda.restart()

    def _look_for_pass(self) -> None:
        # An empty journal has nothing to erase before the next regular look.
        if self._started_s < math.inf and self._journal.state.next_slot:
            self._agendas[Purpose.ERASURE].request()

    async def run_timers(self) -> None:
        """Begin the regular rounds, until cancelled."""
        await self._journal.recovered.wait()
        self._started_s = self._loop.time()
        self.workers.eraser.note_start()
        if not self._journal.store.is_exclusive:
            # The node first learns of the others, which may be erasing.
            due_s = self._started_s + self._settings.collect_interval_s
        elif self._journal.state.next_slot:
            due_s = self._started_s
        else:
            due_s = self.workers.eraser.next_look_s()
        self._agendas[Purpose.ERASURE].request(due_s)
        async with asyncio.TaskGroup() as tasks:
            for event, schedule in self._schedules.items():
                tasks.create_task(self._run_timer(event, schedule))

    async def _run_timer(self, event: Event, schedule: Schedule) -> None:
        if schedule.skip_first_if_new(self._journal):
            self._has_looked[event].set()
        while True:
            await schedule.next()
            done = self.wake(event)
            if event is Event.COLLECTION_TIMER:
                # The timer waits only for this purpose, because the others may take long.
                done = [self._agendas[Purpose.GARBAGE].request()]
            for each in done:
                await each.wait()
            self._has_looked[event].set()

    async def tidied(self) -> None:
        """See `Log.tidied`."""
        for has_looked in self._has_looked.values():
            await has_looked.wait()
        await self._agendas[Purpose.REWRITING].request().wait()

    async def erased(self) -> None:
        """Wait for the end of the pass that is running or due, if any, which then hurries."""
        eraser = self.workers.eraser
        eraser.is_hurried = True
        try:
            if eraser.current is None:
                await self._agendas[Purpose.ERASURE].request().wait()
            if eraser.current is not None:
                self._pass_ended.clear()
                await self._pass_ended.wait()
        finally:
            eraser.is_hurried = False

    async def _collect(self) -> None:
        await self._agendas[Purpose.GARBAGE].request().wait()

    async def _await_space(self) -> None:
        """Wait until the originals of earlier extents are released, purged and deleted."""
        reclaiming = self._agendas[Purpose.RECLAIMING]
        self._space_waiter_count += 1
        try:
            with suppress(TimeoutError):
                wait_s = SPACE_WAIT_INTERVALS_MAX * self._settings.collect_interval_s
                async with asyncio.timeout(wait_s):
                    while True:
                        self._agendas[Purpose.RELEASE].request()
                        await self._collect()
                        await reclaiming.request().wait()
                        if reclaiming.is_settled:
                            return
                        await asyncio.sleep(LOOKUP_S / 4)
        finally:
            self._space_waiter_count -= 1

    # Turns --------------------------------------------------------------------------------------

    async def run(self, track: Track) -> None:
        """Give the purposes of a track their turns, until cancelled."""
        wakeup, purposes, is_known = self._wakeups[track], track.value, self._agendas.__contains__
        while True:
            for purpose in filter(is_known, purposes):
                if self._wait_s(purpose) <= TIMER_TOLERANCE_S:
                    await self._take_turn(purpose)
            wakeup.clear()
            wait_s = min(map(self._wait_s, filter(is_known, purposes)), default=math.inf)
            await (wakeup.wait_for(wait_s) if wait_s > TIMER_TOLERANCE_S else asyncio.sleep(0))

    def _wait_s(self, purpose: Purpose) -> float:
        """Return the time until a purpose wants its next turn."""
        agenda, erasure = self._agendas[purpose], self.workers.eraser.current
        ready_s = -math.inf if agenda.backlog.jobs else agenda.due_s
        if purpose is Purpose.ERASURE and erasure is not None:
            ready_s = max(ready_s, erasure.resume_s)
        return ready_s - self._loop.time()

    async def _take_turn(self, purpose: Purpose) -> None:
        agenda = self._agendas[purpose]
        try:
            if not agenda.backlog.jobs:
                previous = agenda.plan
                agenda.begin()
                agenda.plan = await self._plan(purpose, previous)
                agenda.backlog.fill(agenda.plan.jobs, agenda.plan.count_max)
            await self._run_jobs(purpose, agenda)
        except TidingsError as error:
            logger.warning("%s will be retried: %s", purpose.value, error)
            agenda.backlog.jobs.clear()
        if purpose is Purpose.RETENTION:
            await self._record_retention()
        elif purpose is Purpose.RELEASE:
            # One entry records releases and deletions, because entries fill pages too.
            self._agendas[Purpose.GARBAGE].request()
        elif purpose is Purpose.GARBAGE:
            await self._record_collection(agenda)
        if not agenda.backlog.jobs:
            agenda.backlog.log_failures()
            self._follow_up(purpose, agenda)
            agenda.end()

    async def _plan(self, purpose: Purpose, previous: Plan) -> Plan:
        if not self.workers.supports(purpose):
            return Plan()
        await self.workers.look(purpose, is_space_awaited=self._space_waiter_count > 0)
        situation = self._situation(previous)
        return await with_pauses(planner.plan(purpose, self._journal.state, situation))

    def _situation(self, previous: Plan) -> Situation:
        now_s, eraser = self._loop.time(), self.workers.eraser
        # The first round applies only the limits that a topic sets itself, so that opening old data
        # with other defaults does not delete it immediately.
        grace_s = min(DEFAULTS_GRACE_S, self._settings.retention_interval_s / 2)
        has_looked = self._has_looked[Event.RETENTION_TIMER].is_set()
        return Situation(
            self._clock.now_ms(),
            now_s,
            self.copier.space,
            self.workers.findings,
            self._settings,
            self._topic_defaults,
            applies_defaults=has_looked and now_s >= self._started_s + grace_s,
            is_preferred=self._preference.is_own,
            sole_incarnation=self._sole_incarnation,
            is_pass_due=eraser.is_due,
            erasure=eraser.current,
            collected=self._collected,
            previous_jobs=previous.jobs,
        )

    async def _run_jobs(self, purpose: Purpose, agenda: _Agenda) -> None:
        backlog, pace = agenda.backlog, Pace()
        until_s, is_confirmed = self._loop.time() + TURN_S, False
        while backlog.jobs:
            job = backlog.jobs.popleft()
            if isinstance(job, jobs.Deletion) and not is_confirmed:
                # J3: entries that the store has lost must not cause a deletion.
                await self._journal.barrier()
                if purpose is Purpose.CHECKPOINTS:
                    await self.workers.garbage.read_named_checkpoint()
                is_confirmed = True
            if report := await self._attempt(job, backlog):
                self._take_report(purpose, job, report)
            if self._loop.time() >= until_s or self._wait_s(purpose) > TIMER_TOLERANCE_S:
                return
            await pace.step()

    async def _attempt(self, job: Job, backlog: Backlog[Job]) -> Report | None:
        begun_s, eraser = self._loop.time(), self.workers.eraser
        try:
            report = await self.workers.run(job)
        except TidingsError as error:
            backlog.note_failure(job, error)
            await eraser.note_job(job, error, begun_s)
            return None
        backlog.note_success(job)
        await eraser.note_job(job, report, begun_s)
        return report

    def _take_report(self, purpose: Purpose, job: Job, report: Report) -> None:
        agenda = self._agendas[purpose]
        self._unrecorded += report.operations
        agenda.has_advanced |= report.outcome in _PROGRESS
        if isinstance(job, jobs.BeginPass):
            self.wake(Event.PASS_BEGAN)
        elif isinstance(job, jobs.CompactFully):
            self._agendas[Purpose.ERASURE].request()
        if report.outcome is not Outcome.MORE:
            return
        if purpose is Purpose.RELEASE:
            self._has_more_to_release = True
        elif purpose is Purpose.RECLAIMING:
            # The job runs again first, because its target still has the best yield.
            agenda.backlog.jobs.appendleft(job)
        elif isinstance(job, jobs.CompactPartition):
            # The job may never catch up, so the next plan must include the other partitions.
            agenda.request()
        else:
            agenda.backlog.jobs.append(job)

    def _follow_up(self, purpose: Purpose, agenda: _Agenda) -> None:
        """Decide what follows a plan whose jobs have ended."""
        if purpose is Purpose.GARBAGE:
            self.wake(Event.GARBAGE_COLLECTED if self._collected else Event.NOTHING_COLLECTED)
        elif purpose is Purpose.RECLAIMING:
            self._follow_reclaiming(agenda)
        elif purpose is Purpose.ERASURE:
            eraser = self.workers.eraser
            agenda.request(-math.inf if agenda.has_advanced else eraser.next_look_s())
            if eraser.current is None:
                self._pass_ended.set()
            elif eraser.current.stage is Stage.COMPACTING:
                self.wake(Event.PASS_COMPACTS)
            elif not agenda.has_advanced:
                self.wake(Event.PASS_WAITS)

    def _follow_reclaiming(self, agenda: _Agenda) -> None:
        findings, plan = self.workers.findings, agenda.plan
        if agenda.has_advanced:
            agenda.request()
            return
        findings.forget_unknown_prefixes()
        if findings.is_recovering and findings.has_recent_compactions:
            agenda.request(self._loop.time() + LOOKUP_S)
        if not findings.is_recovering:
            self._logged_problem = ""
        elif plan.problem not in ("", self._logged_problem):
            self._logged_problem = plan.problem
            logger.warning("cannot free space on the nearly full disk: %s", plan.problem)

    # Recording ----------------------------------------------------------------------------------

    async def _record_retention(self) -> None:
        deletions = [each for each in self._unrecorded if isinstance(each, entry.DeleteRecords)]
        self._unrecorded.clear()
        for part in batched(deletions, self._settings.retention_partitions_max, strict=False):
            try:
                await self._submitter.submit(list(part))
            except TidingsError as error:
                logger.warning("could not delete expired records yet: %s", error)
                return
            log_deletions(part)

    async def _record_collection(self, agenda: _Agenda) -> None:
        """Submit the releases and deletions, and continue at once if they were cut short."""
        releasing = self._agendas[Purpose.RELEASE]
        operations, self._unrecorded = combined(self._unrecorded), []
        has_more, self._has_more_to_release = self._has_more_to_release, False
        collected, has_released = Collected.SOMETHING if operations else Collected.NOTHING, False
        # The other tracks plan during the submission, and must not take releasing for finished.
        self._collected = collected and max(collected, self._collected)
        # The delete delay may have changed by the next turn, so that needs a new plan.
        is_cut_short = bool(agenda.backlog.jobs) and agenda.has_advanced
        agenda.backlog.jobs.clear()
        operations += self.workers.ages.progress_to_save()
        try:
            for part in map(list, batched(operations, OPERATIONS_PER_ENTRY, strict=False)):
                results = await self._submitter.submit_in_parts(part)
                has_released |= any(
                    isinstance(operation, entry.ReleaseSections) and result == Done()
                    for operation, result in zip(part, results, strict=True)
                )
        except TidingsError as error:
            logger.warning("could not record deletions yet: %s", error)
            self._collected = collected
            return
        is_releasing = has_released and (has_more or releasing.backlog.jobs)
        self._collected = Collected.A_PART if is_releasing else collected
        if has_more and has_released:
            releasing.request()
        if is_cut_short:
            agenda.request()
        if collected:
            # The delay of the pages that have just died begins now, rather than in the next round.
            self.workers.look_at_garbage()
            self.wake(Event.GARBAGE_CHANGED, CHANGE_DELAY_SHARE * self._settings.collect_interval_s)
