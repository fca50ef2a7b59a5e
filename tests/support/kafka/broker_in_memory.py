"""Test brokers, and request helpers that encode and decode like a client."""

import asyncio
import io
from collections.abc import Mapping
from typing import Any

from tests.support.kafka.kio_codec import entity_reader, entity_writer
from tidings.kafka.broker import Broker
from tidings.kafka.known_brokers import Listener
from tidings.kafka.server.request_handler import Peer, accept, answer, begin
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.security.principal import Client
from tidings.protocol.wire.encoding import encode
from tidings.protocol.wire.schema import Entity, request_class, response_class
from tidings.testing.clock import SimClock

PEER = Peer(Client("127.0.0.1"), Listener("broker.test", 9092))
CORRELATION_ID = 7
RESPONSE_BYTES_MAX = 2**30
CLUSTER_ID = "tidings-test-cluster"


def broker_on(log: Any, **settings: Any) -> Broker:
    """Return a broker on a real or fake log."""
    return Broker(log, SimClock(lambda: 0.0), BrokerSettings(**settings), CLUSTER_ID)


def request_frame(
    module: str, version: int, values: Mapping[str, Any], client_id: str = "tests"
) -> bytes:
    """Encode a request as a client does, without the size prefix."""
    entity = request_class(module, version)
    header = entity.__header_schema__
    out = io.BytesIO()
    entity_writer(header)(
        out,
        header(
            request_api_key=entity.__api_key__,
            request_api_version=version,
            correlation_id=CORRELATION_ID,
            client_id=client_id,
        ),
    )
    return out.getvalue() + encode(entity, values)


def read_response(module: str, version: int, data: bytes) -> Entity:
    """Decode a response as a client does. `data` includes the size prefix and the header."""
    entity = response_class(module, version)
    assert int.from_bytes(data[:4], "big") == len(data) - 4
    header, header_bytes = entity_reader(entity.__header_schema__)(data, 4)
    assert header.correlation_id == CORRELATION_ID
    body, body_bytes = entity_reader(entity)(data, 4 + header_bytes)
    assert 4 + header_bytes + body_bytes == len(data), "trailing bytes after the response body"
    return body


async def call(broker: Broker, module: str, version: int, **values: Any) -> Entity:
    """Send a request to a broker and return the response."""
    frame = request_frame(module, version, values)
    return read_response(module, version, await response_bytes(broker, frame))


async def call_on(
    listener: Listener, broker: Broker, module: str, version: int, **values: Any
) -> Entity:
    """Send a request through one of the broker's listeners."""
    frame = request_frame(module, version, values)
    data = await response_bytes(broker, frame, Peer(Client("127.0.0.1"), listener))
    return read_response(module, version, data)


async def call_as(
    client: Client, broker: Broker, module: str, version: int, **values: Any
) -> Entity:
    """Send a request as an authenticated client."""
    frame = request_frame(module, version, values)
    return read_response(
        module, version, await response_bytes(broker, frame, Peer(client, PEER.listener))
    )


async def response_bytes(broker: Broker, frame: bytes, peer: Peer = PEER) -> bytes:
    """Return the response bytes for a request."""
    pending = accept(frame, broker.settings)
    work = begin(broker, peer, pending)
    buffers = None
    if work is not None:
        done = asyncio.Event()
        work.results.add_done_callback(lambda _: done.set())
        try:
            await done.wait()
        except asyncio.CancelledError:
            work.cancel()
            raise
        buffers = work.answer()
    if buffers is None:
        buffers = await answer(broker, peer, pending, RESPONSE_BYTES_MAX)
    return b"".join(buffers)
