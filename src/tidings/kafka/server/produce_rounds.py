"""Batches the typical Produce requests of one event loop iteration (*turn*) into a *round*.

A round is one request to the log, with one timeout and usually one completion. If some of its
batches wait for an upload, the other requests are answered first. A client's rights and a topic's
configs are looked up once per turn. `tidings.kafka.handlers.produce` handles all other requests one
by one, and would give the same responses to typical (*usual*) requests.
`tidings.kafka.state.fast_paths` lists the configs that rounds handle.
"""

import math
from collections.abc import Callable, Sequence
from functools import partial
from itertools import accumulate, starmap
from typing import Any, Final, Protocol

import msgspec

from tidings.core.entry import Append, InTransaction
from tidings.engine.calls.outcomes import outcome
from tidings.engine.write.request import Outcome
from tidings.errors import InvalidRequest
from tidings.kafka.apis import API_OF_KEY
from tidings.kafka.broker import Broker, Turn
from tidings.kafka.handlers import produce_codec
from tidings.kafka.handlers.pending_append import BatchOutcome, PendingAppend
from tidings.kafka.handlers.produce import (
    BYTES_ON_LOOP_MAX,
    TIMEOUT_S_MIN,
    refuse_topic,
    result_of,
    unacknowledged_error,
)
from tidings.kafka.handlers.produce_codec import TopicPlan, ValidatedProduce
from tidings.kafka.security.rights import WRITE_TRANSACTIONAL_ID
from tidings.kafka.server.request_handler import Peer, context_of, response
from tidings.kafka.server.throttling import Charging
from tidings.protocol.security.principal import Client
from tidings.protocol.wire.codec import PRODUCE_KEY, Buffers, Encoded, Prefix
from tidings.protocol.wire.framing import SIZE_BYTES
from tidings.protocol.wire.produce_response import FLEXIBLE_FROM, ResponseWriter
from tidings.topics.append_rules import DecompressionBudget, TooSlowForLoop

ROUND_BYTES_MAX: Final = 96 * 1024
"""A round ends once it exceeds this size, so that its records can be stored without a blob."""

ROUND_BATCHES_MAX: Final = 500
"""The maximum number of batches per round, so that responding does not block the event loop."""

TRANSACTIONAL_ID_LENGTH_MAX: Final = 128
"""Requests with a longer transactional id bypass rounds, because each batch repeats the id."""

_PRODUCE: Final = API_OF_KEY[PRODUCE_KEY]
_CORRELATION_ID_BYTES: Final = 4

ObserveRound = Callable[[int, int, int, float], None]
"""A callback that receives a round's request count, request and response bytes, and duration."""


class Requester(Protocol):
    """The connection that sent a request.

    Exactly one of its methods is called for each request.
    """

    def respond(self, ticket: Any, buffers: Buffers, /) -> None:  # noqa: ANN401 -- its own
        """Send the response."""

    def fail(self, ticket: Any, error: Exception, /) -> None:  # noqa: ANN401 -- its own
        """Close the connection after an internal broker error."""


_Member = tuple[ValidatedProduce, Requester, object, Charging | None]
"""A request in a round, with its connection, its ticket and its quota `Charging`, if any."""


def _bind(broker: Broker, client: Client, claim: InTransaction) -> InTransaction | None:
    """See `produce_codec.Bind`."""
    name = claim.transactional_id
    is_allowed = len(name) <= TRANSACTIONAL_ID_LENGTH_MAX and broker.authorizer.allows_silently(
        client, WRITE_TRANSACTIONAL_ID, name
    )
    return broker.transactions.bind(claim) if is_allowed else None


class _Plans(dict[str | bytes, TopicPlan | None]):
    """One client's topic plans for the current turn, computed on first use."""

    __slots__ = ("_broker", "_budget", "_client", "has_quotas")

    def __init__(self, broker: Broker, peer: Peer, budget: DecompressionBudget) -> None:
        self._broker, self._client, self._budget = broker, peer.client, budget
        self.has_quotas = broker.quotas.concerns(peer.client)

    def __missing__(self, key: str | bytes) -> TopicPlan | None:
        broker, client = self._broker, self._client
        state = broker.log.state
        name = state.topic_ids.get(key, "") if isinstance(key, bytes) else key
        topic = state.topics.get(name)
        if topic is None:
            return None
        paths = broker.fast_paths.of(topic)
        # This logs no refusal. The general handler does that next.
        allows = partial(broker.authorizer.allows_silently, client)
        if not paths.produce_rounds or refuse_topic(allows, name, exists=True):
            return None
        plan = self[key] = TopicPlan(
            name,
            topic.topic_id,
            topic.partition_count,
            paths.rules,
            broker.clock.now_ms(),
            self._budget,
            partial(_bind, broker, client),
        )
        return plan


class _Round(msgspec.Struct):
    """Produce requests that are appended together and have the same timeout."""

    timeout_ms: int
    has_producer: bool
    """Batches of idempotent producers are kept when all others are recalled."""
    wants_response: bool
    """Requests with `acks=0` have rounds of their own."""
    begun_s: float
    members: list[_Member] = []
    appends: list[Append] = []
    senders: list[Turn | None] = []
    size_bytes: int = 0
    """The size of the requests, until it is reported to the metrics."""
    waiting: list[tuple[_Member, int]] | None = None
    """The unanswered members with the position of their first batch, once some batches are done."""
    is_check_due: bool = False

    def take_finished(self, outcomes: Sequence[object]) -> tuple[list[_Member], list[int]]:
        """Remove the members that have all their outcomes; return them and those positions."""
        if self.waiting is None:
            starts = accumulate((len(request.appends) for request, *_ in self.members), initial=0)
            self.waiting = list(zip(self.members, starts, strict=False))
        waiting, self.waiting = self.waiting, []
        finished: list[_Member] = []
        positions: list[int] = []
        for member, start in waiting:
            end = start + len(member[0].appends)
            if None in outcomes[start:end]:
                self.waiting.append((member, start))
            else:
                finished.append(member)
                positions += range(start, end)
        return finished, positions


class ProduceRounds:
    """Collects a broker's Produce requests into rounds, and sends their responses."""

    def __init__(self) -> None:
        self.observe: ObserveRound | None = None
        """The metrics callback, which is called for each completed round."""
        self._writer = ResponseWriter()
        # Per-turn state. Tests may replace the broker between turns.
        self._broker: Broker | None = None
        self._plans: dict[Client, _Plans] = {}
        self._room = DecompressionBudget(is_on_loop=True)
        self._inline_bytes_max = 0
        self._round: _Round | None = None

    def join(
        self,
        broker: Broker,
        peer: Peer,
        frame: bytes | memoryview,
        requester: Requester,
        ticket: object,
    ) -> bool:
        """Add a Produce request to the current round. Return False if it is not eligible.

        Requests are appended in the order of these calls. Call `end_round` before appending
        anything else that must come after them.
        """
        size_bytes = len(frame)
        if size_bytes > BYTES_ON_LOOP_MAX or not (
            broker is self._broker or self._begin_turn(broker)
        ):
            return False
        plans = self._plans.get(peer.client)
        if plans is None:
            plans = self._plans[peer.client] = _Plans(broker, peer, self._room)
        is_large = size_bytes > self._inline_bytes_max
        begun_s = broker.holds.now_s() if is_large or plans.has_quotas else 0.0
        # The compressed batches of a large request go to a thread. Starting with them here would
        # be wasted.
        self._room.request_bytes = size_bytes
        try:
            request = produce_codec.read(frame, plans)
        except TooSlowForLoop:
            return False
        if request is None or (plans.has_quotas and not request.wants_response):
            return False
        current = self._round
        if (
            current is None
            or is_large
            or request.timeout_ms != current.timeout_ms
            or request.has_producer is not current.has_producer
            or request.wants_response is not current.wants_response
        ):
            if current is not None:
                self.end_round()
            current = _Round(
                request.timeout_ms,
                request.has_producer,
                request.wants_response,
                broker.holds.now_s(),
            )
            self._round = current
        charging = None
        if plans.has_quotas:
            charging = _charging(broker, peer, request, size_bytes, broker.holds.now_s() - begun_s)
        current.members.append((request, requester, ticket, charging))
        # `+=` would also assign the attribute, which is slow for a struct.
        current.appends.extend(appends := request.appends)
        current.senders.extend((peer.turn if request.wants_response else None,) * len(appends))
        current.size_bytes += size_bytes
        if is_large:
            broker.holds.note(_PRODUCE.module, broker.holds.now_s() - begun_s)
        if (
            is_large
            or current.size_bytes > ROUND_BYTES_MAX
            or len(current.appends) >= ROUND_BATCHES_MAX
        ):
            self.end_round()
        return True

    def _begin_turn(self, broker: Broker) -> bool:
        """Start a turn; return False if the broker cannot use rounds right now."""
        if self._broker is not None or broker.brokers.may_count_as_dead:
            return False
        self._broker = broker
        self._room.bytes_left = BYTES_ON_LOOP_MAX
        self._inline_bytes_max = broker.log.inline_bytes_max
        broker.deadlines.loop.call_soon(self._end_turn)
        return True

    def _end_turn(self) -> None:
        self.end_round()
        self._broker = None
        self._plans.clear()

    def end_round(self) -> None:
        """Submit the current round to the log, which fixes the order of its requests."""
        current, broker = self._round, self._broker
        if current is None or broker is None:
            return
        self._round = None
        # Batches with `acks=0` are never sent again, so they outlive their timeout.
        timeout_s = current.timeout_ms / 1000 if current.wants_response else math.inf
        if timeout_s < TIMEOUT_S_MIN:  # noqa: PLR1730 -- `max` is a slow call
            timeout_s = TIMEOUT_S_MIN
        try:
            pending = PendingAppend(
                broker,
                current.appends,
                current.senders,
                timeout_s,
                list,
                on_progress=partial(self._note_progress, broker, current),
            )
        except Exception as error:  # noqa: BLE001 -- a bug; it ends only these connections
            broker.deadlines.loop.call_soon(_fail, current.members, error)
        else:
            if broker.brokers.may_count_as_dead:
                # The process was suspended during this turn, so other brokers may have replaced it.
                pending.recall()
            pending.results.add_done_callback(partial(self._complete, broker, current, pending))

    def _note_progress(
        self, broker: Broker, current: _Round, outcomes: Sequence[Outcome | None]
    ) -> None:
        if not current.is_check_due:
            current.is_check_due = True
            broker.deadlines.loop.call_soon(self._answer_finished, broker, current, outcomes)

    def _answer_finished(
        self, broker: Broker, current: _Round, outcomes: Sequence[Outcome | None]
    ) -> None:
        current.is_check_due, begun_s = False, broker.holds.now_s()
        members, positions = current.take_finished(outcomes)
        finished = [outcomes[position] for position in positions]
        results = [outcome(one) for one in finished if one is not None]
        self._answer(broker, current, members, results, begun_s)

    def _complete(
        self,
        broker: Broker,
        done: _Round,
        pending: PendingAppend[list[BatchOutcome]],
        _results: object,
    ) -> None:
        members, begun_s = done.members, broker.holds.now_s()
        try:
            outcomes = pending.answer()
        except Exception as error:  # noqa: BLE001 -- a bug; it ends only these connections
            _fail(done.take_finished(done.appends)[0], error)
            return
        if done.waiting is not None or done.is_check_due:
            members, positions = done.take_finished(outcomes)
            outcomes = [outcomes[position] for position in positions]
        self._answer(broker, done, members, outcomes, begun_s)

    def _answer(
        self,
        broker: Broker,
        done: _Round,
        members: list[_Member],
        outcomes: list[BatchOutcome],
        begun_s: float,
    ) -> None:
        """Respond to members. The event loop has been held for them since `begun_s`."""
        if not members:
            return
        holds = broker.holds
        try:
            if done.wants_response:
                responses, sent_bytes = _responses(broker, self._writer, members, outcomes)
            else:
                responses, sent_bytes = _errors(broker, members, outcomes), 0
        except Exception as error:  # noqa: BLE001 -- a bug; it ends only these connections
            _fail(members, error)
            return
        ended_s = holds.now_s()
        holds.note(_PRODUCE.module, ended_s - begun_s)
        if self.observe is not None:
            count = len(responses)
            self.observe(
                count, done.size_bytes + count * SIZE_BYTES, sent_bytes, ended_s - done.begun_s
            )
            done.size_bytes = 0
        for (_, requester, ticket, _), buffers in zip(members, responses, strict=True):
            if isinstance(buffers, InvalidRequest):
                requester.fail(ticket, buffers)
            else:
                requester.respond(ticket, buffers)


def _responses(
    broker: Broker, writer: ResponseWriter, members: Sequence[_Member], outcomes: list[BatchOutcome]
) -> tuple[Sequence[Buffers | InvalidRequest], int]:
    """Return each member's response, and the size of all responses."""
    respond, partitions = produce_codec.respond, broker.log.state.partitions
    responses: list[Buffers] = []
    start = size_bytes = 0
    for request, _, _, charging in members:
        data = respond(writer, request, outcomes, start, partitions)
        if data is None:
            end = start + len(request.appends)
            pairs = zip(request.appends, outcomes[start:end], strict=True)
            results = list(starmap(partial(result_of, broker, request.version), pairs))
            data = produce_codec.response_with(request, results)
        buffers: Buffers = (data,)
        if charging is not None:
            head_bytes = (
                SIZE_BYTES + _CORRELATION_ID_BYTES + (1 if request.version >= FLEXIBLE_FROM else 0)
            )
            buffers = charging(Encoded([data[head_bytes:]]))
        responses.append(buffers)
        # A throttle time does not change the size.
        size_bytes += len(data)
        start += len(request.appends)
    return responses, size_bytes


def _errors(
    broker: Broker, members: Sequence[_Member], outcomes: list[BatchOutcome]
) -> Sequence[Buffers | InvalidRequest]:
    """Like `_responses`, for `acks=0`: each member gets nothing, or else is disconnected."""
    if all(type(outcome) is int for outcome in outcomes):
        return [()] * len(members)
    remaining = iter(outcomes)
    results = [
        [result_of(broker, request.version, append, next(remaining)) for append in request.appends]
        for request, *_ in members
    ]
    return [unacknowledged_error(of_member) or () for of_member in results]


def _charging(
    broker: Broker, peer: Peer, request: ValidatedProduce, size_bytes: int, busy_s: float
) -> Charging:
    prefix = Prefix(PRODUCE_KEY, request.version, request.correlation_id)
    context = context_of(broker, peer, prefix, request.client_id, 0)
    return Charging(
        broker, context, _PRODUCE, size_bytes, partial(response, _PRODUCE, prefix), busy_s
    )


def _fail(members: Sequence[_Member], error: Exception) -> None:
    for _, requester, ticket, _ in members:
        requester.fail(ticket, error)
