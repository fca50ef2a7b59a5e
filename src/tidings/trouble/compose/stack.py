"""Gives every run of a search new containers, in the same state.

Databases are initialized once, together with the jobs that need only them and Kafka. Their files,
all volumes and the broker's topics are saved then, and restored for each run. Other dependencies
may keep their state in memory, so they start anew in each run, and so do the jobs that use them.
"""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import chain
from pathlib import Path
from typing import IO

from tidings.embedded import EmbeddedLog, NewRecord, Record, TopicInfo
from tidings.errors import InvalidRequest
from tidings.inputs.addresses import read_address
from tidings.trouble.compose.connectors import (
    State,
    api_port,
    connector_states,
    describe_problems,
)
from tidings.trouble.compose.containers import Container
from tidings.trouble.compose.databases import is_store, keeps_state_in_files, protocol_of
from tidings.trouble.compose.engine import BUILD_TIMEOUT_S, EngineError, docker
from tidings.trouble.compose.gateway import HOST, StandIn
from tidings.trouble.compose.model import Definition, variable_for
from tidings.trouble.compose.project import Planned, Project, restart_as_cluster
from tidings.trouble.compose.roles import Role, with_role
from tidings.trouble.compose.sandbox import Mirror, mount_option
from tidings.trouble.compose.startup import Startup, needs_of, reached_from
from tidings.trouble.compose.survey import Survey
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.relays.addresses import Dependency, read_dependency
from tidings.trouble.supervision.services import Service

SHUTDOWN_TIMEOUT_S = 60.0
"""How long a database may take to stop before its files are saved."""

CONNECT_TIMEOUT_S = 60.0
"""How long Kafka Connect may take to answer once it listens, and to start its connectors."""

CONNECT_POLL_S = 0.3

SNAPSHOT_S = 5.0
"""The time for a connector's snapshot of the new database, whose end Connect does not show."""

RECORDS_MAX = 10_000
"""How many records the jobs may write."""


class ComposeStack:
    """A `Stack` of containers."""

    def __init__(self, project: Project, survey: Survey, instance_count: int) -> None:
        """Put a stand-in in front of each dependency, and plan the containers of a run."""
        self._project = project
        self._survey = survey
        self._ports = {name: behavior.ports for name, behavior in survey.behaviors.items()}
        tested = [definition.name for definition in self._with_role(Role.SERVICE)]
        consumers = [name for name in tested if survey.behaviors[name].has_fetched]
        servers = [name for name in tested if self._ports[name] and name not in consumers]
        self._needs = needs_of(project.model, survey.roles, consumers, servers)
        self._stand_ins: dict[str, StandIn] = {}
        self.relayed: list[Dependency] = []
        for definition in self._with_role(Role.DEPENDENCY):
            self._add_stand_in(definition)
        self._tested = [
            self._behind_relays(plan)
            for definition in self._with_role(Role.SERVICE)
            for plan in project.plan(definition, max(instance_count, definition.replica_count))
        ]
        self._databases = [
            definition.name
            for definition in self._with_role(Role.DEPENDENCY)
            if keeps_state_in_files(definition, self._ports[definition.name])
        ]
        self._others = [
            plan
            for definition in self._with_role(Role.DEPENDENCY, Role.JOB)
            for plan in project.plan(definition, is_saved=definition.name in self._databases)
        ]
        self.unread_stores = survey.unread_stores
        self._workers = {
            definition.name: project.local_port(definition.name, port)
            for definition in self._with_role(Role.DEPENDENCY)
            if (port := api_port(definition, self._ports[definition.name]))
            and set(tested).isdisjoint(reached_from(definition.name, self._needs))
        }
        self._topics: dict[str, tuple[TopicInfo, list[Record]]] = {}
        self._keeper: Mirror | None = None
        # Set for each run.
        self._thread: HostedBroker
        self._startup: Startup
        self._late: list[Container] = []

    def _with_role(self, *roles: Role) -> list[Definition]:
        return with_role(self._project.model, self._survey.roles, *roles)

    # Relays -------------------------------------------------------------------------------------

    def _add_stand_in(self, server: Definition) -> None:
        project, clients = self._project, self._with_role(Role.SERVICE)
        named = [port for client in clients for port in client.ports_named(server)]
        ports = sorted({*self._ports[server.name], *named})
        if not ports or not server.networks:
            return
        for port in ports:
            address = f"{HOST}:{project.local_port(server.name, port)}"
            dependency = read_dependency(variable_for(server, port), address)
            protocol = protocol_of(server, port, clients)
            has_data = is_store(server, clients, ports)
            self.relayed.append(dependency._replace(protocol=protocol, is_store=has_data))

        def route(container: str, port: int) -> tuple[str, int] | None:
            relay_port = project.relay_ports.get((container, variable_for(server, port)))
            return (HOST, relay_port) if relay_port else None

        networks = [project.isolation.networks[name] for name in server.networks]
        self._stand_ins[server.name] = project.gateway.add_stand_in(networks, (), route)
        self._stand_ins[server.name].listen(ports)

    def _behind_relays(self, plan: Planned) -> Planned:
        """Return a plan in which the container resolves each dependency's name to its stand-in."""
        hosts = list(plan.spec["extra_hosts"])
        for name, stand_in in self._stand_ins.items():
            if address := stand_in.address_in(plan.spec.get("networks", ())):
                hosts += [
                    f"{host}:{address}" for host in self._project.model.services[name].host_names
                ]
        return plan._replace(spec=plan.spec | {"extra_hosts": hosts})

    # The state at the start ---------------------------------------------------------------------

    def prepare(self, thread: HostedBroker, log: Path) -> None:
        """Initialize the databases, run the jobs that need nothing else, and save the result.

        Raises:
            InvalidRequest: One of them has failed.
        """
        lasting = [*self._databases, *(job.name for job in self._with_role(Role.JOB))]
        once = [name for name in lasting if set(reached_from(name, self._needs)) <= set(lasting)]
        plans = [plan for plan in self._others if plan.definition.name in once]
        self._others = [plan for plan in self._others if plan not in plans]
        restart_as_cluster(thread)
        self._project.route_instances(thread, ())
        with log.open("wb") as output, self._project.created(plans) as containers:
            startup = self._new_startup(containers, output)
            databases = [entry for entry in containers if entry.definition.name in self._databases]
            startup.complete(containers)
            for compared in self._survey.compared:
                if compared.definition.name in once:
                    compared.server.create_missing(compared.databases)
            self._topics = thread.with_log(_read_topics)
            for plan, container in zip(plans, containers, strict=True):
                if container in databases:
                    container.stop(SHUTDOWN_TIMEOUT_S)
                    image = f"{container.name}-saved"
                    docker("commit", container.name, image, timeout_s=BUILD_TIMEOUT_S)
                    self._others.append(plan._replace(spec=plan.spec | {"image": image}))
        self._start_keeper()
        self._mirror("/live", "/saved")

    def _start_keeper(self) -> None:
        project = self._project
        mounts = [mount_option("volume", name, f"/live/{name}") for name in project.volumes()]
        if project.isolation.copies:
            mounts.append(mount_option("bind", project.isolation.copies_folder, "/live/copies"))
        if mounts:
            self._keeper = project.sandbox.start_mirror(f"{project.sandbox.project}-keeper", mounts)

    def _mirror(self, source: str, target: str) -> None:
        if self._keeper is not None and (problem := self._keeper.copy(source, target)):
            raise EngineError(
                f"cannot copy the volumes: {problem}. "
                "Free some disk space, or mount large volumes with :ro."
            )

    def _new_startup(self, containers: Sequence[Container], output: IO[bytes]) -> Startup:
        return Startup(
            self._project,
            containers,
            self._survey.roles,
            output,
            ports=self._ports,
            needs=self._needs,
        )

    # Runs ---------------------------------------------------------------------------------------

    def services(self) -> list[Service]:
        """Return the instances under test."""
        return [
            Service(
                plan.label,
                partial(self._start, number),
                partial(self._may_start, number),
                self._project.replaced.host,
                start_s=self._survey.behaviors[plan.definition.name].start_s,
                is_listening=partial(self._is_listening, number),
            )
            for number, plan in enumerate(self._tested)
        ]

    @contextmanager
    def running(self, thread: HostedBroker, log: Path) -> Iterator[None]:
        """See `Stack`."""
        project, self._thread = self._project, thread
        self._mirror("/saved", "/live")
        thread.with_log(partial(_write_topics, topics=self._topics))
        with (
            log.open("wb") as output,
            project.created([*self._tested, *self._others]) as containers,
        ):
            project.route_instances(thread, containers[: len(self._tested)])
            self._startup = self._new_startup(containers, output)
            tested = {plan.definition.name for plan in self._tested}
            others = containers[len(self._tested) :]
            self._late = [
                container
                for container in others
                if not tested.isdisjoint(reached_from(container.definition.name, self._needs))
            ]
            self._startup.complete([entry for entry in others if entry not in self._late])
            for worker in self._workers:  # It listens long before it accepts a connector.
                self._await_worker(worker, lambda _: True)
            yield
            self._check_dependencies(others)

    def await_connectors(self) -> list[str]:
        """See `Stack`."""
        hints: list[str] = []
        for worker in self._workers:
            connectors = self._await_worker(worker, lambda state: not state.is_starting)
            hints += () if connectors is None else describe_problems(worker, connectors)
            time.sleep(SNAPSHOT_S if connectors else 0)
        return hints

    def _await_worker(
        self, worker: str, is_final: Callable[[State], bool]
    ) -> dict[str, list[State]] | None:
        deadline_s = time.perf_counter() + CONNECT_TIMEOUT_S
        while True:
            connectors = connector_states(self._workers[worker])
            is_done = connectors is not None and all(map(is_final, chain(*connectors.values())))
            if is_done or time.perf_counter() > deadline_s:
                return connectors
            time.sleep(CONNECT_POLL_S)

    def _check_dependencies(self, containers: Sequence[Container]) -> None:
        """Raise InvalidRequest if a supposed dependency has turned out to be a Kafka client.

        The survey missed that client, so no trouble was injected into it.
        """
        survey, clients = self._survey, self._project.routes.clients
        names = [
            name
            for name in sorted({e.definition.name for e in containers if e.name in clients})
            if survey.roles[name] is Role.DEPENDENCY
            and not (survey.declared[name] or survey.behaviors[name].has_connected)
        ]
        if names:
            options = " ".join(f"--role {name}=service" for name in names)
            raise InvalidRequest(
                f"{' and '.join(names)} seemed to be a dependency, but has now connected to Kafka. "
                f"Add {options} to test it, or --role {names[0]}=dependency."
            )

    def _may_start(self, number: int) -> bool:
        return self._startup.may_start(self._startup.containers[number])

    def _is_listening(self, number: int) -> bool:
        container = self._startup.containers[number]
        return bool(self._ports[container.definition.name]) and self._startup.is_ready(container)

    def _start(self, number: int, variables: Mapping[str, str], output: IO[bytes]) -> Container:
        container = self._startup.containers[number]
        self._startup.ready_s.pop(container.name, None)  # Requests may reach it through a gateway.
        container.ignores_stop = container.definition.name in self._survey.ignoring_stop
        for variable in (entry.variable for entry in self.relayed):
            port = read_address(variables[variable])[1]
            self._project.relay_ports[container.name, variable] = port
        return container.start(output)

    def advance(self) -> bool:
        """See `Stack`."""
        try:
            return not self._startup.advance(self._late)
        except InvalidRequest:
            if not self._thread.trouble.events:
                raise
            return False  # The job has met a service that trouble had killed.

    def is_ready(self) -> bool:
        """See `Stack`."""
        return all(map(self._startup.is_ready, self._startup.containers))


async def _read_topics(log: EmbeddedLog) -> dict[str, tuple[TopicInfo, list[Record]]]:
    topics: dict[str, tuple[TopicInfo, list[Record]]] = {}
    count = 0
    for name, info in (await log.topics()).items():
        topics[name] = info, []
        async for record in log.read_past_transactions(name):
            topics[name][1].append(record)
            if (count := count + 1) > RECORDS_MAX:
                raise InvalidRequest(
                    f"the jobs wrote too many records (limit: {RECORDS_MAX:,}). Write fewer, or "
                    "pass the records with --input."
                )
    return topics


async def _write_topics(
    log: EmbeddedLog, topics: Mapping[str, tuple[TopicInfo, list[Record]]]
) -> None:
    for name, (info, records) in topics.items():
        if name in await log.topics():  # A job may have changed a declared topic.
            await log.delete_topic(name)
        await log.create_topic(name, info.partitions, configs=info.configs)
        for record in records:
            copy = NewRecord(record.value, record.key, record.headers, record.timestamp_ms)
            await log.append_many(name, [copy], partition=record.partition, ignore_retention=True)
