"""Lists and changes client quotas."""

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import quotas as client
from tidings.client.changes.quotas import plan_quota_change
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.changes import Change, carry_out
from tidings.services.console.responses import JsonResponse, body_of


class QuotaChange(Change):
    """New limits for a set of clients. Null removes a limit, and others stay as they are."""

    clients: dict[str, str | None]
    """The clients to which the limits apply; see `client.Clients`."""
    limits: dict[str, str | None]
    """The limits by quota name, as the user has typed them, such as `10MiB/s`."""


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module."""

    async def listed(_request: Request) -> Response:
        async with pool.cluster() as cluster:
            return JsonResponse([quota._asdict() for quota in await client.quotas(cluster)])

    async def change(request: Request) -> Response:
        body = await body_of(request, QuotaChange)
        if not body.limits:
            raise HTTPException(400, "Enter at least one limit.")
        async with pool.cluster() as cluster:
            plan = await plan_quota_change(cluster, body.clients, body.limits)
            return await carry_out(body, plan)

    return [Route("/api/quotas", listed), Route("/api/quotas", change, methods=["PATCH"])]
