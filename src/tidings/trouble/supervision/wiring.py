"""Connects the instances of one run to their broker, their dependencies and their databases."""

import re
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from typing import IO

from tidings.inputs.addresses import write_address
from tidings.system.process import Process
from tidings.trouble.databases import RunDatabase
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.relays.gate import Gate
from tidings.trouble.relays.relay import Relay
from tidings.trouble.supervision.application import INSTANCE_VARIABLE, Application
from tidings.trouble.supervision.database_guard import DatabaseGuard
from tidings.trouble.supervision.deployment import Deployment
from tidings.trouble.supervision.input_command import InputCommand

_SCHEMA_ERROR = re.compile("does not exist|doesn't exist|Unknown column")

_MIGRATION = "If a migration has to run first, add it with --setup"


class Wiring:
    """The relays, variables and processes of one run. Call `deploy` once."""

    def __init__(
        self,
        application: Application,
        thread: HostedBroker,
        host: str,
        databases: Sequence[RunDatabase],
        *,
        needs_use: bool,
    ) -> None:
        """`host` is the broker's host name. For `needs_use`, see `DatabaseGuard`."""
        self._application = application
        self._thread = thread
        self._host = host
        self.databases = databases
        self.relays: list[Relay] = []
        self.guard = DatabaseGuard(
            application, databases, self.relays, self._note_transaction, needs_use=needs_use
        )
        self.input_command: InputCommand | None = None
        self._errors_at_start: dict[str, str] = {}
        self.deployment: Deployment

    def deploy(self, output: IO[bytes], stack: ExitStack, *, follows_delivery: bool) -> None:
        """Prepare the instances without starting them. `stack` stops everything."""
        application, thread = self._application, self._thread
        for dependency in application.dependencies:
            relay = thread.trouble.new_relay(dependency, follows_delivery=follows_delivery)
            stack.callback(thread.call, relay.close)
            self.relays.append(relay)
        self.guard.prepare(stack, lambda: bool(thread.trouble.events))
        variables = [self._variables_of(number) for number in range(application.instance_count)]
        if application.input_command:
            # Its ports follow those of the instances.
            direct = application.shell_variables(self._address_of(application.instance_count))
            self.input_command = InputCommand(
                application.shell, application.input_command, direct, output
            )
            stack.callback(self.input_command.close)
        self.deployment = Deployment(
            application, thread, variables.__getitem__, output, self.guard.launch
        )
        stack.callback(self.deployment.kill_all)  # after a second Ctrl-C
        stack.callback(self.deployment.stop_all)

    def _address_of(self, number: int) -> str:
        return write_address(self._host, self._thread.trouble.cluster.nodes.ports_of(number)[0])

    def _variables_of(self, number: int) -> dict[str, str]:
        environment = self._application.environment
        variables = self._application.shell_variables(self._address_of(number))

        async def add_relays(_: object) -> None:
            # The first database has the last word on the variables of its command-line client.
            for relay in reversed(self.relays):
                port = await relay.listen(number)
                variables[relay.dependency.variable] = relay.dependency.value(port, environment)
                for database in self.databases:
                    if database.dependency is relay.dependency:
                        variables.update(database.relayed_variables(port, relay.gate))

        self._thread.with_log(add_relays)
        return variables | {INSTANCE_VARIABLE: str(number + 1)}

    def _note_transaction(self, variable: str, process_group: int) -> None:
        for number, instance in list(self.deployment.instances.items()):
            if isinstance(instance.process, Process) and instance.process.pid == process_group:
                self._thread.call(partial(self._thread.trouble.note_transaction, variable, number))

    def hints(self, *, had_input: bool) -> list[str]:
        """Return a sentence for each relay or database that has failed, or was not used."""
        # In a compose file, every port of a dependency has a relay.
        may_be_unused = not had_input or self._application.stack
        hints = [
            f"The relay for {relay.dependency.variable} {relay.error or 'got no connection'}."
            for relay in self.relays
            if relay.error or not (relay.connection_count or may_be_unused)
        ]
        hints += [] if self._thread.trouble.events else self.database_errors()
        return hints + [self.guard.hint] * bool(self.guard.hint)

    def unread_stores(self) -> dict[str, str]:
        """Return why the writes to a dependency are not in the history, by its `--ignore` name."""
        compared = {database.relay_variable for database in self.databases}
        used = {relay.dependency.variable for relay in self.relays if relay.connection_count}
        # A service on the host may have failed to reach its database, or have used another one.
        stack = self._application.stack
        is_on_host = stack and self._application.command
        unused = sorted(compared) if is_on_host and compared.isdisjoint(used) else []
        reasons = dict.fromkeys(unused, "the application never connected to it")
        reasons.update(stack.unread_stores if stack else {})
        for variable, error in self._schema_errors().items():
            reasons[variable] = f"it has refused some: {error}. {_MIGRATION}"
        return reasons | {
            relay.dependency.variable: relay.unread_requests or "Tidings does not read its data"
            for relay in self.relays
            if relay.unread_requests
            or (relay.may_have_written and relay.dependency.variable not in compared)
        }

    def note_first_request(self) -> None:
        """Set the databases' errors so far apart, since a migration may look for its tables."""
        for variable, gate in self._gates().items():
            self._errors_at_start[variable], gate.database_error = gate.database_error, ""

    def _gates(self) -> dict[str, Gate]:
        return {relay.dependency.variable: relay.gate for relay in self.relays if relay.gate}

    def _schema_errors(self) -> dict[str, str]:
        """Return the error of each database that lacked a table or a column for a request."""
        gates = self._gates() if self._errors_at_start and not self._thread.trouble.events else {}
        errors = {variable: gate.database_error for variable, gate in gates.items()}
        return {name: error for name, error in errors.items() if _SCHEMA_ERROR.search(error)}

    def database_errors(self) -> list[str]:
        """Return a sentence for each database whose error may explain missing results."""
        changed = {database.relay_variable for database in self.databases if database.has_changed}
        return [
            f"{variable} gave the application this error: {error}. {_MIGRATION}."
            for variable, gate in self._gates().items()
            if (error := gate.database_error or self._errors_at_start.get(variable))
            and (variable not in changed or variable in self._schema_errors())
        ]
