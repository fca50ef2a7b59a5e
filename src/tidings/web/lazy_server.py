"""Serves HTTP on a socket, and imports the server when the first client connects."""

import asyncio
import logging
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing
from functools import partial
from typing import TYPE_CHECKING

from tidings.web.limits import BODY_BYTES_MAX
from tidings.web.supervision import supervised
from tidings.web.users import IsUser

if TYPE_CHECKING:
    from starlette.types import ASGIApp

    from tidings.web.server import HttpServer

logger = logging.getLogger(__name__)

MakeApplication = Callable[[], "ASGIApp"]
"""Creates the application. It is called once, in a thread, and should import its packages there."""


@asynccontextmanager
async def serving(
    listening: socket.socket,
    make_application: MakeApplication,
    *,
    body_bytes_max: int = BODY_BYTES_MAX,
    is_user: IsUser | None = None,
    knows_logins: bool = False,
    names: Sequence[str] = (),
    tls: ssl.SSLContext | None = None,
) -> AsyncIterator[None]:
    """Serve an application on a listening socket until the block ends, and close the socket.

    Requests in progress are cancelled then. With `is_user` only users get answers; the application
    finds them with `tidings.web.guard.user_of`. One that `knows_logins` refuses others itself, with
    `tidings.web.guard.check_of`. Browsers get answers at localhost, IP addresses and
    the host names `names`. With `tls` the application is served over HTTPS. If it cannot be
    created, that is logged and the socket is closed.
    """

    def load() -> "HttpServer":
        from tidings.web.guard import Guard  # noqa: PLC0415 -- only when a client asks
        from tidings.web.server import HttpServer  # noqa: PLC0415

        guard = Guard(make_application(), is_user, names, knows_logins=knows_logins)
        return HttpServer(guard, body_bytes_max)

    host, port = listening.getsockname()[:2]
    with closing(listening):
        async with supervised(
            f"the HTTP server on {host}:{port}", partial(_serve, listening, load, tls)
        ):
            yield


async def _serve(
    listening: socket.socket, load: Callable[[], "HttpServer"], tls: ssl.SSLContext | None
) -> None:
    await _first_client(listening)
    try:
        server = await asyncio.get_running_loop().run_in_executor(None, load)
    except Exception:
        host, port = listening.getsockname()[:2]
        logger.exception("nothing answers HTTP on %s:%d: loading it failed", host, port)
        listening.close()
        return
    # A server closes its socket, and its successor needs one too.
    with listening.dup() as duplicate:
        await server.run(duplicate, tls)


async def _first_client(listening: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    came = asyncio.Event()
    try:
        loop.add_reader(listening, came.set)
    except NotImplementedError:
        # Windows' event loop cannot report a waiting client, so there everything is loaded at once.
        return
    try:
        await came.wait()
    finally:
        loop.remove_reader(listening)
