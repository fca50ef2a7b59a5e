"""A client connection, which reads requests and sends the responses in request order.

Requests start in arrival order. Requests of a pipelined API run concurrently, so that one journal
entry can hold many Produce requests from a client. If such a request is validated in several steps,
the next one waits until the first one's order is fixed. A request of any other API starts only
after all earlier responses are sent. OffsetCommit requests that have queued up by then start
together, as a burst. No request starts while the client is not reading responses.

Metadata is the exception: it may start while Produce requests are in progress, and more of those
may start once it is handled. A client that has lost a broker sends Metadata requests between its
Produce requests, and each of them would otherwise wait for a commit.

The broker executes every fully received request, even if the client disconnects immediately: a
producer with `acks=0` may send, flush and exit. After a disconnect, read-only requests are dropped.
In a cluster, so are waiting batches that the client may resend to another broker (B7). All other
requests have `DISCONNECTED_TIMEOUT_S` to finish.

A connection holds a bounded number of bytes: waiting requests, requests in progress, the part of
the next one that has arrived, and responses that the transport has not sent.
`tidings.kafka.server.connections` bounds the total across all connections.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from enum import IntEnum
from functools import partial
from typing import cast

import msgspec

from tidings.engine.calls.base import submitter_of
from tidings.errors import InvalidRequest, Unavailable
from tidings.kafka.apis import API_OF_KEY, Api
from tidings.kafka.broker import Broker, Turn
from tidings.kafka.security.quota_limits import Limit
from tidings.kafka.server.connections import Connections, TrackedConnection
from tidings.kafka.server.encrypted_output import EncryptedOutput
from tidings.kafka.server.listeners import plain_address
from tidings.kafka.server.request_handler import (
    REQUEST_HANDLER,
    InlineRequest,
    Peer,
    Pending,
    RequestHandler,
    accept,
    take_burst,
)
from tidings.kafka.server.socket_shutdown import descriptor_of, hang_up, unread
from tidings.kafka.server.throttling import Throttled
from tidings.kafka.server.unsupported import UnsupportedRequest
from tidings.kafka.settings import ListenerSettings
from tidings.protocol.security.principal import ANONYMOUS, Client
from tidings.protocol.wire.codec import (
    API_VERSIONS_KEY,
    FETCH_KEY,
    METADATA_KEY,
    PRODUCE_KEY,
    Buffers,
    size_of,
)
from tidings.protocol.wire.fetch_request import is_farewell
from tidings.protocol.wire.framing import SIZE_BYTES, FrameReader

logger = logging.getLogger(__name__)

STUCK_TIMEOUT_S = 3.0
"""The idle timeout of a client that waits for a disconnect; see `Turn.is_stuck`."""

DISCONNECTED_TIMEOUT_S = 60.0
"""How long requests may run after their client has disconnected, before they are cancelled."""

LINGER_PIPELINE_FACTOR = 16
"""Multiplies `pipelined_requests_max` if topics have `blob.linger.ms`. Their requests take a third
of a second, and librdkafka sends one for each batch.
"""

IDEMPOTENT_REQUESTS_MAX = 5
"""The number of requests that Kafka's protocol lets an idempotent producer have in flight."""

BURST_S = 0.01
"""A producer that sends that many within this time has more batches waiting. One that takes longer
has none, and ending the linger for it would only cost puts.
"""

UNKNOWN_HOST = "unknown"
"""The placeholder address for a client that disconnected before its address could be read."""

_PRODUCE = API_OF_KEY[PRODUCE_KEY]
_METADATA = API_OF_KEY[METADATA_KEY]
_PRODUCE_PREFIX = PRODUCE_KEY.to_bytes(2)
_API_KEY = slice(SIZE_BYTES, SIZE_BYTES + 2)


class ConnectionState(IntEnum):
    """The state of a connection. From CLOSING onward, the state can only advance."""

    OPEN = 0
    """The connection reads requests and sends responses."""
    FULL = 1
    """Reading is paused until memory is available, or until the client's throttle time ends."""
    CLOSING = 2
    """Reading has stopped. The connection responds to pending requests and then closes."""
    CUT = 3
    """Nothing more is sent, but requests that change state still run to completion."""
    LOST = 4
    """The transport has closed. Otherwise the same as CUT."""


# Looking up an enum's member takes twice as long as looking up a global.
_OPEN, _FULL, _CLOSING, _CUT, _LOST = ConnectionState


class PendingResponse(msgspec.Struct):
    """A placeholder for one response in the connection's response queue."""

    api: Api
    size_bytes: int
    """The size of the request, including its length prefix."""
    work: asyncio.Task[None] | InlineRequest | None = None
    """The task or pending operation for the request; None if it is in a produce round."""
    held_s: float = 0.0
    """How long the request blocked the event loop when it started, if it is handled inline."""
    buffers: Buffers | None = None
    """None until the response is known."""


class Connection(asyncio.Protocol):
    """Speaks Kafka's protocol over one transport."""

    def __init__(
        self,
        broker: Broker,
        tasks: asyncio.TaskGroup,
        connections: Connections,
        request_handler: RequestHandler = REQUEST_HANDLER,
        listener: ListenerSettings | None = None,
        *,
        principal: str = ANONYMOUS,
        turn: Turn | None = None,
    ) -> None:
        """Run request tasks in the task group `tasks`, and register with `connections`.

        `listener` is the listener that accepted the client, and defaults to the broker's first
        listener. The client has authenticated as `principal`, with requests that used `turn`.
        """
        self._broker = broker
        self._request_handler = request_handler
        self._settings = broker.settings
        self._listener = listener or broker.settings.every_listener[0]
        self._principal = principal
        self._tasks = tasks
        self._connections = connections
        self._rounds = connections.produce_rounds
        self._loop = asyncio.get_running_loop()
        self._frames = FrameReader(broker.settings.request_bytes_max)
        # Frames of requests that have not begun, in order.
        self._waiting: deque[bytes | memoryview] = deque()
        # Requests that have begun, in order. Only Produce and Metadata requests are ever mixed.
        self._slots: deque[PendingResponse] = deque()
        # Held by the last in-flight request until its position in the order is fixed.
        self._turn = turn or Turn()
        # The bytes of all requests without a response, in the three queues above.
        self._received_bytes = 0
        # The bytes that the client has yet to read; 0 if the transport can accept more.
        self._unsent_bytes = 0
        self._state = _OPEN
        # The timer that ends a throttle time.
        self._silence: asyncio.TimerHandle | None = None
        self._silent_until_s = 0.0
        self._is_in_burst = False
        # The loop time at which the client last sent or read data, or was last unblocked.
        self._last_s = self._loop.time()
        self._peer: Peer
        self._transport: asyncio.Transport
        self._send: Callable[[Buffers], None]

    # Called by the transport -------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """See `asyncio.Protocol`."""
        # A cast, because uvloop's transports do not subclass asyncio's.
        wire = cast("asyncio.Transport", transport)
        is_encrypted = wire.get_extra_info("sslcontext") is not None
        self._transport = wire = EncryptedOutput(wire) if is_encrypted else wire
        self._send = wire.writelines
        bound_host = self._listener.host
        reached = plain_address(wire.get_extra_info("sockname"), bound_host)
        # A health check may have reset the connection already, in which case it has no peer
        # address. The transport detects the disconnect by itself.
        client = plain_address(wire.get_extra_info("peername") or (UNKNOWN_HOST, 0), bound_host)
        network = self._settings.container_network
        is_forwarded = network is not None and network.is_forwarded(client.host, reached.host)
        advertised = self._listener.reached_at(reached, is_forwarded=is_forwarded)
        self._peer = Peer(
            Client(client.host, self._principal), advertised, self._turn, client_port=client.port
        )
        limits = self._broker.configs.connection_limits
        delay_s = self._connections.add(self, client.host, limits, descriptor_of(wire))
        if delay_s is None or self._broker.brokers.is_dropped:
            self.abort()
            return
        self._mute(delay_s)
        if Limit.CONNECTIONS in self._broker.quotas.limits.known:
            self._mute(self._broker.quotas.connect(client.host))

    def connection_lost(self, exc: Exception | None) -> None:
        """See `asyncio.Protocol`."""
        del exc
        if self._state < _CLOSING:
            for data in unread(self._transport):
                self.data_received(data)
        hang_up(self._transport)
        self._note_closed()
        self._broker.sharing.keeper.note_disconnect(self._peer.client)
        if self._silence is not None:
            self._silence.cancel()
        self._state = _LOST
        self._last_s = self._loop.time()
        incomplete_bytes = self._frames.buffered_bytes
        self._received_bytes -= incomplete_bytes
        unsent_bytes, self._unsent_bytes = self._unsent_bytes, 0
        self._connections.leave(self, incomplete_bytes + unsent_bytes)
        for slot in self._slots:
            if slot.api.only_reads and slot.work is not None:
                slot.work.cancel()
                slot.buffers = ()
        self._send_what_is_ready()

    def data_received(self, data: bytes) -> None:
        """See `asyncio.Protocol`."""
        # Fast path for the common case: an idle connection receives one small Produce request.
        if (
            data[_API_KEY] == _PRODUCE_PREFIX
            and not (self._state or self._received_bytes or self._unsent_bytes)
            and self._silence is None
            and (frame := self._frames.single_frame(data))
            and self._join_round(frame)
        ):
            size_bytes = len(data)
            self._received_bytes += size_bytes
            self._last_s = self._loop.time()
            if self._connections.hold(size_bytes):
                self._read_if_room()
            return
        if self._state >= _CLOSING:
            return
        was_amid = self._frames.buffered_bytes > 0
        self._received_bytes += len(data)
        self._connections.hold(len(data))
        try:
            frames = self._frames.feed(data)
        except InvalidRequest as error:
            # The earlier requests are still handled and answered.
            if self._slots or self._waiting:
                self.stop()
            else:
                self._refuse(error)
            return
        # While a request is arriving, the timeout counts from its first byte.
        if frames or not was_amid:
            self._last_s = self._loop.time()
        self._waiting.extend(frames)
        self.resume()

    def eof_received(self) -> bool:
        """See `asyncio.Protocol`. A client that has half-closed still gets its responses.

        Requests that may wait, such as Fetch, are the exception, because most clients that stop
        sending have disconnected.
        """
        if isinstance(self._transport, EncryptedOutput):
            return False
        api = self._slots[0].api if self._slots else None
        if api is None or api.only_reads:
            # The log must learn at once that a connection with waiting requests is closed.
            return not self._waiting and self._connections.departures.postpone(self._transport)
        if not api.is_pipelined:
            return False
        self._note_closed()
        self.stop()
        return True

    def _note_closed(self) -> None:
        log = self._broker.log
        has_work = self._waiting or (self._slots and self._slots[0].api is _PRODUCE)
        # A single broker receives every resend itself, and queues it behind the first attempt.
        if has_work and not log.is_exclusive:
            self._turn.has_left = True
            log.note_departure()

    def pause_writing(self) -> None:
        """See `asyncio.Protocol`."""
        self._last_s = self._loop.time()
        self._unsent_bytes = self._transport.get_write_buffer_size()
        self._connections.hold(self._unsent_bytes)

    def resume_writing(self) -> None:
        """See `asyncio.Protocol`."""
        self._last_s = self._loop.time()
        sent, self._unsent_bytes = self._unsent_bytes, 0
        self._connections.release(sent)
        self.resume()

    # Called by `Connections` -------------------------------------------------------------------

    @property
    def logged_in_as(self) -> str | None:
        """See `TrackedConnection`."""
        return self._principal if self._listener.protocol.has_login else None

    @property
    def peer(self) -> Peer:
        """See `TrackedConnection`."""
        return self._peer

    def has_partial_request(self) -> bool:
        """See `TrackedConnection`."""
        return self._frames.buffered_bytes > 0

    def check_timeouts(self, now_s: float) -> None:
        """See `TrackedConnection`."""
        settings = self._settings
        timeout_s = settings.stall_patience_s
        if self._state is _LOST:
            if now_s - self._last_s > DISCONNECTED_TIMEOUT_S:
                at_work = ", ".join(self.active_requests())
                logger.warning(
                    "cancelled requests of disconnected client %s: %s", self._host, at_work
                )
                self.cancel()
            return
        if self._unsent_bytes:
            timeout_s += self._unsent_bytes / settings.stall_bytes_per_s
        elif self._slots or self._waiting or self._state is _FULL:
            # The client is waiting for the broker.
            return
        elif self.has_partial_request():
            timeout_s += self._frames.wanted_bytes / settings.stall_bytes_per_s
        elif self._turn.is_stuck is not None and self._turn.is_stuck():
            timeout_s = STUCK_TIMEOUT_S
        elif settings.idle_patience_s < 0:
            return
        else:
            timeout_s = settings.idle_patience_s
        if now_s - self._last_s > timeout_s:
            is_stalled = self._unsent_bytes or self.has_partial_request()
            if not is_stalled and self._broker.sharing.keeper.holds_records(self._peer.client):
                # A worker sends nothing here until its job is done, and its locks would end (H8).
                return
            logger.info("closed the connection of %s, which was idle", self._host)
            self.abort()

    def active_requests(self) -> list[str]:
        """See `TrackedConnection`."""
        return [slot.api.module for slot in self._slots]

    def stop(self) -> None:
        """See `TrackedConnection`."""
        self._state = max(self._state, _CLOSING)
        self.resume()

    def abort(self) -> None:
        """See `TrackedConnection`."""
        self._state = max(self._state, _CUT)
        self._transport.abort()

    def cancel(self) -> None:
        """See `TrackedConnection`."""
        self._waiting.clear()
        begun = list(self._slots)
        self._slots.clear()
        for slot in begun:
            if slot.work is not None:
                slot.work.cancel()
        self.abort()
        self._finish_if_done()

    def resume(self) -> None:
        """See `TrackedConnection`: start eligible requests, and resume reading if memory allows."""
        while (
            self._waiting
            and not self._unsent_bytes
            and (self._silence is None or self._state >= _CLOSING)
        ):
            frame = self._waiting[0]
            if frame[:2] == _PRODUCE_PREFIX and self._join_round(frame):
                self._waiting.popleft()
                continue
            try:
                pending = accept(frame, self._settings)
            except InvalidRequest as error:
                if not self._slots:
                    self._refuse(error)
                break
            if not self._may_begin(pending):
                if pending.api.key == FETCH_KEY and is_farewell(pending.prefix.api_version, frame):
                    self._end_wait_for_records()
                break
            self._waiting.popleft()
            slot = PendingResponse(pending.api, SIZE_BYTES + len(frame))
            if self._state >= _CUT and pending.api.only_reads:
                self._received_bytes -= slot.size_bytes
                self._connections.release(slot.size_bytes)
                continue
            if self._slots:
                # Earlier requests of this connection may be in the open round.
                self._rounds.end_round()
            self._slots.append(slot)
            self._begin(slot, pending)
        if self._state >= _CLOSING:
            self._finish_if_done()
        else:
            self._read_if_room()

    # Called by `ProduceRounds` -----------------------------------------------------------------

    def respond(self, slot: PendingResponse, buffers: Buffers, /) -> None:
        """See `Requester`."""
        slot.buffers = buffers
        self._send_what_is_ready()

    def fail(self, slot: PendingResponse, error: Exception, /) -> None:
        """See `Requester`."""
        self._fail(slot, error)

    # Requests ----------------------------------------------------------------------------------

    def _join_round(self, frame: bytes | memoryview) -> bool:
        """Add a Produce request to the current round. Return False if it cannot join now."""
        broker, peer = self._broker, self._peer
        slot = PendingResponse(_PRODUCE, SIZE_BYTES + len(frame))
        try:
            if (
                self._connections.is_ready
                and not self._turn.has_left
                and (not self._slots or self._may_follow(_PRODUCE))
                and self._request_handler.allows_rounds(broker, peer)
                and self._rounds.join(broker, peer, frame, self, slot)
            ):
                self._slots.append(slot)
                return True
        except Exception:
            # This may run while a round is being completed, and must not fail its other requests.
            logger.exception("a produce request could not join a round, and is handled alone")
        return False

    def _may_begin(self, pending: Pending) -> bool:
        if not self._connections.is_ready and pending.api.key != API_VERSIONS_KEY:
            return False
        return not self._slots or self._may_follow(pending.api)

    def _end_wait_for_records(self) -> None:
        """Answer a waiting Fetch now. Otherwise a closing consumer would wait for its timeout."""
        if self._slots and self._slots[0].api.key == FETCH_KEY:
            work = self._slots[0].work
            if isinstance(work, asyncio.Task):
                self._turn.hurry()
            elif work is not None:
                # `_end` then answers it without another wait.
                work.cancel()

    def _may_follow(self, api: Api) -> bool:
        """Whether a request may begin while others are in progress."""
        count, count_max = len(self._slots), self._settings.pipelined_requests_max
        if count == 1 and not self._is_in_burst and api is _PRODUCE:
            self._begin_burst()
        if count >= count_max and self._broker.log.has_room_to_linger():
            count_max *= LINGER_PIPELINE_FACTOR
        if self._turn.is_taken or count >= count_max:
            return False
        last = self._slots[-1]
        if last.api is _METADATA and last.buffers is None:
            # It may create the topic of the next request.
            return False
        first_api = self._slots[0].api
        if api is _METADATA:
            return (
                first_api is _PRODUCE
                and self._received_bytes < self._settings.pipelined_bytes_max
                # A Produce request may yet mute a client that has a quota.
                and not self._broker.quotas.concerns(self._peer.client)
            )
        return api.is_pipelined and api.key == first_api.key

    def _begin_burst(self) -> None:
        if self._broker.log.has_room_to_linger():
            self._is_in_burst = True
            self._loop.call_later(BURST_S, self._end_burst)

    def _end_burst(self) -> None:
        self._is_in_burst = False
        if len(self._slots) == IDEMPOTENT_REQUESTS_MAX:
            submitter_of(self._broker.log).note_stall(self._turn)

    def _begin(self, slot: PendingResponse, pending: Pending) -> None:
        """Start handling a request: inline if possible, otherwise in an asyncio task."""
        now_s = self._broker.holds.now_s
        begun_s = now_s()
        try:
            work = self._request_handler.begin(self._broker, self._peer, pending)
        except Exception as error:  # noqa: BLE001 -- `_fail` tells a bug from a bad request
            self._fail(slot, error)
            return
        if work is None:
            self._begin_task(slot, pending)
        else:
            slot.held_s = now_s() - begun_s
            slot.work = work
            work.results.add_done_callback(partial(self._end, slot, pending, work))

    def _begin_task(self, slot: PendingResponse, pending: Pending) -> None:
        self._turn.is_hurried = False
        if slot.api.is_pipelined:
            self._turn.take(partial(self._loop.call_soon, self.resume))
        slot.work = self._tasks.create_task(self._work(slot, pending))

    def _end(
        self, slot: PendingResponse, pending: Pending, work: InlineRequest, _results: object
    ) -> None:
        holds = self._broker.holds
        begun_s = holds.now_s()
        try:
            buffers = work.answer()
        except Exception as error:  # noqa: BLE001 -- `_fail` tells a bug from a bad request
            self._fail(slot, error)
            return
        if buffers is not None:
            held_s = holds.now_s() - begun_s
            holds.note(slot.api.module, held_s if held_s > slot.held_s else slot.held_s)  # noqa: FURB136
            slot.buffers = buffers
        elif self._state < _CUT:
            self._begin_task(slot, msgspec.structs.replace(pending, has_waited=True))
            return
        else:
            # The result would never be read.
            slot.buffers = ()
        self._send_what_is_ready()

    async def _work(self, slot: PendingResponse, pending: Pending) -> None:
        # Decide here, so that a wrapper around the handler cannot change the decision before the
        # call.
        if (
            self._waiting
            and slot.api.burst_handler is not None
            and self._request_handler.allows_rounds(self._broker, self._peer)
        ):
            pending = take_burst(pending, self._waiting, self._settings.other_request_bytes_max)
            slot.size_bytes = pending.size_bytes
        try:
            slot.buffers = await self._request_handler.answer(
                self._broker, self._peer, pending, self._connections.answer_bytes_max
            )
        except Exception as error:  # noqa: BLE001 -- `_fail` tells a bug from a bad request
            self._end_turn(slot)
            self._fail(slot, error)
        else:
            if slot.api is _METADATA and self._slots and self._slots[0] is not slot:
                self._hold_response(slot, size_of(slot.buffers))
            self._end_turn(slot)
            self._send_what_is_ready()

    def _hold_response(self, slot: PendingResponse, size_bytes: int) -> None:
        """Count a response that must wait for earlier ones as a part of its request."""
        slot.size_bytes += size_bytes
        self._received_bytes += size_bytes
        self._connections.hold(size_bytes)

    def _end_turn(self, slot: PendingResponse) -> None:
        """End this request's turn, if it has not ended yet, so that the next request can start."""
        if self._slots and self._slots[-1] is slot:
            self._turn.give_up()

    def _fail(self, slot: PendingResponse, error: Exception) -> None:
        """Close the connection after a failure, and drop the requests that have not started."""
        slot.buffers = ()
        if isinstance(error, InvalidRequest):
            self._refuse(error)
            return
        module = slot.api.module
        if isinstance(error, Unavailable):
            # The client reconnects, and may reach a healthy broker.
            if (since := self._connections.throttle.suffix(module, self._loop.time())) is not None:
                logger.warning("a %s request cannot be answered: %s%s", module, error, since)
        else:
            # The broker survives a bug, and the client sees only a closed connection.
            logger.error("a %s request failed", module, exc_info=error)
        self._disconnect()

    def _refuse(self, error: InvalidRequest) -> None:
        level = logging.INFO
        if isinstance(error, UnsupportedRequest):
            # Such a client reconnects several times a second.
            is_new = self._connections.is_new(self._host, str(error))
            level = logging.WARNING if is_new else logging.DEBUG
        logger.log(level, "closed the connection of %s: %s", self._host, error)
        self._disconnect()

    def _disconnect(self) -> None:
        """Close the connection immediately, and drop the requests that have not started."""
        self._waiting.clear()
        self.abort()
        self._send_what_is_ready()

    def _send_what_is_ready(self) -> None:
        slots = self._slots
        while slots and (buffers := slots[0].buffers) is not None:
            size_bytes = slots.popleft().size_bytes
            if buffers and self._state < _CUT:
                self._send(buffers)
            self._received_bytes -= size_bytes
            self._connections.release(size_bytes)
            if type(buffers) is Throttled:
                self._mute(buffers.silence_s)
        if self._waiting or self._state:
            self.resume()

    def _mute(self, duration_s: float) -> None:
        """Mute the connection for `duration_s`: start no requests, and do at most one more read."""
        until_s = self._loop.time() + duration_s
        if not duration_s or self._state >= _CLOSING:
            return
        if self._silence is not None:
            if until_s <= self._silent_until_s:
                return
            self._silence.cancel()
        self._silent_until_s = until_s
        self._silence = self._loop.call_at(until_s, self._speak_again)

    def _speak_again(self) -> None:
        self._silence = None
        self.resume()

    def _finish_if_done(self) -> None:
        """Close the connection once all requests are complete."""
        if self._slots or self._waiting:
            return
        if self._state is _LOST:
            left_bytes, self._received_bytes = self._received_bytes, 0
            self._connections.remove(self, left_bytes)
            self._broker.sharing.keeper.note_departure(self._peer.client)
        else:
            self._transport.close()

    def _read_if_room(self) -> None:
        settings = self._settings
        has_room = (
            not self._unsent_bytes
            and self._silence is None
            and len(self._waiting) < settings.pipelined_requests_max
            and (self._received_bytes - self._frames.buffered_bytes < settings.pipelined_bytes_max)
            and self._connections.may_read(self)
        )
        if has_room and self._state is _FULL:
            self._state = _OPEN
            self._last_s = self._loop.time()
            self._transport.resume_reading()
        elif not has_room and self._state is _OPEN:
            self._state = _FULL
            self._transport.pause_reading()

    @property
    def _host(self) -> str:
        return self._peer.client.host


_held: type[TrackedConnection] = Connection
