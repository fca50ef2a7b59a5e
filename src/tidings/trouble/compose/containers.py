"""A container that is supervised like a process.

`docker start --attach` provides its output and exit status. Signals go through the engine, which
takes a moment. A killed container is therefore cut off from the broker and the relays first, so
that it dies at the very request that trouble has chosen.
"""

import re
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import IO, Any, Self

from tidings.system.process import Process
from tidings.trouble.compose.engine import DOCKER, EngineError, docker, inspect, succeeds
from tidings.trouble.compose.gateway import Gateway
from tidings.trouble.compose.model import Definition
from tidings.trouble.supervision.services import labelled

GRACE_PERIOD_S = 10.0
"""Compose's default time between the stop signal and SIGKILL."""

KILL_TIMEOUT_S = 60.0

HEALTH_TIMEOUT_S = 30.0

EPHEMERAL_PORT_MIN = 32768
"""The lowest port that servers choose at random. Other services cannot know such a port."""

_RETRY_S = 0.05

_KILLED_STATUS = 137
"""The exit status after SIGKILL. Any other status may be an error of the attached client."""

_POSTGRES_CHECK = ("sh", "-c", "pg_isready; [ $? != 1 ]")
"""PostgreSQL listens a moment before it accepts logins. The status is 1 during that time."""

_JAVA = re.compile(r"\b(?:java|mvnw?|gradlew?)\b")

_DATABASE_SUFFIXES = (".db", ".sqlite", ".sqlite3")

_LISTENING = re.compile(r"^\s*\d+: (\w+):(\w{4}) \w+:\w+ 0A ", re.MULTILINE)
_LOOPBACK = re.compile(r"\w*7F|0{24}01000000")


class Container:
    """A container of a service, which can be started again and again."""

    def __init__(
        self, definition: Definition, label: str, description: dict[str, Any], gateway: Gateway
    ) -> None:
        """Wrap a container, given its `docker inspect` output.

        `label` is the container's name in messages for the user.
        """
        self.definition = definition
        self.label = label
        self.name: str = description["Name"].lstrip("/")
        config = description["Config"]
        self.exposed_ports = [
            int(port[:-4]) for port in config.get("ExposedPorts") or () if port.endswith("/tcp")
        ]
        self.grace_period_s: float = config.get("StopTimeout") or GRACE_PERIOD_S
        command = " ".join((*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())))
        self.runs_java = bool(_JAVA.search(command))
        self.ignores_stop = False
        """Whether the container would ignore its stop signal, and so is killed instead."""
        self.start_count = 0
        self.started_s = 0.0
        self._stop_signal: str = config.get("StopSignal") or "SIGTERM"
        self._health_check = _command_of((config.get("Healthcheck") or {}).get("Test") or ())
        self._environment: dict[str, str] = dict(
            entry.partition("=")[::2] for entry in config.get("Env") or ()
        )
        if not self._health_check and "PG_MAJOR" in self._environment:
            self._health_check = _POSTGRES_CHECK
        mounts = description.get("Mounts") or ()
        self._writable_mounts: list[str] = [entry["Destination"] for entry in mounts if entry["RW"]]
        self._gateway = gateway
        self._client: Process | None = None
        self._signals = ThreadPoolExecutor(1, f"signals for {label}")
        self._is_terminated = self._is_killed = self._is_paused = False

    def start(self, output: IO[bytes]) -> Self:
        """Start the container, with its output in a file. Call `stop` or `release` in the end."""
        self._is_terminated = self._is_killed = self._is_paused = False
        self.start_count += 1
        self.started_s = time.perf_counter()
        with labelled(output, self.label) as pipe:
            self._client = Process([DOCKER, "start", "--attach", self.name], {}, pipe)
        return self

    def wait(self, timeout_s: float) -> int | None:
        """See `Running`. A container that was never started has no status either."""
        return None if self._client is None else self._client.wait(timeout_s)

    def terminate(self) -> None:
        """See `Running`."""
        if self.ignores_stop:
            self.kill()
        elif not self._is_terminated:
            self._is_terminated = True
            self._signal("kill", f"--signal={self._stop_signal}")

    def pause(self, *, is_paused: bool) -> None:
        """See `Running`."""
        if is_paused != self._is_paused:
            self._is_paused = is_paused
            self._signal("pause" if is_paused else "unpause")

    def kill(self) -> None:
        """See `Running`."""
        if not self._is_killed:
            self._is_killed = True
            self._gateway.mute(self.name)
            self.pause(is_paused=False)
            self._signal("kill")

    def _signal(self, *command: str) -> None:
        client = self._client

        def send() -> None:
            # The engine refuses until the container has started.
            deadline_s = time.perf_counter() + KILL_TIMEOUT_S
            while client and client.wait(0) is None and time.perf_counter() < deadline_s:
                if succeeds(*command, self.name):
                    return
                time.sleep(_RETRY_S)

        self._signals.submit(send)

    def stop(self, timeout_s: float) -> bool:
        """See `Running`.

        Raises:
            EngineError: The container still runs.
        """
        if self._client is None:
            return True
        self.pause(is_paused=False)
        if not self._is_killed:
            self.terminate()
        is_graceful = self._is_killed or self.wait(timeout_s) is not None
        if not is_graceful:
            self.kill()
        status = self.wait(KILL_TIMEOUT_S)
        self.release()
        # No signal of this start may hit the next one.
        self._signals.submit(bool).result()
        if self._is_killed and status != _KILLED_STATUS and self.is_running():
            raise EngineError(
                f"the engine has not killed the container of {self.label}. Check that Docker "
                "responds, and try again."
            )
        self._gateway.drop(self.name)
        return is_graceful

    def release(self) -> None:
        """Stop following the container, which keeps running if it has not exited."""
        if self._client is not None:
            self._client.kill()
            self._client.stop(0)

    def is_running(self) -> bool:
        """Ask the engine whether the container is running."""
        return bool(inspect("container", self.name)[0]["State"]["Running"])

    def is_healthy(self) -> bool:
        """Run the container's health check now, instead of waiting for the engine to run it."""
        if not self._health_check:
            return self.is_running()
        return succeeds("exec", self.name, *self._health_check, timeout_s=HEALTH_TIMEOUT_S)

    def variable(self, name: str) -> str:
        """Return a variable of the service or its image, or the secret that NAME_FILE names."""
        if file := self._environment.get(f"{name}_FILE"):
            return docker("exec", "--user=0", self.name, "cat", "--", file).rstrip("\n")
        return self._environment.get(name, "")

    def database_files(self) -> list[str]:
        """Return the paths of the container's SQLite and H2 files.

        The search covers the files that the container has changed, and the top two levels of each
        writable mount.
        """
        changes = docker("diff", self.name).splitlines()
        paths = [line[2:] for line in changes if not line.startswith("D")]
        if self._writable_mounts:
            script = 'for m; do printf "%s\\n" "$m" "$m"/* "$m"/*/*; done'
            with suppress(EngineError):  # Its image has no shell.
                listing = docker(
                    "exec", self.name, "sh", "-c", script, "sh", *self._writable_mounts
                )
                paths += listing.splitlines()
        return [path for path in paths if path.endswith(_DATABASE_SUFFIXES) and "/." not in path]

    def listening_ports(self) -> list[int] | None:
        """Return the TCP ports on which the container listens; None if its image has no shell."""
        script = "cat /proc/net/tcp && { cat /proc/net/tcp6 || true; }"
        with suppress(EngineError):
            table = docker("exec", self.name, "sh", "-c", script)
            sockets = _LISTENING.findall(table)
            ports = {int(port, 16) for host, port in sockets if not _LOOPBACK.fullmatch(host)}
            known = (*self.exposed_ports, *self.definition.published)
            return sorted(port for port in ports if port < EPHEMERAL_PORT_MIN or port in known)
        return None


def _command_of(test: Sequence[str]) -> Sequence[str]:
    match test:
        case ["CMD", *command]:
            return command
        case ["CMD-SHELL", line]:
            return ["/bin/sh", "-c", line]
        case _:
            return ()
