"""Forwards the page's schema requests to a schema registry."""

import re
from http import HTTPStatus
from typing import TYPE_CHECKING

from starlette.requests import Request
from starlette.routing import Mount, Route

from tidings.services.console.responses import JsonResponse, is_on

if TYPE_CHECKING:
    from starlette.responses import Response
    from starlette.types import ASGIApp, Message, Receive, Scope, Send

PATH = "/api/registry"

_TILDE_ESCAPE = re.compile(rb"~([0-7][0-9A-F])")
"""An escape in a subject's name; see `page/shared/names.js`."""

_NONE = "No schema registry is configured. With the 'registry' extra, tidings serve provides one."


def routes(registry: ASGIApp | None) -> list[Route | Mount]:
    """Return the routes of this module.

    With `if_exists=1`, the response for a missing resource is `null`. A browser logs each 404 as an
    error, also one that the page expects.
    """
    if registry is None:

        async def none(_request: Request) -> Response:
            return JsonResponse({"error": _NONE}, 404)

        return [Route(PATH + "/{path:path}", none, methods=["GET", "POST", "PUT", "DELETE"])]

    async def passed_on(scope: Scope, receive: Receive, send: Send) -> None:
        # The registry splits the raw path itself, because subjects may contain slashes.
        path = _TILDE_ESCAPE.sub(rb"%\1", scope["raw_path"].removeprefix(PATH.encode()))
        allows_missing, is_missing = is_on(Request(scope), "if_exists"), False

        async def send_unless_missing(message: Message) -> None:
            nonlocal is_missing
            if allows_missing and message.get("status") == HTTPStatus.NOT_FOUND:
                is_missing = True
            elif not is_missing:
                await send(message)

        await registry({**scope, "raw_path": path}, receive, send_unless_missing)
        if is_missing:
            await JsonResponse(None)(scope, receive, send)

    return [Mount(PATH, passed_on)]
