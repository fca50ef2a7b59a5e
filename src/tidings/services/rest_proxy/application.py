"""The proxy as an ASGI application."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import HTTPConnection
from starlette.types import ASGIApp, Receive, Scope, Send

from tidings.client.errors import BrokerRefused
from tidings.errors import TidingsError
from tidings.services.access import Access, Reach
from tidings.services.rest_proxy import positions, producing, reading, topics
from tidings.services.rest_proxy.consumers import Consumers
from tidings.services.rest_proxy.messages import Failure, answer, explain
from tidings.services.rest_proxy.schemas import ProxySchemas
from tidings.services.visitors import Visitor, visitor
from tidings.web.guard import user_of

_FAILURES = (Failure, HTTPException, TidingsError, BrokerRefused, ExceptionGroup)


def proxy_application(reach: Reach, registry: ASGIApp | None, rng: Random) -> Starlette:
    """Return the proxy of the cluster that `reach` connects to, with its schema registry."""
    access = Access(reach)
    consumers = Consumers(reach, rng)
    schemas = ProxySchemas(registry)

    @asynccontextmanager
    async def lifespan(_application: Starlette) -> AsyncIterator[None]:
        async with asyncio.TaskGroup() as tasks:
            beating = tasks.create_task(consumers.run())
            yield
            beating.cancel()
            await consumers.close()
        access.close()

    return Starlette(
        routes=[
            *topics.routes(access),
            *producing.routes(access, schemas),
            *reading.routes(access, consumers, schemas),
            *positions.routes(consumers),
        ],
        middleware=[Middleware(_Visitors)],
        exception_handlers=dict.fromkeys(_FAILURES, explain),
        lifespan=lifespan,
    )


class _Visitors:
    """Tells the handlers who asks, and refuses pages of web sites: they could send records."""

    def __init__(self, application: ASGIApp) -> None:
        self._application = application

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._application(scope, receive, send)
            return
        host = scope["client"][0] if scope["client"] else ""
        visitor.set(Visitor(host, user_of(scope)))
        headers = HTTPConnection(scope).headers
        if headers.get("sec-fetch-site", "none") != "none" or "origin" in headers:
            refusal = answer({"error_code": 403, "message": "Web pages may not use this."})
            refusal.status_code = 403
            await refusal(scope, receive, send)
            return
        await self._application(scope, receive, send)
