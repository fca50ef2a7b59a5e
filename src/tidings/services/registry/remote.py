"""Clients for other clusters' registries: over HTTP, or read-only through the schemas topic."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.parse import quote, unquote, urlencode, urlsplit
from urllib.request import (
    HTTPBasicAuthHandler,
    HTTPPasswordMgrWithPriorAuth,
    HTTPSHandler,
    build_opener,
)
from urllib.request import Request as HttpRequest

import msgspec
from starlette.types import ASGIApp

from tidings.client.cluster import Cluster
from tidings.client.schema_topic import SchemaTopic
from tidings.client.security import OAUTHBEARER, OPEN, ClientSecurity
from tidings.errors import Unavailable
from tidings.services.registry.application import RequestHandler, registry_application
from tidings.services.registry.requests import RegistryError, Reply, Request
from tidings.services.registry.routes import handle
from tidings.services.registry.state import Registry

TIMEOUT_S = 30.0
"""The timeout of a request to a registry."""

_HOW_TO_CHANGE = (
    "Schemas are read-only. Start the console with --schema-registry URL to change them."
)

RESPONSE_BYTES_MAX = 64 * 1024 * 1024
"""The maximum size of a forwarded response: enough for all schemas of a large registry."""


def remote_registry(connect: Callable[[], Awaitable[Cluster]], url: str | None) -> ASGIApp:
    """Return a proxy for the registry at `url`.

    If `url` is None, return a read-only registry that is backed by the cluster's schemas topic.
    """
    registry: RequestHandler = TopicRegistry(connect) if url is None else UrlRegistry(url)
    return registry_application(lambda: registry)


class TopicRegistry:
    """Serves read requests from the topic `_schemas` of a cluster."""

    def __init__(self, connect: Callable[[], Awaitable[Cluster]]) -> None:
        """`connect` returns the cluster client that is used to read the topic."""
        self._connect = connect
        self._topic = SchemaTopic()
        self._registry = Registry(self._topic.catalog)
        self._asking = asyncio.Lock()

    async def handle(self, request: Request, *, may_change: bool = True) -> Reply:
        """Handle a request.

        Raises:
            Refused: The response is an error.
            Unavailable: The cluster did not respond.
        """
        del may_change
        if request.method != "GET":
            raise RegistryError(403, _HOW_TO_CHANGE)
        async with self._asking:
            cluster = await self._connect()
            try:
                await self._topic.read_new(cluster)
            finally:
                cluster.close()
            loop = asyncio.get_running_loop()
            return await loop.run_in_executor(None, partial(handle, self._registry, request))


class UrlRegistry:
    """Forwards requests to a registry."""

    def __init__(self, url: str, security: ClientSecurity = OPEN) -> None:
        """Use the registry at a URL. Credentials in the URL take precedence over `security`."""
        parts = urlsplit(url)
        self._url = parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl().rstrip("/")
        self._token: str | None = None
        passwords = HTTPPasswordMgrWithPriorAuth()
        if parts.username is not None:
            login = unquote(parts.username), unquote(parts.password or "")
            passwords.add_password(None, self._url, *login, is_authenticated=True)
        elif security.login is not None and security.login.mechanism == OAUTHBEARER:
            self._token = security.login.secret
        elif security.login is not None:
            login = security.login.user, security.login.secret
            passwords.add_password(None, self._url, *login, is_authenticated=True)
        self._opener = build_opener(
            HTTPBasicAuthHandler(passwords), HTTPSHandler(context=security.tls)
        )

    async def handle(self, request: Request, *, may_change: bool = True) -> Reply:
        """Forward a request, and return the registry's response.

        Raises:
            Refused: The response is an error.
            Unavailable: The registry did not respond.
        """
        del may_change
        return await asyncio.get_running_loop().run_in_executor(None, self.call, request)

    def call(self, request: Request) -> Reply:
        """Like `handle`, but blocking."""
        path = "/".join(map(_segment, request.path))
        url = f"{self._url}/{path}?{urlencode(request.query, doseq=True)}"
        kind = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        http_request = HttpRequest(url, request.body or None, kind, method=request.method)  # noqa: S310 -- the option allows only HTTP
        if self._token is not None:
            http_request.add_unredirected_header("Authorization", f"Bearer {self._token}")
        try:
            with self._opener.open(http_request, timeout=TIMEOUT_S) as response:
                body = response.read(RESPONSE_BYTES_MAX + 1)
                if len(body) > RESPONSE_BYTES_MAX:
                    raise Unavailable(f"the response of {self._url} is too large")
                return Reply(body.decode(errors="replace"))
        except HTTPError as error:
            with error:
                raise _refused(error) from error
        except (OSError, HTTPException) as error:
            reason = getattr(error, "reason", error)
            raise Unavailable(
                f"the schema registry {self._url} is not responding: {reason}"
            ) from error


def _segment(name: str) -> str:
    """Quote a path segment. A server may resolve plain dots, and then act on another resource."""
    return "%2E" * len(name) if name in (".", "..") else quote(name, safe="")


def _refused(error: HTTPError) -> RegistryError:
    """Convert a registry's HTTP error response to `RegistryError`."""
    try:
        body = msgspec.json.decode(error.read(RESPONSE_BYTES_MAX), type=_ErrorBody)
    except OSError, HTTPException, ValueError, RecursionError:
        return RegistryError(
            error.code, f"the schema registry responded with {error.code} {error.reason}"
        )
    # Registries other than Confluent's may use codes that do not start with the status.
    is_usual = str(body.error_code).startswith(str(error.code))
    return RegistryError(body.error_code if is_usual else error.code, body.message)


class _ErrorBody(msgspec.Struct):
    error_code: int
    message: str
