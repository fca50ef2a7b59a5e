"""A broker process that can be killed and restarted at any time."""

import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.support.servers.ports import free_port

START_TIMEOUT_S = 180.0
"""The startup timeout, which allows for recovery on a busy machine."""

VERIFY_TIMEOUT_S = 120.0


TIDINGS = ("-m", "tidings")
"""The Python arguments that run a normal broker."""

SMALL_PAGES = (str(Path(__file__).with_name("small_pages.py")),)
"""The Python arguments that run a broker with small index pages; see `small_pages`."""


class BrokerProcess:
    """A `tidings serve` process that keeps its options and address across restarts."""

    def __init__(
        self,
        address: str,
        options: Sequence[str],
        log: Path,
        program: Sequence[str] = TIDINGS,
        *,
        enter: Sequence[str] = (),
        environment: Mapping[str, str] | None = None,
    ) -> None:
        """`address` must match `options`. The broker's output goes to `log`.

        `enter` is a command prefix that runs the broker in its network namespace.
        """
        self.address = address
        self.log = log
        self._command = [*enter, sys.executable, *program, "serve", *options]
        self.environment = {**os.environ, **(environment or {})}
        self._process: subprocess.Popen[bytes] | None = None
        self._output = b""

    def start(self) -> None:
        """Start or restart the process without waiting for it to be ready."""
        self._output = b""
        if self._process is not None:
            with self._process:
                pass  # Close the pipe of the previous process, which has exited.
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                self._command, stdout=subprocess.PIPE, stderr=log, env=self.environment
            )

    def is_ready_within(self, seconds: float) -> bool:
        """Wait until the broker is ready or has exited, up to a timeout."""
        process = self._started_process()
        assert process.stdout is not None
        while b"listens on" not in self._output:
            if not select.select([process.stdout], [], [], seconds)[0]:
                return False
            chunk = os.read(process.stdout.fileno(), 65536)
            self._output += chunk
            if not chunk:
                return False
        return True

    def exit_status(self) -> int | None:
        """Return the exit status, or None while the process runs."""
        return self._started_process().poll()

    def kill(self) -> None:
        """Send SIGKILL and wait for the exit."""
        self._signal_and_wait(signal.SIGKILL)

    def terminate(self) -> int:
        """Send SIGTERM and return the exit status."""
        return self._signal_and_wait(signal.SIGTERM)

    def pause(self) -> None:
        """Send SIGSTOP. The connections stay open."""
        self._started_process().send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Send SIGCONT."""
        self._started_process().send_signal(signal.SIGCONT)

    def let_run(self, seconds: float) -> None:
        """Sleep for `seconds`, plus the time for which the broker waits for a core meanwhile.

        The clients keep the cores busy, so the broker would otherwise get a fraction of the time.
        """
        end_s = time.perf_counter() - self._core_wait_s() + seconds
        while (left_s := end_s + self._core_wait_s() - time.perf_counter()) > 0:
            time.sleep(left_s)

    def _core_wait_s(self) -> float:
        """Return for how long the event loop's thread has waited for a core. Needs Linux."""
        statistics = Path(f"/proc/{self._started_process().pid}/schedstat").read_text()
        return int(statistics.split()[1]) / 1e9

    def _started_process(self) -> subprocess.Popen[bytes]:
        assert self._process is not None, "the broker was not started"
        return self._process

    def _signal_and_wait(self, signal_number: signal.Signals) -> int:
        process = self._started_process()
        process.send_signal(signal_number)
        with process:
            return process.wait(START_TIMEOUT_S)


class FolderBroker(BrokerProcess):
    """A single broker with a data folder, listening on the loopback interface."""

    def __init__(self, data: Path, log: Path, program: Sequence[str] = TIDINGS) -> None:
        """The broker's output goes to `log`."""
        port = free_port()
        options = ["--data", str(data), "--port", str(port), "--no-auto-create"]
        super().__init__(f"127.0.0.1:{port}", options, log, program)
        self._verify_command = [sys.executable, *program, "verify", str(data)]

    def verify(self) -> tuple[bool, str]:
        """Run `tidings verify` on the folder; return whether it passed, and its output.

        The broker must be stopped.
        """
        result = subprocess.run(
            self._verify_command,
            capture_output=True,
            text=True,
            timeout=VERIFY_TIMEOUT_S,
            check=False,
        )
        return result.returncode == 0, result.stdout + result.stderr
