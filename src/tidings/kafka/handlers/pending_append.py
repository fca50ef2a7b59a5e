"""Tracks the pending append of a Produce request or produce round, without an asyncio task."""

import asyncio
from collections.abc import Callable, Sequence
from operator import attrgetter

from tidings.core.entry import Append
from tidings.engine.calls.outcomes import outcome
from tidings.engine.log import NewBatch
from tidings.engine.write.places import Places
from tidings.engine.write.request import OnProgress, Outcome, Sender
from tidings.errors import Indeterminate, TidingsError
from tidings.kafka.broker import Broker
from tidings.kafka.state.deadlines import TimeoutBucket
from tidings.types import Offset

TAKEN_OVER = (
    "another broker may have taken over, because this one could not reach the order store in time"
)
"""The error message for batches that a client may also have sent to another broker."""

BatchOutcome = Offset | TidingsError
"""The offset of a batch's first record, or the error that prevented the append."""

_producer_of = attrgetter("producer")
_base_offset_of = attrgetter("base_offset")


class PendingAppend[T]:
    """An append in progress, with the function that builds a response from its outcomes."""

    __slots__ = (
        "_batches",
        "_bucket",
        "_build_response",
        "_failure",
        "_on_progress",
        "_so_far",
        "_timeout_s",
        "results",
    )

    def __init__(
        self,
        broker: Broker,
        batches: Sequence[NewBatch | Append],
        senders: Sequence[Sender | None],
        timeout_s: float,
        build_response: Callable[[Sequence[BatchOutcome]], T],
        *,
        on_progress: OnProgress | None = None,
        places: Places | None = None,
    ) -> None:
        """Start the append immediately, so that batches get their offsets in call order.

        `Log.append_soon` describes the arguments.
        """
        self._build_response = build_response
        self._batches = batches
        self._timeout_s = timeout_s
        # The requests that time out together with this one.
        self._bucket: TimeoutBucket = {}
        self._failure: TidingsError | None = None
        self._on_progress = on_progress
        # The outcomes so far, if some batches have completed before the others.
        self._so_far: Sequence[Outcome | None] = ()
        # Done when the outcomes are known or on timeout. Cancelled if no response is wanted.
        self.results: asyncio.Future[list[Outcome]]
        try:
            if batches:
                self.results = broker.log.append_soon(
                    batches,
                    senders=senders,
                    timeout_s=timeout_s,
                    on_progress=self._note_progress,
                    places=places,
                )
                self._bucket = broker.deadlines.join(self, timeout_s)
                return
        except TidingsError as error:
            self._failure = error
        self.results = asyncio.get_running_loop().create_future()
        self.results.set_result([])

    def _note_progress(self, outcomes: Sequence[Outcome | None]) -> None:
        self._so_far = outcomes
        if self._on_progress is not None:
            self._on_progress(outcomes)

    async def wait(self) -> T:
        """Wait for the response.

        Cancelling the caller stops the wait; the append may still happen. Test brokers use this
        method to delay or replace a response.

        Raises:
            InvalidRequest: See `answer`.
        """
        done = asyncio.Event()
        self.results.add_done_callback(lambda _: done.set())
        try:
            await done.wait()
        except asyncio.CancelledError:
            self.cancel()
            raise
        return self.answer()

    def cancel(self) -> None:
        """Stop waiting. Batches that are not yet being published are dropped (B7)."""
        self._bucket.pop(self, None)
        self.results.cancel()

    def recall(self) -> None:
        """See `Expirable`. Batches that are not yet being published are dropped.

        Otherwise a client's retry would store them twice. Batches from idempotent producers are
        kept, because their duplicates are detected.
        """
        if not self.results.done() and not any(map(_producer_of, self._batches)):
            self._failure = Indeterminate(f"{TAKEN_OVER}; the batch may still be appended")
            self.results.cancel()

    def answer(self) -> T:
        """Return the response. `results` must be done.

        Raises:
            InvalidRequest: Raised by `build_response` if there is no response to send.
        """
        self._bucket.pop(self, None)
        return self._build_response(self._outcomes())

    def _outcomes(self) -> Sequence[BatchOutcome]:
        failure = self._failure
        if self.results.cancelled():
            failure = failure or Indeterminate(
                f"timed out after {self._timeout_s} s; the batch may still be appended"
            )
        elif isinstance(error := self.results.exception(), TidingsError):
            failure = error
        if failure is not None:
            so_far = self._so_far or [None] * len(self._batches)
            return [failure if result is None else outcome(result) for result in so_far]
        results = self.results.result()
        try:
            return [*map(_base_offset_of, results)]
        except AttributeError:
            # A batch was refused.
            return [*map(outcome, results)]
