"""Keeps an application away from the user's databases, and makes sure that it uses their copies.

The application runs behind a fence, which denies access to the files and servers of the original
databases. Where no fence is possible, the application gets no input until it has connected to the
copies. A user who turns the fence off accepts a risk: an application that has yet to connect then
gets one record at a time, and the originals are examined after each record.

The same fence serves the guard of `unnamed_stores`, the run's `footprint`, and the `ports` of its
instances. Each instance has a fence of its own, which tells its processes from those of the others.
"""

import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from contextlib import ExitStack
from functools import partial
from math import inf

from tidings.errors import InvalidRequest
from tidings.system.fence import (
    HIDDEN_PROCESS,
    Binding,
    Creation,
    Decision,
    Hidden,
    Overwrite,
    Target,
    WriteLock,
    fence,
)
from tidings.trouble.databases import RunDatabase
from tidings.trouble.planning.plan import BASELINE
from tidings.trouble.relays.gate import Gate
from tidings.trouble.relays.relay import Relay
from tidings.trouble.supervision.guards.protection import Denied
from tidings.trouble.supervision.guards.unnamed_stores import UnnamedStoreGuard
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.scheduling.neighbors import CONNECTIONS_USED_UP
from tidings.trouble.supervision.scheduling.ports import InstancePorts
from tidings.trouble.supervision.services import Running, engine_arguments

CHECK_INTERVAL_S = 1.0
"""How long an application that has yet to connect gets for each record."""

UNCONNECTED_RECORDS_MAX = 3
"""How many records an application may commit without a database, as when it filters them."""

CONNECT_WAIT_S = 10.0
"""How long a ready application may take to connect, where no fence is possible."""

_CLIENT = "the application"

_REMEDY = "Give --database the name of the variable from which it reads the address."


class DatabaseGuard:
    """Watches one run."""

    def __init__(
        self,
        run: RunContext,
        relays: Sequence[Relay],
        on_transaction: Callable[[str, int], None],
        is_own_port: Callable[[int], bool],
    ) -> None:
        """Prepare to watch a run.

        Args:
            run: The run.
            relays: Its relays, once it has been deployed.
            on_transaction: Gets a variable and a process group that is about to write SQLite.
            is_own_port: Tells the ports of the run's own servers.
        """
        self._run, databases = run, run.databases
        self._protection = run.resources.protection
        self._by_relay = {database.relay_variable: database for database in databases}
        self._gates: list[tuple[RunDatabase, Gate]] = []
        self._had_trouble: Callable[[], bool] = bool
        self.hint = ""
        """Explains a denial that need not matter, as when `su` connects to the system log."""
        self._on_transaction = on_transaction
        self._is_own_port = is_own_port
        self._databases = [database for database in databases if database.is_copy]
        self._relays = relays
        self._needs_use = run.role.guards_databases
        self._fenced_threads: list[Executor] = []
        self._deciding = threading.Lock()
        self._ports = InstancePorts(run.port_pool)
        self._why_unfenced = ""
        self._unnamed: UnnamedStoreGuard | None = None
        self._denied: RunDatabase | None = None
        self._opened: set[str] = set()
        self._next_check_s, self._connect_deadline_s = 0.0, inf
        self._has_checked = False

    def prepare(self, stack: ExitStack, had_trouble: Callable[[], bool]) -> None:
        """Set up the protection before the application starts. `stack` ends it."""
        application, self._had_trouble = self._run.application, had_trouble
        for relay in self._relays:
            database = self._by_relay.get(relay.dependency.variable)
            if database and (gate := self._protection.gate_of(database, self._databases, _CLIENT)):
                relay.gate = gate
                self._gates.append((database, gate))
                if database.is_copy:
                    self._confine(database, gate)
        if not application.is_fenced:
            self._protection.warn_of_no_fence("--no-fence")
            for database in self._unused:
                database.watch_original()
            return
        is_baseline = self._run.broker.trouble.setup.plan == BASELINE
        self._protection.files.begin_run()
        if is_baseline:
            stack.callback(self._protection.list_files)
        if application.is_service:
            self._unnamed = UnnamedStoreGuard(self._run, self._is_own_port)
            stack.callback(self._raise_denials)
            stack.callback(self._unnamed.close)
        if self._run.resources.stack is not None:
            # A process can have only one fence, and the published ports need theirs.
            self._protection.guard_service = self._unnamed.decide if self._unnamed else None
        elif self._databases or self._unnamed or self._run.footprint:
            reason = self._raise_fence(stack)
            self._why_unfenced = reason if self._databases else ""
            if reason and (self._databases or application.is_service):
                self._protection.warn_of_no_fence(reason)
            if reason and self._run.footprint:
                self._run.footprint.note_obstacle(
                    f"nothing shows what the application shares ({reason})"
                )

    def _confine(self, database: RunDatabase, gate: Gate) -> None:
        relayed = [
            relay.dependency
            for relay in self._relays
            if relay.dependency.variable not in self._by_relay
            and database.shares_server(relay.dependency)
        ]
        for other in relayed:
            self._protection.warn(
                f"--relay {other.variable} leads to the server of {database.variable}, and what "
                "the application sends there is not checked"
            )
        database.confine(gate, relayed, self._run.application.environment)

    def _raise_fence(self, stack: ExitStack) -> str:
        """Set up the fence; return why that is impossible, or an empty string."""
        if engine_arguments(self._run.application.command):
            return "it does not reach containers"
        if self._protection.is_fence_dropped:
            return "the application changes its user"
        is_watched = self._run.footprint is not None
        has_files = bool(self._unnamed) or any(db.dependency is None for db in self._databases)
        stack.callback(self._ports.close)
        try:
            self._fenced_threads = [
                stack.enter_context(
                    fence(partial(self._decide, instance), watches_files=has_files or is_watched)
                )
                for instance in range(self._run.application.instance_count)
            ]
        except OSError as error:
            return str(error.strerror)
        return ""

    def launch(self, instance: int, start: Callable[[], Running]) -> Running:
        """Start a process of the application."""
        threads = self._fenced_threads
        return threads[instance].submit(start).result() if threads else start()

    def _decide(self, instance: int, target: Target) -> Decision:
        with self._deciding:
            if self._databases and not self._is_allowed(target):
                return False
            footprint = self._run.footprint
            decision: Decision | None = self._ports.replacement(target, instance)
            if decision is None:
                decision = footprint is None or footprint.decide(target, self._is_own_port)
            if self._unnamed and (decision is True or isinstance(target, Binding)):
                return self._unnamed.decide(target) and decision
            return decision

    def _is_allowed(self, target: Target) -> bool:
        if isinstance(target, Binding | Creation | Overwrite):
            return True
        if isinstance(target, Hidden):
            self.hint = f"A connection was denied: {HIDDEN_PROCESS}, or add --no-fence."
            return False
        for database in self._databases:
            if isinstance(target, WriteLock):
                if database.begins_transaction(target):
                    self._on_transaction(database.variable, target.process_group)
            elif database.is_original_at(target):
                self._denied = database
                return False
            elif database.is_copy_at(target):
                self._opened.add(database.variable)
        return True

    def check(self) -> None:
        """Raise InvalidRequest if the application or a command has tried to reach real data."""
        if self._protection.has_settled_denials:
            self._raise_denials()
        self._check_databases()

    def _raise_denials(self) -> None:
        """This also ends each run, to include what the application tried while it stopped."""
        if denials := self._protection.describe_denials():
            try:
                self._check_databases()
            except InvalidRequest as error:
                raise Denied(f"{error}\n{denials}") from error
            raise Denied(denials)

    def _check_databases(self) -> None:
        if (database := self._denied) is not None:
            is_file = database.dependency is None
            raise InvalidRequest(
                f"The application bypassed the scratch copy in {database.variable}, and tried to "
                f"{'open your own database' if is_file else 'connect to your server directly'}. "
                f"That was denied, and the application was stopped. {_REMEDY}"
                + (
                    ""
                    if is_file
                    else " Name any other database on that server with --database too."
                )
            )
        self._run.shell.check()
        for database, gate in self._gates:
            if gate.server_wide and self._run.footprint is not None:
                self._run.footprint.note_obstacle(
                    f"the application uses {gate.server_wide}, which the whole server shares"
                )
            if gate.is_server_full and self._run.footprint is not None:
                self._run.footprint.note_obstacle(CONNECTIONS_USED_UP)
            had_kill = gate.is_trusted or self._had_trouble()
            self._protection.review(gate, database, _CLIENT, had_kill=had_kill)

    @property
    def _unused(self) -> list[RunDatabase]:
        connected = {relay.dependency.variable for relay in self._relays if relay.connection_count}
        used = {name for _, gate in self._gates for name in gate.used}
        connected |= {database.variable for database in self._databases if database.name in used}
        return [
            database
            for database in (self._databases if self._needs_use else ())
            if not (database.has_changed or database.variable in connected | self._opened)
        ]

    @property
    def is_satisfied(self) -> bool:
        """Whether the application has used all copies."""
        return not self._unused

    @property
    def withholds_input(self) -> bool:
        """Whether the application has to connect before it gets any record."""
        return bool(self._why_unfenced and self._unused)

    def allows_record(self, committed_count: Callable[[], int]) -> bool:
        """Return whether a ready application may get its next record.

        Raises:
            InvalidRequest: It does not use a copy.
        """
        now_s, unused = time.perf_counter(), self._unused
        if not unused or now_s < self._next_check_s:
            return not unused
        if self._why_unfenced:
            self._connect_deadline_s = min(self._connect_deadline_s, now_s + CONNECT_WAIT_S)
            if now_s < self._connect_deadline_s:
                return False
            raise InvalidRequest(
                f"The application has not used the scratch copy in {unused[0].variable} while it "
                "started, and access to your own database cannot be blocked "
                f"({self._why_unfenced}). It got no input. If you are sure that it reads that "
                "variable, add --no-fence."
            )
        for database in () if self._fenced_threads else unused:
            # Before the first record, only the user's other programs can have written rows.
            if database.has_original_changed(compares_rows=self._has_checked):
                raise _refusal(database, "but your own database has new sessions or rows")
            database.watch_original()
        # With several databases, one may be needed only by some of the records.
        is_rare = bool(self._fenced_threads) and len(unused) < len(self._databases)
        if not is_rare and committed_count() >= UNCONNECTED_RECORDS_MAX and self._unused:
            raise _refusal(unused[0], "although it has processed records")
        self._has_checked, self._next_check_s = True, time.perf_counter() + CHECK_INTERVAL_S
        return True

    def finish(self) -> None:
        """Raise InvalidRequest if a whole run has left a copy unused."""
        for database in self._unused:
            raise _refusal(database, "although it has had its whole input")


def _refusal(database: RunDatabase, evidence: str) -> InvalidRequest:
    return InvalidRequest(
        f"The application has not used the scratch copy in {database.variable}, {evidence}. It was "
        f"stopped. {_REMEDY}"
    )
