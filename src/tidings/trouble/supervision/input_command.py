"""Runs the user's command that writes the input while the application runs.

The command may talk to the application itself, as `curl` does. No request to the broker shows when
the application accepts that, so the command is repeated until it has written something. Trouble may
also end the application in the middle. The command's failure is then a client's error response, and
the input is whatever has reached the source.
"""

import time
from collections.abc import Callable, Mapping
from typing import IO

from tidings.errors import InvalidRequest
from tidings.system.process import Process
from tidings.trouble.supervision.shell import TIMEOUT_S, Shell

RETRY_INTERVAL_S = 0.5

_CANNOT_RUN = (126, 127)
"""The exit statuses of a shell that could not find or execute a program."""


class InputCommand:
    """The input command of one run."""

    def __init__(
        self, shell: Shell, command: str, variables: Mapping[str, str], output: IO[bytes]
    ) -> None:
        self._shell = shell
        self._command = command
        self._variables = variables
        self._output = output
        self._process: Process | None = None
        self._deadline_s: float | None = None
        self._next_attempt_s = 0.0
        self.is_finished = False

    def poll(self, has_input: Callable[[], bool], *, had_trouble: bool) -> None:
        """Start the command, or see whether it has finished.

        Raises:
            InvalidRequest: It failed, and trouble is not to blame.
        """
        now_s = time.perf_counter()
        self._deadline_s = self._deadline_s or now_s + TIMEOUT_S
        if self._process is None:
            if not self.is_finished and now_s >= self._next_attempt_s:
                self._process = self._shell.start(self._command, self._variables, self._output)
            return
        if (status := self._process.wait(0)) is None:
            return
        self.close()
        may_repeat = status not in _CANNOT_RUN and (had_trouble or now_s < self._deadline_s)
        if (status or had_trouble) and may_repeat and not has_input():
            self._next_attempt_s = now_s + RETRY_INTERVAL_S
        elif status and not had_trouble:
            raise InvalidRequest(
                f"--input-command exited with status {status}: its output is in {self._output.name}"
            )
        else:
            self.is_finished = True

    def close(self) -> None:
        """End the command, and whatever it has left running."""
        if self._process is not None:
            self._process.stop(0)
            self._process = None
