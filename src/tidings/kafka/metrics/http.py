"""The endpoints `/metrics`, `/healthz`, `/readyz` and `/servingz`.

Any client that can connect may read them.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from starlette.types import ASGIApp

_PLAIN = "text/plain; charset=utf-8"


class PlainResponse(NamedTuple):
    """An HTTP response."""

    status: int
    body: bytes
    content_type: str = _PLAIN


Pages = Mapping[str, Callable[[], Awaitable[PlainResponse]]]
"""Maps each URL path to the function that renders its page."""


def pages_application(pages: Pages) -> ASGIApp:
    """Return an ASGI application that serves these pages for GET and HEAD."""
    from starlette.applications import Starlette  # noqa: PLC0415 -- slow, so imported lazily
    from starlette.requests import Request  # noqa: PLC0415
    from starlette.responses import PlainTextResponse, Response  # noqa: PLC0415
    from starlette.routing import Route  # noqa: PLC0415

    async def answer(request: Request) -> Response:
        page = await pages[request.url.path]()
        return Response(page.body, page.status, {"Content-Type": page.content_type})

    async def nowhere(_request: Request, _error: Exception) -> Response:
        return PlainTextResponse(f"not found; available paths: {', '.join(pages)}\n", 404)

    return Starlette(
        routes=[Route(path, answer) for path in pages], exception_handlers={404: nowhere}
    )
