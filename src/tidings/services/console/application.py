"""The console as an ASGI application: the web page and its API handlers."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from starlette.applications import Starlette
from starlette.datastructures import MutableHeaders
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Match, Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send

import tidings
from tidings.client.acls import word
from tidings.client.visibility import DESCRIBE_ALL, missing_right
from tidings.data.sql.query_process import Queries
from tidings.services.connection_pool import ConnectAs, ConnectionPool
from tidings.services.console import (
    acls,
    brokers,
    files,
    groups,
    quotas,
    records,
    resending,
    schemas,
    tables,
    topics,
    transactions,
    upload,
    users,
)
from tidings.services.console.lag_history import LagHistory
from tidings.services.console.responses import FAILURES, JsonResponse, explain
from tidings.services.console.sql import queries as sql
from tidings.services.visitors import visitor, visitor_of
from tidings.web.forwarding import without_prefix
from tidings.web.supervision import supervised

_HEADERS = {
    "Cache-Control": "no-store",  # The next user of a browser can read its disk cache.
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


class RequestContext:
    """Middleware that records each request's sender and stops other sites embedding responses."""

    def __init__(self, app: ASGIApp, *, knows_visitors: bool) -> None:
        """If `knows_visitors` is false, all visitors have the same permissions."""
        self._application = app
        self._knows_visitors = knows_visitors

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a request."""
        if scope["type"] != "http":
            await self._application(scope, receive, send)
            return

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in _HEADERS.items():
                    headers.setdefault(name, value)
            await send(message)

        if self._knows_visitors:
            visitor.set(visitor_of(scope))
        await self._application(without_prefix(scope), receive, send_with_headers)


class _ReadOnly:
    """Middleware that allows only the methods that read, so a new route for changes is closed."""

    def __init__(self, app: ASGIApp) -> None:
        self._application = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan" or scope.get("method") in ("GET", "HEAD"):
            await self._application(scope, receive, send)
        else:
            await JsonResponse({"error": "This console is read-only."}, 403)(scope, receive, send)


class _PageRoute(Route):
    """Matches every path outside the API, because the page has routes of its own."""

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        return (Match.NONE, {}) if scope["path"].startswith("/api/") else super().matches(scope)


def console_application(
    reach: ConnectAs,
    address: str,
    *,
    metrics_url: str | None = None,
    knows_visitors: bool = False,
    is_read_only: bool = False,
    registry: ASGIApp | None = None,
    table_of: tables.TableOf | None = None,
) -> Starlette:
    """Return the console application for the cluster that `reach` connects to.

    `address` is the cluster address to display. If `knows_visitors` is true, each visitor has their
    own permissions. Otherwise, all visitors share the permissions of `reach`. A read-only console
    refuses every change, whatever the visitor's permissions.
    """
    pool = ConnectionPool(reach)
    history = LagHistory(pool)
    queries = Queries()

    async def about(_request: Request) -> Response:
        history.visited()
        user = visitor.get().user
        return JsonResponse(
            {
                "version": tidings.__version__,
                "address": address,
                "user": None if user is None else user.name,
            }
        )

    async def missing_rights(request: Request) -> Response:
        """Return the rights without which the lists of these kinds of resources may have gaps."""
        names = request.query_params.get("of", "").split(",")
        kinds = [kind for kind in DESCRIBE_ALL if word(kind) in names]
        async with pool.cluster() as cluster:
            rights = [await missing_right(cluster, kind) for kind in kinds]
        return JsonResponse([*dict.fromkeys(filter(None, rights))])

    @asynccontextmanager
    async def lifespan(_application: Starlette) -> AsyncIterator[None]:
        async with supervised("the console's lag history", history.run):
            yield
        queries.close()
        pool.close()

    middleware = [Middleware(RequestContext, knows_visitors=knows_visitors)]
    if is_read_only:
        middleware.append(Middleware(_ReadOnly))
    return Starlette(
        routes=[
            Route("/api/about", about),
            Route("/api/missing-rights", missing_rights),
            *topics.routes(pool),
            *records.routes(pool),
            *resending.routes(pool),
            *upload.routes(pool),
            *sql.routes(pool, queries),
            *groups.routes(pool, history),
            *transactions.routes(pool),
            *schemas.routes(registry),
            *tables.routes(table_of),
            *brokers.routes(pool, metrics_url),
            *acls.routes(pool),
            *users.routes(pool),
            *quotas.routes(pool),
            files.route(),
            _PageRoute(
                "/{path:path}", partial(files.index, is_read_only=is_read_only), name="page"
            ),
        ],
        middleware=middleware,
        exception_handlers=dict.fromkeys(FAILURES, explain),
        lifespan=lifespan,
    )
