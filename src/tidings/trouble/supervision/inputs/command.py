"""Runs the user's command that writes the input while the application runs.

The command may talk to the application itself, as `curl` does. No request to the broker shows when
the application accepts that, so the command is repeated until it has written something. Trouble may
also end the application in the middle. The command's failure is then a client's error response, and
the input is whatever has reached the source.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass

from tidings.errors import InvalidRequest
from tidings.system.process import Process
from tidings.trouble.supervision.inputs.source import (
    Course,
    Delivery,
    InputSource,
    Recipient,
    Steps,
)
from tidings.trouble.supervision.shell import TIMEOUT_S

RETRY_INTERVAL_S = 0.5

_CANNOT_RUN = (126, 127)
"""The exit statuses of a shell that could not find or execute a program."""


@dataclass(frozen=True, kw_only=True)
class CommandInput(InputSource):
    """The value of `--input-command`, which may add to the records of files."""

    command: str

    @property
    def shell_command(self) -> str:
        """See `InputSource`."""
        return self.command

    def delivery(self, recipient: Recipient) -> Delivery:
        """See `InputSource`."""
        return _CommandDelivery(self.command, recipient)


class _CommandDelivery(Delivery):
    def __init__(self, command: str, recipient: Recipient) -> None:
        self._shell = recipient.shell
        self._command = command
        self._variables = recipient.shell_variables()
        self._output = recipient.output
        self._trouble = recipient.broker.trouble
        self._process: Process | None = None
        self._deadline_s: float | None = None
        self._next_attempt_s = 0.0
        self._is_finished = False

    def steps(self, course: Course) -> Steps:
        def is_finished() -> bool:
            self._poll(course.has_input, had_trouble=bool(self._trouble.events))
            return self._is_finished

        yield from course.await_reader()
        yield from course.await_condition(is_finished)

    def _poll(self, has_input: Callable[[], bool], *, had_trouble: bool) -> None:
        """Start the command, or see whether it has finished.

        Raises:
            InvalidRequest: It failed, and trouble is not to blame.
        """
        now_s = time.perf_counter()
        self._deadline_s = self._deadline_s or now_s + TIMEOUT_S
        if self._process is None:
            if not self._is_finished and now_s >= self._next_attempt_s:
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
                f"--input-command exited with status {status}: its output is in "
                f"{self._output.name}. Fix the command, or let it continue after a failed request."
            )
        else:
            self._is_finished = True

    def close(self) -> None:
        """End the command, and whatever it has left running."""
        if self._process is not None:
            self._process.stop(0)
            self._process = None
