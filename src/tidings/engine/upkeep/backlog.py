"""The planned jobs of one purpose that have not run yet.

A job that always fails, for example because its blob is damaged, does not block the others.
"""

import logging
from collections import deque
from collections.abc import Hashable, Sequence

from tidings.errors import Corrupt, Indeterminate, TidingsError, Unavailable

logger = logging.getLogger(__name__)


FAILURES_MAX = 3
"""After this many consecutive timeouts, the store counts as unreachable."""


class Backlog[T: Hashable]:
    """A queue that remembers failures from one plan to the next."""

    def __init__(self, description: str) -> None:
        """`description` describes the jobs in log messages."""
        self._description = description
        self.jobs: deque[T] = deque()
        # The planned jobs whose last attempt has failed, the longest ago first.
        self._failed: dict[T, None] = {}
        self._troubles: list[str] = []
        self._logged = ""
        self._unanswered_count = 0

    def fill(self, jobs: Sequence[T], count_max: int | None = None) -> None:
        """Replace the jobs with at most `count_max` of these. Those that failed come last."""
        if self._failed:
            planned = dict.fromkeys(jobs)
            self._failed = {job: None for job in self._failed if job in planned}
            jobs = [*(job for job in jobs if job not in self._failed), *self._failed]
        self.jobs = deque(jobs[:count_max])
        self._unanswered_count = 0

    def note_success(self, job: T) -> None:
        """Record that a job has ended without an error."""
        if self._failed:
            self._failed.pop(job, None)
        self._unanswered_count = 0

    def note_failure(self, job: T, error: TidingsError) -> None:
        """Record a failure. If a store is unreachable, leave the other jobs to the next plan."""
        # Another node may have moved or deleted the target, so a first failure is not logged.
        if job in self._failed or not isinstance(error, Corrupt):
            self._troubles.append(str(error))
        self._failed.pop(job, None)
        self._failed[job] = None
        is_unanswered = isinstance(error, Unavailable | Indeterminate)
        self._unanswered_count = self._unanswered_count + 1 if is_unanswered else 0
        if self._unanswered_count == FAILURES_MAX:
            self.jobs.clear()

    def log_failures(self) -> None:
        """Log the first failure since the last call, unless that call has logged the same."""
        troubles, self._troubles = self._troubles, []
        reason = troubles[0] if troubles else ""
        if reason and reason != self._logged:
            logger.warning(
                "%s: %d failed and will be retried: %s", self._description, len(troubles), reason
            )
        self._logged = reason
