"""Rewrites services so that they share nothing with the user's own containers and data.

A project name is not enough, because many settings name things outside the project. Networks,
volumes, containers and built images get new names. Writable bind mounts point to copies. Ports are
not published. A setting that is not known to be harmless is refused.
"""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path, PurePosixPath

from tidings.errors import InvalidRequest
from tidings.trouble.compose.model import MACHINE_NAMES, Definition, Model, Spec

LABEL = "tidings.project"
"""The label of every container, network and volume that we create. Its value is the project."""

_KEPT = (
    *("command", "entrypoint", "environment", "working_dir", "user", "group_add", "hostname"),
    *("domainname", "healthcheck", "init", "tty", "read_only", "platform", "expose", "ulimits"),
    *("stop_signal", "stop_grace_period", "cap_add", "cap_drop", "security_opt", "sysctls"),
    *("shm_size", "dns", "dns_opt", "dns_search", "runtime", "pids_limit", "oom_score_adj"),
    *("mem_limit", "mem_reservation", "mem_swappiness", "memswap_limit", "oom_kill_disable"),
    *("cpus", "cpu_count", "cpu_percent", "cpu_period", "cpu_quota", "cpu_shares", "cpuset"),
)

_REWRITTEN = (
    *("image", "build", "container_name", "networks", "volumes", "tmpfs", "secrets", "configs"),
    *("extra_hosts", "deploy", "scale", "links", "depends_on", "ports", "restart", "network_mode"),
)

_DROPPED = (
    # A proxy or a log collector of the user's would act on these.
    *("labels", "label_file", "annotations", "logging", "mac_address"),
    *("profiles", "pull_policy", "develop", "attach", "stdin_open", "env_file"),
)

_HOST_NAMES = re.compile(r"host\.(?:docker|containers)\.internal|host-gateway|\b172\.17\.0\.1\b")

_GATEWAY = re.compile(r"host-gateway|\b172\.17\.0\.1\b")

_COLLECTOR_PORTS = (4317, 4318, 9411, 6831, 6832, 14268, 8125, 8126)
"""The ports of OTLP, Zipkin, Jaeger, StatsD and Datadog. A service works without them."""

_SYSTEM_FOLDERS = ("/dev", "/proc", "/sys", "/run", "/var/run", "/var/lib/docker")

_DATA_FOLDERS = re.compile(
    r"/var/lib/(?:postgres(?:ql)?|mysql|cassandra|clickhouse|rabbitmq|redis)(?:/.*)?|/data/db"
    r"|/var/opt/mssql(?:/data)?|/bitnami(?:/\w+)?(?:/data)?|/usr/share/\w+search/data"
)
"""Matches the folders in which databases keep their files. A copy of live files would be torn."""

_DATA_IMAGES = ("redis", "valkey", "redis-stack", "minio")


def check_isolation(definition: Definition, model: Model) -> None:
    """Raise InvalidRequest if a service could reach or disturb something of the user's."""
    if problem := why_not_isolated(definition, model):
        raise InvalidRequest(
            f"the service {definition.name} cannot be isolated, because it {problem}. Change that "
            f"in a second --compose file, or leave it out with --role {definition.name}=off."
        )


def why_not_isolated(definition: Definition, model: Model) -> str:
    """Return the reason why a service cannot be isolated; empty if it can be isolated.

    The reason completes a sentence whose subject is the service.
    """
    return next(_problems(definition, model), "")


def _problems(definition: Definition, model: Model) -> Iterator[str]:
    spec = definition.spec
    for key, value in spec.items():
        if value and key not in (*_KEPT, *_REWRITTEN, *_DROPPED) and not key.startswith("x-"):
            yield f"has `{key}`"
    if spec.get("network_mode", "none") != "none":
        yield f"has `network_mode: {spec['network_mode']}`"
    # The user's network has the subnet, so fixed addresses are dropped.
    for address in model.fixed_addresses:
        if re.search(rf"\b{re.escape(address)}\b", f"{definition.text} {_extra_hosts(spec)}"):
            yield f"uses the fixed IP address {address}"
    published = [port for other in model.services.values() for port in other.published.values()]
    for port in definition.machine_ports:
        if port not in (*published, *_COLLECTOR_PORTS):
            yield f"connects to port {port} of your machine, which no service publishes"
    if match := _GATEWAY.search(definition.text):
        yield f"connects to your machine as {match[0]}"
    for entry in _extra_hosts(spec):
        # Linux users add the usual name by habit.
        if _HOST_NAMES.search(entry[1]) and not _HOST_NAMES.search(entry[0]):
            yield f"connects to your machine as {entry[0]}"
    for mount in spec.get("volumes", ()):
        if mount["type"] not in ("bind", "volume", "tmpfs"):
            yield f"has a mount of the type {mount['type']}"
        elif mount["type"] == "bind" and _is_system_path(Path(mount["source"])):
            yield f"mounts {mount['source']}"


def _is_system_path(path: Path) -> bool:
    real = path.resolve()
    # /run/media and the like hold ordinary files.
    is_inside = any(Path(folder) in (real, real.parent) for folder in _SYSTEM_FOLDERS)
    is_above = any(Path(folder).is_relative_to(real) for folder in _SYSTEM_FOLDERS)
    is_special = real.exists() and not (real.is_dir() or real.is_file())
    return is_inside or is_above or is_special or real.is_relative_to(_SYSTEM_FOLDERS[-1])


def _extra_hosts(spec: Spec) -> list[list[str]]:
    entries = spec.get("extra_hosts") or []
    if isinstance(entries, Mapping):  # as older versions of Compose print it
        return [[name, str(address)] for name, address in entries.items()]
    return [re.split("[=:]", entry, maxsplit=1) for entry in entries]


def _holds_data(definition: Definition, target: str) -> bool:
    target = target.rstrip("/")
    is_named = PurePosixPath(definition.environment.get("PGDATA", "")).is_relative_to(target or "/")
    is_usual = target == "/data" and definition.image_name in _DATA_IMAGES
    return is_named or is_usual or bool(_DATA_FOLDERS.fullmatch(target))


class Isolation:
    """The private names of a project's resources, and the services that use them."""

    def __init__(
        self, model: Model, started: Sequence[Definition], project: str, folder: Path
    ) -> None:
        """Plan for the services that are started. `folder` is for copies of the user's files.

        Raises:
            InvalidRequest: A service cannot be isolated.
        """
        for definition in started:
            check_isolation(definition, model)
        self._model = model
        self._project = project
        self._folder = folder
        names = dict.fromkeys(name for entry in model.services.values() for name in entry.networks)
        self.networks = {
            name: f"{project}-net-{index}" for index, name in enumerate(names or ["default"])
        }
        self.volumes: dict[str, str] = {}
        """The private volume that replaces each declared volume, and each folder that starts
        empty."""
        self.notes: dict[str, None] = {}
        sources = [
            (Path(mount["source"]).resolve(), mount.get("read_only"))
            for definition in started
            for mount in definition.spec.get("volumes", ())
            if mount["type"] == "bind" and not self._is_data(definition, mount)
        ]
        # The engine would create a missing source among the user's files.
        written = {path for path, is_read_only in sources if not (is_read_only and path.exists())}
        roots = [path for path in sorted(written) if written.isdisjoint(path.parents)]
        self.copies_folder = folder / "copies"
        self.copies = {root: self.copies_folder / str(index) for index, root in enumerate(roots)}
        """The path of the copy of each file or folder that a service may write to."""

    def private_host(self, service: str) -> str:
        """Return a private host name for a service.

        The name ends in `.invalid`, so no outside DNS server resolves it while the service is down.
        """
        return f"{self._project}-{list(self._model.services).index(service)}.invalid"

    def is_internal(self, network: str) -> bool:
        """Whether the compose file declares a network as `internal`, without outside access."""
        return bool((self._model.document.get("networks", {}).get(network) or {}).get("internal"))

    def build_of(self, definition: Definition) -> Spec:
        """Return how to build a service's image without tagging or exporting it elsewhere."""
        build = definition.spec["build"]
        return {key: value for key, value in build.items() if key not in ("tags", "cache_to")}

    def container(
        self,
        definition: Definition,
        name: str,
        image: str,
        saved: Sequence[str] | None = None,
        machine: str = "",
    ) -> Spec:
        """Return the description of one of a service's containers.

        Args:
            definition: The service.
            name: The container's name.
            image: The image to use.
            saved: The volumes of that image, if all the container's files must outlast it.
            machine: The address that stands for the user's machine; by default, its own.
        """
        spec = definition.spec
        result = {key: spec[key] for key in _KEPT if spec.get(key) is not None}
        result |= {
            "image": image,
            "pull_policy": "never",
            "container_name": name,
            "labels": {LABEL: self._project},
            "extra_hosts": [
                *(":".join(e) for e in _extra_hosts(spec) if not _HOST_NAMES.search(e[0])),
                *(f"{host}:{machine or '127.0.0.1'}" for host in MACHINE_NAMES),
            ],
            "volumes": [*self._mounts(definition, saved), *self._file_mounts(definition)],
        }
        if "network_mode" in spec:
            result["network_mode"] = spec["network_mode"]
        else:
            aliases = {"aliases": [*definition.host_names, self.private_host(definition.name)]}
            result["networks"] = {self.networks[name]: aliases for name in definition.networks}
        if limits := ((spec.get("deploy") or {}).get("resources") or {}).get("limits"):
            result["deploy"] = {"resources": {"limits": limits}}
        if saved is None and spec.get("tmpfs"):
            result["tmpfs"] = spec["tmpfs"]
        return result

    def document(self, services: Mapping[str, Spec]) -> Spec:
        """Return a compose file for containers. Their networks and volumes must exist."""
        return {
            "services": services,
            "networks": {name: {"external": True} for name in self.networks.values()},
            "volumes": {name: {"external": True} for name in self.volumes.values()},
        }

    def _mounts(self, definition: Definition, saved: Sequence[str] | None) -> Iterator[Spec]:
        mounts: list[Spec] = list(definition.spec.get("volumes", ()))
        if saved is not None:
            targets = [entry.partition(":")[0] for entry in definition.spec.get("tmpfs") or ()]
            mounted = [mount["target"].rstrip("/") for mount in mounts]
            more = dict.fromkeys(target.rstrip("/") for target in (*targets, *saved))
            mounts += [{"type": "volume", "target": path} for path in more if path not in mounted]
        for mount in mounts:
            source, target = mount.get("source", ""), mount["target"]
            if mount["type"] == "bind" and not self._is_data(definition, mount):
                yield self._bind(mount)
                continue
            if mount["type"] == "bind":
                self.notes[f"{source} is not used: the test's {definition.name} starts empty."] = (
                    None
                )
            elif source:
                self._note_volume(source)
            elif saved is None:
                yield mount
                continue
            key = source or f"{definition.name}:{target}"
            volume = self.volumes.setdefault(key, f"{self._project}-vol-{len(self.volumes)}")
            kept: Spec = {name: mount[name] for name in ("read_only", "volume") if name in mount}
            yield {"type": "volume", "source": volume, "target": target, **kept}

    def _note_volume(self, name: str) -> None:
        volume = self._model.document["volumes"].get(name) or {}
        if volume.get("external") or volume.get("driver_opts"):
            self.notes[f"The volume {name} is not used: the test gets an empty one."] = None

    @staticmethod
    def _is_data(definition: Definition, mount: Spec) -> bool:
        return not mount.get("read_only") and _holds_data(definition, mount["target"])

    def _bind(self, mount: Spec) -> Spec:
        source = Path(mount["source"]).resolve()
        copy = self._copy_of(source)
        return {
            "type": "bind",
            "source": str(copy),
            "target": mount["target"],
            "read_only": bool(mount.get("read_only")),
            "bind": {**mount.get("bind", {}), "create_host_path": copy != source},
        }

    def _copy_of(self, path: Path) -> Path:
        for root, copy in self.copies.items():
            if path.is_relative_to(root):
                return copy / path.relative_to(root)
        return path

    def _file_mounts(self, definition: Definition) -> Iterator[Spec]:
        """Yield secrets and configs as read-only files."""
        for kind, parent in (("secrets", "/run/secrets"), ("configs", "/")):
            for use in definition.spec.get(kind, ()):
                file = self._file_of(kind, use["source"])
                target = PurePosixPath(parent, use.get("target") or use["source"])
                yield {
                    "type": "bind",
                    "source": str(file),
                    "target": str(target),
                    "read_only": True,
                }

    def _file_of(self, kind: str, name: str) -> Path:
        """Return a file with the content of one of the `secrets` or `configs`.

        Raises:
            InvalidRequest: It has no content here.
        """
        entries = self._model.document[kind]
        entry = entries[name]
        content = entry.get("content") or os.environ.get(entry.get("environment", ""))
        if "file" in entry and Path(entry["file"]).exists():
            if not _is_system_path(Path(entry["file"])):
                return Path(entry["file"])
        elif content is not None:
            file = self._folder / f"{kind}-{list(entries).index(name)}"
            file.write_text(content, encoding="utf-8")
            file.chmod(0o644)  # The folder is private.
            return file
        raise InvalidRequest(f"{name} in `{kind}` needs a file, a variable or content")
