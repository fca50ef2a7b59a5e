"""Lists and changes client quotas."""

from collections.abc import AsyncIterator
from contextlib import suppress
from math import isfinite

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import quotas as client
from tidings.client.changes.plan import Plan, nothing_to_do
from tidings.client.cluster import Cluster
from tidings.errors import InvalidRequest
from tidings.inputs.quantities import read_size, size_in_words
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.changes import Change, carry_out
from tidings.services.console.responses import JsonResponse, body_of


class QuotaChange(Change):
    """New limits for a set of clients. Null removes a limit, and others stay as they are."""

    clients: dict[str, str | None]
    """The clients to which the limits apply; see `client.Clients`."""
    limits: dict[str, str | None]
    """Numeric limits by quota name. Byte rates may have units, such as `10MiB`."""


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module."""

    async def listed(_request: Request) -> Response:
        async with pool.cluster() as cluster:
            return JsonResponse([quota._asdict() for quota in await client.quotas(cluster)])

    async def change(request: Request) -> Response:
        body = await body_of(request, QuotaChange)
        async with pool.cluster() as cluster:
            return await carry_out(body, await _plan(cluster, body))

    return [Route("/api/quotas", listed), Route("/api/quotas", change, methods=["PATCH"])]


async def _plan(cluster: Cluster, change: QuotaChange) -> Plan:
    if not change.limits:
        raise HTTPException(400, "Enter at least one limit.")
    wanted = {name: _number(name, text) if text else None for name, text in change.limits.items()}
    quotas = await client.quotas(cluster)
    old = next((quota.limits for quota in quotas if quota.clients == change.clients), {})
    new = {name: limit for name, limit in wanted.items() if limit != old.get(name)}
    if not new:
        return nothing_to_do("The quota is already like that.")

    async def act() -> AsyncIterator[str]:
        await client.change_quota(cluster, change.clients, new)
        for name, limit in new.items():
            yield f"{name} is {_in_words(name, limit)} now."

    words = [
        f"{name}: {_in_words(name, limit)}"
        + (f", instead of {_in_words(name, old[name])}." if name in old else ".")
        for name, limit in new.items()
    ]
    return Plan(words, act, sorted(old.items()), destroys=not old.keys().isdisjoint(new))


def _in_words(name: str, limit: float | None) -> str:
    if limit is None:
        return "not set"
    if name.endswith("_byte_rate"):
        return f"{size_in_words(int(limit))} a second"
    return f"{limit:,g} %" if name.endswith("_percentage") else f"{limit:,g} a second"


def _number(name: str, text: str) -> float:
    """Parse a quota value.

    Raises:
        InvalidRequest: The value is not a number, or has an unknown unit.
    """
    size = read_size(text) if name.endswith("_byte_rate") else None
    with suppress(ValueError, OverflowError):
        if isfinite(number := float(text if size is None else size)):
            return number
    raise InvalidRequest(f"{text!r} is not a number.")
