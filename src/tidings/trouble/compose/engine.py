"""Drives the container engine through `docker` and Compose, so that the user's context applies."""

import json
import shutil
import subprocess
from collections.abc import Sequence
from typing import Any

from tidings.errors import InvalidRequest
from tidings.trouble.supervision.services import SetUpFailed

TIMEOUT_S = 120.0

BUILD_TIMEOUT_S = 3600.0
"""The time limit for building or pulling images."""

SHOWN_CHARS_MAX = 2000
"""How much of the end of a failed command's output is shown."""

DOCKER = "docker"


class EngineError(SetUpFailed):
    """A command of the engine, or a container, has failed with `output`."""

    def __init__(self, message: str, output: str = "") -> None:
        super().__init__(message)
        self.output = output

    def with_advice(self, advice: str) -> EngineError:
        """Return the same error with a further sentence."""
        return EngineError(f"{self}. {advice}", self.output)


def docker(*arguments: str, stdin: bytes = b"", timeout_s: float = TIMEOUT_S) -> str:
    """Run `docker`, and return its output.

    Raises:
        EngineError: It has failed, or has not finished in time.
    """
    return _run([DOCKER, *arguments], f"docker {arguments[0]}", stdin, timeout_s)


def succeeds(*arguments: str, timeout_s: float = TIMEOUT_S) -> bool:
    """Run `docker`, and return whether it has succeeded."""
    try:
        docker(*arguments, timeout_s=timeout_s)
    except EngineError:
        return False
    return True


def inspect(kind: str, *names: str) -> list[dict[str, Any]]:
    """Return the engine's description of each named object of a kind, such as `image`."""
    return list(json.loads(docker(kind, "inspect", *names))) if names else []


class Compose:
    """The Compose program: Docker's plug-in, or `docker-compose`."""

    def __init__(self) -> None:
        """Find the Compose command.

        Raises:
            InvalidRequest: Docker or Compose is not installed.
        """
        if not shutil.which(DOCKER):
            raise InvalidRequest(
                "--compose needs the `docker` command, which is not in PATH. Install Docker, or "
                "add its folder to PATH."
            )
        if succeeds("compose", "version"):
            self._command = [DOCKER, "compose"]
        elif shutil.which("docker-compose"):
            self._command = ["docker-compose"]
        else:
            raise InvalidRequest("--compose needs Docker Compose 2 or newer: install it")

    def run(self, options: Sequence[str], *arguments: str, timeout_s: float = TIMEOUT_S) -> str:
        """Run a command of Compose after its global options; see `docker`."""
        command = [*self._command, "--ansi=never", *options, *arguments]
        return _run(command, f"docker compose {arguments[0]}", b"", timeout_s)


def _run(command: Sequence[str], name: str, stdin: bytes, timeout_s: float) -> str:
    try:
        process = subprocess.run(  # noqa: S603 -- no shell is involved
            command,
            input=stdin,
            capture_output=True,
            timeout=timeout_s,
            check=False,
            start_new_session=True,  # Ctrl-C must not interrupt a removal.
        )
    except subprocess.TimeoutExpired:
        raise EngineError(
            f"`{name}` did not finish within {timeout_s:g} s. Check that Docker responds, and try "
            "again."
        ) from None
    if process.returncode:
        output = (process.stdout + process.stderr).decode(errors="replace").strip()
        raise EngineError(f"`{name}` failed", output[-SHOWN_CHARS_MAX:])
    return process.stdout.decode(errors="replace")
