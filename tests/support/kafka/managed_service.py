"""A proxy that changes a broker's responses to those that managed services are reported to give."""

from collections.abc import Awaitable, Callable
from datetime import datetime, timedelta

import msgspec
from kio.schema.errors import ErrorCode

from tests.support.kafka.copied_cluster import DirectCluster
from tests.support.servers.relay import Connection, Relay
from tidings.kafka.apis import API_OF_KEY
from tidings.protocol.wire import codec
from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.schema import response_class

TOPIC, BROKER = 2, 4

Changes = dict[str, Callable[[dict], None]]
"""By API, a function that changes a response in place. It may raise OSError to disconnect."""


def refusing_configs(resource_type: int, code: ErrorCode) -> Changes:
    def change(response):
        for result in response["results"]:
            if result["resource_type"] == resource_type:
                result.update(error_code=code, configs=[])

    return {"describe_configs": change}


def serving(**highest_versions: int | None) -> Changes:
    """Advertise APIs only up to a version, or with None not at all."""
    limits = {api.key: highest_versions.get(api.module, 1000) for api in API_OF_KEY.values()}

    def change(response):
        response["api_keys"] = [
            api | {"max_version": min(api["max_version"], limit)}
            for api in response["api_keys"]
            if (limit := limits.get(api["api_key"], 1000)) is not None
        ]

    return {"api_versions": change}


def listing_only(is_running: Callable[[dict], bool]) -> Changes:
    return {"list_groups": lambda body: body.update(groups=[*filter(is_running, body["groups"])])}


MSK_SERVERLESS = refusing_configs(BROKER, ErrorCode.invalid_request) | serving(
    offset_fetch=7, list_offsets=6, metadata=11, list_groups=4, delete_records=None
)
EVENT_HUBS = refusing_configs(BROKER, ErrorCode.unknown_topic_or_partition) | listing_only(
    lambda group: group["group_state"] != "Empty"
)


async def changed(changes: Changes, frame: bytes, send: Callable[[], Awaitable[bytes]]) -> bytes:
    """Return the response to a request. Neither has its size prefix."""
    prefix, response = codec.read_prefix(frame), await send()
    module, version = API_OF_KEY[prefix.api_key].module, prefix.api_version
    if module not in changes:
        return response
    header_bytes = 5 if codec.is_flexible(module, version) and module != "api_versions" else 4
    body = _editable(reader_of(response_class(module, version))(Cursor(response[header_bytes:])))
    changes[module](body)
    return response[:header_bytes] + codec.encode_response(module, version, body)


def _editable(value):
    match value:
        case msgspec.Struct():
            return {name: _editable(getattr(value, name)) for name in value.__struct_fields__}
        case tuple() | list():
            return [*map(_editable, value)]
        case timedelta():
            return round(value.total_seconds() * 1000)
        case datetime():
            return round(value.timestamp() * 1000)
    return value


class ServiceCluster(DirectCluster):
    """The proxy in front of a broker in memory."""

    def __init__(self, broker, changes: Changes):
        super().__init__(broker)
        self.changes = changes
        self.requests: list[str] = []

    async def exchange(self, frame):
        self.requests.append(API_OF_KEY[codec.read_prefix(frame).api_key].module)
        return await changed(self.changes, frame, lambda: DirectCluster.exchange(self, frame))


async def service_of(broker, changes: Changes) -> ServiceCluster:
    cluster = ServiceCluster(broker, changes)
    await cluster.reconnect()
    return cluster


class ServiceRelay(Relay):
    """The proxy in front of a broker that advertises the proxy's address."""

    changes: Changes

    async def carry(self, connection: Connection) -> None:
        while True:
            frame = await _read_frame(connection.requests)
            connection.server.write(len(frame).to_bytes(4) + frame)
            response = await changed(self.changes, frame, lambda: _read_frame(connection.responses))
            connection.client.write(len(response).to_bytes(4) + response)


async def _read_frame(stream) -> bytes:
    return await stream.readexactly(int.from_bytes(await stream.readexactly(4)))
