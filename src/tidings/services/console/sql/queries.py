"""Runs SQL queries on topics with the visitor's permissions."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route

from tidings.client.topic_source import ClusterSource
from tidings.data.sql.messages import Done, Progress, QueryRequest
from tidings.data.sql.query_process import Queries
from tidings.errors import InvalidRequest
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.responses import FAILURES, JsonResponse, failure
from tidings.system import extras
from tidings.web.guard import OWN_PAGE_HEADER


def routes(pool: ConnectionPool, queries: Queries) -> list[Route]:
    """Return the routes of this module. The caller must close `queries` on shutdown."""

    async def topics(_request: Request) -> Response:
        """Return the topics that the visitor may read, and prepare to run a query."""
        extras.SQL.require("SQL")
        async with pool.cluster() as cluster:
            names = await ClusterSource(cluster).topics()
        await queries.prepare()
        return JsonResponse({"topics": names})

    async def fields(request: Request) -> Response:
        """Return the fields of a topic with their types."""
        extras.SQL.require("SQL")
        steps = _steps(QueryRequest(fields_of=request.path_params["topic"]))
        async with aclosing(steps):
            last = [step async for step in steps][-1]
        assert isinstance(last, Done), "it is the last one"
        if last.reason:
            raise InvalidRequest(last.reason)
        return Response(last.result, media_type="application/json")

    async def answer(request: Request) -> Response:
        """Stream a query's progress and result as JSON Lines."""
        extras.SQL.require("SQL")
        if OWN_PAGE_HEADER not in request.headers:
            # A cross-site link must not be able to start an expensive query.
            raise HTTPException(403, f"A query needs the header {OWN_PAGE_HEADER}.")
        parameters = request.query_params
        download = parameters.get("download", "")
        if download not in ("", "csv", "jsonl"):
            raise HTTPException(400, "The parameter download must be csv or jsonl.")
        time_zone = parameters.get("time_zone", "UTC")
        query = QueryRequest(parameters.get("q", ""), time_zone=time_zone, download=download)
        return StreamingResponse(_lines(_steps(query)), media_type="application/x-ndjson")

    async def _steps(query: QueryRequest) -> AsyncGenerator[Progress | Done]:
        async with (
            pool.cluster() as cluster,
            aclosing(queries.execute(ClusterSource(cluster), query)) as steps,
        ):
            async for step in steps:
                yield step

    return [
        Route("/api/sql", answer),
        Route("/api/sql/topics", topics),
        Route("/api/sql/topics/{topic}", fields),
    ]


async def _lines(steps: AsyncGenerator[Progress | Done]) -> AsyncIterator[bytes]:
    async with aclosing(steps):
        try:
            async for step in steps:
                yield _line(step)
        except FAILURES as error:
            yield _line(Done(reason=failure(error)[1]))


def _line(step: Progress | Done) -> bytes:
    if isinstance(step, Done) and not step.reason:
        return step.result + b"\n"
    body = {"error": step.reason} if isinstance(step, Done) else step
    return msgspec.json.encode(body) + b"\n"
