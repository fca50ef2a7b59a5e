"""Lists and aborts open transactions."""

from collections.abc import AsyncIterator

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import transactions
from tidings.client.changes.plan import Plan
from tidings.client.cluster import Cluster
from tidings.clock import SystemClock
from tidings.inputs.quantities import counted
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.changes import Change, carry_out
from tidings.services.console.responses import JsonResponse, body_of

COUNT_MAX = 200
"""The maximum number of transactions to describe. The rest are only counted."""

_OPEN = ("Ongoing", "PrepareCommit", "PrepareAbort")

_ENDED = "The transaction has already ended."


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module."""

    async def listed(_request: Request) -> Response:
        async with pool.cluster() as cluster:
            ids = [
                name
                for name, _, state in await transactions.transactional_ids(cluster)
                if state in _OPEN
            ]
            described = [await transactions.describe(cluster, name) for name in ids[:COUNT_MAX]]
        return JsonResponse(
            {
                "transactions": [transaction._asdict() for transaction in described],
                "count": len(ids),
            }
        )

    async def abort(request: Request) -> Response:
        name = request.query_params.get("id")
        if name is None:
            raise HTTPException(400, "The parameter id is required.")
        change = await body_of(request, Change)
        async with pool.cluster() as cluster:
            return await carry_out(change, await _abort_plan(cluster, name))

    return [
        Route("/api/transactions", listed),
        Route("/api/transactions", abort, methods=["DELETE"]),
    ]


async def _abort_plan(cluster: Cluster, name: str) -> Plan:
    transaction = await transactions.describe(cluster, name)
    if not transaction.is_ongoing:
        raise HTTPException(409, _ENDED)

    async def act() -> AsyncIterator[str]:
        await transactions.fence(cluster, name)
        yield "Transaction aborted."

    age_s = max(SystemClock().now_ms() - transaction.started_ms, 0) // 1000
    words = [
        f"This transaction has been open for {counted(age_s, 'second')}.",
        "read_committed consumers will never see its records, and its producer will be fenced.",
    ]
    facts = transaction.producer_id, transaction.epoch, transaction.started_ms
    lines = [f"{topic}, partition {number}" for topic, number in transaction.partitions]
    return Plan(
        words, act, facts, lines=lines, if_changed=f"{_ENDED} Its producer has begun another."
    )
