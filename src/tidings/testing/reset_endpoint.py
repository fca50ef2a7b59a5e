"""Lets a test suite in any language empty its broker, with one HTTP request."""

import asyncio
import secrets
from functools import partial
from typing import TYPE_CHECKING, Protocol

from tidings.errors import InvalidRequest
from tidings.kafka.server.listeners import listen_for_clients
from tidings.web.lazy_server import serving

if TYPE_CHECKING:
    from starlette.types import ASGIApp

_HOST = "127.0.0.1"

_QUERIES = {"": False, "keep_clients=false": False, "keep_clients=true": True}


class _Reset(Protocol):
    def __call__(self, *, keep_clients: bool) -> None: ...


class ResetEndpoint:
    """Serves `POST url` in the broker's thread, across restarts."""

    def __init__(self, reset: _Reset, tasks: asyncio.TaskGroup) -> None:
        """Listen on a free port. `reset` is called in another thread, and may refuse."""
        self._reset = reset
        self._turn = asyncio.Lock()
        self._socket = listen_for_clients(_HOST, 0)
        # Only the processes that were given the URL can use it.
        self._path = f"/reset/{secrets.token_urlsafe(12)}"
        self.url = f"http://{_HOST}:{self._socket.getsockname()[1]}{self._path}"
        self._task = tasks.create_task(self._serve(), name="reset endpoint")

    def stop(self) -> None:
        """Stop serving."""
        self._task.cancel()

    async def _serve(self) -> None:
        async with serving(self._socket, self._application):
            await asyncio.get_running_loop().create_future()

    def _application(self) -> ASGIApp:
        from starlette.requests import Request  # noqa: PLC0415 -- on the first request
        from starlette.responses import PlainTextResponse, Response  # noqa: PLC0415
        from starlette.routing import Route, Router  # noqa: PLC0415

        async def reset(request: Request) -> Response:
            keep_clients = _QUERIES.get(request.url.query)
            if keep_clients is None:
                return PlainTextResponse("The only parameter is keep_clients=true.\n", 400)
            try:
                async with self._turn:
                    await asyncio.get_running_loop().run_in_executor(
                        None, partial(self._reset, keep_clients=keep_clients)
                    )
            except InvalidRequest as error:
                return PlainTextResponse(f"{error}\n", 409)
            return Response(status_code=204)

        return Router([Route(self._path, reset, methods=["POST"])])
