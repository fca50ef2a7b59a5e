"""Decodes a request, calls its handler, and encodes the response."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, NamedTuple, Protocol

import msgspec
from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.kafka.apis import API_OF_KEY, APIS, Answer, Api, advertised
from tidings.kafka.broker import Broker, Context, Turn
from tidings.kafka.handlers import api_versions, fetch_few
from tidings.kafka.handlers.produce import BYTES_ON_LOOP_MAX
from tidings.kafka.known_brokers import Listener
from tidings.kafka.server.throttling import Charging
from tidings.kafka.server.unsupported import unsupported_request
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.state.large_responses import ITEM_BYTES, Held, ResponseSize
from tidings.kafka.state.loop_holds import Timed
from tidings.protocol.security.principal import Client
from tidings.protocol.wire.codec import (
    API_VERSIONS_KEY,
    FETCH_KEY,
    Buffers,
    Encoded,
    Prefix,
    Request,
    decode,
    encode_response,
    encode_response_paced,
    is_flexible,
    read_prefix,
    response_head,
)
from tidings.protocol.wire.decoding import TooManyItems, drop_items
from tidings.protocol.wire.schema import Entity
from tidings.topics.append_rules import TooSlowForLoop

DECODED_ON_LOOP_BYTES_MAX = 4096
"""Larger requests are decoded on another thread."""

ITEMS_DROPPED_AT_ONCE_MAX = 10_000
"""Freeing more objects at once would block the event loop."""

ITEMS_ON_LOOP_MAX = 1000
"""Produce requests with more array items are decoded on another thread."""


class Peer(NamedTuple):
    """The client, and the address at which it reaches this broker."""

    client: Client
    listener: Listener
    turn: Turn = Turn()
    """Keeps the connection's pipelined requests in order."""
    is_only_asked: bool = False
    """Whether the client queries only this broker. Listings then include other coordinators' items.
    """


class Pending(msgspec.Struct, frozen=True, gc=False):
    """A request that is ready to start."""

    api: Api
    prefix: Prefix
    frame: bytes | memoryview


class Begun(Protocol):
    """A request that has started without a task."""

    @property
    def results(self) -> asyncio.Future[Any]:
        """Done when there is a response."""

    def answer(self) -> Buffers | None:
        """Return the response; None if the request needs a task after all.

        Called once when `results` is done, even after `cancel`.

        Raises:
            InvalidRequest: The request failed and has no response.
        """

    def cancel(self) -> None:
        """Stop waiting. The request may still take effect."""


class RequestHandler(NamedTuple):
    """The functions that handle requests: `answer` and `begin`, or wrappers of them.

    Requests of a pipelined API that need a task take turns. The connection begins the next one when
    the handler has ended the turn, or when it has the response.
    """

    answer: Callable[[Broker, Peer, Pending, int], Awaitable[Buffers]]
    begin: Callable[[Broker, Peer, Pending], Begun | None]
    """Begins a request; returns None if it needs a task."""
    allows_rounds: Callable[[Broker, Peer], bool] = lambda _broker, _peer: False
    """Whether a client's usual Produce requests may now skip both and use `produce_rounds`."""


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


async def answer(broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int) -> Buffers:
    """Handle a request, and return the complete response, or nothing if none is expected.

    Raises:
        InvalidRequest: The request is malformed.
    """
    api, prefix, frame = pending.api, pending.prefix, pending.frame
    if not api.serves(prefix.api_version):
        return _unsupported_version(prefix)
    request = await _decoded(broker, pending)
    context = context_of(broker, peer, prefix, request.client_id, answer_bytes_max)
    work = Timed(_body(broker, context, api, request.body), broker.holds.now_s)
    with Held(broker.large_answers.memory) as held:
        held.add(request.item_count * ITEM_BYTES)
        try:
            body = await work
        finally:
            broker.holds.note(api.module, work.longest_s)
            if request.item_count > ITEMS_DROPPED_AT_ONCE_MAX:
                await drop_items(request.body)
    respond = partial(response, api, prefix)
    if not has_quotas(broker, peer):
        return respond(body)
    return Charging(broker, context, api, len(frame), respond, work.busy_s)(body)


async def _decoded(broker: Broker, pending: Pending) -> Request:
    api, prefix, frame = pending.api, pending.prefix, pending.frame
    if len(frame) <= DECODED_ON_LOOP_BYTES_MAX:
        return decode(api.module, prefix.api_version, frame)
    return await broker.workers.run(partial(decode, api.module, prefix.api_version, frame))


async def _body(broker: Broker, context: Context, api: Api, request: Entity) -> Encoded | None:
    """Return the encoded body of the response."""
    body = await api.handler(broker, context, request)
    if body is None or isinstance(body, Encoded):
        return body
    async with ResponseSize(broker.large_answers) as size:
        data = await encode_response_paced(api.module, context.api_version, body, size.grow)
    return Encoded([data])


def begin(broker: Broker, peer: Peer, pending: Pending) -> Begun | None:
    """Start a request without a task, or return None if it needs one.

    The effect is the same as with `answer`. Requests take effect in the order of these calls. A
    request that would block the event loop for long needs a task.

    Raises:
        InvalidRequest: The request is malformed.
    """
    api, prefix, frame = pending.api, pending.prefix, pending.frame
    if api.key == FETCH_KEY:
        is_plain = len(frame) <= BYTES_ON_LOOP_MAX and not has_quotas(broker, peer)
        return fetch_few.begin(broker, peer.client, prefix, frame) if is_plain else None
    if api.begin is None or len(frame) > BYTES_ON_LOOP_MAX:
        return None
    try:
        begun_s = broker.holds.now_s()
        request = decode(api.module, prefix.api_version, frame, ITEMS_ON_LOOP_MAX)
        # The response has no records, so its size needs no limit.
        context = context_of(broker, peer, prefix, request.client_id, 0)
        respond = partial(response, api, prefix)
        if not has_quotas(broker, peer):
            return api.begin(broker, context, request.body, respond)
        charging = Charging(broker, context, api, len(frame), respond)
        pending_append = api.begin(broker, context, request.body, charging)
    except (TooSlowForLoop, TooManyItems):
        return None
    charging.busy_s = broker.holds.now_s() - begun_s
    return pending_append


def has_quotas(broker: Broker, peer: Peer) -> bool:
    """Whether any quota may apply to a client's requests."""
    limits = broker.quotas.limits
    return bool(limits.known) and limits.concerns(peer.client.user)


def context_of(
    broker: Broker, peer: Peer, prefix: Prefix, client_id: str | None, answer_bytes_max: int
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
    )


def response(api: Api, prefix: Prefix, body: Answer) -> Buffers:
    """Return the whole response with this body."""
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
        body_bytes=sum(map(len, parts)),
    )
    return (head, *parts)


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
