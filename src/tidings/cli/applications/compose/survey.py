"""Starts a whole project once, to see what the file does not say about its services.

A service that exits is a job. One that connects to Kafka, or has its address, is under test. Any
other is a dependency.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from tidings.cli.applications.compose.containers import Container
from tidings.cli.applications.compose.project import Project
from tidings.cli.applications.compose.roles import REPLACED, Role, Roles, seems_client
from tidings.cli.applications.compose.startup import Startup

SETTLING_S = 4.0
"""How long a ready container is watched. It may yet exit, or connect to Kafka."""


class Survey(NamedTuple):
    """What the services have shown, each by its name."""

    roles: Roles
    ports: Mapping[str, Sequence[int]]
    """The ports at which it has listened."""
    start_s: Mapping[str, float]
    """How long it took to become ready."""
    ignoring_stop: Sequence[str]
    """The services under test that outlasted their grace period."""


def take_survey(project: Project, declared: Roles, log: Path) -> Survey:
    """Run all services until their roles are clear, and remove their containers.

    Raises:
        InvalidRequest: A service has failed to start.
    """
    plans = [plan for definition in project.started for plan in project.plan(definition)]
    with log.open("wb") as output, project.created(plans) as containers:
        startup = Startup(project, containers, declared, output)

        def is_settled(container: Container) -> bool:
            watched_s = time.perf_counter() - startup.ready_s[container.name]
            return container.wait(0) == 0 or watched_s > SETTLING_S

        startup.complete(containers, lambda: all(map(is_settled, containers)))
        roles, ports, start_s = dict(declared), {}, {}
        for container in containers:
            name = container.definition.name
            ports[name] = startup.open_ports(container) if container.wait(0) is None else []
            start_s[name] = startup.ready_s[container.name] - container.started_s
            roles[name] = roles[name] or _observed_role(container, project, declared)
        tested = [entry for entry in containers if roles[entry.definition.name] is Role.SERVICE]
        return Survey(roles, ports, start_s, list(_ignoring_stop(tested)))


def _observed_role(container: Container, project: Project, declared: Roles) -> Role:
    if container.wait(0) == 0:
        return Role.JOB
    is_client = container.name in project.routes.clients
    if is_client or seems_client(container.definition, project.model, declared):
        return Role.SERVICE
    return Role.DEPENDENCY


def _ignoring_stop(containers: Sequence[Container]) -> Iterator[str]:
    """Stop containers. A main process without a handler never gets SIGTERM in a container."""
    started_s = time.perf_counter()
    for container in containers:
        container.terminate()
    for container in containers:
        if (
            container.wait(max(0, started_s + container.grace_period_s - time.perf_counter()))
            is None
        ):
            yield container.definition.name


def describe_roles(roles: Roles, ignoring_stop: Sequence[str] = ()) -> list[str]:
    """Return lines that say what each service is used for."""
    groups: dict[str, Sequence[Role | None]] = {
        "under test (service)": [Role.SERVICE],
        "behind relays (dependency)": [Role.DEPENDENCY],
        "run to completion (job)": [Role.JOB],
        "started": [None],
        "replaced by Tidings": REPLACED,
        "not started (off)": [Role.OFF],
    }
    lines = ["Roles of the services, which --role NAME=ROLE changes:"]
    for title, wanted in groups.items():
        if names := [name for name, role in roles.items() if role in wanted]:
            lines.append(f"  {title}: {', '.join(names)}")
    ignoring = dict.fromkeys(ignoring_stop)
    return lines + [f"{name} ignores its stop signal, so each stop kills it." for name in ignoring]
