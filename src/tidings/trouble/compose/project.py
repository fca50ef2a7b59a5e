"""A private copy of a compose project, with a stand-in for its Kafka."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.trouble.compose.containers import Container
from tidings.trouble.compose.engine import (
    BUILD_TIMEOUT_S,
    Compose,
    EngineError,
    docker,
    inspect,
    succeeds,
)
from tidings.trouble.compose.gateway import HOST, Gateway, StandIn
from tidings.trouble.compose.isolation import Isolation
from tidings.trouble.compose.model import (
    MACHINE_NAMES,
    Definition,
    Model,
    Spec,
    variable_for,
    write_document,
)
from tidings.trouble.compose.replaced import Replaced
from tidings.trouble.compose.roles import Role
from tidings.trouble.compose.sandbox import Mirror, Sandbox, mount_option
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.planning.plan import BASELINE

_NAME_CHARS_MAX = 30
"""How much of a service's name is in a container's name, which must be a valid host name."""


class Planned(NamedTuple):
    """A container that can be created."""

    definition: Definition
    label: str
    spec: Spec


class Routes:
    """Where the connections to the replaced services lead."""

    def __init__(self, replaced: Replaced) -> None:
        self._ports = replaced.ports
        self.outside_port = 0
        """The broker's listener for containers that get no trouble."""
        self.instance_ports: dict[str, int] = {}
        """The broker's port for each container that gets trouble."""
        self.node_host = HOST
        self.registry: tuple[str, int] | None = None
        self.clients: set[str] = set()
        """The containers that have connected to the broker."""

    def __call__(self, container: str, port: int) -> tuple[str, int] | None:
        """See `Route`. ZooKeeper only accepts connections, for the scripts that wait for it."""
        role = self._ports.get(port)
        if role in (Role.REGISTRY, Role.ZOOKEEPER):
            return self.registry if role is Role.REGISTRY else None
        self.clients.add(container)
        # Any other port is one that the broker has advertised.
        port = self.instance_ports.get(container, self.outside_port) if role else port
        return HOST if port == self.outside_port else self.node_host, port


class Project:
    """Creates the containers of a compose file. Enter `opened` first."""

    def __init__(
        self,
        compose: Compose,
        model: Model,
        started: Sequence[Definition],
        replaced: Replaced,
        say: Callable[[str], None],
    ) -> None:
        self._say = say
        self.model = model
        self.started = started
        """The services that get containers."""
        self.replaced = replaced
        self.routes = Routes(replaced)
        self.images: dict[str, str] = {}
        self.relay_ports: dict[tuple[str, str], int] = {}
        """The relay's port in this run, for a container and the variable of a dependency."""
        self._local_ports: dict[tuple[str, int], int] = {}
        self._machine: StandIn | None = None
        self._compose = compose
        self._volumes: list[str] = []
        self._copier: Mirror | None = None
        self.sandbox: Sandbox
        self.isolation: Isolation
        self.gateway: Gateway
        self.front: StandIn
        """The stand-in for the replaced services, which is in all networks."""

    @contextmanager
    def opened(self, *, builds: bool) -> Iterator[None]:
        """Provide images, networks and copies of files. Remove everything when the block ends.

        Raises:
            InvalidRequest: A service cannot be isolated, or the engine has failed.
        """
        with ExitStack() as stack:
            sandbox = self.sandbox = Sandbox()
            stack.callback(sandbox.close)
            isolation = Isolation(self.model, self.started, sandbox.project, sandbox.folder)
            self.isolation = isolation
            if abandoned := sandbox.open():
                self._say(f"Removed what an earlier command had left: {', '.join(abandoned)}.")
            self._provide_images(builds=builds)
            networks = isolation.networks
            sandbox.create_networks({networks[key]: isolation.is_internal(key) for key in networks})
            self.gateway = Gateway(sandbox)
            stack.callback(self.gateway.close)
            self.front = self.gateway.add_stand_in(
                list(networks.values()), list(dict.fromkeys(self.replaced.host_names)), self.routes
            )
            if any(name in str(self.model.document) for name in MACHINE_NAMES):
                self._stand_in_for_machine()
            self.copy_files()
            yield

    def local_port(self, service: str, port: int) -> int:
        """Return a port of this machine's loopback that leads to a service, without a relay."""
        if (service, port) not in self._local_ports:
            host = self.isolation.private_host(service)
            self._local_ports[service, port] = self.gateway.publish(self.front, host, port)
        return self._local_ports[service, port]

    def _stand_in_for_machine(self) -> None:
        """Route `host.docker.internal:PORT` to the service that publishes the port."""
        services = {
            outer: (variable_for(definition, port), self.local_port(definition.name, port))
            for definition in self.started
            for port, outer in definition.published.items()
            if outer
        }
        inner_ports = {role: port for port, role in self.replaced.ports.items()}

        def route(container: str, port: int) -> tuple[str, int] | None:
            if role := self.replaced.published.get(port):
                return self.routes(container, inner_ports[role])
            variable, direct_port = services[port]
            return HOST, self.relay_ports.get((container, variable), direct_port)

        self._machine = self.gateway.add_stand_in(list(self.isolation.networks.values()), (), route)
        self._machine.listen([*services, *self.replaced.published])

    def route_instances(self, thread: HostedBroker, containers: Sequence[Container]) -> None:
        """Route each container to the broker ports of one instance: container i is instance i."""
        nodes, routes = thread.trouble.cluster.nodes, self.routes
        nodes.outside_ports.add(routes.outside_port)
        ports = {entry.name: nodes.ports_of(number) for number, entry in enumerate(containers)}
        routes.instance_ports = {name: own[0] for name, own in ports.items()}
        self.front.listen(chain(self.replaced.ports, [routes.outside_port], *ports.values()))

    def _provide_images(self, *, builds: bool) -> None:
        # A service may use the image that another builds, even if that one is not started.
        borrowed = {entry.spec.get("image") for entry in self.started if "build" not in entry.spec}
        built = [
            entry
            for entry in self.model.services.values()
            if "build" in entry.spec
            and (entry in self.started or entry.spec.get("image") in borrowed)
        ]
        for definition in (*self.started, *built):
            default = f"{self.model.document['name']}-{definition.name}".lower()
            self.images[definition.name] = definition.spec.get("image") or default
        if builds and built:
            self._build(built)
        for definition in self.started:
            image = self.images[definition.name]
            if succeeds("image", "inspect", image):
                continue
            if definition in built:
                raise InvalidRequest(f"the image {image} does not exist: omit --no-build")
            self._say(f"Pulling {image}.")
            platform = [f"--platform={name}" for name in [definition.spec.get("platform")] if name]
            try:
                docker("pull", *platform, "--", image, timeout_s=BUILD_TIMEOUT_S)
            except EngineError as error:
                advice = f"If the test does not need it, add --role {definition.name}=off."
                raise error.with_advice(advice) from error

    def _build(self, built: Sequence[Definition]) -> None:
        """Build images under private names.

        The user's own stack may be running the images with the original names.
        """
        self._say(f"Building {', '.join(definition.name for definition in built)}.")
        names = {
            self.images[definition.name]: f"{self.sandbox.project}-build-{index}"
            for index, definition in enumerate(built)
        }
        self.images = {service: names.get(image, image) for service, image in self.images.items()}
        services = {
            definition.name: {
                "image": self.images[definition.name],
                "build": self.isolation.build_of(definition),
                "platform": definition.spec.get("platform", ""),
            }
            for definition in built
        }
        document = {"services": services, "secrets": self.model.document.get("secrets", {})}
        try:
            self._run(document, "build", timeout_s=BUILD_TIMEOUT_S)
        except EngineError as error:
            advice = "To use the images of an earlier build, add --no-build."
            raise error.with_advice(advice) from error

    def _run(self, document: Spec, *arguments: str, timeout_s: float = BUILD_TIMEOUT_S) -> None:
        file = self.sandbox.folder / "compose.json"
        write_document(document, file)
        options = [f"--project-name={self.sandbox.project}", f"--file={file}"]
        self._compose.run(options, *arguments, timeout_s=timeout_s)

    def copy_files(self) -> None:
        """Make the copies of the user's files equal to the originals."""
        copies, folder = self.isolation.copies, self.isolation.copies_folder
        if not copies:
            return
        if self._copier is None:
            folder.mkdir()
            sources = [
                mount_option("bind", source, f"/sources/{copy.name}", is_read_only=True)
                for source, copy in copies.items()
                if source.exists()
            ]
            options = [*sources, mount_option("bind", folder, "/copies")]
            self._copier = self.sandbox.start_mirror(f"{self.sandbox.project}-copier", options)
        for source, copy in copies.items():
            if not source.exists():
                copy.mkdir(exist_ok=True)
            original = f"/sources/{copy.name}" if source.exists() else ""
            # Our own folder may be among the user's files.
            if problem := self._copier.copy(original, f"/copies/{copy.name}", self.sandbox.project):
                raise InvalidRequest(
                    f"cannot copy {source}, which a service may write to: {problem}. If it only "
                    "reads there, mount it with :ro in a second --compose file."
                )

    def plan(
        self, definition: Definition, count: int = 0, *, is_saved: bool = False
    ) -> list[Planned]:
        """Describe `count` containers of a service; by default, as many as the compose file has.

        With `is_saved`, a container keeps all its files in its own layer or in `volumes`, so that
        they can be saved.
        """
        image, count = self.images[definition.name], count or definition.replica_count or 1
        saved = None
        if is_saved:
            saved = list(inspect("image", image)[0]["Config"].get("Volumes") or ())
        networks = [self.isolation.networks[name] for name in definition.networks]
        machine = self._machine.address_in(networks) if self._machine else ""
        index = list(self.model.services).index(definition.name)
        word = re.sub("[^a-z0-9]+", "-", definition.name.lower())[:_NAME_CHARS_MAX]
        return [
            Planned(
                definition,
                f"{definition.name} {number}" if count > 1 else definition.name,
                self.isolation.container(
                    definition,
                    f"{self.sandbox.project}-{index}-{word}-{number}",
                    image,
                    saved,
                    machine,
                ),
            )
            for number in range(1, count + 1)
        ]

    def volumes(self) -> Sequence[str]:
        """Return the volumes of all containers that were planned, and create the missing ones."""
        missing = [name for name in self.isolation.volumes.values() if name not in self._volumes]
        self.sandbox.create_volumes(missing)
        self._volumes += missing
        return self._volumes

    def remove_volumes(self) -> None:
        """Remove all volumes. No container may use them."""
        if self._volumes:
            docker("volume", "rm", *self._volumes)
        self._volumes = []

    @contextmanager
    def created(self, plans: Sequence[Planned]) -> Iterator[list[Container]]:
        """Yield new containers that are not started, and remove them when the block ends."""
        specs: Mapping[str, Spec] = {plan.spec["container_name"]: plan.spec for plan in plans}
        containers: list[Container] = []
        try:
            if specs:
                self.volumes()
                self._run(self.isolation.document(specs), "create")
            containers = [
                Container(plan.definition, plan.label, description, self.gateway)
                for plan, description in zip(plans, inspect("container", *specs), strict=True)
            ]
            yield containers
        finally:
            if specs:
                succeeds("rm", "--force", "--volumes", *specs)
            for container in containers:
                container.release()
                self.routes.clients.discard(container.name)
                self.gateway.drop(container.name)


def restart_as_cluster(thread: HostedBroker, instance_count: int = 1) -> None:
    """Restart the broker without data, as a cluster of three nodes.

    Jobs that create topics may ask for three replicas.
    """
    thread.begin_trouble(BASELINE)
    thread.trouble.expect_instances(instance_count)
    thread.restart(clear_data=True, quarantine_clients=False)
    thread.call(thread.trouble.cluster.instances.start_alone)


def log_end(log: Path, label: str, line_count: int = 15) -> str:
    """Return a container's last lines in a log."""
    with log.open("rb") as file:
        file.seek(max(0, log.stat().st_size - 1024 * 1024))
        lines = file.read().decode(errors="replace").splitlines()
    own = [line for line in lines if line.startswith(f"{label} | ")][-line_count:]
    return "\n".join(own)
