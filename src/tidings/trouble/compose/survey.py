"""Starts a whole project once, to observe what the compose file does not say.

A service that exits is a job. A service that connects to Kafka, or has Kafka's address, is under
test, unless it only generates records or is a database. Any other service is a dependency.
"""

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cache, partial
from typing import NamedTuple

from tidings.embedded import EmbeddedLog
from tidings.errors import InvalidRequest
from tidings.trouble.compose.connectors import api_port
from tidings.trouble.compose.containers import Container
from tidings.trouble.compose.databases import (
    DatabaseServer,
    is_store,
    login_of,
    protocol_of,
)
from tidings.trouble.compose.model import Definition, Model
from tidings.trouble.compose.project import Project, restart_as_cluster
from tidings.trouble.compose.roles import (
    REPLACED,
    STARTED,
    Role,
    Roles,
    seems_client,
    with_role,
)
from tidings.trouble.compose.startup import POLL_S, SILENCE_S, STARTS_MAX, Startup
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.http_input.listeners import LOCALHOST, Endpoint
from tidings.trouble.relays.addresses import HTTP
from tidings.trouble.server_types import REDIS
from tidings.trouble.supervision.task import Task

SETTLING_S = 4.0
"""How long a ready container is watched. It may yet exit, or connect to Kafka."""

LOG_NAME = "survey.log"


class Behavior(NamedTuple):
    """A service's observed behavior without any input."""

    ports: Sequence[int] = ()
    """The ports on which the service has listened."""
    start_s: float = 0.0
    """How long the service took to become ready."""
    has_exited: bool = False
    has_connected: bool = False
    has_fetched: bool = False
    has_records: bool = False
    """Whether the service has written or received any records."""


class Compared(NamedTuple):
    """A dependency whose tables are outputs."""

    definition: Definition
    port: int
    server: DatabaseServer
    databases: Sequence[str]


class Survey(NamedTuple):
    """The observed behavior of the services, by service name."""

    declared: Roles
    roles: Roles
    behaviors: Mapping[str, Behavior]
    compared: Sequence[Compared]
    ignoring_stop: Sequence[str]
    """The services under test that outlasted their grace period."""
    notes: Sequence[str]
    unread_stores: Mapping[str, str]
    """See `Stack`."""


def take_survey(
    project: Project, declared: Roles, thread: HostedBroker, task: Task, set_up: Callable[[], None]
) -> Survey:
    """Run all services until their roles are clear, and then remove their containers.

    `set_up` runs the user's set-up command. It is called if a service fails, because the service
    may need that command.

    Raises:
        InvalidRequest: A service has failed to start.
    """
    plans = [plan for definition in project.started for plan in project.plan(definition)]
    restart_as_cluster(thread, max(len(plans), 1))
    with (task.folder / LOG_NAME).open("wb") as output, project.created(plans) as containers:
        project.route_instances(thread, containers)
        thread.trouble.cluster.nodes.hosts |= dict.fromkeys(
            range(len(plans)), project.replaced.host
        )
        startup = Startup(project, containers, declared, output)
        stores = [entry for entry in containers if is_store(entry.definition, project.started)]
        if stores and not task.setup:
            startup.advice = "If a migration has to run first, add it with --setup. "
        behaviors = _observe(project, startup, thread, stores, cache(set_up))
        roles = observed_roles(project.model, declared, behaviors)
        if targets := task.input.endpoints:
            changes = roles_for_requests(project.model, roles, behaviors, targets)
            roles |= {name: role for name, role in changes.items() if declared[name] is None}
        notes: list[str] = []
        if task.promise is not None and not task.application.command:
            has_commands = task.input.is_generated_in_run or bool(task.setup)
            names = generators(project.model, roles, behaviors, has_commands=has_commands)
            growing_inputs = cache(partial(_growing_inputs, thread, task))
            names = names or endless_writers(roles, behaviors, growing_inputs)
            roles |= {name: Role.OFF for name in names if declared[name] is None}
            notes += _unprompted_records(roles, behaviors, growing_inputs)
        compared: list[Compared] = []
        for name, container in {entry.definition.name: entry for entry in containers}.items():
            if task.is_service and roles[name] is Role.DEPENDENCY:
                compared += _compared(project, container, behaviors[name].ports, notes)
            elif roles[name] is Role.SERVICE:
                notes += _remarks_on(container.definition, behaviors[name])
        tested = [entry for entry in containers if roles[entry.definition.name] is Role.SERVICE]
        unread = unrelayed_stores(project.model, roles, behaviors, compared) | {
            container.definition.name: f"Tidings does not read its file {path}"
            for container in tested
            for path in container.database_files()[:1]
        }
        ignoring = list(dict.fromkeys(_ignoring_stop(tested)))
        notes += [f"{name} ignores its stop signal, so each stop kills it." for name in ignoring]
        return Survey(declared, roles, behaviors, compared, ignoring, notes, unread)


def _observe(
    project: Project,
    startup: Startup,
    thread: HostedBroker,
    stores: Sequence[Container],
    set_up: Callable[[], None],
) -> dict[str, Behavior]:
    containers, instances = startup.containers, thread.trouble.cluster.instances

    def watch(numbers: Sequence[int], duration_s: float, *, until_active: bool = False) -> None:
        while not startup.advance(containers) or not all(
            containers[number].wait(0) == 0
            or (until_active and (instances.has_fetched(number) or number in instances.working))
            or time.perf_counter() > startup.ready_s[containers[number].name] + duration_s
            for number in numbers
        ):
            # A client may lack its input topic. Any earlier, this would get in the way of a job.
            if any(entry.start_count >= STARTS_MAX for entry in containers):
                thread.trouble.create_requested_topics()
            if any(entry.wait(0) for entry in containers) and all(map(startup.is_ready, stores)):
                set_up()
            time.sleep(POLL_S)

    def ports_of(container: Container) -> list[int]:
        return startup.open_ports(container) if container.wait(0) is None else []

    watch(range(len(containers)), SETTLING_S)
    # A client without a port may be a slow job, or may so far only have waited for Kafka.
    clients = [n for n, entry in enumerate(containers) if entry.name in project.routes.clients]
    watch([n for n in clients if not ports_of(containers[n])], SILENCE_S, until_active=True)
    behaviors: dict[str, Behavior] = {}
    for number, container in enumerate(containers):
        # Of several replicas, only one may have got partitions.
        if not behaviors.get(container.definition.name, Behavior()).has_fetched:
            behaviors[container.definition.name] = Behavior(
                ports_of(container),
                startup.ready_s[container.name] - container.started_s,
                has_exited=container.wait(0) == 0,
                has_connected=container.name in project.routes.clients,
                has_fetched=instances.has_fetched(number),
                has_records=number in instances.working,
            )
    return behaviors


def observed_roles(model: Model, declared: Roles, behaviors: Mapping[str, Behavior]) -> Roles:
    """Return the roles of the services, including the roles that only behavior can show."""

    def role_of(name: str) -> Role:
        if behaviors[name].has_exited:
            return Role.JOB
        definition, behavior = model.services[name], behaviors[name]
        is_client = seems_client(definition, model, declared)
        if behavior.has_connected or (is_client and not is_store(definition, (), behavior.ports)):
            return Role.SERVICE
        return Role.DEPENDENCY

    return {name: role or role_of(name) for name, role in declared.items()}


def roles_for_requests(
    model: Model, roles: Roles, behaviors: Mapping[str, Behavior], targets: Collection[Endpoint]
) -> Roles:
    """Return the roles that change if the input consists of requests to `targets`.

    The user's own servers are tested, even if they use an outbox, or connect to Kafka only when
    they get a request. Kafka Connect becomes a dependency, so that it is already running when the
    set-up command registers a connector.
    """
    servers = with_role(model, roles, Role.DEPENDENCY)
    stores = [entry for entry in servers if is_store(entry, servers, behaviors[entry.name].ports)]

    def handles_requests(server: Definition) -> bool:
        is_own = "build" in server.spec or Role.KAFKA in map(roles.get, server.needs)
        is_target = any(
            port in server.published.values() if host == LOCALHOST else host in server.host_names
            for host, port in targets
        )
        has_store = any(server.names(store) or store.name in server.needs for store in stores)
        return server not in stores and is_own and (is_target or has_store)

    changes: Roles = {server.name: Role.SERVICE for server in filter(handles_requests, servers)}
    for service in with_role(model, roles, Role.SERVICE):
        if api_port(service, behaviors[service.name].ports):
            changes[service.name] = Role.DEPENDENCY
    return changes


def unrelayed_stores(
    model: Model, roles: Roles, behaviors: Mapping[str, Behavior], compared: Sequence[Compared]
) -> dict[str, str]:
    """Return each store whose writes no relay would see, with the reason."""
    running = with_role(model, roles, Role.SERVICE, Role.DEPENDENCY)
    stores = [entry.name for entry in running if is_store(entry, (), behaviors[entry.name].ports)]
    dependencies = with_role(model, roles, Role.DEPENDENCY)
    readers = [entry.name for entry in dependencies if behaviors[entry.name].has_fetched]
    read = [entry.definition.name for entry in compared]
    reasons = {}
    for name in stores:
        if roles[name] is Role.SERVICE:
            reasons[name] = "it is under test"
        elif readers and name not in read:
            reasons[name] = f"Tidings does not read its data, which {readers[0]} may write"
    return reasons


def generators(
    model: Model, roles: Roles, behaviors: Mapping[str, Behavior], *, has_commands: bool
) -> list[str]:
    """Return the services that generate records without input from a topic, store or caller."""
    started = with_role(model, roles, *STARTED)
    dependencies = with_role(model, roles, Role.DEPENDENCY)

    def is_generator(service: Definition) -> bool:
        behavior = behaviors[service.name]
        is_reading = any(
            service.names(other) or other.name in service.needs for other in dependencies
        )
        has_callers = has_commands or any(
            other.names(service) or service.name in other.needs for other in started
        )
        has_source = behavior.has_fetched or is_reading or (behavior.ports and has_callers)
        return behavior.has_records and not has_source

    return [entry.name for entry in with_role(model, roles, Role.SERVICE) if is_generator(entry)]


def endless_writers(
    roles: Roles, behaviors: Mapping[str, Behavior], growing_inputs: Callable[[], list[str]]
) -> list[str]:
    """Return the input topic's only writer, if that service keeps writing to the topic."""
    writers = [
        name
        for name, behavior in behaviors.items()
        if roles[name] is Role.SERVICE and behavior.has_records and not behavior.has_fetched
    ]
    is_plain = len(writers) == 1 and not behaviors[writers[0]].ports
    return writers if is_plain and growing_inputs() else []


def _growing_inputs(thread: HostedBroker, task: Task) -> list[str]:
    """Return the input topics to which the running services keep writing records."""
    topics = thread.with_log(lambda log: log.topics())
    read = list(filter(thread.trouble.cluster.instances.is_reading, topics))
    names = task.input_topics(read)

    async def ends(log: EmbeddedLog) -> dict[str, object]:
        return {name: await log.offsets(name) for name in names if name in topics}

    before = thread.with_log(ends)
    time.sleep(SETTLING_S)
    return [name for name, end in thread.with_log(ends).items() if end != before[name]]


def _unprompted_records(
    roles: Roles, behaviors: Mapping[str, Behavior], growing_inputs: Callable[[], list[str]]
) -> Iterator[str]:
    """Yield a note about each service that wrote records without any input.

    Raises InvalidRequest if a service keeps writing to an input topic, because no run could end.
    """
    active = [name for name, behavior in behaviors.items() if behavior.has_records]
    for name in active:
        if roles[name] is Role.OFF:
            yield f"{name} only generates records, so your input takes its place."
    if active and all(roles[name] is Role.SERVICE for name in active):
        writers = [name for name in active if not behaviors[name].has_fetched] or active
        subject = " or ".join(writers)
        name = writers[0] if len(writers) == 1 else "NAME"
        advice = f"turn them off with the service's own settings, or with --role {name}=off."
        if topics := growing_inputs():
            raise InvalidRequest(
                f"{subject} keeps writing records to {topics[0]}, so no run could end: {advice}"
            )
        yield f"{subject} writes records without any input. If these are sample data, {advice}"


def _remarks_on(tested: Definition, behavior: Behavior) -> Iterator[str]:
    name = tested.name
    if is_store(tested, (), behavior.ports):
        yield f"The data in {name} is not compared, because it is under test."
    if api_port(tested, behavior.ports):
        yield f"If --setup is to register a connector, add --role {name}=dependency."


def _compared(
    project: Project, container: Container, ports: Sequence[int], notes: list[str]
) -> Iterator[Compared]:
    """Yield the dependency if its tables can be read. For an unreadable store, add a note."""
    definition, problem = container.definition, "Tidings cannot read such a server"
    for port in ports:
        protocol = protocol_of(definition, port, project.started)
        if protocol in ("", HTTP):
            continue
        login = login_of(protocol, container.variable, definition.command)
        # A server may get a password from a shared `env_file`, and ignore it.
        for user, password in [login, ("", "")] if protocol == REDIS else [login]:
            server = DatabaseServer(
                protocol, project.local_port(definition.name, port), user, password
            )
            try:
                yield Compared(definition, port, server, server.databases())
            except InvalidRequest as error:
                problem = str(error).rstrip(".")
            else:
                return
    if is_store(definition, project.started, ports):
        notes.append(f"The data in {definition.name} is not compared: {problem}. See --check.")


def _ignoring_stop(containers: Sequence[Container]) -> Iterator[str]:
    """Stop containers, and yield the services that ignore SIGTERM, as PID 1 does by default."""
    started_s = time.perf_counter()
    for container in containers:
        container.terminate()
    for container in containers:
        if (
            container.wait(max(0, started_s + container.grace_period_s - time.perf_counter()))
            is None
        ):
            yield container.definition.name


def describe_roles(roles: Roles) -> list[str]:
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
    return lines
