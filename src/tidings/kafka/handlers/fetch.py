"""Fetch: reads partitions, and waits for `min_bytes` for up to `max_wait_ms` (KIP-74).

A response has at least one batch if any of the partitions has one, however small the limits are.
Batches are returned whole: if the offset is in the middle of one, the client skips the records
before it.

Remote stores are read in the background. A partition whose read has not ended by the deadline is
returned without records, and the next request gets them. So it delays no other partition.

`fetch_planning` decides the order of the partitions, and has a local store read while the client
processes the previous response.

A client with many partitions gets a session (KIP-227): see `fetch_sessions`. Other clients get
session id 0, and send all their partitions each time.

A `read_committed` client gets records up to the last stable offset, and a list of aborted
transactions whose records it has to skip.

`fetch_fast_path` is the fast path for most requests; it gives the same responses without a task.
"""

import asyncio
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Container,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING

import msgspec
from kio.schema.errors import ErrorCode

from tidings.engine.calls.base import cursors_of
from tidings.engine.log import Log
from tidings.engine.read.cursor import Cursor, Position, ReadPlan
from tidings.engine.watch import Watch
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.errors import code_of
from tidings.kafka.handlers.fetch_min_bytes import MinBytes
from tidings.kafka.handlers.fetch_partition import check_topic, look_at, read_from
from tidings.kafka.handlers.fetch_planning import (
    READING_S_MAX,
    Plan,
    ends_response,
    plan_next_fetch,
    read_order,
)
from tidings.kafka.handlers.fetch_redirects import is_from_other_rack, redirected
from tidings.kafka.partitions import (
    NO_LEADER_EPOCH,
    by_topic,
    named_topic,
)
from tidings.kafka.security.rights import READ_TOPIC
from tidings.kafka.state.fetch_sessions import (
    NO_EPOCH,
    OPENS_SESSION,
    PARTITIONS_PER_TURN,
    FetchSession,
    SessionPartition,
    has_long_name,
    name_in_session,
)
from tidings.kafka.state.large_responses import HeldMemory
from tidings.pacing import slices
from tidings.protocol.wire.codec import Encoded
from tidings.protocol.wire.fetch_response import (
    NO_SESSION,
    TOPIC_IDS_FROM,
    FetchedPartition,
    FetchedTopic,
    encode,
    encode_paced,
)
from tidings.types import Offset, TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.messages import FetchRequest

_READ_COMMITTED = 1

READ_WAIT_S = 0.5
"""How long a request may wait for a remote store even if `max_wait_ms` is less. This is the default
of Kafka's `remote.fetch.max.wait.ms`.
"""

OWN_CLIENT_ID = "tidings"
"""Tidings' own client fails after a number of empty responses, which a slow store could exceed. So
its requests wait for their reads, as all requests to a local store do.
"""


_name_of = attrgetter("name")


class _Turn(msgspec.Struct, frozen=True):
    """The state of one Fetch request: its partitions, their read order, and the limits."""

    context: Context
    wanted: list[SessionPartition]
    """The partitions to read. A session's other partitions are added as records arrive."""
    order: Sequence[int]
    """The read order of the partitions that `wanted` had at first, as their indexes."""
    size_bytes_max: int
    is_committed: bool
    """Whether the client reads committed records only."""
    held: HeldMemory
    """Accounts for the memory of the records that were read."""
    loading: dict[TopicPartition, bool]
    """See `Cursor.loading`."""
    session: FetchSession | None = None
    """The session, if its queue has further partitions than `wanted`."""

    def unchecked(self) -> Iterator[SessionPartition]:
        """Iterate over those further partitions, without an `await`."""
        return self.session.queued(len(self.order)) if self.session else iter(())

    def places(self) -> list[int]:
        """Return all indexes of `wanted` in their read order."""
        return [*self.order, *range(len(self.order), len(self.wanted))]


async def fetch(broker: Broker, context: Context, request: FetchRequest) -> Encoded:
    """Handle a Fetch request: return record batches, or a top-level error."""
    with HeldMemory(broker.large_answers.memory) as held:
        return await _fetch(broker, context, request, held)


async def _fetch(
    broker: Broker, context: Context, request: FetchRequest, held: HeldMemory
) -> Encoded:
    sessions = broker.fetch_sessions
    session_id = getattr(request, "session_id", NO_SESSION)
    epoch = getattr(request, "session_epoch", NO_EPOCH)
    has_ids = context.api_version >= TOPIC_IDS_FROM
    if epoch not in (OPENS_SESSION, NO_EPOCH):
        session = sessions.resume(session_id, epoch, has_ids=has_ids)
        if isinstance(session, ErrorCode):
            return Encoded(encode(context.api_version, (), error_code=session))
        return await _fetch_changes(broker, context, request, session, held)
    sessions.close(session_id)
    requested = await _wanted(broker.log, request)
    order = await read_order(requested, context.turn.fetch_queue)
    turn = _turn(broker, context, request, requested, order, held)
    if redirects := await _redirects(broker, context, request, turn.wanted):
        return await _response(context, turn, turn.wanted, redirects, None)
    fetched = await _fetch_with_wait(broker.log, request, turn)
    plan = await _plan_next(broker.log, request, turn, fetched)
    opened = None
    if epoch == OPENS_SESSION:
        opened = await sessions.open(
            turn.wanted, fetched, is_committed=turn.is_committed, has_ids=has_ids
        )
    context.turn.fetch_queue = {} if opened else await plan.queue_without_session()
    if opened:
        plan.apply_to(opened, is_partial=False, loading_count=sum(turn.loading.values()))
    return await _response(context, turn, turn.wanted, fetched, opened)


async def _fetch_changes(
    broker: Broker, context: Context, request: FetchRequest, session: FetchSession, held: HeldMemory
) -> Encoded:
    """Apply the request's changes to its session, and fetch from the changed partitions."""
    requested = await _wanted(broker.log, request)
    for topic_data in getattr(request, "forgotten_topics_data", ()):
        topic = named_topic(broker.log.state, topic_data, "topic")
        forgotten = [name_in_session(topic, partition) for partition in topic_data.partitions]
        await session.change((), forgotten)
    size = len(session.wanted)
    await session.change(requested)
    has_grown = len(session.wanted) > size
    is_too_large = has_grown and (broker.fetch_sessions.is_full or await has_long_name(requested))
    # Only a full request is redirected, and the client sends one when its session is gone.
    is_lost = is_too_large or await _redirects(broker, context, request, requested)
    if is_lost or not session.wanted:
        broker.fetch_sessions.close(session.session_id)
        gone = ErrorCode.fetch_session_id_not_found if is_lost else ErrorCode.none
        return Encoded(encode(context.api_version, (), error_code=gone))
    due = session.due(broker.log.state)
    # The response lists the partitions by topic.
    by_name = sorted(due, key=_name_of)
    ranks = {item.name: rank for rank, item in enumerate(due)} if session.width else {}
    turn = _turn(broker, context, request, by_name, await read_order(by_name, ranks), held)
    if is_partial := len(due) < session.due_count:
        turn = msgspec.structs.replace(turn, session=session)
    fetched = await _fetch_in_session(broker.log, request, turn, session)
    plan = await _plan_next(broker.log, request, turn, fetched)
    plan.apply_to(session, is_partial=is_partial, loading_count=sum(turn.loading.values()))
    changes = session.news(turn.wanted, fetched, is_committed=turn.is_committed)
    items, partitions = [item for item, _ in changes], [partition for _, partition in changes]
    return await _response(context, turn, items, partitions, session)


async def _redirects(
    broker: Broker, context: Context, request: FetchRequest, wanted: Sequence[SessionPartition]
) -> list[FetchedPartition] | None:
    rack = getattr(request, "rack_id", "")
    if not is_from_other_rack(broker, rack):
        return None
    return await redirected(broker, context, rack, wanted)


def _turn(
    broker: Broker,
    context: Context,
    request: FetchRequest,
    requested: list[SessionPartition],
    order: Sequence[int],
    held: HeldMemory,
) -> _Turn:
    is_committed = request.isolation_level == _READ_COMMITTED
    size_bytes_max = _size_bytes_max(broker, context, request)
    return _Turn(context, requested, order, size_bytes_max, is_committed, held, {})


async def _plan_next(
    log: Log, request: FetchRequest, turn: _Turn, fetched: Sequence[FetchedPartition]
) -> Plan:
    results = ((turn.wanted[place], fetched[place]) for place in turn.places())
    return await plan_next_fetch(
        log,
        results,
        turn.size_bytes_max,
        request.max_bytes,
        is_committed=turn.is_committed,
        unchecked=turn.unchecked,
    )


async def _response(
    context: Context,
    turn: _Turn,
    items: Sequence[SessionPartition],
    fetched: Sequence[FetchedPartition],
    session: FetchSession | None,
) -> Encoded:
    """Encode the response body."""
    topics: list[FetchedTopic] = []
    async for chunk in slices(by_topic([item.topic for item in items], fetched)):
        topics += [FetchedTopic(topic.name, topic.topic_id, parts) for topic, parts in chunk]
    session_id = NO_SESSION if session is None else session.session_id
    if len(items) <= PARTITIONS_PER_TURN:
        body = encode(
            context.api_version, topics, session_id=session_id, lists_aborted=turn.is_committed
        )
    else:
        body = await encode_paced(
            context.api_version, topics, session_id=session_id, lists_aborted=turn.is_committed
        )
    return Encoded(body)


def _size_bytes_max(broker: Broker, context: Context, request: FetchRequest) -> int:
    allowed = broker.quotas.fetched_bytes_max(context.client, context.client_id)
    return int(min(request.max_bytes, context.answer_bytes_max, allowed))


async def _wanted(log: Log, request: FetchRequest) -> list[SessionPartition]:
    requested: list[SessionPartition] = []
    for topic_data in request.topics:
        topic = named_topic(log.state, topic_data, "topic")
        for data in topic_data.partitions:
            requested.append(
                SessionPartition(
                    topic,
                    name_in_session(topic, data.partition),
                    Offset(data.fetch_offset),
                    data.partition_max_bytes,
                    getattr(data, "current_leader_epoch", NO_LEADER_EPOCH),
                )
            )
            if not len(requested) % PARTITIONS_PER_TURN:
                await asyncio.sleep(0)
    return requested


async def _fetch_with_wait(log: Log, request: FetchRequest, turn: _Turn) -> list[FetchedPartition]:
    """Fetch until `min_bytes` are available, a partition has an error, or the wait times out."""
    next_slot = log.state.next_slot
    fetched = await _fetch_all(log, turn)
    minimum = _minimum_of(log, request, turn)
    if minimum.wait_s <= 0 or not fetched or await minimum.is_met_by(turn.wanted, fetched):
        return fetched
    async with _watching(log, turn.wanted) as watch:
        # Records may have arrived before the watch was open.
        if log.state.next_slot != next_slot or turn.loading:
            async for chunk in slices(turn.wanted):
                watch.stir(*[item.name for item in chunk])
        return await _wait_for_minimum(log, turn, fetched, minimum, watch=watch, wait=watch.wait)


def _minimum_of(log: Log, request: FetchRequest, turn: _Turn) -> MinBytes:
    """Return how long a request waits after its first look, and for how many bytes."""
    wait_s = 0.0 if turn.context.has_waited else request.max_wait.total_seconds()
    min_bytes = min(request.min_bytes, max(turn.size_bytes_max, 1)) if wait_s > 0 else 0
    if turn.session:
        # More records wait in the queue than the previous response could take.
        wait_s, min_bytes = 0.0, 0
    if turn.loading:
        wait_s, min_bytes = max(wait_s, READ_WAIT_S), max(min_bytes, 1)
    return MinBytes(log, min_bytes, wait_s, is_committed=turn.is_committed)


async def _wait_for_minimum(
    log: Log,
    turn: _Turn,
    fetched: list[FetchedPartition],
    minimum: MinBytes,
    *,
    watch: Watch,
    wait: Callable[[], Awaitable[Mapping[TopicPartition, None]]],
) -> list[FetchedPartition]:
    """Wait for records, and return the results of `turn.wanted`, to which `wait` may add.

    `wait` returns the partitions that changed in `watch`. They are read once enough has arrived, or
    at the timeout, because a read after each arrival would repeat the work for all earlier ones.
    """
    unread: dict[TopicPartition, None] = {}
    is_reading = False
    try:
        async with turn.context.turn.waiting(minimum.wait_s):
            while True:
                woken_by = await wait()
                unread.update(woken_by)
                # The result of a background read expires, so it is taken at once.
                if turn.loading or await minimum.is_available(turn.wanted, woken_by):
                    is_reading = True
                    fetched = await _fetch_again(log, turn, fetched, unread)
                    is_reading, unread = False, {}
                    if await minimum.is_met_by(turn.wanted, fetched):
                        break
    except TimeoutError:
        if is_reading:
            # These arrivals are left for the next request.
            del turn.wanted[len(fetched) :]
            watch.stir(*unread)
        elif unread:
            return await _fetch_again(log, turn, fetched, unread)
    return fetched


@asynccontextmanager
async def _watching(log: Log, items: Sequence[SessionPartition]) -> AsyncIterator[Watch]:
    """Watch partitions for new records. Like the functions below, this must scale to 100,000."""
    few, others = items[:PARTITIONS_PER_TURN], items[PARTITIONS_PER_TURN:]
    with log.watch([item.name for item in few]) as watch:
        offsets = {item.name: item.offset for item in few}
        watch.offset_of = offsets.get
        try:
            async for chunk in slices(others):
                for item in chunk:
                    offsets[item.name] = item.offset
                    watch.add(item.name)
            yield watch
        finally:
            async for some in slices(others):
                for item in some:
                    watch.discard(item.name)


async def _fetch_in_session(
    log: Log, request: FetchRequest, turn: _Turn, session: FetchSession
) -> list[FetchedPartition]:
    """Like `_fetch_with_wait`, but for a fetch session.

    Only partitions that have changed, or that receive records during the wait, are read.
    """
    fetched = await _fetch_all(log, turn)
    minimum = _minimum_of(log, request, turn)
    if minimum.wait_s <= 0 or await minimum.is_met_by(turn.wanted, fetched):
        return fetched
    included = {item.name for item in turn.wanted}

    async def wait() -> Mapping[TopicPartition, None]:
        woken_by = await session.wait()
        turn.wanted.extend(session.woken(name for name in woken_by if name not in included))
        included.update(woken_by)
        return woken_by

    return await _wait_for_minimum(log, turn, fetched, minimum, watch=session.watch, wait=wait)


async def _fetch_all(log: Log, turn: _Turn) -> list[FetchedPartition]:
    """Fetch from every partition once, discarding earlier results."""
    turn.held.add(-turn.held.size_bytes)
    await cursors_of(log).align(_backlog_of(log, turn, item) for item in turn.wanted)
    fetched = await _fetch_from(log, turn, turn.places())
    return [fetched[place] for place in range(len(turn.wanted))]


async def _fetch_again(
    log: Log,
    turn: _Turn,
    fetched: list[FetchedPartition],
    woken_by: Container[TopicPartition],
) -> list[FetchedPartition]:
    """Fetch again from partitions that have new records; return the results of all partitions."""
    places: list[int] = []
    async for chunk in slices(turn.places()):
        places += [place for place in chunk if turn.wanted[place].name in woken_by]
        if any(fetched[place].records for place in chunk if place < len(fetched)):
            # The partitions' shares of the request's size limit may have changed.
            return await _fetch_all(log, turn)
    results = dict(enumerate(fetched)) | await _fetch_from(log, turn, places)
    return [results[place] for place in range(len(turn.wanted))]


async def _fetch_from(log: Log, turn: _Turn, places: Sequence[int]) -> dict[int, FetchedPartition]:
    """Fetch once from the partitions at the indexes in `places`, in that order.

    The call never suspends if there are few partitions and nothing to read.
    """
    fetched: dict[int, FetchedPartition] = {}
    cursor, topic, refusal = None, None, None
    for number, place in enumerate(places):
        item = turn.wanted[place]
        if item.topic is not topic:
            topic = item.topic
            refusal = check_topic(log.state, turn.context, topic)
        is_full = cursor is not None and cursor.is_full
        partition = look_at(
            log.state, item, refusal, is_committed=turn.is_committed, is_full=is_full
        )
        if partition is None:
            cursor = cursor or _open_cursor(log, turn, places)
            partition = await _read(log, turn, cursor, number, item)
            # The topic may have been deleted meanwhile.
            topic = None
        fetched[place] = partition
        if not len(fetched) % PARTITIONS_PER_TURN:
            await asyncio.sleep(0)
            topic = None
    turn.loading.update(cursor.loading if cursor else ())
    return fetched


def _open_cursor(log: Log, turn: _Turn, places: Sequence[int]) -> Cursor:
    position_of = partial(_backlog_of, log, turn)
    plan = ReadPlan(
        len(places),
        lambda number: position_of(turn.wanted[places[number]]),
        later=lambda: map(position_of, turn.unchecked()),
        size_bytes_max=turn.size_bytes_max,
        reading_s_max=READING_S_MAX,
        joins=True,
        waits=turn.context.client_id == OWN_CLIENT_ID,
    )
    return cursors_of(log).open(plan)


def _backlog_of(log: Log, turn: _Turn, item: SessionPartition) -> Position | None:
    """Return a partition's position, if it has records that the client may read."""
    end_of = log.state.stable_offset if turn.is_committed else log.state.end_offset
    if item.offset < end_of(item.name) and turn.context.allows_silently(
        READ_TOPIC, item.name.topic
    ):
        return item.position
    return None


async def _read(
    log: Log, turn: _Turn, cursor: Cursor, number: int, item: SessionPartition
) -> FetchedPartition:
    """Read the partition that has this number in the cursor's order."""
    # Other requests may have used up the memory since this request began.
    room_bytes, may_exceed = min(cursor.left_bytes, turn.held.room_bytes), not cursor.has_batch
    try:
        batches = await cursor.read(
            number, item.position, room_bytes=room_bytes, may_exceed=may_exceed
        )
    except TidingsError as error:
        partition = FetchedPartition(item.name.partition, code_of(error))
    else:
        partition = read_from(
            log.state,
            item.name,
            item.offset,
            batches,
            max(0, min(item.size_bytes_max, room_bytes)),
            may_exceed=may_exceed,
            is_committed=turn.is_committed,
        )
    turn.held.add(partition.size_bytes)
    sent_bytes = turn.size_bytes_max - cursor.left_bytes + partition.size_bytes
    is_enough = ends_response(partition, sent_bytes, len(turn.wanted))
    await cursor.note_taken(partition.size_bytes, is_enough=is_enough)
    return partition
