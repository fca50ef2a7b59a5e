"""The tables of topics, for queries, from the catalog of a Tidings broker.

The broker says where its catalog is, if this machine can reach that. Other brokers know none. A
table that cannot be read is none: its topic has the same records.
"""

import asyncio
import http.client
from base64 import b64encode
from collections.abc import Mapping
from http import HTTPStatus
from types import MappingProxyType
from typing import NamedTuple
from urllib.parse import quote

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client.cluster import Cluster
from tidings.client.security import OAUTHBEARER, ClientSecurity
from tidings.data.sql.source import TableFiles
from tidings.errors import TidingsError, Unavailable
from tidings.protocol.extensions import CATALOG_ENDPOINT
from tidings.protocol.wire.schema import Entity

PATIENCE_S = 10.0

_LOOPBACK = ("127.0.0.1", "::1", "localhost")

ANSWER_BYTES_MAX = 16 * 1024 * 1024


class Answer(NamedTuple):
    """A response of the catalog."""

    status: int
    body: bytes


class CatalogTables:
    """Reads tables as the user who is logged in to the cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._catalog: http.client.HTTPConnection | None = None
        self._is_known = False
        self._turn = asyncio.Lock()

    async def table(self, topic: str) -> TableFiles | None:
        """See `Tables`."""
        try:
            answer = await self._ask(f"/v1/queries/{quote(topic, safe='')}")
            if answer is None or answer.status != HTTPStatus.OK:
                return None
            return msgspec.json.decode(answer.body, type=TableFiles)
        except (Unavailable, ValueError):
            return None

    async def file(self, topic: str, name: str, position: int) -> bytes | None:
        """See `Tables`."""
        answer = await self._ask(f"/v1/queries/{quote(topic, safe='')}/{name}?position={position}")
        if answer is None or answer.status == HTTPStatus.NOT_FOUND:
            return None
        if answer.status != HTTPStatus.OK:
            raise Unavailable(f"the catalog answers {answer.status}: {answer.body!r:.200}")
        return answer.body

    async def _ask(self, path: str) -> Answer | None:
        """Return what the catalog answers; None without one."""
        async with self._turn:
            if not self._is_known:
                self._catalog = await _catalog_of(self._cluster)
                self._is_known = True
            if self._catalog is None:
                return None
            return await _get(self._catalog, path, _login(self._cluster.security))


async def _get(
    catalog: http.client.HTTPConnection,
    path: str,
    headers: Mapping[str, str] = MappingProxyType({}),
) -> Answer:
    def get() -> Answer:
        try:
            catalog.request("GET", path, headers=headers)
            response = catalog.getresponse()
            return Answer(response.status, response.read(ANSWER_BYTES_MAX))
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(f"the catalog does not answer: {error}") from error
        finally:
            catalog.close()  # The next request connects again.

    return await asyncio.get_running_loop().run_in_executor(None, get)


async def _catalog_of(cluster: Cluster) -> http.client.HTTPConnection | None:
    """Return a connection to the catalog that a broker names."""
    try:
        found = await cluster.first.ask("describe_cluster", endpoint_type=CATALOG_ENDPOINT)
        is_one = getattr(found, "endpoint_type", None) == CATALOG_ENDPOINT
        if found.error_code != ErrorCode.none or not is_one or not found.brokers:
            return None
        catalog = _connection(found.brokers[0], cluster.security)
        # Through a tunnel, something else may be there, which must not get a password.
        answer = await _get(catalog, "/v1/queries")
    except TidingsError:
        return None
    return catalog if answer == Answer(HTTPStatus.OK, found.cluster_id.encode()) else None


def _connection(place: Entity, security: ClientSecurity) -> http.client.HTTPConnection:
    if place.rack == "https":
        return http.client.HTTPSConnection(
            place.host, place.port, timeout=PATIENCE_S, context=security.tls
        )
    if security.login is not None and place.host not in _LOOPBACK:
        raise Unavailable("others could read the password")
    return http.client.HTTPConnection(place.host, place.port, timeout=PATIENCE_S)


def _login(security: ClientSecurity) -> dict[str, str]:
    login = security.login
    if login is None or login.mechanism == OAUTHBEARER:
        return {}
    user = b64encode(f"{login.user}:{login.secret}".encode()).decode()
    return {"Authorization": f"Basic {user}"}
