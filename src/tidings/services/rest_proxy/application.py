"""The REST proxy as an ASGI application."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import ClientDisconnect
from starlette.types import ASGIApp, Receive, Scope, Send

from tidings.client.errors import BrokerRefused
from tidings.errors import TidingsError
from tidings.services.connection_pool import ConnectAs, ConnectionPool
from tidings.services.rest_proxy import instances, positions, producer, records, topics
from tidings.services.rest_proxy.consumers import Consumers
from tidings.services.rest_proxy.messages import Failure, error_response
from tidings.services.rest_proxy.schemas import ProxySchemas
from tidings.services.visitors import visitor, visitor_of
from tidings.web.forwarding import without_prefix
from tidings.web.supervision import supervised

_FAILURES = (Failure, HTTPException, TidingsError, BrokerRefused, ExceptionGroup, ClientDisconnect)


def proxy_application(reach: ConnectAs, registry: ASGIApp | None, rng: Random) -> Starlette:
    """Return the proxy application for the cluster that `reach` connects to, using `registry`."""
    pool = ConnectionPool(reach)
    consumers = Consumers(reach, rng)
    schemas = ProxySchemas(registry)

    @asynccontextmanager
    async def lifespan(_application: Starlette) -> AsyncIterator[None]:
        async with supervised("the REST proxy's heartbeats", consumers.run):
            yield
        await consumers.close()
        pool.close()

    return Starlette(
        routes=[
            *topics.routes(pool),
            *producer.routes(pool, schemas),
            *instances.routes(consumers),
            *records.routes(pool, consumers, schemas),
            *positions.routes(consumers),
        ],
        middleware=[Middleware(_RequestContext)],
        exception_handlers=dict.fromkeys(_FAILURES, error_response),
        lifespan=lifespan,
    )


class _RequestContext:
    """Records the sender of a request, and ignores a trailing slash as Confluent's proxy does."""

    def __init__(self, app: ASGIApp) -> None:
        self._application = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http":
            visitor.set(visitor_of(scope))
            scope = without_prefix(scope)
            scope["path"] = scope["path"].rstrip("/") or "/"
        await self._application(scope, receive, send)
