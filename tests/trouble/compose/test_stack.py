"""Small stacks on a real engine. Their containers mount this machine's programs."""

import io
import json
import os
import re
import subprocess
import sys
import tarfile
from contextlib import ExitStack, closing
from pathlib import Path
from unittest.mock import patch

import pytest
from click.testing import CliRunner
from redis import Redis

from tests import ROOT
from tests.programs.image.engine import machine_has_engine
from tests.support.servers import document_stores
from tests.support.servers.databases import postgres_bin_folder
from tests.support.servers.document_stores import redis_program
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import skip_if_missing
from tests.support.trouble.remedies import refused_remedies
from tidings.cli import main
from tidings.trouble.compose import stack as compose_stack
from tidings.trouble.compose import survey
from tidings.trouble.compose.engine import docker
from tidings.trouble.compose.sandbox import Sandbox
from tidings.trouble.supervision import phases
from tidings.trouble.supervision.inputs import requests as request_input

pytestmark = [
    pytest.mark.extended,
    pytest.mark.real,
    pytest.mark.skipif(sys.platform != "linux", reason="mounts /usr"),
]

IMAGE = f"tidings-test-empty-{os.getpid()}"

KAFKA_PORT = free_port()

SERVICE = [sys.executable, "-c", (ROOT / "tests/support/trouble/stack_service.py").read_text()]

WORKER = [sys.executable, "-c", (ROOT / "tests/support/trouble/connect_worker.py").read_text()]


@pytest.fixture(scope="module", autouse=True)
def engine():
    """Provide the machine's engine or a private one, with an empty image."""
    with ExitStack() as stack:
        if not machine_has_engine():
            command = [sys.executable, "-m", "tests.programs.image.engine"]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            process = stack.enter_context(subprocess.Popen(command, cwd=ROOT, **pipes))
            if not (line := process.stdout.readline()):
                pytest.skip("there is no Docker engine, and a private one needs root on Debian")
            stack.enter_context(patch.dict(os.environ, json.loads(line)))
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            for name in ("tmp", "etc"):
                folder = tarfile.TarInfo(name)
                folder.type, folder.mode = tarfile.DIRTYPE, 0o1777
                tar.addfile(folder)
            tar.add("/etc/passwd")
        docker("import", "-", IMAGE, stdin=archive.getvalue())
        yield
        docker("rmi", IMAGE)


def container(*command: str, volumes=(), **settings) -> dict:
    prefixes = sys.prefix, sys.base_prefix, *map(str, Path(command[0]).parents[1:2])
    paths = filter(os.path.exists, sorted({"/usr", "/bin", "/lib", "/lib64", *prefixes}))
    mounts = [*(f"{path}:{path}:ro" for path in paths), *volumes]
    return {
        "image": IMAGE,
        "command": command,
        "volumes": mounts,
        "working_dir": "/tmp",
        **settings,
    }


@pytest.fixture
def search(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(survey, "SETTLING_S", 1)
    monkeypatch.setattr(request_input, "FIRST_WARM_UP_S", 0)
    monkeypatch.setattr(phases, "SETTLE_S", 2)
    monkeypatch.setattr(compose_stack, "SNAPSHOT_S", 0)
    Path("orders").write_text("".join(f"order-{number}\n" for number in range(4)))

    def search(services: dict, *words: str):
        kafka = {"image": "apache/kafka", "ports": [f"{KAFKA_PORT}:9092"]}
        document = {"services": {"kafka": kafka, **services}, "volumes": {"state": {}}}
        Path("compose.json").write_text(json.dumps(document).replace("$", "$$"))
        options = "--compose=compose.json", "--output=runs", "--no-shrink"
        result = CliRunner().invoke(main, ["trouble", *options, *words])
        logs = [path.read_text() for path in Path("runs").glob("search.log")]
        assert not refused_remedies([*options, *words], "".join((result.output, *logs)))
        return result

    return search


def test_requests_reach_a_container_with_new_volumes_whose_redis_is_compared(search) -> None:
    port, http_port = free_port(), free_port()
    requests = (f"POST http://localhost:{http_port}/\n\norder-{n}\n" for n in range(3))
    Path("orders.http").write_text("###\n".join(requests))
    shared = {
        "KAFKA_BROKERS": f"host.docker.internal:{KAFKA_PORT}",
        "STORE": f"redis://:secret@host.docker.internal:{port}",
        "STATE": "/state",
        "HOST": "",
        "PORT": "80",
    }
    with skip_if_missing():
        redis = str(redis_program()), "--requirepass", "secret"
    services = {
        "cache": container(*redis, environment=shared, ports=[f"{port}:6379"]),
        "billing": container(
            *SERVICE, environment=shared, volumes=["state:/state"], ports=[f"{http_port}:80"]
        ),
        "watcher": {"image": "watcher", "privileged": True},
    }
    result = search(services, "--input=orders.http", "--runs=2", "--only=cut-dependency")
    assert "2 runs passed" in result.output, result.output
    assert "watcher is not started" in result.output
    assert "orders:set" in result.output
    logs = [path.read_text() for path in Path("runs").glob("*[0-9].log")]
    assert {re.search(r"files in the volume: (\d+)", log)[1] for log in logs} == {"0"}
    assert any("to CACHE_6379" in log for log in logs)


@pytest.mark.sweep
def test_host_service_gets_a_migration_hint_and_faults(search, monkeypatch) -> None:
    with skip_if_missing():
        programs, port = postgres_bin_folder(), free_port()
    script = (
        f"test -d data || {programs}/initdb -N -U postgres -A trust data; "
        "echo 'host all all all trust' >> data/pg_hba.conf; "
        f"exec {programs}/postgres -F -D data -h '*' -k /tmp"
    )
    settings = {"user": "nobody", "stop_signal": "SIGINT", "ports": [f"{port}:5432"]}
    health = {"test": ["CMD", f"{programs}/pg_isready", "-h", "127.0.0.1"]}
    services = {"db": container("sh", "-c", script, healthcheck=health, **settings)}
    monkeypatch.setenv("STORE", f"postgres://postgres@127.0.0.1:{port}/postgres")
    output = search(services, "--input=orders=orders", "--runs=1", *SERVICE).output
    assert re.search(r'relation "orders" does not exist.*--setup', output), output
    assert not re.search("--database|--relay|passed", output), output
    setup = "--setup=psql -X $STORE -c 'create table orders (name text primary key)'"
    result = search(services, "--input=orders=orders", setup, "--only=dependency-outage", *SERVICE)
    assert (result.exit_code, "to DB_5432" in result.output) == (1, True), result.output


def test_service_on_the_host_is_stopped_at_a_database_outside_the_file(search, monkeypatch) -> None:
    with skip_if_missing(), document_stores.redis() as server:
        monkeypatch.setenv("STORE", url := f"redis://{server.address}")
        output = search({}, "--input=orders=orders", "--runs=1", *SERVICE).output
        assert f"Redis at {server.address}" in output, output
        with Redis.from_url(url) as client:
            assert not client.dbsize()


def test_set_up_serves_a_service_and_connect_and_a_database_file_is_a_doubt(search) -> None:
    Path("orders.http").write_text("POST http://billing/\n\napples")
    variables = {"KAFKA_BROKERS": "kafka:9092", "STORE": "redis://cache", "HOST": "", "PORT": "80"}
    variables |= {"REQUIRED_KEY": "schema", "STATE": "/tmp", "SUFFIX": ".sqlite3"}
    with skip_if_missing():
        redis = redis_program()
    services = {
        "cache": container(str(redis), "--protected-mode", "no", ports=["6379"]),
        "billing": container(*SERVICE, environment=variables, depends_on=["cache", "connect"]),
        "connect": container(*WORKER, environment={"OFFSET_STORAGE_TOPIC": "at"}, ports=["8083"]),
    }
    setup = (
        f"--setup={redis.with_name('redis-cli')} -u redis://$CACHE_6379 set schema 1 && "
        "curl --noproxy '*' -X POST $CONNECT_8083/connectors"
    )
    output = search(services, "--input=orders.http", "--runs=1", setup).output
    assert "(dependency): cache, connect" in output, output
    assert "whatever matches at (" in output, output
    assert "The connector out box is FAILED. No such table\n" in output, output
    assert re.search(r"its file /tmp/\w+.sqlite3.\n.* add: --ignore billing\n", output), output


def test_search_removes_abandoned_projects_and_spares_live_ones() -> None:
    with closing(Sandbox()) as live, closing(Sandbox()) as killed, closing(Sandbox()) as later:
        live.open()
        killed.open()
        docker("stop", "-t0", killed.project)
        later.open()
        names = docker("ps", "--all", "--format={{.Names}}").split()
        assert (live.project in names, killed.project in names) == (True, False)
