"""Decodes a request, calls its handler, and encodes the response."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Protocol

import msgspec
from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.kafka.apis import API_OF_KEY, APIS, Api, ResponseBody, advertised
from tidings.kafka.broker import Broker, Context, Turn
from tidings.kafka.handlers import api_versions, fetch_fast_path
from tidings.kafka.handlers.produce import BYTES_ON_LOOP_MAX
from tidings.kafka.known_brokers import Listener
from tidings.kafka.server.throttling import Charging
from tidings.kafka.server.unsupported import unsupported_request
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.state.large_responses import ITEM_BYTES, ResponseSize
from tidings.kafka.state.loop_holds import Timed
from tidings.pacing import Pace
from tidings.protocol.security.principal import Client
from tidings.protocol.wire.codec import (
    API_VERSIONS_KEY,
    CORRELATION_ID,
    FETCH_KEY,
    Buffers,
    DecodedRequest,
    Encoded,
    Prefix,
    decode,
    encode_response,
    encode_response_paced,
    is_flexible,
    read_prefix,
    response_head,
    size_of,
)
from tidings.protocol.wire.decoding import TooManyItems, drop_items
from tidings.protocol.wire.framing import SIZE_BYTES
from tidings.protocol.wire.schema import Entity
from tidings.topics.append_rules import TooSlowForLoop

DECODED_ON_LOOP_BYTES_MAX = 4096
"""The maximum size of a request that is decoded on the event loop rather than on a thread."""

ITEMS_DROPPED_AT_ONCE_MAX = 10_000
"""The maximum number of request items freed at once. Freeing more would block the event loop."""

ITEMS_ON_LOOP_MAX = 1000
"""The maximum number of array items in a Produce request that is decoded on the event loop.

Larger requests are decoded on another thread.
"""

RECORDS_ON_LOOP_BYTES_MAX = 16 * 1024 * 1024
"""The same limit for the size of a Produce request. Decoding copies its records."""

BURST_REQUESTS_MAX = 1000
BURST_BYTES_MAX = 128 * 1024
"""The size limits of a burst: queued requests that share one round trip to the order store."""

BURST_STEP_BYTES = 16 * 1024
"""The number of bytes of a burst to decode before yielding to the event loop."""

_SENT_BY_ALL_MEMBERS = frozenset(
    {
        "consumer_group_heartbeat",
        "join_group",
        "share_group_heartbeat",
        "streams_group_heartbeat",
        "sync_group",
    }
)
"""The requests that arrive from all members of a group at once when it rebalances."""

_SCALARS = frozenset([int, bool, str, ErrorCode, type(None)])
"""Scalar types. A response that contains only scalars is small, and is encoded in one step."""


class Peer(msgspec.Struct, frozen=True):
    """A client, and the broker address that it connected to."""

    client: Client
    listener: Listener
    turn: Turn = msgspec.field(default_factory=Turn)
    """Keeps the connection's pipelined requests in order."""
    is_only_asked: bool = False
    """Whether the client queries only this broker.

    If so, listings also include the items that other brokers coordinate.
    """
    client_port: int = 0
    """The client's end of the TCP connection, or 0 if there is none."""


class Pending(msgspec.Struct, frozen=True, gc=False):
    """A request that is ready to start."""

    api: Api
    prefix: Prefix
    frame: bytes | memoryview
    followers: Sequence[bytes | memoryview] = ()
    """The frames of later requests that are handled together with this one; see `take_burst`."""
    has_waited: bool = False
    """Whether `begin` started the request, and then left it to `answer`."""

    @property
    def size_bytes(self) -> int:
        """The size of all frames, including their length prefixes."""
        size_bytes = SIZE_BYTES + len(self.frame)
        if self.followers:
            size_bytes += SIZE_BYTES * len(self.followers) + sum(map(len, self.followers))
        return size_bytes


class InlineRequest(Protocol):
    """A request that is being handled inline, without an asyncio task."""

    @property
    def results(self) -> asyncio.Future[Any]:
        """A future that completes when the response is ready."""

    def answer(self) -> Buffers | None:
        """Return the response, or None if the request must be handled in an asyncio task after all.

        Called once when `results` is done, even after `cancel`.

        Raises:
            InvalidRequest: The request failed and has no response.
        """

    def cancel(self) -> None:
        """Stop waiting. The request may still take effect."""


class RequestHandler(msgspec.Struct, frozen=True):
    """The functions that handle requests: `answer` and `begin`, or wrappers of them.

    Pipelined requests that need an asyncio task take turns: the connection starts the next request
    when the handler ends the turn or returns its response.
    """

    answer: Callable[[Broker, Peer, Pending, int], Awaitable[Buffers]]
    begin: Callable[[Broker, Peer, Pending], InlineRequest | None]
    """Starts handling a request inline. Returns None if it must run in an asyncio task."""
    allows_rounds: Callable[[Broker, Peer], bool] = lambda _broker, _peer: False
    """Whether a client's requests may now be handled in bulk.

    If so, its typical Produce requests bypass `answer` and `begin` and go to `produce_rounds`, and
    `answer` may receive a burst.
    """


def accept(frame: bytes | memoryview, settings: BrokerSettings) -> Pending:
    """Parse the header of a frame, and return the pending request.

    Raises:
        UnsupportedRequest: The broker does not support the API or version.
        InvalidRequest: The request is too large.
    """
    prefix = read_prefix(frame)
    api = API_OF_KEY.get(prefix.api_key)
    if api is None or not (api.serves(prefix.api_version) or api.key == API_VERSIONS_KEY):
        raise unsupported_request(prefix, frame)
    if len(frame) > settings.other_request_bytes_max and not api.carries_records:
        raise InvalidRequest(
            f"a {api.module} request of {len(frame)} bytes; "
            f"the limit is {settings.other_request_bytes_max}"
        )
    return Pending(api, prefix, frame)


def take_burst(pending: Pending, queue: deque[bytes | memoryview], bytes_max: int) -> Pending:
    """Extend a request to a *burst* by dequeuing the following frames of the same API and version.

    A client that does not wait for responses queues up requests while one is in progress. The API's
    `burst_handler` lets them share one write to the journal. `bytes_max` is the request size limit.
    """
    key_and_version = pending.frame[:4]
    room_bytes = min(BURST_BYTES_MAX, bytes_max) - len(pending.frame)
    followers: list[bytes | memoryview] = []
    while queue and len(followers) < BURST_REQUESTS_MAX - 1 and queue[0][:4] == key_and_version:
        room_bytes -= len(queue[0])
        if room_bytes < 0 or len(queue[0]) > BURST_STEP_BYTES:
            break
        followers.append(queue.popleft())
    return Pending(pending.api, pending.prefix, pending.frame, followers)


async def answer(broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int) -> Buffers:
    """Handle a request, and return the complete response, or nothing if none is expected.

    Raises:
        InvalidRequest: The request is malformed.
    """
    api, prefix, frame = pending.api, pending.prefix, pending.frame
    if not api.serves(prefix.api_version):
        return _unsupported_version(prefix)
    if api.module in _SENT_BY_ALL_MEMBERS:
        arrivals = broker.coordinator.arrivals
        if not arrivals.try_enter():
            await arrivals.enter()
    if (request := _decode_on_loop(pending)) is None:
        request = await broker.workers.run(partial(decode, api.module, prefix.api_version, frame))
    context = context_of(
        broker, peer, prefix, request.client_id, answer_bytes_max, has_waited=pending.has_waited
    )
    handle = _handle_burst if pending.followers else _handle
    work = Timed(handle(broker, context, pending, request.body), broker.holds.now_s)
    memory, held_bytes = broker.large_answers.memory, request.item_count * ITEM_BYTES
    if held_bytes:
        memory.hold(held_bytes)
    try:
        body, later = await work
    finally:
        broker.holds.note(api.module, work.longest_s)
        try:
            if request.item_count > ITEMS_DROPPED_AT_ONCE_MAX:
                await drop_items(request.body)
        finally:
            if held_bytes:
                memory.release(held_bytes)
    if not broker.quotas.concerns(peer.client):
        return response(api, prefix, body, later)
    respond = partial(response, api, prefix, later=later)
    return Charging(broker, context, api, len(frame), respond, work.busy_s)(body)


def _decode_on_loop(pending: Pending) -> DecodedRequest | None:
    """Decode a request, or return None if that might block the event loop for long."""
    module, version, frame = pending.api.module, pending.prefix.api_version, pending.frame
    if len(frame) <= DECODED_ON_LOOP_BYTES_MAX:
        return decode(module, version, frame)
    if pending.api.begin is not None and len(frame) <= RECORDS_ON_LOOP_BYTES_MAX:
        # Its batches could not take their places while it waits for a thread (B6).
        with suppress(TooManyItems):
            return decode(module, version, frame, ITEMS_ON_LOOP_MAX)
    return None


async def _handle(
    broker: Broker, context: Context, pending: Pending, request: Entity
) -> tuple[Encoded | None, Buffers]:
    """Handle a single request. Return its encoded response body, and no later responses."""
    api = pending.api
    return await _encoded(broker, context, api, await api.handler(broker, context, request)), ()


async def _handle_burst(
    broker: Broker, context: Context, pending: Pending, request: Entity
) -> tuple[Encoded | None, Buffers]:
    """Handle a burst. Return the first response body, and the later responses in full."""
    api, version = pending.api, context.api_version
    assert api.burst_handler is not None, f"{api.module} has no bursts"
    requests, step_bytes = [request], 0
    try:
        for frame in pending.followers:
            if step_bytes >= BURST_STEP_BYTES:
                step_bytes = 0
                await asyncio.sleep(0)
            step_bytes += len(frame)
            requests.append(decode(api.module, version, frame).body)
    except InvalidRequest:
        # The requests before a malformed one still take effect.
        await api.burst_handler(broker, context, requests)
        raise
    answers = await api.burst_handler(broker, context, requests)
    bodies: dict[int, Encoded | None] = {}
    async for values in Pace().over({id(values): values for values in answers}.values()):
        bodies[id(values)] = await _encoded(broker, context, api, values)
    later: list[bytes | memoryview] = []
    # Responses with the same body differ only in their correlation ids.
    templates = {key: b"".join(response(api, pending.prefix, body)) for key, body in bodies.items()}
    for frame, values in zip(pending.followers, answers[1:], strict=True):
        if template := templates[id(values)]:
            later += template[:SIZE_BYTES], frame[CORRELATION_ID], template[CORRELATION_ID.stop :]
    return bodies[id(answers[0])], (b"".join(later),)


async def _encoded(
    broker: Broker, context: Context, api: Api, body: ResponseBody
) -> Encoded | None:
    if body is None or isinstance(body, Encoded):
        return body
    if _SCALARS.issuperset(map(type, body.values())):
        return Encoded([encode_response(api.module, context.api_version, body)])
    async with ResponseSize(broker.large_answers) as size:
        data = await encode_response_paced(api.module, context.api_version, body, size.grow)
    return Encoded([data])


def begin(broker: Broker, peer: Peer, pending: Pending) -> InlineRequest | None:
    """Start handling a request inline. Return None if it must run in an asyncio task.

    The effect is the same as with `answer`. Requests take effect in the order of these calls. A
    request that would block the event loop for long needs a task.

    Raises:
        InvalidRequest: The request is malformed.
    """
    api, prefix, frame = pending.api, pending.prefix, pending.frame
    if api.key == FETCH_KEY:
        if peer.turn.fetch_queue or broker.quotas.concerns(peer.client):
            return None
        return fetch_fast_path.begin(broker, peer.client, prefix, frame)
    if api.begin is None or len(frame) > BYTES_ON_LOOP_MAX:
        return None
    try:
        begun_s = broker.holds.now_s()
        request = decode(api.module, prefix.api_version, frame, ITEMS_ON_LOOP_MAX)
        # The response has no records, so its size needs no limit.
        context = context_of(broker, peer, prefix, request.client_id, 0)
        respond = partial(response, api, prefix)
        if not broker.quotas.concerns(peer.client):
            return api.begin(broker, context, request.body, respond)
        charging = Charging(broker, context, api, len(frame), respond)
        pending_append = api.begin(broker, context, request.body, charging)
    except TooSlowForLoop, TooManyItems:
        return None
    charging.busy_s = broker.holds.now_s() - begun_s
    return pending_append


def context_of(
    broker: Broker,
    peer: Peer,
    prefix: Prefix,
    client_id: str | None,
    answer_bytes_max: int,
    *,
    has_waited: bool = False,
) -> Context:
    """Build the context that a handler gets along with the request body."""
    return Context(
        prefix.api_version,
        client_id,
        peer.client,
        broker.authorizer,
        peer.listener,
        answer_bytes_max,
        peer.turn,
        broker.refusals,
        peer.is_only_asked,
        has_waited,
    )


def response(api: Api, prefix: Prefix, body: ResponseBody, later: Buffers = ()) -> Buffers:
    """Build the complete response for a body, followed by the `later` responses of a burst."""
    if body is None:
        return ()
    if isinstance(body, Encoded):
        parts = body.buffers
    else:
        parts = (encode_response(api.module, prefix.api_version, body),)
    head = response_head(
        api.key,
        flexible=is_flexible(api.module, prefix.api_version),
        correlation_id=prefix.correlation_id,
        body_bytes=size_of(parts),
    )
    return (head, *parts, *later)


REQUEST_HANDLER = RequestHandler(answer, begin, allows_rounds=lambda _broker, _peer: True)


def _unsupported_version(prefix: Prefix) -> Buffers:
    """Return the supported versions in a v0 response, which every client can read (KIP-511)."""
    ranges = [(api.key, advertised(api), api.highest) for api in APIS if api.key == prefix.api_key]
    values = api_versions.body(ranges, ErrorCode.unsupported_version)
    body = encode_response("api_versions", 0, values)
    head = response_head(
        API_VERSIONS_KEY,
        flexible=False,
        correlation_id=prefix.correlation_id,
        body_bytes=len(body),
    )
    return (head, body)
