"""Runs the local services of a Procfile, with the conventions of Heroku and Foreman."""

import os
import re
import shlex
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import IO

from tidings.cli.output import say
from tidings.errors import InvalidRequest
from tidings.kafka_config.files import read_text
from tidings.system.foreground import LEFTOVER_TIMEOUT_S
from tidings.system.process import Process
from tidings.testing.real_broker import TroubleThread
from tidings.trouble.passwords import remember
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.services import Service, labelled
from tidings.trouble.supervision.shell import SHELL, Shell
from tidings.trouble.supervision.task import Task

SERVICES_MAX = 32

FIRST_PORT = 5000
PORT_STEP = 100
"""Each line's PORT is this much above that of the previous line."""

RELEASE = "release"
"""The name of the command that finishes before the others start, such as a migration."""

_LINE = re.compile(r"([\w-]+):\s*(\S.*)", re.ASCII)

_COMPOUND = re.compile(r"[;&|()`]|^\s*(?:\w+=|exec\b|!|\.\s)")


class Procfile:
    """The services of a Procfile. They run in the file's folder."""

    def __init__(self, file: Path) -> None:
        """Read the file.

        Raises:
            InvalidRequest: It is invalid.
        """
        self._folder = file.absolute().parent
        self._commands: dict[str, str] = {}
        for number, line in enumerate(map(str.strip, read_text(file).split("\n")), 1):
            if not line or line.startswith("#"):
                continue
            if not (match := _LINE.fullmatch(line)):
                raise InvalidRequest(f"line {number} of {file} is not of the form NAME: COMMAND")
            if match[1] in self._commands:
                raise InvalidRequest(f"{file} has two lines for {match[1]}: rename one")
            self._commands[match[1]] = match[2]
        self._release = self._in_folder(self._commands.pop(RELEASE, ""))
        if not 1 <= len(self._commands) <= SERVICES_MAX:
            raise InvalidRequest(f"{file} must have 1 to {SERVICES_MAX} services")

    @contextmanager
    def around_command(
        self, command: Sequence[str], thread: TroubleThread, variables: Mapping[str, str], log: Path
    ) -> Iterator[Mapping[str, str]]:
        """See `System`."""
        del command, thread
        if self._release:
            try:
                Shell().run(self._release, variables)
            except InvalidRequest as error:
                raise InvalidRequest(f"the Procfile's {RELEASE} failed: {error}") from error
        with log.open("wb") as output, ExitStack() as stack:
            running = {}
            for service in self._services(1):
                running[service.name] = service.start(variables, output)
                stack.callback(running[service.name].stop, LEFTOVER_TIMEOUT_S)
            yield {}
            for name, process in running.items():
                if status := process.wait(0):
                    say(f"The service {name} has exited with status {status}.", err=True)
                process.terminate()

    def launch(self, start: Callable[[], Process], variables: Mapping[str, str] = {}) -> Process:
        """See `System`."""
        del variables
        return start()

    def under_trouble(
        self, thread: TroubleThread, task: Task, resources: Resources
    ) -> tuple[Task, Resources]:
        """See `System`."""
        del thread
        remember([*self._commands.values(), self._release])
        services = list(self._services(task.application.instance_count))
        if self._release:
            lines = filter(None, (self._release, task.setup))
            task = replace(task, setup=" && ".join(f"({line}\n)" for line in lines))
        return task, replace(resources, services=services)

    def _services(self, instance_count: int) -> Iterator[Service]:
        base = os.environ.get("PORT", "")
        first_port = int(base) if re.fullmatch("[0-9]{1,5}", base) else FIRST_PORT
        for index, (name, command) in enumerate(self._commands.items()):
            for number in range(instance_count):
                label = f"{name} {number + 1}" if instance_count > 1 else name
                port = first_port + PORT_STEP * index + number
                yield Service(label, partial(_start, label, self._in_folder(command), port))

    def _in_folder(self, command: str) -> str:
        if not command:
            return ""
        if sys.platform == "win32":
            return f"cd /d {self._folder} && {command}"
        else:  # noqa: RET505 -- so that both branches are type-checked
            # Without exec, SIGTERM would reach the shell before the service.
            prefix = "" if _COMPOUND.search(command) else "exec "
            return f"cd {shlex.quote(str(self._folder))} || exit; {prefix}{command}"


def _start(
    name: str, command: str, port: int, variables: Mapping[str, str], output: IO[bytes]
) -> Process:
    with labelled(output, name) as pipe:
        return Process((*SHELL, command), {**variables, "PORT": str(port)}, pipe)
