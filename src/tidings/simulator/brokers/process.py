"""Simulated processes, and an event loop that tracks which process owns each callback.

A task inherits the context variables of the task that creates it, and so do its callbacks. So the
loop can hold back all callbacks and timers of a process, as SIGSTOP does, and it knows which
process opens a connection.
"""

import asyncio
import contextvars
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

from tidings.testing.loop import SimHandle, SimLoop

_PROCESS: Final[contextvars.ContextVar[SimulatedProcess | None]] = contextvars.ContextVar(
    "process", default=None
)


class SimulatedProcess:
    """A process on a separate host."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.is_stopped = False
        # Whether the process has ended and can no longer have any effect.
        self.is_over = False
        # All of its code runs with these context variables.
        self.context = contextvars.copy_context()
        self.context.run(_PROCESS.set, self)
        self.held: list[SimHandle] = []


def current_process() -> SimulatedProcess:
    """Return the process to which the calling code belongs."""
    process = _PROCESS.get()
    assert process is not None, "only processes connect and listen"
    return process


ProtocolFactory = Callable[[], asyncio.BaseProtocol]


class Listening(Protocol):
    """A stand-in for a listening socket and its server."""

    def serve(self, factory: ProtocolFactory) -> None:
        """Accept connections from now on."""

    def close(self) -> None:
        """Stop accepting connections."""


Connect = Callable[
    [ProtocolFactory, str, int], Awaitable[tuple[asyncio.Transport, asyncio.BaseProtocol]]
]


class ProcessLoop(SimLoop):
    """An event loop that runs several simulated processes, connected by a network."""

    def __init__(self) -> None:
        super().__init__()
        # The context variables of code outside all processes.
        self.outside = contextvars.copy_context()
        # Processes with held-back callbacks.
        self._stopped: dict[SimulatedProcess, None] = {}
        self.is_ending = False
        # Set when the network is created.
        self.connect: Connect

    def _holds_back(self, handle: SimHandle) -> bool:
        process = handle.variables.get(_PROCESS)
        if process is None or not process.is_stopped or self.is_ending:
            return False
        self._stopped[process] = None
        process.held.append(handle)
        return True

    def note_progress(self) -> None:
        """Reset the count of callbacks that leads to a `LivelockError`.

        Call this for a step of work that must end, and that may take no virtual time.
        """
        self._steps = 0

    def resume(self, process: SimulatedProcess) -> None:
        """Resume a paused process: run the callbacks that are due."""
        process.is_stopped = False
        callbacks, process.held = process.held, []
        self._stopped.pop(process, None)
        self._ready.extend(callbacks)

    def cancel_all(self) -> None:
        """See `SimLoop`; paused processes are resumed first."""
        self.is_ending = True
        for process in list(self._stopped):
            self.resume(process)
        super().cancel_all()

    async def create_connection(  # type: ignore[override]  # of what asyncio can, what is used
        self, protocol_factory: ProtocolFactory, host: str, port: int, **_options: object
    ) -> tuple[asyncio.Transport, asyncio.BaseProtocol]:
        """See `asyncio`."""
        return await self.connect(protocol_factory, host, port)

    async def create_server(  # type: ignore[override]  # of what asyncio can, what is used
        self,
        protocol_factory: ProtocolFactory,
        _host: None = None,
        _port: None = None,
        *,
        sock: Listening,
        **_options: object,
    ) -> Listening:
        """See `asyncio`; `sock` comes from the network."""
        sock.serve(protocol_factory)
        return sock


def new_process_loop() -> ProcessLoop:
    """Return a new event loop at virtual time 0."""
    return ProcessLoop()  # type: ignore[abstract]  # see `tidings.testing.loop.new_loop`
