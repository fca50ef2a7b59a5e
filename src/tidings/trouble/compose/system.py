"""A compose file as the `System` of `run` and `trouble`."""

import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from tidings.errors import InvalidRequest
from tidings.services.registry.web_part import NAME as REGISTRY_PART
from tidings.system.local_ports import is_taken
from tidings.system.process import Process
from tidings.trouble.compose.connectors import connect_topics
from tidings.trouble.compose.databases import served_protocol
from tidings.trouble.compose.engine import Compose
from tidings.trouble.compose.gateway import HOST
from tidings.trouble.compose.model import check_sizes, read_model, variable_for
from tidings.trouble.compose.project import Project, restart_as_cluster
from tidings.trouble.compose.published_ports import PublishedPorts
from tidings.trouble.compose.replaced import describe_replaced
from tidings.trouble.compose.roles import (
    STARTED,
    Role,
    declared_roles,
    dispensable,
    with_role,
)
from tidings.trouble.compose.stack import ComposeStack
from tidings.trouble.compose.startup import Startup
from tidings.trouble.compose.survey import LOG_NAME, Survey, describe_roles, take_survey
from tidings.trouble.databases import Database
from tidings.trouble.databases.variables import require_driver
from tidings.trouble.environment import BROKER_VARIABLES, REGISTRY_VARIABLES
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.http_input.listeners import LOCALHOST, Endpoint, Forwarding
from tidings.trouble.passwords import remember
from tidings.trouble.server_types import MYSQL, POSTGRESQL
from tidings.trouble.supervision.guards.fenced_shell import fenced_shell
from tidings.trouble.supervision.guards.protection import Protection
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.services import Service
from tidings.trouble.supervision.task import FOLDER_VARIABLE, RUN_VARIABLE, Task

SETTLING_S = 1.0
"""How long `run` waits after the last container is ready, since a job may be about to finish."""

_LOCAL_PORT = re.compile(r"(?:localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1\]):([0-9]{1,5})\b")


class ComposeSystem:
    """The services of a compose file. Enter `opened` first."""

    def __init__(
        self, files: Sequence[Path], roles: Mapping[str, str], say: Callable[[str], None]
    ) -> None:
        """Read the compose files. `roles` are the user's choices, and `say` prints a line.

        Raises:
            InvalidRequest: A file is invalid, or needs what Tidings does not support.
        """
        check_sizes(files)
        compose = Compose()
        model = read_model(compose, files)
        for service in model.services.values():
            remember([service.command], service.environment)
        self._roles = declared_roles(model, roles)
        for name, problem in dispensable(model, self._roles).items():
            self._roles[name] = Role.OFF
            say(f"{name} is not started, because it {problem}, and no service seems to need it.")
        started = with_role(model, self._roles, *STARTED)
        self._project = Project(compose, model, started, describe_replaced(model, self._roles), say)
        self._ports = PublishedPorts(say)
        self._say = say
        self.replaced = self._project.replaced
        self.needs_registry = Role.REGISTRY in self._roles.values()
        self.registry_host = ""
        """The host of our schema registry, if the services get one."""

    def opened(self, *, builds: bool) -> AbstractContextManager[None]:
        """See `Project.opened`."""
        return self._project.opened(builds=builds)

    def _connect(self, thread: HostedBroker) -> None:
        project, routes = self._project, self._project.routes
        routes.node_host, routes.outside_port = thread.host, thread.listening[-1].address.port
        if self.registry_host:
            part = thread.parts.get(REGISTRY_PART)
            routes.registry = self.registry_host, part.port if part else thread.registry_port()
        project.route_instances(thread, ())

    def _report(self, lines: Sequence[str]) -> None:
        notes = (*self._project.replaced.notes, *self._project.isolation.notes)
        for line in (*lines, *notes):
            self._say(line)

    @contextmanager
    def around_command(
        self, command: Sequence[str], thread: HostedBroker, variables: Mapping[str, str], log: Path
    ) -> Iterator[Mapping[str, str]]:
        """See `System`."""
        del variables
        project = self._project
        if len(with_role(project.model, self._roles, Role.KAFKA)) > 1:
            restart_as_cluster(thread)
        self._connect(thread)
        self._refuse_foreign_ports(command, thread)
        plans = [plan for definition in project.started for plan in project.plan(definition)]
        self._report(describe_roles(self._roles))
        with log.open("wb") as output, project.created(plans) as containers:
            startup = Startup(project, containers, self._roles, output)
            startup.complete(
                containers,
                lambda: time.perf_counter() > max(startup.ready_s.values(), default=0) + SETTLING_S,
            )
            yield self._publish(lambda: (thread.host, thread.port))
            for container in containers:
                if status := container.wait(0):
                    self._say(f"The service {container.label} has exited with status {status}.")

    def launch(self, start: Callable[[], Process], variables: Mapping[str, str] = {}) -> Process:
        """See `System`."""
        return self._ports.launch(start, variables)

    def _refuse_foreign_ports(self, commands: Sequence[str], thread: HostedBroker) -> None:
        """Raise InvalidRequest if a command names a port of the user's running stack."""
        project = self._project
        variables = {
            port: (BROKER_VARIABLES if role is Role.KAFKA else REGISTRY_VARIABLES)[0]
            for port, role in project.replaced.published.items()
        }
        for entry in project.started:
            variables |= {
                outer: variable_for(entry, port) for port, outer in entry.published.items()
            }
        own_ports = (thread.port, *(project.routes.registry or ()))
        for port in map(int, _LOCAL_PORT.findall(" ".join(commands))):
            if port in variables and port not in own_ports and is_taken(port):
                raise InvalidRequest(
                    f"your command uses port {port}, which belongs to another program, perhaps "
                    f"your own stack. Stop it, or use the test's address, ${variables[port]}."
                )

    def _publish(self, broker: Callable[[], tuple[str, int]]) -> dict[str, str]:
        """Serve the published ports on loopback for the user's commands; return their variables."""
        project, gateway = self._project, self._project.gateway
        variables = {}
        for definition in project.started:
            for port, outer_port in definition.published.items():
                name = variable_for(definition, port)
                direct_port = project.local_port(definition.name, port)
                variables[name] = f"{HOST}:{direct_port}"
                if outer_port:
                    self._ports.publish(outer_port, name, direct_port, gateway)
        registry = project.routes.registry
        for port, role in project.replaced.published.items():
            if role is Role.KAFKA and port != broker()[1]:
                self._ports.claim(port, BROKER_VARIABLES[0], partial(gateway.redirect, broker))
            elif role is Role.REGISTRY and registry and port != registry[1]:
                self._ports.claim(
                    port, REGISTRY_VARIABLES[0], partial(gateway.redirect, lambda: registry)
                )
        return variables

    def under_trouble(
        self, thread: HostedBroker, task: Task, resources: Resources
    ) -> tuple[Task, Resources]:
        """See `System`."""
        project, application = self._project, task.application
        commands = [*application.command, *task.shell_commands]
        self._connect(thread)
        self._refuse_foreign_ports(commands, thread)
        for entry in project.started if task.is_service else ():
            if (protocol := served_protocol(entry)) in (POSTGRESQL, MYSQL):
                require_driver(protocol)  # before the survey
        resources.protection.guard_ports = self._ports.decide_for_shell
        # A suite uses the published ports to prepare and check, and gets no faults there.
        self._ports.has_service = bool(application.command) and task.is_service
        if self._ports.has_service and application.is_fenced:
            self._ports.protection = resources.protection
        services: list[Service] = []

        def broker_for_commands() -> tuple[str, int]:
            ports = thread.trouble.cluster.nodes.ports_of(len(services))
            return thread.host, ports[0] if ports else thread.port

        environment = self._publish(broker_for_commands) if any(commands) else {}
        survey = take_survey(
            project,
            self._roles,
            thread,
            task,
            partial(_set_up, task, resources.protection, thread, environment, self._say),
        )
        project.started = with_role(project.model, survey.roles, *STARTED)
        self._report([*describe_roles(survey.roles), *survey.notes])
        if not (application.command or Role.SERVICE in survey.roles.values()):
            raise InvalidRequest(
                "no service has connected to Kafka, or has its address. If one does so later, add "
                f"--role NAME=service. The output is in {task.folder / LOG_NAME}."
            )
        project.remove_volumes()
        project.copy_files()
        stack = ComposeStack(project, survey, application.instance_count)
        stack.prepare(thread, task.folder / "preparation.log")
        services += stack.services()
        databases = list(_databases(survey))
        if task.is_service and (topics := connect_topics(project.started)):
            self._say(f"Kafka Connect's own topics are not compared: {', '.join(topics)}.")
            task = task.ignoring(topics)
        task = task.with_application(dependencies=stack.relayed, environment=environment)
        forwardings = dict(_forwardings(project, survey)) if task.input.endpoints else {}
        return task, Resources(resources.protection, databases, services, stack, forwardings)


def _set_up(
    task: Task,
    protection: Protection,
    thread: HostedBroker,
    environment: Mapping[str, str],
    say: Callable[[str], None],
) -> None:
    """Run `--setup` outside any run."""
    application = task.application
    variables = application.shell_variables(f"{thread.host}:{thread.port}") | dict(environment)

    def run() -> None:
        with (
            fenced_shell(application, protection, thread, (), [task.setup]) as shell,
            TemporaryDirectory() as folder,
        ):
            shell.run(task.setup, variables | {RUN_VARIABLE: "0", FOLDER_VARIABLE: folder})

    try:
        if task.setup:
            protection.settle(run)
    except InvalidRequest as error:  # The services may yet start without it.
        say(f"--setup failed during the first start: {error}")


def _forwardings(project: Project, survey: Survey) -> Iterator[tuple[Endpoint, Forwarding]]:
    """Yield each address under which a request file may refer to a container."""
    for definition in project.started:
        name = definition.name
        for port in {*definition.published, *survey.behaviors[name].ports}:
            forwarding = Forwarding(
                project.local_port(name, port),
                partial(project.front.reaches, project.isolation.private_host(name), port),
            )
            yield from (((host.lower(), port), forwarding) for host in definition.host_names)
            if outer_port := definition.published.get(port):
                yield (LOCALHOST, outer_port), forwarding


def _databases(survey: Survey) -> Iterator[Database]:
    for definition, port, server, names in survey.compared:
        for name in names:
            variable = variable_for(definition, port)
            if len(names) > 1:
                variable += "_" + re.sub("[^A-Z0-9]", "_", name.upper())
            yield Database(
                variable, server.url(name), relay_variable=variable_for(definition, port)
            )
