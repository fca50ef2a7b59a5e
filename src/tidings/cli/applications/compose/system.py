"""A compose file as the `System` of `run` and `trouble`."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from tidings.cli.applications.compose.databases import database_urls
from tidings.cli.applications.compose.engine import Compose
from tidings.cli.applications.compose.gateway import HOST
from tidings.cli.applications.compose.model import Definition, read_model
from tidings.cli.applications.compose.project import Project
from tidings.cli.applications.compose.replaced import describe_replaced
from tidings.cli.applications.compose.roles import Role, declared_roles, with_role
from tidings.cli.applications.compose.stack import ComposeStack, variable_for
from tidings.cli.applications.compose.startup import Startup
from tidings.cli.applications.compose.survey import describe_roles, take_survey
from tidings.cli.applications.missing_client import is_taken
from tidings.cli.applications.temporary_broker import TemporaryBroker
from tidings.cli.output import say, say_text
from tidings.errors import InvalidRequest
from tidings.kafka.settings import ListenerSettings
from tidings.services.registry.web_part import NAME as REGISTRY_PART
from tidings.system import extras
from tidings.testing.broker_thread import BrokerThread
from tidings.testing.environment import BROKER_VARIABLES, REGISTRY_VARIABLES, reachable_host
from tidings.testing.trouble.databases import Database
from tidings.testing.trouble.supervision.task import Task

LISTENER = "CONTAINERS"
"""The broker's listener for the containers that get no trouble."""

SETTLING_S = 1.0
"""How long `run` waits after the last container is ready, since a job may be about to finish."""

_SQL_IMAGES = ("postgres", "postgresql", "mysql", "mariadb")


class ComposeSystem:
    """The services of a compose file. Enter `opened` first."""

    def __init__(self, files: Sequence[Path], roles: Mapping[str, str]) -> None:
        """Read the files. `roles` are those that the user has chosen.

        Raises:
            InvalidRequest, UsageError: A file is invalid, or needs what Tidings does not support.
        """
        compose = Compose()
        model = read_model(compose, files)
        self._roles = declared_roles(model, roles)
        started = with_role(model, self._roles, None, Role.SERVICE, Role.DEPENDENCY, Role.JOB)
        self._project = Project(compose, model, started, describe_replaced(model, self._roles))
        # The registry's host, if the services get one.
        self._registry_host = ""

    def configure(self, broker: TemporaryBroker) -> None:
        """Give the broker the names, topics and defaults of the one in the file."""
        replaced = self._project.replaced
        broker.fall_back_to(replaced.settings)
        settings = broker.settings
        if settings.is_secure:
            raise InvalidRequest("--compose does not support a broker with TLS or SASL")
        if Role.REGISTRY in self._roles.values():
            extras.REGISTRY.require("Replacing the schema registry")
        if broker.values["schema_registry"] and extras.REGISTRY.is_installed():
            self._registry_host = reachable_host(str(broker.values["schema_registry_host"]))
        broker.host_names = replaced.host_names
        broker.settings = replace(
            settings,
            listeners=(*settings.listeners, ListenerSettings(LISTENER, HOST, 0, replaced.host)),
            declared_topics=(*settings.declared_topics, *replaced.topics),
        )

    def opened(self, *, builds: bool) -> AbstractContextManager[None]:
        """See `Project.opened`."""
        return self._project.opened(builds=builds)

    def _connect(self, thread: BrokerThread) -> None:
        project, routes = self._project, self._project.routes
        routes.node_host, routes.outside_port = thread.host, thread.listening[-1].address.port
        if self._registry_host:
            part = thread.parts.get(REGISTRY_PART)
            routes.registry = self._registry_host, part.port if part else thread.registry_port()
        project.front.listen([*project.replaced.ports, routes.outside_port])

    def _report(self, lines: Sequence[str]) -> None:
        notes = (*self._project.replaced.notes, *self._project.isolation.notes)
        say_text("\n".join((*lines, *notes)), err=True)

    @contextmanager
    def around_command(
        self, thread: BrokerThread, variables: Mapping[str, str], log: Path
    ) -> Iterator[Mapping[str, str]]:
        """See `System`."""
        del variables
        project = self._project
        self._connect(thread)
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
                    say(f"The service {container.label} has exited with status {status}.", err=True)

    def _publish(self, broker: Callable[[], tuple[str, int]]) -> dict[str, str]:
        """Serve the published ports on loopback for the user's commands; return their variables."""
        project, gateway = self._project, self._project.gateway
        variables = {}
        for definition in project.started:
            for port, outer_port in definition.published.items():
                name = variable_for(definition, port)
                listen = partial(gateway.publish, project.front, definition.name, port)
                variables[name] = f"{HOST}:{listen()}"
                if outer_port:
                    _claim(outer_port, name, listen)
        registry = project.routes.registry
        for port, role in project.replaced.published.items():
            if role is Role.KAFKA and port != broker()[1]:
                _claim(port, BROKER_VARIABLES[0], partial(gateway.redirect, broker))
            elif role is Role.REGISTRY and registry and port != registry[1]:
                _claim(port, REGISTRY_VARIABLES[0], partial(gateway.redirect, lambda: registry))
        return variables

    def under_trouble(self, thread: BrokerThread, task: Task) -> Task:
        """See `System`."""
        project, application = self._project, task.application
        if application.dependencies or task.databases:
            raise InvalidRequest(
                "--compose finds the dependencies itself: omit --relay and --database"
            )
        if task.is_short_form and any(entry.image_name in _SQL_IMAGES for entry in project.started):
            extras.DATABASES.require("Comparing the tables of a compose file")  # before the survey
        self._connect(thread)
        survey = take_survey(project, self._roles, task.folder / "survey.log")
        self._report(describe_roles(survey.roles, survey.ignoring_stop))
        if not (application.command or Role.SERVICE in survey.roles.values()):
            raise InvalidRequest(
                "no service has connected to Kafka, or has its address. If one does so later, add "
                f"--role NAME=service. The output is in {task.folder / 'survey.log'}."
            )
        project.remove_volumes()
        project.copy_files()
        thread.restart(clear_data=True, quarantine_clients=False)
        stack = ComposeStack(project, survey, application.instance_count)
        stack.prepare(thread, task.folder / "preparation.log")
        services, tested = stack.services(), with_role(project.model, survey.roles, Role.SERVICE)

        def broker_for_commands() -> tuple[str, int]:
            ports = thread.trouble.cluster.nodes.ports_of(len(services))
            return thread.host, ports[0] if ports else thread.port

        commands = (application.command, application.input_command, task.setup, task.check)
        has_commands = any(commands) or bool(task.listings)
        return task._replace(
            application=application._replace(
                services=services,
                stack=stack,
                dependencies=[entry.dependency for entry in stack.relayed],
                environment=self._publish(broker_for_commands) if has_commands else {},
            ),
            databases=list(_databases(stack, tested)) if task.is_short_form else (),
        )


def _claim(port: int, variable: str, listen: Callable[[int], object]) -> None:
    """Listen on a port that the file publishes, or warn that it leads elsewhere."""
    if is_taken(port):
        say(
            f"Port {port} belongs to another program, perhaps your own stack. A command that uses "
            f"it does not reach the test's service, whose address is in ${variable}.",
            err=True,
        )
        return
    try:
        listen(port)
    except OSError as error:
        say(f"Cannot listen on port {port}: {error.strerror}. Use ${variable}.", err=True)


def _databases(stack: ComposeStack, clients: Sequence[Definition]) -> Iterator[Database]:
    for server, port, dependency in stack.relayed:
        urls = database_urls(server, port, f"{HOST}:{dependency.port}", clients)
        for name, url in urls.items():
            variable = dependency.variable
            if len(urls) > 1:
                variable += f"_{name.upper().replace('-', '_')}"
            yield Database(variable, url, is_disposable=True)
