"""A connection to one broker. Requests use the newest API version that both sides support."""

import asyncio
import ssl
import struct
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Protocol, cast

from tidings.client.errors import check
from tidings.client.security import OPEN, ClientSecurity
from tidings.errors import InvalidRequest, Unavailable
from tidings.protocol.wire.codec import API_VERSIONS_KEY
from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.encoding import encode
from tidings.protocol.wire.schema import Entity, request_class, response_class

if TYPE_CHECKING:
    from tidings.client.messages import ApiVersionsResponse

TIMEOUT_S = 30.0
"""The timeout for connecting and for each request."""

RESPONSE_BYTES_MAX = 128 * 1024 * 1024
RESPONSE_ITEMS_MAX = 5_000_000
"""The maximum number of array items in a response. Metadata for 100,000 partitions has a million.
"""

VERSIONS = {
    "alter_client_quotas": (0, 1),
    "alter_share_group_offsets": (0, 0),
    "delete_share_group_offsets": (0, 0),
    "alter_user_scram_credentials": (0, 0),
    "api_versions": (0, 0),
    "consumer_group_describe": (0, 0),
    "consumer_group_heartbeat": (1, 1),
    "create_acls": (1, 3),
    "create_partitions": (0, 3),
    "create_topics": (2, 7),
    "delete_acls": (1, 3),
    "delete_groups": (0, 2),
    "delete_records": (0, 2),
    "delete_topics": (1, 6),
    "describe_acls": (1, 3),
    "describe_client_quotas": (0, 1),
    "describe_cluster": (0, 1),
    "describe_configs": (1, 4),
    "describe_groups": (0, 5),
    "describe_log_dirs": (0, 4),
    "describe_share_group_offsets": (0, 1),
    "describe_transactions": (0, 0),
    "describe_user_scram_credentials": (0, 0),
    "fetch": (4, 12),
    "find_coordinator": (0, 3),
    "heartbeat": (0, 4),
    "incremental_alter_configs": (0, 1),
    "init_producer_id": (0, 4),
    "join_group": (2, 7),
    "leave_group": (0, 5),
    "list_groups": (0, 5),
    "list_offsets": (1, 7),
    "list_transactions": (0, 1),
    "metadata": (1, 12),
    "offset_commit": (2, 9),
    "offset_delete": (0, 0),
    "offset_fetch": (2, 8),
    "produce": (3, 11),
    "sasl_authenticate": (0, 1),
    "sasl_handshake": (1, 1),
    "share_fetch": (1, 1),
    "share_group_describe": (1, 1),
    "share_group_heartbeat": (1, 1),
    "streams_group_describe": (0, 0),
    "streams_group_heartbeat": (0, 0),
    "sync_group": (0, 5),
}
"""The range of versions that this client supports for each API. Only versions that identify topics
by name are used.
"""

_HEAD = struct.Struct(">hhih")
_SIZE = struct.Struct(">i")


class Wire(Protocol):
    """A transport that carries requests to a broker and returns its responses."""

    @property
    def is_encrypted(self) -> bool:
        """Whether requests and responses are encrypted."""

    @property
    def is_open(self) -> bool:
        """Whether the transport is still open, as far as the client knows."""

    def send(self, frame: bytes) -> Callable[[], Awaitable[bytes]]:
        """Send a request, and return a function that waits for its response.

        Neither has its size prefix. A transport without a network may begin only when the function
        is called. The function raises these errors:

        Raises:
            OSError: The connection was lost.
            Unavailable: The other side does not speak Kafka's protocol.
        """

    def close(self) -> None:
        """Close the transport."""


class InFlight[Response]:
    """A request that has been sent."""

    def __init__(self, response: Callable[[], Awaitable[Response]]) -> None:
        self.response = response
        """Waits for the response. It raises `Unavailable`, as `Connection.ask` does."""


class Connection:
    """A connection to a broker. Use `connect` to create one."""

    def __init__(self, address: str, wire: Wire, client_id: str = OPEN.client_id) -> None:
        self.address = address
        self.is_throttled = False
        """Whether the latest response said that the broker would delay the next request."""
        self._client_id = client_id.encode()
        self._wire = wire
        self._correlation_id = 0
        self._served: dict[int, tuple[int, int]] = {API_VERSIONS_KEY: (0, 0)}
        """The broker's lowest and highest version, by API key."""
        self._turn = asyncio.Lock()

    async def ask(self, module: str, **values: object) -> Entity:
        """Send a request and return the response. `module` is kio's name of the API.

        For a literal name, `mypy_plugin.py` checks `values` and the result against the API's types
        in `tidings.client.messages`. A field that the negotiated version lacks is left out.

        Raises:
            Unavailable: The broker is unreachable, or the request timed out.
            InvalidRequest: The broker supports none of this client's versions of the API.
        """
        async with self._turn:
            return await self._send(module, values)()

    def ask_ahead(self, module: str, **values: object) -> InFlight[Entity]:
        """Like `ask`, but wait neither for the response nor for earlier requests.

        Nothing limits the number of requests in flight, so the caller must.
        """
        receive = self._send(module, values)

        async def response() -> Entity:
            async with self._turn:
                return await receive()

        return InFlight(response)

    def _advice(self, module: str) -> str:
        """Return a troubleshooting hint for when the broker closes the connection immediately."""
        if module == "api_versions" and not self._wire.is_encrypted:
            return ". The broker may require TLS (--tls)"
        if self._correlation_id == 2 and not module.startswith("sasl"):
            return ". The broker may require a login (--user)"
        return ""

    async def learn_versions(self) -> None:
        """Send ApiVersions. This must be the first request."""
        response: ApiVersionsResponse = await self.ask("api_versions")
        check("ApiVersions", response.error_code)
        for api in response.api_keys:
            self._served[api.api_key] = (api.min_version, api.max_version)

    @property
    def is_open(self) -> bool:
        """Whether the connection is still open, as far as the client knows."""
        return self._wire.is_open

    def close(self) -> None:
        """Close the connection."""
        self._wire.close()

    def serves(self, module: str, lowest: int = 0) -> bool:
        """Whether the broker and this client support a common version of an API, from `lowest`."""
        version = self._common_version(module)
        return version is not None and version >= lowest

    def _common_version(self, module: str) -> int | None:
        lowest, highest = VERSIONS[module]
        key = request_class(module, highest).__api_key__
        served = self._served.get(key, (1, 0))
        version = min(highest, served[1])
        return None if version < max(lowest, served[0]) else version

    def _version(self, module: str) -> int:
        version = self._common_version(module)
        if version is None:
            lowest, highest = VERSIONS[module]
            raise InvalidRequest(
                f"{self.address} does not support {module} in any version from {lowest} to "
                f"{highest}"
            )
        return version

    def _send(self, module: str, values: dict[str, object]) -> Callable[[], Awaitable[Entity]]:
        version = self._version(module)
        request = request_class(module, version)
        self._correlation_id += 1
        head = _HEAD.pack(request.__api_key__, version, self._correlation_id, len(self._client_id))
        tags = b"\x00" if request.__flexible__ else b""
        try:
            body = encode(request, values)
        except (struct.error, OverflowError) as error:
            raise InvalidRequest(f"a number is too large for a {module} request") from error
        receive = self._wire.send(b"".join((head, self._client_id, tags, body)))
        return partial(self._receive, module, version, self._correlation_id, receive)

    async def _receive(
        self,
        module: str,
        version: int,
        correlation_id: int,
        receive: Callable[[], Awaitable[bytes]],
    ) -> Entity:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                data = await receive()
        except TimeoutError:
            self.close()  # Later responses would wait behind this one.
            raise Unavailable(
                f"{self.address} did not respond within {TIMEOUT_S:g} s to {module}"
            ) from None
        except OSError as error:
            raise Unavailable(
                f"the connection to {self.address} was lost: {error}{self._advice(module)}"
            ) from error
        if _SIZE.unpack_from(data) != (correlation_id,):
            raise Unavailable(f"{self.address} sent a response with the wrong correlation id")
        response = self._decode(module, version, data)
        self.is_throttled = bool(getattr(response, "throttle_time", None))
        return response

    def _decode(self, module: str, version: int, data: bytes) -> Entity:
        response = response_class(module, version)
        cursor = Cursor(data)
        cursor.items_left = RESPONSE_ITEMS_MAX
        try:
            cursor.take(_SIZE.size)
            if response.__flexible__ and response.__api_key__ != API_VERSIONS_KEY:
                cursor.skip_tagged()
            return reader_of(response)(cursor)
        except (InvalidRequest, ValueError, struct.error) as error:
            raise Unavailable(
                f"{self.address} sent a malformed {module} response: {error}"
            ) from error

    async def __aenter__(self) -> Connection:
        return self

    async def __aexit__(
        self,
        _type: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        self.close()


class _Stream(asyncio.Protocol):
    """A network connection. It copies a response once, where a `StreamReader` does so thrice."""

    _transport: asyncio.Transport

    def __init__(self, address: str, *, is_encrypted: bool) -> None:
        self.is_encrypted = is_encrypted
        self._address = address
        self._unanswered: deque[asyncio.Future[bytes | None]] = deque()
        self._error: Exception = ConnectionResetError("closed by the broker")
        """What a request raises if its response is None."""
        self._parts: list[bytes | memoryview] = []
        """The bytes so far of the next size prefix or response."""
        self._missing_bytes = _SIZE.size
        self._has_size = False

    @property
    def is_open(self) -> bool:
        return not self._transport.is_closing()

    def send(self, frame: bytes) -> Callable[[], Awaitable[bytes]]:
        response: asyncio.Future[bytes | None] = asyncio.get_running_loop().create_future()
        if self.is_open:
            self._unanswered.append(response)
            self._transport.writelines((_SIZE.pack(len(frame)), frame))
        else:
            response.set_result(None)
        return partial(self._receive, response)

    async def _receive(self, response: Awaitable[bytes | None]) -> bytes:
        if (data := await response) is None:
            raise self._error
        return data

    def close(self) -> None:
        # A request that is still in the buffer must not reach the broker later.
        self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        rest = memoryview(data)
        while len(rest) >= self._missing_bytes:
            whole = b"".join([*self._parts, rest[: self._missing_bytes]])
            rest, self._parts = rest[self._missing_bytes :], []
            if self._has_size:
                self._answer(whole)
            self._has_size = not self._has_size
            self._missing_bytes = _SIZE.unpack(whole)[0] if self._has_size else _SIZE.size
            is_valid = self._unanswered and _SIZE.size <= self._missing_bytes <= RESPONSE_BYTES_MAX
            if self._has_size and not is_valid:
                self._error = Unavailable(
                    f"{self._address} does not speak the Kafka protocol. It may require TLS, or be "
                    "a different service."
                )
                self.close()
                return
        self._parts.append(rest)
        self._missing_bytes -= len(rest)

    def connection_lost(self, exc: Exception | None) -> None:
        self._error = exc or self._error
        while self._unanswered:
            self._answer(None)

    def _answer(self, data: bytes | None) -> None:
        if not (response := self._unanswered.popleft()).cancelled():
            response.set_result(data)


async def connect(host: str, port: int, security: ClientSecurity = OPEN) -> Connection:
    """Connect to a broker, authenticate if needed, and read its API versions.

    Raises:
        Unavailable: The broker is unreachable or untrusted, or timed out.
        BrokerRefused, InvalidRequest: Authentication failed.
    """
    address = f"{host}:{port}"
    try:
        async with asyncio.timeout(TIMEOUT_S):
            _, stream = await asyncio.get_running_loop().create_connection(
                partial(_Stream, address, is_encrypted=security.tls is not None),
                host,
                port,
                ssl=security.tls,
            )
    except ssl.SSLCertVerificationError as error:
        raise Unavailable(
            f"cannot verify the certificate of {address}: {error.verify_message}"
        ) from error
    except ssl.SSLError as error:
        raise Unavailable(
            f"the TLS handshake with {address} failed: {error.reason or error}"
        ) from error
    except (OSError, TimeoutError) as error:
        raise Unavailable(f"no broker can be reached at {address}: {error}") from error
    connection = Connection(address, stream, security.client_id)
    try:
        await connection.learn_versions()
        if security.login is not None:
            # Imported lazily, since most clients need no login.
            from tidings.client.authentication import log_in  # noqa: PLC0415

            is_encrypted = security.tls is not None
            if login := await log_in(connection, security.login, is_encrypted=is_encrypted):
                connection.close()
                return await connect(host, port, replace(security, login=login))
    except BaseException:
        connection.close()
        raise
    return connection
