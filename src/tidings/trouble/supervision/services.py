"""The one interface through which local commands and containers are supervised."""

import os
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePath
from typing import IO, Protocol

from tidings.errors import InvalidRequest
from tidings.trouble.hosted_broker import HostedBroker

LINE_BYTES_MAX = 64 * 1024
"""A longer line of output is split."""

_ENGINES = ("docker", "podman", "nerdctl", "docker-compose", "podman-compose")


class SetUpFailed(InvalidRequest):
    """Something that Tidings provides for a run has failed, so the run is worth another attempt."""


def engine_arguments(command: Sequence[str]) -> Sequence[str]:
    """Return a command without `sudo` if it is a container engine's client; otherwise nothing."""
    words = command[1:] if command and command[0] == "sudo" else command
    return words if words and PurePath(words[0]).stem in _ENGINES else ()


class Running(Protocol):
    """A process or a container that was started; see `tidings.system.process.Process`."""

    def wait(self, timeout_s: float) -> int | None:
        """Return the exit status; None if the service is still running after the timeout."""

    def terminate(self) -> None:
        """Ask the service to exit, once.

        Like `pause` and `kill`, this is thread-safe and does not block.
        """

    def pause(self, *, is_paused: bool) -> None:
        """Freeze the service, or let it continue."""

    def kill(self) -> None:
        """End the service at once."""

    def stop(self, timeout_s: float) -> bool:
        """End the service; return whether it exited within the grace period."""


@dataclass(slots=True)
class Service:
    """One instance of an application's service, and what earlier runs have shown about it."""

    name: str
    """Empty for the only command of an application."""
    start: Callable[[Mapping[str, str], IO[bytes]], Running]
    """Starts the service with the variables for its broker and relays, and its output file."""
    may_start: Callable[[], bool] = lambda: True
    """Whether the services that this service depends on are ready."""
    broker_host: str = ""
    """The name under which the service reaches the broker, if not the broker's own address."""
    is_suite: bool = False
    """Whether the run ends when this service exits. A suite must be the last of the services."""
    is_consumer: bool | None = None
    start_s: float = 0.0
    """The longest time that the service has needed until its first fetch."""
    is_listening: Callable[[], bool] = bool
    """Whether the service has opened the ports that it is known to have."""


class Stack(Protocol):
    """The surroundings of an application's services: databases, and the jobs that prepare them."""

    unread_stores: Mapping[str, str]
    """By service name: why a store is not compared, if its writes pass no relay."""

    def await_connectors(self) -> list[str]:
        """Wait for the connectors that the set-up command has registered.

        Return a hint for each connector that is not running.
        """

    def running(self, thread: HostedBroker, log: Path) -> AbstractContextManager[object]:
        """Provide the stack for one run, on an empty broker, with its output in the file `log`.

        Raises:
            InvalidRequest: A part of it has failed.
        """

    def advance(self) -> bool:
        """Start the jobs whose services are now ready; return whether any job is unfinished."""

    def is_ready(self) -> bool:
        """Whether all services are ready for a test suite, and all jobs have finished."""


@contextmanager
def labelled(output: IO[bytes], name: str) -> Iterator[IO[bytes]]:
    """Yield a pipe to give to a new process. Its lines go to `output`, each after `name`."""
    reading, writing = os.pipe()
    destination = os.dup(output.fileno())

    def copy() -> None:
        with os.fdopen(reading, "rb") as lines, os.fdopen(destination, "wb", 0) as file:
            while line := lines.readline(LINE_BYTES_MAX):
                file.write(b"%s | %s\n" % (name.encode(), line.rstrip(b"\r\n")))

    # The thread ends when the last process has closed the pipe.
    threading.Thread(target=copy, name=f"output of {name}", daemon=True).start()
    with os.fdopen(writing, "wb") as pipe:
        yield pipe
