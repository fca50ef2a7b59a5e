"""Runs `tidings copy` from a Kafka cluster, as an operator does."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager


class CopyProcess(subprocess.Popen):
    """The command, with its messages so far in `output`."""

    output = ""

    def wait_for(self, text: str) -> None:
        for line in self.stdout:
            self.output += line
            if text in line:
                return
        raise AssertionError(f"the copy ended without {text!r}:\n{self.output}")

    def answer(self, text: str) -> None:
        self.stdin.write(f"{text}\n")
        self.stdin.flush()

    def finish(self, status: int = 0) -> str:
        self.output += self.stdout.read()
        assert self.wait() == status, self.output
        return self.output


@contextmanager
def copying(address: str, destination: object, *options: str, env=None) -> Iterator[CopyProcess]:
    """Run the command, and kill it at the end of the block."""
    command = [sys.executable, "-m", "tidings", "copy", f"--from=kafka://{address}"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with CopyProcess(
        [*command, f"--to={destination}", *options], text=True, env=env, **pipes
    ) as copy:
        try:
            yield copy
        finally:
            copy.kill()
