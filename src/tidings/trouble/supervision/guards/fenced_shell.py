"""Keeps the user's shell commands away from the originals of a run's databases.

Commands reach a database in the same way as services do, but get no faults: their variables name a
relay, and they start behind a fence. A command may have work to do in another database, so the
fence redirects a direct connection to the server through that relay, instead of denying the
connection.
"""

import re
import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import IO

from tidings.errors import InvalidRequest
from tidings.system.fence import (
    Binding,
    Creation,
    Decision,
    Hidden,
    Overwrite,
    Server,
    Target,
    WriteLock,
    blocks_sudo,
    fence,
    why_unavailable,
)
from tidings.system.process import Process
from tidings.trouble.databases import RunDatabase
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.relays.forwarder import Forwarder
from tidings.trouble.supervision.guards.protection import Protection
from tidings.trouble.supervision.shell import Shell
from tidings.trouble.supervision.task import Application

_CLIENT = "a command"

_PROGRAM = r"(?<![\w.-])(?:{})(?=\s)"
_REMOTE = re.compile(_PROGRAM.format("(?:docker|podman)(?:-compose)?|nerdctl|kubectl|ssh"))
_PRIVILEGED = re.compile(_PROGRAM.format("sudo|doas|su"))
LACKED_PRIVILEGES = re.compile("no new privileges|effective uid is not 0|snap-confine")

_PLAIN_WORD = re.compile(r"[\w./(][\w./-]*")

_ENGINE_SOCKETS = ("docker.sock", "podman.sock")
_SSH_PORT = 22


@contextmanager
def fenced_shell(
    application: Application,
    protection: Protection,
    thread: HostedBroker,
    databases: Sequence[RunDatabase],
    commands: Sequence[str],
) -> Iterator[Shell]:
    """Provide the shell for the `commands` of one run.

    Raises:
        InvalidRequest: One has tried to reach an original, whatever else has happened since.
    """
    copies = [database for database in databases if database.is_copy]
    if not any(commands) or not (copies or protection.guard_ports):
        yield Shell()
        return
    with ExitStack() as stack:
        shell = _FencedShell(application, protection, thread, copies, stack)
        for command in filter(None, commands):
            shell.foresee(command)
        try:
            yield shell
        except InvalidRequest:
            shell.check()
            raise
        shell.check()


class _FencedShell(Shell):
    def __init__(
        self,
        application: Application,
        protection: Protection,
        thread: HostedBroker,
        databases: Sequence[RunDatabase],
        stack: ExitStack,
    ) -> None:
        self._protection = protection
        self._thread = thread
        self._databases = databases
        self._is_fenced = application.is_fenced and not why_unavailable()
        self._relays: dict[RunDatabase, Forwarder] = {}
        self._variables: dict[str, str] = {}
        self._denied: RunDatabase | None = None
        self._hidden: set[str] = set()
        self._is_outdated = False
        # The first database has the last word on the variables of its command-line client.
        for database in reversed(databases):
            if database.dependency and (gate := protection.gate_of(database, databases, _CLIENT)):
                gate.allows_reading = True
                relay = self._relays[database] = Forwarder(database.dependency, gate)
                stack.callback(thread.call, relay.close)
                self._variables |= database.relayed_variables(self._listen(relay), gate)
        if application.is_fenced and not self._is_fenced:
            self._protection.warn_of_no_fence(why_unavailable())

    def _listen(self, relay: Forwarder) -> int:
        return self._thread.with_log(lambda _: relay.listen())

    def foresee(self, command: str) -> None:
        """Before a command runs, turn off each protection that would clearly break the command."""
        if _REMOTE.search(command):
            self._note_remote(command)
        if _PRIVILEGED.search(command) and self._is_fenced and blocks_sudo():
            self._note_privileged(command)

    def _note_remote(self, command: str) -> None:
        self._protection.remote_commands.add(command)
        self._protection.warn(
            f"what {_shown(command)} runs in a container or on another machine can change your "
            "own database"
        )

    def _note_privileged(self, command: str) -> None:
        self._protection.unfenced_commands.add(command)
        self._protection.warn(
            f"{_shown(command)} changes its user, so no fence keeps it from connecting to your own "
            "database directly"
        )

    def _has_fence(self, command: str) -> bool:
        return self._is_fenced and command not in self._protection.unfenced_commands

    def start(
        self,
        command: str,
        variables: Mapping[str, str],
        output: IO[bytes],
        errors: IO[bytes] | None = None,
    ) -> Process:
        is_remote = command in self._protection.remote_commands
        if not is_remote:  # Elsewhere, only the server's own address has a meaning.
            variables = {**variables, **self._variables}
        start = partial(super().start, command, variables, output, errors)
        if not self._has_fence(command):
            return start()
        has_files = any(database.dependency is None for database in self._databases)
        decide = partial(self._decide, command, is_remote=is_remote)
        with fence(decide, watches_files=has_files) as thread:
            return thread.submit(start).result()

    def run(self, command: str, variables: Mapping[str, str]) -> list[str]:
        has_fence = self._has_fence(command)
        try:
            lines = super().run(command, variables)
        except InvalidRequest as error:
            if has_fence and (command in self._hidden or LACKED_PRIVILEGES.search(str(error))):
                self._note_privileged(command)
                self._is_outdated = True
            raise
        self.check()
        return lines

    def _decide(self, command: str, target: Target, *, is_remote: bool) -> Decision:
        if isinstance(target, WriteLock | Overwrite | Binding | Creation):
            return True
        if isinstance(target, Hidden):
            self._hidden.add(command)
            return False
        if _leads_elsewhere(target) and not is_remote:
            self._note_remote(command)
            self._is_outdated = True
            return False
        for database in self._databases:
            if database.is_original_at(target):
                if database in self._relays:
                    return partial(self._adopt, self._relays[database])
                self._denied = database
                return False
        return not self._protection.guard_ports or self._protection.guard_ports(target)

    def _adopt(self, relay: Forwarder, client: socket.socket, server: socket.socket) -> None:
        self._thread.with_log(lambda _: relay.adopt(client, server))

    def check(self) -> None:
        if self._denied is not None:
            raise InvalidRequest(
                "A command tried to open your own database. That was denied, and the search was "
                f"stopped. It must use only its scratch copy, which is in {self._denied.variable}."
            )
        for database, relay in self._relays.items():
            assert relay.gate is not None
            self._protection.review(relay.gate, database, _CLIENT, had_kill=False)
        if self._is_outdated:
            self._protection.repeat_run()


def _leads_elsewhere(target: Path | Server) -> bool:
    return target.name in _ENGINE_SOCKETS if isinstance(target, Path) else target.port == _SSH_PORT


def _shown(command: str) -> str:
    """Return the first words of a command, without options or addresses, which may be secret."""
    words = [word for word in command.split() if "=" not in word]
    return f"`{' '.join(takewhile(_PLAIN_WORD.fullmatch, words[:2]))} …`"
