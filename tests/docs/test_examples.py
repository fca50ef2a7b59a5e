"""The deployment files in `examples` configure valid brokers."""

import asyncio
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Any

import asyncpg
import pytest
import yaml
from click.testing import CliRunner
from confluent_kafka import Consumer, Producer

from tests import ROOT
from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tidings.cli import main
from tidings.deployment.location import ClusterLocation
from tidings.image.scripts import scripts
from tidings.kafka import serve
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.parts import WebPart
from tidings.stores.postgres.bootstrap import open_postgres

EXAMPLES = ROOT / "examples"
WAIT_TIMEOUT_S = 60.0


class ServeSpy:
    """Captures the settings of `tidings serve` instead of starting a broker."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.settings = BrokerSettings()
        self.location: Path | ClusterLocation | None = None
        self.parts: Sequence[WebPart] = ()
        monkeypatch.setattr(serve, "run", self._run)

    def _run(
        self,
        settings: BrokerSettings,
        location: Path | ClusterLocation | None,
        *,
        parts: Sequence[WebPart],
        **_: object,
    ) -> None:
        self.settings, self.location, self.parts = settings, location, parts

    def parse_cluster(
        self, arguments: Sequence[str], variables: Mapping[str, str]
    ) -> ClusterLocation:
        """Run `serve` with these arguments; return the cluster location that it resolves."""
        assert arguments[0] == "serve"
        result = CliRunner().invoke(main, arguments, env=variables)
        assert result.exit_code == 0, result.output
        assert isinstance(self.location, ClusterLocation)
        return self.location


@pytest.fixture
def spy(monkeypatch: pytest.MonkeyPatch) -> ServeSpy:
    monkeypatch.setattr("tidings.cli.settings.http_addresses.is_host_network", lambda: False)
    return ServeSpy(monkeypatch)


def yaml_documents(name: str) -> list[Any]:
    return list(yaml.safe_load_all((EXAMPLES / name).read_text()))


def instructions(name: str) -> dict[str, str]:
    """Return a Dockerfile's instructions by keyword, keeping the last of any duplicates."""
    text = re.sub(r"^#.*\n", "", (EXAMPLES / name).read_text(), flags=re.MULTILINE)
    return dict(re.findall(r"^([A-Z]+) (.*(?:\n[ \t].*)*)", text, re.MULTILINE))


TABLES_PORT = 8181


def image_environment(*, tables: bool = False) -> dict[str, str]:
    text = instructions("Dockerfile")["ENV"].replace("$TABLES", str(tables).lower())
    assignments = text.replace("\\", "").split()
    return dict(assignment.split("=") for assignment in assignments)


@pytest.mark.parametrize("tables", [False, True])
def test_image_serves_exposed_ports_and_stores_data_in_workdir(
    spy: ServeSpy, *, tables: bool
) -> None:
    dockerfile = instructions("Dockerfile")
    for instruction in ("ENTRYPOINT", "HEALTHCHECK"):
        (program,) = re.findall(r'\["(.*)"\]', dockerfile[instruction])
        assert f"/usr/bin/{program}" in scripts()
    variables = image_environment(tables=tables)
    result = CliRunner().invoke(main, json.loads(dockerfile["CMD"]), env=variables)
    assert result.exit_code == 0, result.output
    served = [
        (spy.settings.host, spy.settings.port),
        *((part.host, part.port) for part in spy.parts),
    ]
    ports = [int(port) for port in dockerfile["EXPOSE"].split()]
    expected = [("0.0.0.0", port) for port in ports if tables or port != TABLES_PORT]
    assert sorted(served) == sorted(expected)
    assert isinstance(spy.location, Path)
    assert not spy.location.is_absolute(), "the data folder is outside WORKDIR"


def test_image_copies_all_build_inputs() -> None:
    project = tomllib.loads((EXAMPLES.parent / "pyproject.toml").read_text())
    wheel = project["tool"]["hatch"]["build"]["targets"]["wheel"]
    required = ["README.md", *project["project"]["license-files"], "pyproject.toml"]
    required += ["hatch_build.py" for _ in wheel["hooks"]]
    copied = re.findall(r"^COPY (.*) /src/$", (EXAMPLES / "Dockerfile").read_text(), re.MULTILINE)
    assert set(required) <= set(copied[0].split())


def test_dockerfile_command_sets_advertised_address(spy: ServeSpy) -> None:
    text = (EXAMPLES / "Dockerfile").read_text()
    (command,) = re.findall(r"^#   docker run (.*)", text, re.MULTILINE)
    options, arguments = command.split(" tidings ")
    assert f"-v tidings:{instructions('Dockerfile')['WORKDIR']}" in options
    result = CliRunner().invoke(main, shlex.split(arguments), env=image_environment())
    assert result.exit_code == 0
    assert f"-p {spy.settings.advertised_port}:{spy.settings.port} " in options
    for part in spy.parts:
        assert f"-p {part.port}:{part.port} " in options
    assert spy.settings.advertised_host == "localhost"


def test_compose_file_defines_reachable_cluster(spy: ServeSpy) -> None:
    (compose,) = yaml_documents("compose.yaml")
    services = compose["services"]
    brokers = {name: service for name, service in services.items() if name.startswith("broker")}
    assert len(brokers) == 3
    user = services["database"]["environment"]["POSTGRES_USER"]
    password = services["database"]["environment"]["POSTGRES_PASSWORD"]
    for name, service in brokers.items():
        location = spy.parse_cluster(service["command"], service["environment"])
        assert location.order == f"postgres://{user}:{password}@database/{user}?sslmode=disable"
        assert location.gossip_advertised == (name, location.gossip_port)
        settings = spy.settings
        assert settings.advertised_host == "127.0.0.1"
        assert settings.advertised_port == settings.port
        (inside,) = settings.listeners
        assert (inside.name, inside.advertised_host) == ("inside", name)
        assert inside.port == inside.advertised_port
        ports = [f"127.0.0.1:{port}:{port}" for port in (settings.port, settings.metrics_port)]
        assert service["ports"][:2] == ports
    # One broker serves the console for the cluster.
    (console, *_) = spy.parts
    assert brokers["broker-1"]["ports"][2:] == [f"127.0.0.1:{console.port}:{console.port}"]
    assert len({port for service in brokers.values() for port in service["ports"]}) == 7


def test_compose_broker_is_reachable_from_host_and_containers(spy: ServeSpy) -> None:
    (document,) = yaml_documents("compose-single.yaml")
    service = document["services"]["kafka"]
    variables = image_environment() | service["environment"]
    result = CliRunner().invoke(main, ["serve"], env=variables)
    assert result.exit_code == 0, result.output
    outside, inside = spy.settings.every_listener
    assert (outside.advertised_host, inside.advertised_host) == ("localhost", "kafka")
    ports = [outside.port, *(part.port for part in spy.parts)]
    assert sorted(service["ports"]) == sorted(f"127.0.0.1:{port}:{port}" for port in ports)


POD_FIELDS = {
    "metadata.name": "tidings-2",
    "metadata.namespace": "shop",
    "metadata.labels['apps.kubernetes.io/pod-index']": "2",
    "status.podIP": "10.0.0.1",
}


def kubernetes_specs(file: str) -> dict[str, Any]:
    """Return the contents of each object in a manifest, by KIND/NAME."""
    return {
        f"{item['kind']}/{item['metadata']['name']}": item.get("spec") or item["stringData"]
        for item in yaml_documents(file)
    }


@pytest.mark.parametrize("file", ["kubernetes.yaml", "kubernetes-outside.yaml"])
def test_kubernetes_file_defines_reachable_cluster(file: str, spy: ServeSpy) -> None:
    specs = kubernetes_specs(file)
    brokers = specs["StatefulSet/tidings"]
    pod = brokers["template"]["spec"]
    (container,) = pod["containers"]
    values = {
        item["name"]: item.get("value") or POD_FIELDS[item["valueFrom"]["fieldRef"]["fieldPath"]]
        for item in container["env"]
    }
    arguments = [
        re.sub(r"\$\((\w+)\)", lambda match: values[match[1]], word) for word in container["args"]
    ]
    location = spy.parse_cluster(arguments, specs["Secret/tidings"])
    assert location.order.startswith("etcd://")
    assert location.secret
    assert location.gossip_advertised == ("10.0.0.1", location.gossip_port)
    settings = spy.settings
    assert settings.advertised_host == f"tidings-2.{brokers['serviceName']}.shop.svc"
    assert len(settings.listeners) == ("outside" in file)
    for outside in settings.listeners:
        service = specs["Service/tidings-2-outside"]
        assert list(service["selector"].values()) == ["tidings-2"]
        port = {"name": "outside", "port": outside.port, "nodePort": outside.advertised_port}
        assert service["ports"] == [port]
    assert {port["name"]: port["containerPort"] for port in container["ports"]} == {
        "kafka": settings.port,
        "gossip": location.gossip_port,
        "metrics": settings.metrics_port,
        **{listener.name.lower(): listener.port for listener in settings.listeners},
    }
    paths = {container[probe]["httpGet"]["path"] for probe in ("livenessProbe", "readinessProbe")}
    assert paths == {"/healthz", "/servingz"}
    assert pod["terminationGracePeriodSeconds"] > settings.shutdown_patience_s + 2
    labels = brokers["template"]["metadata"]["labels"]
    for name in ("tidings", brokers["serviceName"]):
        assert specs[f"Service/{name}"]["ports"] == [{"name": "kafka", "port": settings.port}]
        assert specs[f"Service/{name}"]["selector"] == labels
    assert specs["PodDisruptionBudget/tidings"]["selector"] == {"matchLabels": labels}


def test_kubernetes_file_for_outside_clients_only_adds_a_listener() -> None:
    inside, outside = map(kubernetes_specs, ("kubernetes.yaml", "kubernetes-outside.yaml"))
    for specs in (inside, outside):
        (container,) = specs["StatefulSet/tidings"]["template"]["spec"]["containers"]
        for key in ("args", "env", "ports"):
            words = (str(item).partition(",outside")[0] for item in container[key])
            container[key] = [word for word in words if not re.search("(?i)outside|index", word)]
    assert inside == {name: spec for name, spec in outside.items() if "outside" not in name}


def unit_settings() -> dict[str, str]:
    lines = (EXAMPLES / "tidings.service").read_text().splitlines()
    return dict(line.split("=", 1) for line in lines if re.match(r"\w+=", line))


def test_systemd_unit_starts_broker_with_config_file(
    spy: ServeSpy, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program, *arguments = shlex.split(unit_settings()["ExecStart"])
    assert Path(program).name == "tidings"
    settings = EXAMPLES / "tidings.toml"
    arguments = [
        str(settings) if word == "/etc/tidings/tidings.toml" else word for word in arguments
    ]
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(main, arguments)
    assert result.exit_code == 0, result.output
    assert spy.location == Path("/var/lib") / unit_settings()["StateDirectory"] / "data"
    assert spy.settings.advertised_host == "broker-1.example"


def test_commented_out_settings_configure_cluster_broker(spy: ServeSpy, tmp_path: Path) -> None:
    text = (EXAMPLES / "tidings.toml").read_text()
    text = re.sub(r"^# (\w+ = )", r"\1", text, flags=re.MULTILINE)
    text = re.sub(r"^data = .*\n", "", text, flags=re.MULTILINE)
    assert {"order", "blobs", "gossip_port"} <= set(tomllib.loads(text))
    file = tmp_path / "tidings.toml"
    file.write_text(text)
    assert spy.parse_cluster(["serve", "--config", str(file)], {}).gossip_port


def test_systemd_unit_allows_event_loop_socket_pair() -> None:
    allowed = unit_settings()["RestrictAddressFamilies"].split()
    left, right = socket.socketpair()
    with left, right:
        assert left.family.name in allowed


@pytest.mark.extended
@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd is not installed")
def test_systemd_unit_passes_systemd_analyze(tmp_path: Path) -> None:
    program = tmp_path / "tidings"
    program.write_text("#!/bin/sh\n")
    program.chmod(0o755)
    unit = tmp_path / "tidings.service"
    text = (EXAMPLES / "tidings.service").read_text()
    unit.write_text(text.replace("/opt/tidings/bin/tidings", str(program)))
    process = subprocess.run(
        ["systemd-analyze", "verify", str(unit)], capture_output=True, text=True, check=False
    )
    warnings = [line for line in process.stderr.splitlines() if line.startswith("tidings.service")]
    assert (process.returncode, warnings) == (0, [])


# Local cluster ----------------------------------------------------------------------------------


@pytest.fixture
def store() -> Iterator[str]:
    """Run PostgreSQL and yield its URL."""
    with start_or_skip(databases.postgres) as server:
        yield databases.postgres_url(server.address)


@pytest.mark.extended
@pytest.mark.real
def test_documented_postgres_role_and_database_are_sufficient(store: str) -> None:
    page = (EXAMPLES.parent / "docs" / "guides" / "cluster.md").read_text()
    sql, compression = re.findall(r"^```sql\n(.*?)^```", page, re.DOTALL | re.MULTILINE)

    async def main() -> None:
        connection = await asyncpg.connect(store)
        # The test server already has a role named `tidings`, so rename the documented one.
        for statement in sql.replace("tidings", "newcomer").splitlines():
            await connection.execute(statement)
        await connection.close()
        url = store.replace("tidings@", "newcomer:secret@").replace("/postgres?", "/newcomer?")
        async with open_postgres(url, Random(1)) as stores:
            assert await stores.order.read_cell("checkpoint") is None
            owner = await asyncpg.connect(url)
            await owner.execute(compression)
            await stores.blobs.put("blob", b"abc" * 10_000)
            method = await owner.fetchval("SELECT pg_column_compression(data) FROM tidings.blob")
            await owner.close()
            assert (method, await stores.blobs.get_range("blob", 3001, 3)) == ("lz4", b"bca")

    asyncio.run(main())


@pytest.mark.extended
@pytest.mark.real
def test_laptop_cluster_serves_and_stops_all_brokers(store: str) -> None:
    variables = {
        **os.environ,
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "PORTS": "0 0 0",
        "METRICS_PORTS": "0 0 0",
    }
    command = [str(EXAMPLES / "laptop-cluster"), "--store", store]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, text=True, env=variables, start_new_session=True
    ) as process:
        try:
            assert process.stdout
            addresses: list[str] = []
            while len(addresses) < 3:
                line = process.stdout.readline()
                assert line
                addresses += re.findall(r"listens on (\S+:\d+);", line)
            producer = Producer({"bootstrap.servers": addresses[0]})
            producer.produce("news", b"hello")
            assert producer.flush(WAIT_TIMEOUT_S) == 0
            consumer = Consumer(
                {
                    "bootstrap.servers": addresses[2],
                    "group.id": "readers",
                    "auto.offset.reset": "earliest",
                }
            )
            consumer.subscribe(["news"])
            (record,) = consumer.consume(1, WAIT_TIMEOUT_S)
            assert record.value() == b"hello"
            consumer.close()
            process.send_signal(signal.SIGTERM)
            assert process.wait(WAIT_TIMEOUT_S) == 0
            # The read ends when all child processes have closed the pipe.
            process.stdout.read()
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.real
def test_laptop_cluster_without_stores_prints_its_usage() -> None:
    process = subprocess.run(
        [str(EXAMPLES / "laptop-cluster")], capture_output=True, text=True, check=False
    )
    assert process.returncode == 2
    assert "--store 'postgres://" in process.stderr
