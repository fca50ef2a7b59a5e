"""Runs a module of Tidings in a child process, and exchanges messages with it over pipes.

Each message is MessagePack with a 4-byte length prefix. A child inherits none of the environment
variables that may hold secrets, and it exits when its parent does.
"""

import asyncio
import os
import signal
import struct
import subprocess
import sys
import threading
import time
from contextlib import suppress
from typing import IO, Self

import msgspec

WATCH_INTERVAL_S = 0.5
"""How often a child checks that its parent is alive."""

WRITE_BYTES_MAX = 1024 * 1024
"""The chunk size in which the event loop writes a message."""

_LENGTH = struct.Struct(">I")

_INHERITED = ("PATH", "LD_LIBRARY_PATH", "PYTHONHOME", "SYSTEMROOT", "TMPDIR", "TEMP", "TMP")


class ChildExited(Exception):
    """The other process has exited, or closed its pipe."""


class MessageTooLarge(Exception):
    """A message from a child process declares a size that exceeds the limit."""


def _command(module: str, arguments: tuple[str, ...]) -> list[str]:
    # -P keeps modules in the working directory from shadowing the standard library.
    return [sys.executable, "-P", "-m", module, *arguments, str(os.getpid())]


def _environment() -> dict[str, str]:
    variables = {name: os.environ[name] for name in _INHERITED if name in os.environ}
    path = os.pathsep.join(filter(None, sys.path))
    return variables | {"PYTHONPATH": path, "PYTHONWARNINGS": "ignore"}


class Channel:
    """A blocking message channel over the pipes between two processes."""

    def __init__(self, incoming: IO[bytes], outgoing: IO[bytes]) -> None:
        self._incoming = incoming
        self._outgoing = outgoing

    def send(self, message: object) -> None:
        """Send a message, or raise ChildExited."""
        body = msgspec.msgpack.encode(message)
        try:
            self._outgoing.write(_LENGTH.pack(len(body)))
            self._outgoing.write(body)
            self._outgoing.flush()
        except OSError as error:
            raise ChildExited from error

    def receive[T](self, decoder: msgspec.msgpack.Decoder[T]) -> T:
        """Return the next message, or raise ChildExited."""
        (size,) = _LENGTH.unpack(self._read(_LENGTH.size))
        return decoder.decode(self._read(size))

    def _read(self, size: int) -> bytes:
        data = self._incoming.read(size)
        if len(data) < size:
            raise ChildExited
        return data


def start_blocking(module: str) -> tuple[subprocess.Popen[bytes], Channel]:
    """Start a child process without an event loop. Raises OSError if it cannot be spawned."""
    process = subprocess.Popen(  # noqa: S603 -- our own module
        _command(module, ()),
        env=_environment(),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )
    assert process.stdin is not None, "the stream is a pipe"
    assert process.stdout is not None, "the stream is a pipe"
    return process, Channel(process.stdout, process.stdin)


class Child:
    """A child process, with an asyncio interface."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        assert process.stdin is not None, "the stream is a pipe"
        assert process.stdout is not None, "the stream is a pipe"
        self.process = process
        self._outgoing, self._incoming = process.stdin, process.stdout

    @classmethod
    async def start(cls, module: str, *arguments: str, is_silent: bool = False) -> Self:
        """Start a child process. Raises OSError if it cannot be spawned."""
        process = await asyncio.create_subprocess_exec(
            *_command(module, arguments),
            env=_environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL if is_silent else None,
        )
        return cls(process)

    @property
    def is_alive(self) -> bool:
        """Whether the child is running. It becomes False once the event loop notices the exit."""
        return self.process.returncode is None

    async def send(self, message: object) -> None:
        """Send a message, or raise ChildExited."""
        body = memoryview(msgspec.msgpack.encode(message))
        pieces = [body[at : at + WRITE_BYTES_MAX] for at in range(0, len(body), WRITE_BYTES_MAX)]
        try:
            for piece in (memoryview(_LENGTH.pack(len(body))), *pieces):
                self._outgoing.write(piece)
                await self._outgoing.drain()
        except (OSError, RuntimeError) as error:  # uvloop raises the latter for a closed pipe
            raise ChildExited from error

    async def receive[T](self, decoder: msgspec.msgpack.Decoder[T], size_bytes_max: int) -> T:
        """Return the next message, or raise ChildExited or MessageTooLarge."""
        try:
            (size,) = _LENGTH.unpack(await self._incoming.readexactly(_LENGTH.size))
            if size > size_bytes_max:
                raise MessageTooLarge(f"a message has {size:,} bytes (limit: {size_bytes_max:,})")
            return decoder.decode(await self._incoming.readexactly(size))
        except (OSError, EOFError) as error:
            raise ChildExited from error

    def kill(self) -> None:
        """Kill the child, unless it has already exited."""
        with suppress(ProcessLookupError):
            self.process.kill()

    async def stop(self) -> None:
        """Kill the child, and wait until it has exited."""
        self.kill()
        await self.process.wait()


def connect_to_parent(*, niceness: int = 0) -> Channel:
    """Set up this process as a child, and return its channel. Call this first in `main`."""
    channel = Channel(os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb"))
    # Keep library output from corrupting the message stream.
    os.dup2(2, 1)
    # A terminal sends Ctrl-C to both processes, and the parent decides what it means.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # On Windows, the parent id does not change when the parent exits, so only the closed pipe
    # reveals it.
    if sys.platform != "win32":
        os.nice(niceness)
        threading.Thread(target=_exit_with, args=[int(sys.argv[-1])], daemon=True).start()
    return channel


def _exit_with(parent_id: int) -> None:
    while os.getppid() == parent_id:
        time.sleep(WATCH_INTERVAL_S)
    os._exit(0)
