"""Starts containers in the order of their dependencies.

Compose would do that too, but it waits for the interval of each health check. This module also
spares a service some races that Kafka's slow start would hide: the service starts only when the
servers that it depends on accept connections, and when the jobs have finished.
"""

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import product
from pathlib import Path
from typing import IO

from tidings.trouble.compose.containers import Container
from tidings.trouble.compose.databases import is_store
from tidings.trouble.compose.engine import EngineError
from tidings.trouble.compose.model import Definition, Model
from tidings.trouble.compose.project import Project, log_end
from tidings.trouble.compose.roles import (
    IDLES,
    STARTED,
    Role,
    Roles,
    seems_client,
    with_role,
)

START_TIMEOUT_S = 300.0
"""How long a container may take to become ready, or a job to finish."""

SILENCE_S = 20.0
"""A container counts as ready after this time, even if it neither listens nor connects."""

SERVER_SILENCE_S = 120.0
"""`SILENCE_S` for a container that publishes a port or runs a JVM, and is probably only slow."""

STARTS_MAX = 3
STARTS_WITH_POLICY_MAX = 20
RESTART_DELAY_S = 1.0
"""How often a container that fails is started, without and with a `restart` policy."""

POLL_S = 0.03
CHECK_INTERVAL_S = 0.1

Needs = Mapping[str, Mapping[str, bool]]
"""For each service, the services that it waits for, and whether each must have finished."""


def needs_of(
    model: Model, roles: Roles, consumers: Collection[str] = (), servers: Collection[str] = ()
) -> Needs:
    """Return the `depends_on` of each service, plus inferred dependencies that add no cycle.

    `consumers` wait for `servers`, because a consumer finds its input immediately, and a server may
    first have to create the tables.
    """
    started = {definition.name: definition for definition in with_role(model, roles, *STARTED)}
    # Only a job has to finish, whatever the file's condition: a service would be awaited forever.
    needs = {
        name: {other: roles[other] is Role.JOB for other in definition.needs if other in started}
        for name, definition in started.items()
    }

    def add(name: str, other: str) -> None:
        if name != other and name not in reached_from(other, needs):
            needs[name].setdefault(other, roles[other] is Role.JOB)

    for name, definition in started.items():
        # A database may have the addresses of others only through a shared `env_file`.
        for other in () if is_store(definition, list(started.values())) else started.values():
            if roles[name] is not Role.SERVICE and definition.names(other):
                add(name, other.name)
    for name, definition in started.items():
        if roles[name] is None and seems_client(definition, model, roles):
            for other_name in started:
                if roles[other_name] is Role.JOB:
                    add(name, other_name)
    for consumer, server in product(consumers, servers):
        add(consumer, server)
    return needs


def reached_from(name: str, needs: Needs) -> Collection[str]:
    """Return the direct and indirect dependencies of a service."""
    reached = list(needs[name])
    for other in reached:
        reached += [further for further in needs[other] if further not in reached]
    return reached


class Startup:
    """The start of some containers. Their dependencies on other containers count as fulfilled."""

    def __init__(
        self,
        project: Project,
        containers: Sequence[Container],
        roles: Roles,
        output: IO[bytes],
        *,
        ports: Mapping[str, Sequence[int]] | None = None,
        needs: Needs | None = None,
    ) -> None:
        """Prepare the start. `ports` and `needs` are the results of a survey, if one was taken."""
        self.containers = containers
        self.ready_s: dict[str, float] = {}
        """When each container was first seen ready, by name."""
        self.advice = ""
        """A further remedy for a container that fails."""
        self._project = project
        self._roles = roles
        self._needs = needs or needs_of(project.model, roles)
        self._output = output
        self._ports = ports
        self._next_check_s: dict[str, float] = {}
        self._resolvable: set[str] = set()

    def may_start(self, container: Container) -> bool:
        """Whether all dependencies of a container are ready, or have finished."""
        needs = self._needs[container.definition.name]
        return all(
            self._has_finished(other) if needs[other.definition.name] else self.is_ready(other)
            for other in self.containers
            if other.definition.name in needs
        )

    def advance(self, containers: Sequence[Container]) -> bool:
        """Start the containers whose turn has come; return whether all containers are ready.

        Raises:
            InvalidRequest: One keeps failing, or has not become ready in time.
        """
        for container in containers:
            if not container.start_count:
                if self.may_start(container):
                    container.start(self._output)
            elif status := container.wait(0):
                self._restart(container, status)
        unready = [container for container in containers if not self.is_ready(container)]
        for container in unready:
            if container.start_count and _age_s(container) > START_TIMEOUT_S:
                problem = f"has not become healthy within {START_TIMEOUT_S:g} s"
                if self._is_job(container):
                    problem = (
                        f"has not finished within {START_TIMEOUT_S:g} s. If it is not a job, add "
                        f"--role {container.definition.name}=service"
                    )
                raise self._failure(container, problem)
        return not unready

    def complete(
        self, containers: Sequence[Container], until: Callable[[], bool] | None = None
    ) -> None:
        """Call `advance` until the containers are ready and `until` returns true."""
        while not (self.advance(containers) and (until is None or until())):
            time.sleep(POLL_S)

    def _restart(self, container: Container, status: int) -> None:
        has_policy = container.definition.has_restart_policy
        if container.start_count >= (STARTS_WITH_POLICY_MAX if has_policy else STARTS_MAX):
            raise self._failure(container, f"keeps exiting with status {status}")
        self.ready_s.pop(container.name, None)
        if _age_s(container) > RESTART_DELAY_S * container.start_count:
            container.stop(0)
            container.start(self._output)

    def _failure(self, container: Container, problem: str) -> EngineError:
        name, log = container.definition.name, Path(self._output.name)
        return EngineError(
            f"the service {name} {problem}. If the test does not need it, add --role {name}=off. "
            f"{self.advice}"
            f"The output is in {log}.",
            log_end(log, container.label),
        )

    def _is_job(self, container: Container) -> bool:
        return self._roles[container.definition.name] is Role.JOB

    def _has_finished(self, container: Container) -> bool:
        if container.wait(0) == 0:
            return True
        # Nothing shows when such a job has finished.
        is_endless = container.start_count and IDLES.search(container.definition.command)
        return bool(is_endless) and _age_s(container) > SILENCE_S

    def is_ready(self, container: Container) -> bool:
        """Whether a job has finished, or another container is healthy and accepts connections."""
        if container.name in self.ready_s:
            return True
        if not container.start_count or container.wait(0):
            return False
        if self._is_job(container) or container.wait(0) == 0:
            is_ready = self._has_finished(container)
        elif time.perf_counter() < self._next_check_s.get(container.name, 0):
            return False
        else:
            is_serving = self._is_serving(container)
            is_ready = is_serving and container.is_healthy()
            if is_serving or self._ports is None:  # A probe of known ports starts no process.
                self._next_check_s[container.name] = time.perf_counter() + CHECK_INTERVAL_S
        if is_ready:
            self.ready_s[container.name] = time.perf_counter()
        return is_ready

    def _is_serving(self, container: Container) -> bool:
        if self._ports is not None:
            ports = self._ports[container.definition.name]
            return all(self._reaches(container, port) for port in ports)
        if is_store(container.definition, self._project.started):
            return bool(self.open_ports(container))
        is_client = container.name in self._project.routes.clients
        may_be_slow = container.definition.published or container.runs_java
        silence_s = SERVER_SILENCE_S if may_be_slow else SILENCE_S
        return is_client or _age_s(container) > silence_s or bool(self.open_ports(container))

    def open_ports(self, container: Container) -> list[int]:
        """Return the ports at which a container accepts connections now."""
        if (ports := container.listening_ports()) is not None:
            return ports
        declared = declared_ports(container, self._project.started)
        return [port for port in declared if self._reaches(container, port)]

    def _reaches(self, container: Container, port: int) -> bool:
        # The engine passes a name that it does not know yet to the outside DNS, which takes long.
        if container.name not in self._resolvable and not container.is_running():
            return False
        self._resolvable.add(container.name)
        return self._project.front.reaches(container.name, port)


def declared_ports(container: Container, others: Sequence[Definition]) -> list[int]:
    """Return the ports that a container's image, its service or the other services name."""
    definition = container.definition
    named = [port for other in others for port in other.ports_named(definition)]
    return sorted({*container.exposed_ports, *definition.published, *named})


def _age_s(container: Container) -> float:
    return time.perf_counter() - container.started_s
