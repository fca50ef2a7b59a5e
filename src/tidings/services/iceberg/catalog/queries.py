"""Hands out the files of tables to `tidings sql` and the console, which need no Iceberg for them.

See `tidings.client.catalog_tables`, which asks.
"""

import re

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.kafka.broker import Broker
from tidings.services.iceberg.catalog.table_source import ReadableTables
from tidings.services.iceberg.catalog.tables import Refused, no_table
from tidings.services.iceberg.catalog.visitors import Visitors


def routes(broker: Broker, visitors: Visitors) -> list[Route]:
    """Return the routes of this module."""

    async def about(_request: Request) -> Response:
        """Say whose catalog this is, to a client that is about to send a password."""
        return Response(broker.cluster_id, media_type="text/plain")

    async def table(request: Request) -> Response:
        """Return which files have the rows of a table, and up to which offsets."""
        client = await visitors.client_of(request)
        name = request.path_params["table"]
        found = await ReadableTables(broker, client).table(name)
        if found is None:
            raise no_table(name)
        return Response(msgspec.json.encode(found), media_type="application/json")

    async def part(request: Request) -> Response:
        """Return a part of such a file."""
        client = await visitors.client_of(request)
        name, file = request.path_params["table"], request.path_params["file"]
        position = request.query_params.get("position", "")
        if not re.fullmatch(r"[0-9]{1,18}", position):
            raise HTTPException(400, "The position must be a number.")
        data = await ReadableTables(broker, client).file(name, file, int(position))
        if data is None:
            raise Refused(404, "NotFoundException", "There is no such file any more.")
        return Response(data, media_type="application/octet-stream")

    return [
        Route("/v1/queries", about),
        Route("/v1/queries/{table}", table),
        Route("/v1/queries/{table}/{file:path}", part),
    ]
