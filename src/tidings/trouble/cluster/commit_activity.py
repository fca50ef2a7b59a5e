"""Tells whether the application is still committing, for trouble that waits until it is done."""

from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager

from tidings.trouble.history.commit_checks import COMMIT_APIS
from tidings.trouble.wire.messages import ClientRequest

RECENT_MAX = 64
"""How many recent commits are remembered, to recognize automatic commits of the same offsets."""


class CommitActivity:
    """Counts the commits of transactions and of new offsets in a run."""

    def __init__(self) -> None:
        self.may_be_early = False
        """Whether the judge accepts a commit before its output. An early commit then fails a run
        only if a record is lost."""
        self.finished_count = 0
        self._arrived_count = 0
        self._recent: deque[object] = deque(maxlen=RECENT_MAX)

    @contextmanager
    def tracking(self, request: ClientRequest) -> Iterator[None]:
        """Count a request if it is a commit. The `with` block must handle the request."""
        is_counted = request.module in COMMIT_APIS
        offsets: object = getattr(request.body, "topics", None) if is_counted else None
        if offsets is not None:
            is_counted = offsets not in self._recent
            if is_counted:
                self._recent.append(offsets)
        if is_counted:
            self._arrived_count += 1
        try:
            yield
        finally:
            if is_counted:
                self.finished_count += 1

    @property
    def is_in_progress(self) -> bool:
        """Whether a commit is waiting for its response.

        Reading the sinks may delay that response.
        """
        return self.finished_count < self._arrived_count
