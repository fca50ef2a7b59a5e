"""Connects containers and this process, through *stand-ins*: containers that run a tunnel.

A stand-in has the host names of the service that it stands for, and listens on its ports. The
tunnel uses the engine's standard streams, so nothing listens outside this machine's loopback, and
no firewall or virtual machine is in the way.
"""

import asyncio
import socket
import threading
from collections.abc import Callable, Coroutine, Iterable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Any

from tidings.trouble.compose.engine import DOCKER, TIMEOUT_S, EngineError, docker, inspect
from tidings.trouble.compose.helpers.tunnel import CHUNK_BYTES, Connection, Tunnel
from tidings.trouble.compose.sandbox import Sandbox

HOST = "127.0.0.1"

Route = Callable[[str, int], tuple[str, int] | None]
"""Returns the local server for a container's name and the port that it has connected to."""

_Forward = Callable[[Connection], Coroutine[Any, Any, None]]


class StandIn:
    """A running stand-in."""

    def __init__(self, name: str, tunnel: Tunnel, gateway: Gateway) -> None:
        self.name = name
        self.tunnel = tunnel
        self._gateway = gateway

    def listen(self, ports: Iterable[int]) -> None:
        """Listen on exactly these ports."""
        if problem := self._gateway.call(self.tunnel.call({"listen": list(ports)})):
            raise EngineError(
                f"the container {self.name} cannot listen: {problem}. "
                "Check that the compose file gives no port to two listeners."
            )

    def address_in(self, networks: Iterable[str]) -> str:
        """Return the stand-in's IP address in the first of these networks that it has joined."""
        own = inspect("container", self.name)[0]["NetworkSettings"]["Networks"]
        return next((own[name]["IPAddress"] for name in networks if name in own), "")

    def reaches(self, host: str, port: int) -> bool:
        """Whether a container accepts connections at a port."""
        return not self._gateway.call(self.tunnel.call({"probe": [host, port]}))


class Gateway:
    """Runs the stand-ins of a project, in a thread of its own. Call `close` in the end."""

    def __init__(self, sandbox: Sandbox) -> None:
        self._sandbox = sandbox
        self._tunnels: list[Tunnel] = []
        self._servers: list[asyncio.Server] = []
        self._loop: asyncio.AbstractEventLoop
        self._tasks: asyncio.TaskGroup
        self._main: asyncio.Task[Any]
        started: Future[None] = Future()
        self._thread = threading.Thread(target=self._run, args=[started], daemon=True)
        self._thread.start()
        started.result()

    def _run(self, started: Future[None]) -> None:
        async def serve() -> None:
            self._loop, main = asyncio.get_running_loop(), asyncio.current_task()
            assert main is not None
            self._main = main
            async with asyncio.TaskGroup() as self._tasks:
                started.set_result(None)
                try:
                    await self._loop.create_future()
                finally:
                    for server in self._servers:
                        server.close()

        with suppress(asyncio.CancelledError):
            asyncio.run(serve())

    def call[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the gateway's thread, and return its result."""
        try:
            return asyncio.run_coroutine_threadsafe(work, self._loop).result(TIMEOUT_S)
        except (ConnectionAbortedError, TimeoutError) as error:
            raise EngineError(
                "a helper container has stopped responding. Check that Docker is running, and try "
                "again."
            ) from error

    def add_stand_in(
        self, networks: Sequence[str], aliases: Sequence[str], route: Route
    ) -> StandIn:
        """Start a stand-in that has the names `aliases` in each network."""
        name = f"{self._sandbox.project}-stand-in-{len(self._tunnels)}"
        options = [f"--network={networks[0]}", *(f"--network-alias={alias}" for alias in aliases)]
        self._sandbox.create_helper(name, "tunnel", options)
        for network in networks[1:]:
            docker("network", "connect", *(f"--alias={alias}" for alias in aliases), network, name)
        self._tunnels.append(self.call(self._attach(name, route)))
        return StandIn(name, self._tunnels[-1], self)

    async def _attach(self, name: str, route: Route) -> Tunnel:
        process = await asyncio.create_subprocess_exec(
            *(DOCKER, "start", "--attach", "--interactive", name),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            start_new_session=True,
        )
        assert process.stdin is not None, "the stream is a pipe"
        assert process.stdout is not None, "the stream is a pipe"
        tunnel = Tunnel((process.stdout, process.stdin), partial(_connect, route))

        async def run() -> None:
            try:
                await tunnel.run()
            finally:
                with suppress(ProcessLookupError):
                    process.kill()
                await process.communicate()

        self._tasks.create_task(run())
        return tunnel

    def publish(self, stand_in: StandIn, host: str, port: int, local_port: int = 0) -> int:
        """Forward a port of this machine's loopback to a container; return that port.

        Raises:
            OSError: The port is in use.
        """
        return self._serve(partial(stand_in.tunnel.forward, peer=host, port=port), local_port)

    def redirect(self, target: Callable[[], tuple[str, int]], local_port: int) -> None:
        """Forward a port of this machine's loopback to a local server; see `publish`."""
        self._serve(partial(_splice, target), local_port)

    def adopt(self, client: socket.socket, port: int) -> None:
        """Forward an accepted connection to a loopback port of this machine."""

        async def start() -> None:
            pair = await asyncio.open_connection(sock=client)
            self._tasks.create_task(_handle(partial(_splice, lambda: (HOST, port)), *pair))

        self.call(start())

    def _serve(self, forward: _Forward, port: int) -> int:
        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            # The server's own task would be collected as garbage once its client is half-closed.
            self._tasks.create_task(_handle(forward, reader, writer))

        self._servers.append(self.call(asyncio.start_server(accept, HOST, port)))
        return int(self._servers[-1].sockets[0].getsockname()[1])

    def mute(self, container: str) -> None:
        """Discard a container's traffic from now on. Thread-safe."""
        for tunnel in self._tunnels:
            tunnel.muted.add(container)

    def drop(self, container: str) -> None:
        """Close the connections of a container that has exited."""

        async def drop() -> None:
            for tunnel in self._tunnels:
                tunnel.drop(container)

        self.call(drop())

    def close(self) -> None:
        """Close all connections, which ends the stand-ins."""
        with suppress(RuntimeError):  # The loop has ended.
            self._loop.call_soon_threadsafe(self._main.cancel)
        self._thread.join(TIMEOUT_S)


async def _handle(
    forward: _Forward, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    try:
        await forward((reader, writer))
    except* OSError, asyncio.CancelledError:
        pass  # One side, or `close`, has ended the connection.
    finally:
        writer.close()


async def _splice(target: Callable[[], tuple[str, int]], client: Connection) -> None:
    server = await asyncio.open_connection(*target())
    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(_copy(client[0], server[1]))
            await _copy(server[0], client[1])
    finally:
        server[1].close()


async def _connect(route: Route, peer: str, port: int) -> Connection:
    if (server := route(peer, port)) is None:
        raise ConnectionRefusedError
    return await asyncio.open_connection(*server)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(CHUNK_BYTES):
        writer.write(data)
        await writer.drain()
    writer.write_eof()
