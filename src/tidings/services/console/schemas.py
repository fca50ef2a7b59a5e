"""Schemas: passes requests of the page to a schema registry unchanged."""

from typing import TYPE_CHECKING

from starlette.routing import Mount, Route

from tidings.services.console.answers import Json

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response
    from starlette.types import ASGIApp, Receive, Scope, Send

PATH = "/api/registry"

_NONE = "No schema registry is configured. With the 'registry' extra, tidings serve provides one."


def routes(registry: "ASGIApp | None") -> list[Route | Mount]:
    """Return the routes of this module."""
    if registry is None:

        async def none(_request: "Request") -> "Response":
            return Json({"error": _NONE}, 404)

        return [Route(PATH + "/{path:path}", none, methods=["GET", "POST", "PUT", "DELETE"])]

    async def passed_on(scope: "Scope", receive: "Receive", send: "Send") -> None:
        # It cuts the path itself, as subjects may have slashes. It takes no changes from web pages:
        # `Safety` has seen that this one is ours.
        path = scope["raw_path"].removeprefix(PATH.encode())
        headers = [each for each in scope["headers"] if each[0] != b"origin"]
        await registry({**scope, "raw_path": path, "headers": headers}, receive, send)

    return [Mount(PATH, passed_on)]
