"""Runs the user's shell commands: for set-up, for listings and for checks."""

import sys
import tempfile
from collections.abc import Mapping
from typing import IO

from tidings.errors import InvalidRequest
from tidings.system.process import Process

TIMEOUT_S = 120.0

OUTPUT_BYTES_MAX = 64 * 1024 * 1024

SHOWN_CHARS_MAX = 2000
"""How much of the end of a failed command's output is shown."""

SHELL = ("cmd", "/c") if sys.platform == "win32" else ("/bin/sh", "-c")


class Shell:
    """Starts command lines as they are. A `fenced_shell` protects the user's databases."""

    def start(
        self,
        command: str,
        variables: Mapping[str, str],
        output: IO[bytes],
        errors: IO[bytes] | None = None,
    ) -> Process:
        """Start a command line; see `Process`."""
        return Process((*SHELL, command), variables, output, errors)

    def check(self) -> None:
        """Raise InvalidRequest if a command has tried something that must end the search."""

    def run(self, command: str, variables: Mapping[str, str]) -> list[str]:
        """Run a command line, and return the lines of its standard output that are not blank.

        Raises:
            InvalidRequest: It fails, does not exit in time, or prints too much.
        """
        with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
            process = self.start(command, variables, output, errors)
            status = None
            try:
                status = process.wait(TIMEOUT_S)
            finally:
                if status is None:
                    process.stop(0)
                process.release()  # A set-up command may start a server for the run.
            printed = _text(output)
            if status != 0:
                how = f"exited with status {status}" if status else f"ran for {TIMEOUT_S:g} s"
                details = (printed + _text(errors))[-SHOWN_CHARS_MAX:].strip()
                raise InvalidRequest(f"it {how}:\n{details}" if details else f"it {how}")
        return [line.strip() for line in printed.split("\n") if line.strip()]


def _text(file: IO[bytes]) -> str:
    file.seek(0)
    data = file.read(OUTPUT_BYTES_MAX + 1)
    if len(data) > OUTPUT_BYTES_MAX:
        raise InvalidRequest(
            f"it printed too much (limit: {OUTPUT_BYTES_MAX:,} bytes). Redirect the output that is "
            "not needed to a file."
        )
    return data.decode(errors="replace")
