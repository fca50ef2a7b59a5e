"""Connects the instances of one run to their broker, their dependencies and their databases."""

import re
from contextlib import ExitStack
from functools import partial
from typing import IO

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import write_address
from tidings.system.local_ports import is_served_by
from tidings.system.process import Process
from tidings.trouble.history.outputs import CHANNELS
from tidings.trouble.relays.gate import Gate
from tidings.trouble.relays.relay import Relay
from tidings.trouble.supervision.deployment import Deployment
from tidings.trouble.supervision.guards.database_guard import DatabaseGuard
from tidings.trouble.supervision.inputs.source import Recipient
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.task import INSTANCE_VARIABLE

_SCHEMA_ERROR = re.compile("does not exist|doesn't exist|Unknown column")

_MIGRATION = "If a migration has to run first, add it with --setup"


class Wiring:
    """The relays, variables and processes of one run. Call `deploy` once."""

    def __init__(self, run: RunContext, host: str) -> None:
        """`host` is the broker's host name."""
        self._run = run
        self._application = run.application
        self._thread = run.broker
        self._host = host
        self.databases = run.databases
        self.relays: list[Relay] = []
        self.guard = DatabaseGuard(run, self.relays, self._note_transaction, self._is_own_port)
        self._relay_ports: set[int] = set()
        self._errors_at_start: dict[str, str] = {}
        self._session_errors: dict[str, str] = {}
        self.deployment: Deployment

    def deploy(self, output: IO[bytes], stack: ExitStack) -> None:
        """Prepare the instances without starting them. `stack` stops everything."""
        application, thread = self._application, self._thread
        topics = thread.with_log(lambda log: log.topics())
        sources = [name for promise in self._run.promises for name in promise.sources]
        follows_delivery = self._run.input.has_visible_start(sources, topics)
        for dependency in application.dependencies:
            relay = thread.trouble.new_relay(dependency, follows_delivery=follows_delivery)
            stack.callback(thread.call, relay.close)
            self.relays.append(relay)
        self.guard.prepare(stack, lambda: bool(thread.trouble.events))
        variables = [self._variables_of(number) for number in range(application.instance_count)]
        self.deployment = Deployment(
            self._run, variables.__getitem__, output, self.guard.launch, self._end_sessions
        )
        stack.callback(self.deployment.kill_all)  # after a second Ctrl-C
        stack.callback(self.deployment.stop_all)

    def recipient(self, output: IO[bytes]) -> Recipient:
        """Return the deployed application, as the delivery of its input sees it."""
        run, application, stack = self._run, self._application, self._run.resources.stack
        variation = run.role.variation

        def has_started() -> bool:
            instances = run.broker.trouble.cluster.instances
            are_reading = all(map(instances.is_stage_ready, run.learned.stages))
            return are_reading and (stack is None or stack.is_ready())

        return Recipient(
            run.broker,
            run.learned,
            [index for _, index in variation.order] if variation else [],
            self.deployment.now_s,
            has_started,
            self.deployment.process_groups if application.command or not stack else None,
            run.resources.forwardings,
            run.footprint.port_of if run.footprint else int,
            run.shell,
            # The ports of an input command follow the ports of the instances.
            lambda: application.shell_variables(self._address_of(application.instance_count)),
            output,
            self._note_end_of_start,
        )

    def _address_of(self, number: int) -> str:
        return write_address(self._host, self._thread.trouble.cluster.nodes.ports_of(number)[0])

    def _variables_of(self, number: int) -> dict[str, str]:
        environment = self._application.environment
        variables = self._application.shell_variables(self._address_of(number))

        async def add_relays(_: object) -> None:
            # The first database has the last word on the variables of its command-line client.
            for relay in reversed(self.relays):
                port = await relay.listen(number)
                self._relay_ports.add(port)
                variables[relay.dependency.variable] = relay.dependency.value(port, environment)
                for database in self.databases:
                    if database.dependency is relay.dependency:
                        variables.update(database.relayed_variables(port, relay.gate))

        self._thread.with_log(add_relays)
        return variables | {INSTANCE_VARIABLE: str(number + 1)}

    def _is_own_port(self, port: int) -> bool:
        """Whether a local port belongs to the run's broker, its relays or its own processes."""
        thread, count = self._thread, self._application.instance_count
        # The variables of the schema registry and of the reset have URLs.
        urls = " ".join(self._application.environment.values())
        return (
            port in self._relay_ports
            or any(port == listener.address.port for listener in thread.listening)
            or any(port in thread.trouble.cluster.nodes.ports_of(n) for n in range(count))
            or str(port) in re.findall(r"http://[^/\s]+:(\d+)", urls)
            or bool(is_served_by(port, self.deployment.process_groups()))
        )

    def _end_sessions(self, number: int) -> None:
        """Abort the open transactions of a dead process, without waiting for a server's timeout."""
        for relay in self.relays:
            variable = relay.dependency.variable
            if ids := self._thread.with_log(partial(_take_sessions, relay, number)):
                database = next(db for db in self.databases if db.relay_variable == variable)
                try:
                    database.end_sessions(ids)
                except InvalidRequest as error:
                    self._session_errors[variable] = str(error)

    def _note_transaction(self, variable: str, process_group: int) -> None:
        for number, instance in list(self.deployment.instances.items()):
            if isinstance(instance.process, Process) and instance.process.pid == process_group:
                self._thread.call(partial(self._thread.trouble.note_transaction, variable, number))

    def hints(self, *, had_input: bool) -> list[str]:
        """Return a sentence for each relay or database that has failed, or was not used."""
        # In a compose file, every port of a dependency has a relay.
        may_be_unused = not had_input or self._run.resources.stack
        hints = [
            f"The relay for {relay.dependency.variable} {relay.error or 'got no connection'}."
            for relay in self.relays
            if relay.error or not (relay.connection_count or may_be_unused)
        ]
        hints += [
            f"The transactions of a stopped process may have kept their locks in {variable}, "
            f"because ending its sessions failed: {error}."
            for variable, error in self._session_errors.items()
        ]
        hints += [] if self._thread.trouble.events else self.database_errors()
        return [*hints, self.guard.hint] if self.guard.hint else hints

    def unread_stores(self) -> dict[str, str]:
        """Return the dependencies whose writes are not in the history, each with the reason.

        The keys are the names that `--ignore` accepts.
        """
        compared = {database.relay_variable for database in self.databases}
        used = {relay.dependency.variable for relay in self.relays if relay.connection_count}
        # A service on the host may have failed to reach its database, or have used another one.
        stack = self._run.resources.stack
        is_on_host = stack and self._application.command
        unused = sorted(compared) if is_on_host and compared.isdisjoint(used) else []
        reasons = dict.fromkeys(unused, "the application never connected to it")
        reasons.update(stack.unread_stores if stack else {})
        for variable, error in self._schema_errors().items():
            reasons[variable] = f"it has refused some: {error}. {_MIGRATION}"
        for relay in self.relays:
            if relay.has_published and relay.dependency.variable in compared:
                reasons[relay.dependency.variable + CHANNELS] = "Redis keeps no published messages"
        return reasons | {
            relay.dependency.variable: relay.unread_requests or "Tidings does not read its data"
            for relay in self.relays
            if relay.unread_requests
            or (relay.may_have_written and relay.dependency.variable not in compared)
        }

    def _note_end_of_start(self) -> None:
        """Separate the database errors of the start-up from later errors.

        During start-up, a migration may cause harmless errors while it looks for its tables.
        """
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


async def _take_sessions(relay: Relay, number: int, _log: object) -> set[bytes]:
    return await relay.take_server_sessions(number)
