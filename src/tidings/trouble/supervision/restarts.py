"""Restarts the processes of an application that have ended, for as long as that can help."""

from tidings.trouble.history import What
from tidings.trouble.history.events import SHUT_DOWN
from tidings.trouble.promises.progress import Progress
from tidings.trouble.supervision.deployment import Instance
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.wiring import Wiring
from tidings.trouble.supervision.work import Work

FUTILE_EXITS_MAX = 3
"""Restarts end after this many consecutive exits of each instance without progress or trouble."""

RESTARTS_MAX = 100
"""An application that exits by itself is not restarted after this many restarts in a run."""


class Restarts:
    """The restart policy of one run."""

    def __init__(self, run: RunContext, wiring: Wiring, work: Work) -> None:
        self._application = run.application
        self._thread = run.broker
        self._deployment = wiring.deployment
        self._guard = wiring.guard
        self._work = work
        self._is_paced = run.role.variation is not None and run.role.variation.is_paced
        self._futile_exits = 0
        self._progress_at_start: dict[int, tuple[int, int]] = {}
        self.count = 0
        self.exits = 0
        """How often the application exited by itself and was restarted."""
        self.status: int | None = None
        """The exit status of the last process that was not restarted."""

    def start(self, numbers: range) -> None:
        """Start some instances for the first time."""
        for number in numbers:
            self._progress_at_start[number] = self._progress_counts()
            self._deployment.start(number)

    def keep_running(self, instance: Instance, *, has_given_up: bool) -> bool:
        """Restart an instance whose process has ended; return whether the run continues."""
        status = instance.process.wait(0)
        if status is None and not instance.is_interrupted and not has_given_up:
            return True
        self._deployment.stop(instance)
        self._work.read_listings()  # These rows are the work of the process that has ended.
        if instance.is_interrupted:
            words = SHUT_DOWN
        elif self._needs_restart(instance.number, 1 if status is None else status):
            words = "reported a fatal error" if status is None else f"exited with status {status}"
            self.exits += 1
        else:
            self.status = 1 if status is None else status
            return not self.status and bool(self._deployment.instances)
        if self._work.feeder.has_late_backlog:
            self._work.feeder.finish()  # The redelivery then has both old and new records.
        self.count += 1
        self._progress_at_start[instance.number] = self._progress_counts()
        self._deployment.restart(instance.number, words)
        if self._work.readiness is not None:
            self._work.readiness.note_restart()
        return True

    def _needs_restart(self, number: int, status: int | None) -> bool:
        """Whether to restart an instance that exited by itself."""
        has_trouble = bool(self._thread.trouble.events)
        # A batch job may end because a baseline withholds its input, which is no fault of the job.
        may_restart = self._application.is_restarted or (self._is_paced and not status)
        if not may_restart or not (has_trouble or self._thread.has_had_clients()):
            return False
        is_futile = self._progress_at_start[number] == self._progress_counts()
        self._futile_exits = self._futile_exits + 1 if is_futile else 0
        futile_exits_max = FUTILE_EXITS_MAX * self._application.instance_count
        if self._futile_exits >= futile_exits_max or self.count >= RESTARTS_MAX:
            return False
        # A job that exits for lack of input needs the rest now. After a crash, later faults do.
        has_crashed = status and has_trouble and not is_futile
        if self._guard.is_satisfied and not has_crashed:
            self._work.feeder.finish()
        if status:
            # With the work done and no trouble to blame, the failure is the command's own.
            return has_trouble or self._work.progress() is not Progress.DONE
        return self._work.delivery.is_pending or self._work.progress() is Progress.WORKING

    def _progress_counts(self) -> tuple[int, int]:
        """Return the number of distinct commits and removals, and the number of trouble events."""
        events = self._thread.recorder.events if self._thread.recorder else ()
        commits = {
            (event.group, event.topic, event.partition, event.first)
            for event in events
            if event.what in (What.COMMITTED, What.ACKNOWLEDGED, What.DISAPPEARED)
        }
        return len(commits), len(self._thread.trouble.events)
