"""Runs client programs and parses their output. scenarios.py describes the interface."""

import contextlib
import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec

from tidings.testing.security import ClientSettings
from tidings.types import Json

RUN_TIMEOUT_S = 600.0
"""The time limit for all scenarios of one run."""

MEMBER_TIMEOUT_S = 300.0
"""The time limit for a group member."""


def run_scenarios(
    command: Sequence[str],
    address: str,
    prefix: str,
    scenarios: Sequence[str],
    login: ClientSettings | None = None,
) -> dict[str, Json]:
    """Return the output line of each scenario. `login` is needed for a SASL_SSL listener."""
    with tempfile.TemporaryDirectory(prefix="tidings-client-") as folder:
        environment = {
            **os.environ,
            # Kafka Streams and the compression libraries leave files behind.
            "JAVA_TOOL_OPTIONS": f"-Djava.io.tmpdir={folder}",
            **(_login_environment(login, Path(folder)) if login else {}),
        }
        process = subprocess.run(
            ["timeout", "-sKILL", str(RUN_TIMEOUT_S), *command, "run", address, prefix, *scenarios],
            capture_output=True,
            check=False,
            env=environment,
        )
    decoded = map(_decode, process.stdout.splitlines())
    lines = {line["scenario"]: line for line in decoded}
    error = f"no result; exit status {process.returncode}, stderr ends {process.stderr[-500:]!r}"
    return {scenario: lines.get(scenario, {"error": error}) for scenario in scenarios}


def _decode(line: bytes) -> Json:
    try:
        return msgspec.json.decode(line)
    except msgspec.DecodeError as error:
        raise AssertionError(f"the client printed a line that is not JSON: {line!r}") from error


def _login_environment(login: ClientSettings, folder: Path) -> dict[str, str]:
    config = folder / "client.properties"
    config.write_text("".join(f"{name}={value}\n" for name, value in login.properties.items()))
    settings = login.confluent_kafka
    return {
        "CLIENT_CONFIG": str(config),
        "CLIENT_CA": settings["ssl.ca.location"],
        "CLIENT_MECHANISM": settings["sasl.mechanism"],
        "CLIENT_USER": settings["sasl.username"],
        "CLIENT_PASSWORD": settings["sasl.password"],
    }


class Member:
    """A consumer group member that runs in a subprocess."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self.read: list[str] = []
        """The values that the member has consumed and committed so far."""

    def next_line(self) -> Json:
        """Parse the next output line, and add any consumed values to `read`."""
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        assert line, f"the member exited with status {self._process.wait()}"
        event = _decode(line)
        self.read += event.get("read", [])
        return event

    def await_assigned(self, *counts: int) -> list[int]:
        """Wait for an assignment whose size is one of `counts`; return its partitions."""
        while True:
            assigned: list[int] | None = self.next_line().get("assigned")
            if assigned is not None and len(assigned) in counts:
                return assigned

    def await_read(self, count: int) -> None:
        """Wait until the member has consumed and committed `count` records in total."""
        while len(self.read) < count:
            self.next_line()

    def leave(self) -> None:
        """Close the member's stdin, and wait until it has left the group."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        while not self.next_line().get("left"):
            pass
        self._process.wait(MEMBER_TIMEOUT_S)

    def kill(self) -> None:
        """Kill the member without letting it leave the group."""
        _kill(self._process)
        self._process.wait()


@contextlib.contextmanager
def member(command: Sequence[str], address: str, topic: str, group: str) -> Iterator[Member]:
    """Run a group member under a watchdog that kills it if it hangs.

    The environment variable GROUP_PROTOCOL selects the group protocol.
    """
    with_watchdog = ["timeout", str(MEMBER_TIMEOUT_S), *command, "member", address, topic, group]
    with subprocess.Popen(
        with_watchdog,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    ) as process:
        try:
            yield Member(process)
        finally:
            _kill(process)


def _kill(process: subprocess.Popen[bytes]) -> None:
    """Kill a member together with its watchdog."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
