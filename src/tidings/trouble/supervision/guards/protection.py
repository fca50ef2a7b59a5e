"""How far a search can protect the user's own data.

A search begins with every protective measure. If a harmless program cannot work with a measure, the
search gives up only that measure, says what is no longer protected, and begins its run again on new
copies.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from tidings.errors import InvalidRequest
from tidings.inputs.escaping import visible
from tidings.system.fence import Decision, Target
from tidings.trouble.databases import RunDatabase
from tidings.trouble.databases.existing_files import ExistingFiles
from tidings.trouble.relays.gate import Gate
from tidings.trouble.supervision.guards.servers import AllowedServer, OwnServers
from tidings.trouble.supervision.guards.written_files import (
    FILES_SHOWN_MAX,
    WrittenFiles,
    describe_files,
)
from tidings.trouble.supervision.task import FOLDER_VARIABLE

DENIALS_MAX = 20
"""The most denied files and servers that a search lists."""

DENIAL_WAIT_S = 5.0
"""How long a service runs on after a new denial, so that one message has all that it needs."""


class Denied(InvalidRequest):
    """The service has tried to use real files or servers. The message has a line for each."""


class _Outdated(Exception):
    """A safeguard was turned off during a run, so the run must start again."""


class Protection:
    """The protective measures that all runs of a search share."""

    def __init__(
        self,
        say: Callable[[str], None] = lambda _: None,
        allowed_paths: Sequence[Path] = (),
        allowed_servers: Sequence[AllowedServer] = (),
    ) -> None:
        """`say` shows a line to the user. The rest is from `--allow-path` and `--allow-server`."""
        self.say = say
        self.save: Callable[[str], None] = lambda _: None
        """Keeps details that are too long for the terminal."""
        self._said: set[str] = set()
        self._denials: dict[str, str] = {}
        self._denied_s = 0.0
        self._distrusting: set[tuple[str, str]] = set()
        self._unrestricted: set[tuple[str, str]] = set()
        self.unfenced_commands: set[str] = set()
        self.remote_commands: set[str] = set()
        """The shell commands that run a client in a container, or on another machine."""
        self.allowed_servers = allowed_servers
        self.own_servers = OwnServers()
        self.existing_files = ExistingFiles()
        self.files = WrittenFiles(allowed_paths)
        self.is_fence_dropped = False
        """Whether the application runs without a fence, because it has to gain privileges."""
        self.guard_service: Callable[[Target], Decision] | None = None
        """With a compose file: allows or denies the connections of the service on the host."""
        self.guard_ports: Callable[[Target], Decision] | None = None
        """With a compose file: keeps shell commands from connecting to the user's own stack."""

    def warn(self, gap: str, remedy: str = "") -> None:
        """Say once what is not protected."""
        if gap not in self._said:
            self._said.add(gap)
            self.say(f"Not protected: {gap}. {remedy}".strip())

    def deny(self, action: str, remedy: str) -> bool:
        """Note a denial, which stops the search. Return False. `action` completes "tried to"."""
        if action not in self._denials and len(self._denials) < DENIALS_MAX:
            self._denied_s = time.perf_counter()
            self._denials[action] = visible(f"- It tried to {action}. {remedy}")
        return False

    @property
    def has_settled_denials(self) -> bool:
        """Whether the service has been denied something, and has since tried nothing new."""
        return bool(self._denials) and time.perf_counter() > self._denied_s + DENIAL_WAIT_S

    def describe_denials(self) -> str:
        """List everything that was denied, with the options that allow it; empty if nothing was."""
        lines = list(self._denials.values())
        if len(lines) >= DENIALS_MAX:
            lines.append("There may be more. One --allow-path can name a whole folder.")
        cause = (
            "The application tried to use files or servers that are not part of the test. That "
            "was denied, and the search was stopped."
        )
        return "\n".join((cause, *lines, "To allow everything, add --no-fence.")) if lines else ""

    def list_files(self) -> None:
        """Name the written files that have not been named yet."""
        new = [] if self._denials else self.files.take_new()
        if new:
            self.say(
                f"The application also writes {describe_files(new)}. Each run finds what the "
                f"last one left there, so keep state in ${FOLDER_VARIABLE}. A later search may "
                "deny these files. For a cache, add --allow-path PATH."
            )
        if len(new) > FILES_SHOWN_MAX:
            self.save("\n  ".join(("All of these files:", *map(str, new))))

    def warn_of_no_fence(self, reason: str) -> None:
        """Say once that no write and no connection can be stopped."""
        self.warn(
            f"there is no fence ({reason}), so a program can change your existing files and use "
            "any server that no option names, including your own database"
        )

    def settle[T](self, run: Callable[[], T]) -> T:
        """Perform a run, and repeat the run whenever it has had to give up a protective measure."""
        while True:
            with suppress(_Outdated):
                return run()

    def repeat_run(self) -> NoReturn:
        """Abandon the current run; see `settle`."""
        raise _Outdated

    def gate_of(
        self, database: RunDatabase, databases: Sequence[RunDatabase], client: str
    ) -> Gate | None:
        """Return the gate for a relay. `client` says who uses it, as in "the application"."""
        if (gate := database.gate(databases)) is not None:
            gate.passes_tls = (database.variable, client) in self._distrusting
            gate.restricts_login = (database.variable, client) not in self._unrestricted
        return gate

    def review(self, gate: Gate, database: RunDatabase, client: str, *, had_kill: bool) -> None:
        """Act on what a gate has observed during a run.

        `had_kill` means that a client was killed. Its aborted handshake may look like a rejected
        certificate.

        Raises:
            InvalidRequest: The client has asked for an original, or has written another database.
        """
        variable = database.variable
        if gate.gap:
            self.warn(f"{gate.gap} (on the server of {variable})")
        if gate.refused and gate.refused not in gate.originals:
            raise InvalidRequest(
                f"{client.capitalize()} tried to write the database {gate.refused}, of which the "
                "search has no copy. That was denied, and the search was stopped. "
                + database.remedy(gate.refused)
            )
        if gate.refused:
            raise InvalidRequest(
                f"{client.capitalize()} tried to use your own database, {gate.refused}, in a login "
                "or a statement. That was denied, and the search was stopped. It must use only "
                f"its scratch copy, which is in {variable}."
            )
        if gate.refused_change:
            raise InvalidRequest(
                f"{client.capitalize()} tried to change the server of {variable} with "
                f"{gate.refused_change}, which would affect more than the scratch copy. That was "
                "denied, and the search was stopped. Move that step to --setup, or apply it "
                "before the search."
            )
        if gate.refused_slot:
            raise InvalidRequest(
                f"{client.capitalize()} sent a statement that could drop or advance the "
                f"replication slot {gate.refused_slot} on the server of {variable}, which this run "
                "has not created. That was denied, and the search was stopped. Let it name a slot "
                "of its own."
            )
        if gate.missing_right:
            self._unrestricted.add((variable, client))
            self.warn(
                f"{client} needs your own login for {variable} ({gate.missing_right}), so a "
                "statement that computes the name of your database can change it"
            )
            self.repeat_run()
        if gate.is_distrusted and gate.passes_tls:
            raise InvalidRequest(
                f"{client.capitalize()} connects to the server of {variable} directly, and accepts "
                "only that server's certificate, so nothing shows which database it uses. That was "
                "denied. If you are sure that it is not your own, add --no-fence."
            )
        if gate.is_distrusted and not had_kill:
            self._distrusting.add((variable, client))
            if database.is_copy:
                self.warn(
                    f"{client} accepts only the server's own certificate, so its logins and "
                    f"statements at the address in {variable} are not checked"
                )
            self.repeat_run()
