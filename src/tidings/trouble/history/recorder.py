"""Records what clients do, between a broker's connections and its request handlers."""

import threading
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING

import msgspec

from tidings.core.state import State
from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.embedded import EmbeddedLog, Record
from tidings.embedded.lifetime import Lifetime
from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.server.request_handler import (
    REQUEST_HANDLER,
    Peer,
    Pending,
    RequestHandler,
)
from tidings.protocol.wire.codec import Buffers
from tidings.trouble.history.commit_checks import COMMIT_APIS, CommitChecks
from tidings.trouble.history.events import (
    SESSION_TIMED_OUT,
    Event,
    What,
    is_empty_fetch,
    of_client,
)
from tidings.trouble.history.listings import PREEXISTING, Listing
from tidings.trouble.history.requests import (
    RoundTrip,
    empty_fetches,
    events_of,
    is_recorded,
)
from tidings.trouble.history.stored import event_of, final_state, stored_events
from tidings.trouble.wire import messages
from tidings.types import Json

if TYPE_CHECKING:
    from tidings.trouble.history.decoding import EventDecoder

EVENTS_MAX = 2_000_000
"""The most events in a history. Later ones are dropped, and `is_full` is set."""

SAME_RECORDS = "a retry of records that were already written"
OTHER_RECORDS = "its producer reused a sequence number, so these different records are lost"

_LEADER_ONLY = 1


class Recorder:
    """The history of one run. Any thread may add and read events."""

    def __init__(self, now_s: Callable[[], float], inner: RequestHandler = REQUEST_HANDLER) -> None:
        """Record the requests that `inner` handles. `now_s` must be thread-safe."""
        self._inner = inner
        self._now_s = now_s
        self._started_s = now_s()
        self._events: list[Event] = []
        self.is_full = False
        self._steps = 0
        self._commit_count = self._checked_commit_count = 0
        # The offsets of the latest fetch or commit, by type, client or group, topic and partition.
        self._latest: dict[tuple[What, str, str, int], tuple[int, int]] = {}
        # Writes by topic, partition and first offset.
        self._writes: dict[tuple[str, int, int], Event] = {}
        self._changed = threading.Condition()
        self._decoder: EventDecoder | None = None
        self._decoded_count = 0
        self.listings: list[Listing] = []
        self.shows_progress: Callable[[Event], bool] = lambda e: e.what is not What.REQUESTED
        """Returns whether an event counts as progress. A heartbeat table's changes do not."""
        self.commit_checks = CommitChecks(self.note, self.now)

    @property
    def request_handler(self) -> RequestHandler:
        """`inner`, with recording."""
        return RequestHandler(self._answer, lambda _broker, _peer, _pending: None)

    @property
    def events(self) -> Sequence[Event]:
        """The events so far, the oldest first."""
        with self._changed:
            return tuple(self._events)

    def now(self) -> float:
        """Return the seconds since the run began, for `Event.at`."""
        return self._now_s() - self._started_s

    def note(self, *events: Event) -> None:
        """Add events."""
        with self._changed:
            if len(self._events) + len(events) > EVENTS_MAX:
                self.is_full = True
                return
            for event in map(self._mark_duplicate, events):
                self._events.append(event)
                if self._is_step(event):
                    self._steps += 1
                if event.what in (What.COMMITTED, What.ENDED):
                    self._commit_count += 1
            self._changed.notify_all()

    def _mark_duplicate(self, event: Event) -> Event:
        """Recognize a write that the broker acknowledged with the offsets of an earlier write."""
        if event.what is not What.PRODUCED:
            return event
        key = event.topic, event.partition, event.first
        earlier = self._writes.get(key)
        # The producer of a record is unknown (-1) if it was stored before recording began.
        if earlier is None or event.producer < 0 or earlier.producer not in (-1, event.producer):
            self._writes[key] = event
            return event
        is_retry = event.records[: len(earlier.records)] == earlier.records
        words = SAME_RECORDS if is_retry else OTHER_RECORDS
        return msgspec.structs.replace(event, what=What.DEDUPLICATED, words=words)

    def _is_step(self, event: Event) -> bool:
        if event.what in (What.REFUSED, What.DEDUPLICATED, What.CHECKED) or is_empty_fetch(event):
            return False
        if not self.shows_progress(event):
            return False
        if event.what is What.RESTARTED:
            self._latest.clear()  # A new process that receives the same records makes progress.
        if event.what not in (What.FETCHED, What.COMMITTED):
            return True
        key = event.what, event.group or event.client, event.topic, event.partition
        previous, self._latest[key] = self._latest.get(key), (event.first, event.last)
        return previous != self._latest[key]

    @property
    def steps(self) -> int:
        """The number of events that show progress, rather than waiting, failing or repeating."""
        return self._steps

    def wait(self, steps: int, timeout_s: float) -> bool:
        """Wait until the history has more than `steps` steps; return False after a timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: self._steps > steps, timeout_s)

    def add_listing(self, listing: Listing, *, is_sink: bool, is_unused: bool) -> None:
        """Start recording a source or sink outside Kafka.

        `is_unused` means that the application has not run yet, so the present rows are not its
        outputs.
        """
        self.listings.append(listing)
        if is_sink:
            self.commit_checks.sinks.append(listing)
        with suppress(InvalidRequest):  # The application may have yet to create its table.
            listing.read(self.note, self.now, PREEXISTING if is_unused else "")

    def read_listings(self) -> None:
        """Record the changes in all listings.

        Raises:
            InvalidRequest: One of them cannot be read.
        """
        commit_count = self._commit_count
        for listing in self.listings:
            listing.read(self.note, self.now)
        with self._changed:
            if self._checked_commit_count < commit_count == self._commit_count:
                self._checked_commit_count = commit_count
                self.commit_checks.note_checked()

    def note_expected(self, promise: dict[str, Json]) -> None:
        """Add a promise of the application."""
        self.note(Event(at=self.now(), what=What.EXPECTED, promise=promise))

    def note_appended(self, records: Sequence[Record]) -> None:
        """Add records that the test appended without a client."""
        self.note(*(event_of(self.now(), record) for record in records))

    def note_expired(self, members: Iterable[tuple[str, str, str]]) -> None:
        """Add members whose sessions timed out, each as group id, member id and client id."""
        for group, member, client in members:
            self.note(
                Event(
                    at=self.now(),
                    what=What.LEFT,
                    client=client,
                    is_unnamed=not client,
                    group=group,
                    member=member,
                    words=SESSION_TIMED_OUT,
                )
            )

    def note_response(
        self,
        state: State,
        request: messages.ClientRequest,
        pending: Pending,
        response: Buffers,
        client_port: int = 0,
    ) -> list[Event]:
        """Add and return the events of a request and its response."""
        if not is_recorded(request.module):
            return []
        body = messages.read_response(pending, response)
        call = RoundTrip(self.now(), state, request.client_id, request.body, body, client_port)
        events = list(map(of_client, events_of(request.module, call)))
        self.note(*events)
        return events

    async def complete(self, broker: Broker) -> list[Event]:
        """Return the events, supplemented with facts from the log that no request showed."""
        log = EmbeddedLog(broker.log, broker.clock, Lifetime())
        await self._decode_new_events(log, broker.log.state)
        events = self.events
        earlier = await stored_events(log, events)
        if self._decoder is not None:
            earlier = list(map(self._decoder.decode, earlier))
        return [*earlier, *events, *final_state(self.now(), broker.log, events)]

    async def _decode_new_events(self, log: EmbeddedLog, state: State) -> None:
        """Decode the records that were added since the last call, once there are schemas."""
        if SCHEMAS_TOPIC not in state.topics:
            return
        if self._decoder is None:
            from tidings.trouble.history import decoding  # noqa: PLC0415 -- slow to import

            self._decoder = decoding.EventDecoder()
        count = len(self._events)
        if any(event.records for event in self._events[self._decoded_count : count]):
            await self._decoder.refresh(log)
            for index in range(self._decoded_count, count):
                self._events[index] = self._decoder.decode(self._events[index])
        self._decoded_count = max(self._decoded_count, count)

    async def _answer(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        api = pending.api
        if not is_recorded(api.module) or not api.serves(pending.prefix.api_version):
            return await self._inner.answer(broker, peer, pending, answer_bytes_max)
        request = messages.read_request(pending)
        if api.module == "fetch":
            fetches = empty_fetches(self.now(), broker.log.state, request.client_id, request.body)
            self.note(*map(of_client, fetches))
        expects_response = api.module != "produce" or bool(request.body.acks)
        if not expects_response:
            # Only a response reveals the offsets of the records.
            pending = messages.with_body(pending, messages.replace(request.body, acks=_LEADER_ONLY))
        is_checked = api.module in COMMIT_APIS and self.commit_checks.sinks
        async with self.commit_checks.around(request) if is_checked else nullcontext():
            response = await self._inner.answer(broker, peer, pending, answer_bytes_max)
            if not response:
                return response
            events = self.note_response(
                broker.log.state, request, pending, response, peer.client_port
            )
        if SCHEMAS_TOPIC in broker.log.state.topics:
            log = EmbeddedLog(broker.log, broker.clock, Lifetime())
            await self._decode_new_events(log, broker.log.state)
        if expects_response:
            return response
        if any(event.what is What.REFUSED for event in events):
            raise InvalidRequest("a batch with acks=0 was rejected")
        return ()
