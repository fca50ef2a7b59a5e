"""Serves HTTP on a socket, deferring the server's import until the first client connects."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing
from functools import partial
from typing import TYPE_CHECKING

from tidings.system.loopback import ServerSocket, sockets_of
from tidings.web.limits import BODY_BYTES_MAX
from tidings.web.supervision import supervised
from tidings.web.users import IsUser

if TYPE_CHECKING:
    from starlette.types import ASGIApp

    from tidings.web.server import HttpServer

logger = logging.getLogger(__name__)

type MakeApplication = Callable[[], ASGIApp]
"""The application factory. It is called once, in a thread, and should do its imports there."""


@asynccontextmanager
async def serving(
    listening: ServerSocket,
    make_application: MakeApplication,
    *,
    body_bytes_max: int = BODY_BYTES_MAX,
    is_user: IsUser | None = None,
    knows_logins: bool = False,
    names: Sequence[str] = (),
    tls: ssl.SSLContext | None = None,
) -> AsyncIterator[None]:
    """Serve an application on a listening socket for the duration of the block.

    On exit, requests in progress are cancelled and the socket is closed. If the application cannot
    be created, the error is logged and the socket is closed.

    With `is_user`, requests require a login, and `tidings.web.guard.user_of` returns the user. With
    `knows_logins`, the application authenticates requests itself, using
    `tidings.web.guard.check_of`. Browsers may use localhost, IP addresses and the host names in
    `names`. With `tls`, the application is served over HTTPS.
    """

    def load() -> HttpServer:
        from tidings.web.guard import Guard  # noqa: PLC0415 -- only when a client asks
        from tidings.web.server import HttpServer  # noqa: PLC0415

        guard = Guard(
            make_application(), is_user, names, knows_logins=knows_logins, bound_host=host
        )
        return HttpServer(guard, body_bytes_max)

    host, port = listening.getsockname()[:2]
    with closing(listening):
        async with supervised(
            f"the HTTP server on {host}:{port}", partial(_serve, listening, load, tls)
        ):
            yield


async def _serve(
    listening: ServerSocket, load: Callable[[], HttpServer], tls: ssl.SSLContext | None
) -> None:
    await _first_client(listening)
    try:
        server = await asyncio.get_running_loop().run_in_executor(None, load)
    except Exception:
        host, port = listening.getsockname()[:2]
        logger.exception("cannot serve HTTP on %s:%d: the application failed to load", host, port)
        listening.close()
        return
    # The server closes its socket, so keep the original open for restarts.
    with listening.dup() as duplicate:
        await server.run(duplicate, tls)


async def _first_client(listening: ServerSocket) -> None:
    loop = asyncio.get_running_loop()
    came = asyncio.Event()
    for bound in sockets_of(listening):
        loop.add_reader(bound, came.set)
    try:
        await came.wait()
    finally:
        for bound in sockets_of(listening):
            loop.remove_reader(bound)
