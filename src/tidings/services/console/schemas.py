"""Forwards the page's schema requests to a schema registry."""

import re
from typing import TYPE_CHECKING

from starlette.routing import Mount, Route

from tidings.services.console.responses import JsonResponse

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response
    from starlette.types import ASGIApp, Receive, Scope, Send

PATH = "/api/registry"

_TILDE_ESCAPE = re.compile(rb"~([0-7][0-9A-F])")
"""An escape in a subject's name; see `page/shared/names.js`."""

_NONE = "No schema registry is configured. With the 'registry' extra, tidings serve provides one."


def routes(registry: ASGIApp | None) -> list[Route | Mount]:
    """Return the routes of this module."""
    if registry is None:

        async def none(_request: Request) -> Response:
            return JsonResponse({"error": _NONE}, 404)

        return [Route(PATH + "/{path:path}", none, methods=["GET", "POST", "PUT", "DELETE"])]

    async def passed_on(scope: Scope, receive: Receive, send: Send) -> None:
        # The registry splits the raw path itself, because subjects may contain slashes.
        path = _TILDE_ESCAPE.sub(rb"%\1", scope["raw_path"].removeprefix(PATH.encode()))
        await registry({**scope, "raw_path": path}, receive, send)

    return [Mount(PATH, passed_on)]
