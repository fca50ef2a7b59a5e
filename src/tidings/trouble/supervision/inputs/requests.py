"""Input that an application gets as HTTP requests."""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from math import inf
from pathlib import Path

from tidings.embedded import NewRecord
from tidings.trouble.history import Event
from tidings.trouble.http_input.dependencies import second_half
from tidings.trouble.http_input.listeners import Endpoint, Listeners
from tidings.trouble.http_input.sender import NOUN, Sender, accepted_writes, record_of
from tidings.trouble.http_input.syntax import Request
from tidings.trouble.http_input.variables import endpoints, has_literal_id, read_requests
from tidings.trouble.supervision.inputs.direct import DirectDelivery, DirectInput
from tidings.trouble.supervision.inputs.source import (
    Course,
    Delivery,
    Recipient,
    Steps,
)
from tidings.trouble.supervision.learning.variations import Order
from tidings.trouble.supervision.result import End, Result

NOTES_MAX = 5
"""How many failed requests of a run are described."""

GAP_S = 0.1
GAP_MAX_S = 2.0
"""How long the application must be idle before the next request, and the longest wait for that."""

WARM_UP_S = 1.0
"""How long a service listens before it gets a request. Many connect their clients only then."""

FIRST_WARM_UP_S = 5.0
"""The warm-up in the first run, which does not know yet which consumers to wait for."""

PROBE_INTERVAL_S = 0.5
"""How often the ports of a starting service are checked. Each check lists all TCP sockets."""


@dataclass(frozen=True, kw_only=True)
class RequestInput(DirectInput):
    """The requests of `.http` files."""

    requests: Sequence[Request]

    noun = NOUN

    @property
    def records(self) -> Sequence[NewRecord]:
        """See `DirectInput`."""
        return list(map(record_of, self.requests))

    @property
    def endpoints(self) -> Sequence[Endpoint]:
        """See `InputSource`."""
        return [endpoint for _, endpoint in endpoints(self.requests)]

    def delivery(self, recipient: Recipient) -> Delivery:
        """See `InputSource`, and `Sender` for the errors."""
        return RequestDelivery(self, recipient)

    def second_half(self, order: Order) -> Order:
        """Return the later requests of each kind, and the earlier requests that they need."""
        kept = second_half(self.requests)
        return tuple((listing, index) for listing, index in order if index in kept)

    def essential_inputs(
        self, plain: Sequence[Event], shifted: Sequence[Event], *, are_disputed: bool
    ) -> Collection[int] | None:
        """See `InputSource`. A request such as `PUT /orders/1` names a generated id."""
        accepted = accepted_writes(self.requests, plain)
        has_failed = bool(accepted - accepted_writes(self.requests, shifted))
        if has_failed or (are_disputed and any(map(has_literal_id, self.requests))):
            return accepted
        return None

    def advice(self, result: Result) -> str | None:
        """See `InputSource`."""
        if result.status:
            return ""
        if result.end is End.TIME_LIMIT:
            return "If it is only slow, raise --time-limit."
        return "No request was sent: check the ports in the file, or raise --idle-timeout."


def read(paths: Sequence[Path], say: Callable[[str], None]) -> RequestInput:
    """Read request files. Raises InvalidRequest if a file is invalid."""
    return RequestInput(requests=read_requests(paths, say))


class RequestDelivery(DirectDelivery):
    """Sends each request when the application is ready, and has finished the previous request."""

    def __init__(self, source: RequestInput, recipient: Recipient) -> None:
        super().__init__(source, recipient)
        self._warm_up_s = WARM_UP_S if recipient.learned.timing.start_s else FIRST_WARM_UP_S
        self._serving_since_s = inf
        self._next_probe_s = -inf
        self._sender = Sender(
            source.requests,
            self.indexes,
            Listeners(recipient.forwardings, recipient.process_groups, recipient.port_of),
            self.history,
            () if recipient.selection else recipient.learned.essential_inputs,
        )

    @property
    def is_pending(self) -> bool:
        """See `Delivery`."""
        return not self._sender.is_finished

    @property
    def notes(self) -> Sequence[str]:
        """See `Delivery`."""
        return self._sender.notes[:NOTES_MAX]

    def close(self) -> None:
        """See `Delivery`."""
        self._sender.close()

    def is_serving(self) -> bool:
        """Whether the application has started and warmed up.

        Poll this method until it returns True.
        """
        now_s = self.recipient.now_s()
        if now_s < self._next_probe_s:
            return False
        self._next_probe_s = now_s + PROBE_INTERVAL_S
        has_started = self.recipient.has_started() and not self._sender.missing_listeners()
        since_s = min(self._serving_since_s, now_s) if has_started else inf
        is_warm = now_s >= since_s + self._warm_up_s
        self._serving_since_s = inf if is_warm else since_s
        return is_warm

    def steps(self, course: Course) -> Steps:
        """See `Delivery`."""
        while self.is_pending:
            if end := (yield from course.await_turn()):
                self._sender.notes[:0] = [
                    f"No service of this search listens at {name}."
                    for name in self._sender.missing_listeners()
                ]
                yield end
            yield from self._send_next()
            course.read_listings()

    def _send_next(self) -> Iterator[None]:
        """Yield until the next request has its outcome, and the application is idle."""
        recorder, now_s = self.recipient.broker.record(), self.recipient.now_s
        outcome = self._sender.send_next()
        while not outcome.done():
            yield None
        outcome.result()
        began_s = idle_since_s = now_s()
        while now_s() < min(idle_since_s + GAP_S, began_s + GAP_MAX_S):
            steps = recorder.steps
            yield None
            idle_since_s = idle_since_s if recorder.steps == steps else now_s()
