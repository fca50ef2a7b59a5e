"""Records what clients do, between the connections of a broker and its handlers."""

import threading
from collections.abc import Callable, Iterable, Iterator, Sequence

from tidings.core.state import State
from tidings.embedded import EmbeddedLog, Record
from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.server.request_handler import (
    REQUEST_HANDLER,
    Peer,
    Pending,
    RequestHandler,
)
from tidings.protocol.wire.codec import Buffers, decode, is_flexible
from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.schema import Entity, response_class
from tidings.testing.trouble import frames
from tidings.testing.trouble.history.events import Event, What, is_move
from tidings.testing.trouble.history.requests import Asked, events_of, is_told, waiting
from tidings.testing.trouble.history.stored import event_of, stored_events
from tidings.types import Json

EVENTS_MAX = 2_000_000
"""How many events are kept. What comes later is not recorded, and `is_full` says so."""

_HEAD_BYTES = 8
"""The size and correlation id before a response; a flexible one has a byte of tags too."""


class Recorder:
    """The history of one run.

    Events are noted in the broker's thread, or in any other; `events` can be read meanwhile.
    """

    def __init__(
        self,
        now_s: Callable[[], float],
        inner: RequestHandler = REQUEST_HANDLER,
    ) -> None:
        """Record what `inner` carries out; `now_s` is a clock that any thread may read."""
        self._inner = inner
        self._now_s = now_s
        self._began_s = now_s()
        self._events: list[Event] = []
        self.is_full = False
        # The events that show that an application goes on.
        self._moves = 0
        self._changed = threading.Condition()

    @property
    def request_handler(self) -> RequestHandler:
        """`inner`, recorded."""
        return RequestHandler(self._answer, lambda _broker, _peer, _pending: None)

    @property
    def events(self) -> Sequence[Event]:
        """What has happened so far, the oldest first."""
        with self._changed:
            return tuple(self._events)

    def now(self) -> float:
        """Return the seconds since the run began, for `Event.at`."""
        return self._now_s() - self._began_s

    def note(self, *events: Event) -> None:
        """Add events that happened now."""
        with self._changed:
            if len(self._events) + len(events) > EVENTS_MAX:
                self.is_full = True
                return
            self._events += events
            self._moves += sum(map(is_move, events))
            self._changed.notify_all()

    @property
    def moves(self) -> int:
        """How many events show that an application goes on; see `is_move`."""
        return self._moves

    def wait(self, moves: int, timeout_s: float) -> bool:
        """Wait until there are more such events than `moves`; return whether there are."""
        with self._changed:
            return self._changed.wait_for(lambda: self._moves > moves, timeout_s)

    def note_expected(self, promise: dict[str, Json]) -> None:
        """Add what the application promises."""
        self.note(Event(at=self.now(), what=What.EXPECTED, promise=promise))

    def note_appended(self, records: Sequence[Record]) -> None:
        """Add records that the test appended without a client."""
        self.note(*(event_of(self.now(), record) for record in records))

    def note_expired(self, members: Iterable[tuple[str, str, str]]) -> None:
        """Add members whose sessions timed out: group, member id and client id of each."""
        for group, member, client in members:
            self.note(
                Event(
                    at=self.now(),
                    what=What.LEFT,
                    client=client,
                    group=group,
                    member=member,
                    words="its session timed out",
                )
            )

    async def complete(self, log: EmbeddedLog, state: Callable[[], State]) -> list[Event]:
        """Return the events with what no request told, but the log knows."""
        events = self.events
        return [*await stored_events(log, events), *events, *self._withdrawn(state())]

    def _withdrawn(self, state: State) -> Iterator[Event]:
        """Yield what only the log knows: uncommitted records of transactions, compacted topics."""
        for topic, known in state.topics.items():
            if "compact" in known.configs.get("cleanup.policy", ""):
                yield Event(at=self.now(), what=What.COMPACTED, topic=topic)
        for name, partition in state.partitions.items():
            isolation = partition.isolation
            ended = [
                (each.first_offset, each.marker_offset, each.producer_id)
                for each in isolation.aborted
            ]
            open_ones = [
                (first, partition.end_offset, producer)
                for producer, first in isolation.open_since.items()
            ]
            for first, end, producer in (*ended, *open_ones):
                yield Event(
                    at=self.now(),
                    what=What.WITHDRAWN,
                    topic=name.topic,
                    partition=name.partition,
                    first=first,
                    last=end - 1,
                    producer=producer,
                )

    async def _answer(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        api, prefix = pending.api, pending.prefix
        if not is_told(api.module) or not api.serves(prefix.api_version):
            return await self._inner.answer(broker, peer, pending, answer_bytes_max)
        request = decode(api.module, prefix.api_version, pending.frame)
        client = request.client_id or ""
        if api.module == "fetch":
            self.note(*waiting(self.now(), broker.log.state, client, request.body))
        wants_answer = api.module != "produce" or bool(request.body.acks)
        if not wants_answer:
            # Only an answer tells at which offsets records are.
            pending = frames.with_acknowledgement(pending)
        buffers = await self._inner.answer(broker, peer, pending, answer_bytes_max)
        if not buffers:
            return buffers
        response = _decoded(api.module, prefix.api_version, buffers)
        asked = Asked(self.now(), broker.log.state, client, request.body, response)
        events = list(events_of(api.module, asked))
        self.note(*events)
        if wants_answer:
            return buffers
        if any(event.what is What.REFUSED for event in events):
            raise InvalidRequest("a batch without acknowledgement was not appended")
        return ()


def _decoded(module: str, version: int, buffers: Buffers) -> Entity:
    head_bytes = _HEAD_BYTES + is_flexible(module, version)
    cursor = Cursor(b"".join(buffers), head_bytes)
    return reader_of(response_class(module, version))(cursor)
