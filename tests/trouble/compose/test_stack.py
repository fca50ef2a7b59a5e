"""Small stacks on a real engine. Their containers mount this machine's programs."""

import io
import json
import os
import re
import shlex
import socket
import subprocess
import sys
import tarfile
from contextlib import ExitStack, closing
from pathlib import Path
from unittest.mock import patch

import pytest
from click.testing import CliRunner, Result
from redis import Redis

from tests import ROOT
from tests.programs.image.engine import machine_has_engine
from tests.support.servers import document_stores
from tests.support.servers.databases import postgres_bin_folder
from tests.support.servers.document_stores import redis_program
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import skip_if_missing
from tests.support.trouble.remedies import completed_option, printed_option, refused_remedies
from tidings.cli import main
from tidings.system import fence
from tidings.trouble.compose import stack as compose_stack
from tidings.trouble.compose import startup, survey
from tidings.trouble.compose.engine import docker
from tidings.trouble.compose.sandbox import Sandbox
from tidings.trouble.supervision import phases
from tidings.trouble.supervision.inputs import requests as request_input

pytestmark = [
    pytest.mark.usefixtures("baselines_suffice"),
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
    prefixes = sys.prefix, sys.base_prefix, os.path.realpath(sys.base_prefix)
    prefixes += tuple(map(str, Path(command[0]).parents[1:2]))
    paths = filter(os.path.exists, sorted({"/usr", "/bin", "/lib", "/lib64", *prefixes}))
    mounts = [*(f"{path}:{path}:ro" for path in paths), *volumes]
    return {
        "image": IMAGE,
        "command": command,
        "volumes": mounts,
        "working_dir": "/tmp",
        **settings,
    }


@pytest.fixture(autouse=True)
def short_runs(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(survey, "SETTLING_S", 1)
    monkeypatch.setattr(request_input, "FIRST_WARM_UP_S", 0)
    monkeypatch.setattr(phases, "SETTLE_S", 2)
    monkeypatch.setattr(compose_stack, "SNAPSHOT_S", 0)
    Path("orders").write_text("".join(f"order-{number}\n" for number in range(4)))


OPTIONS = "--compose=compose.json", "--output=runs", "--no-shrink"


def trouble(services: dict, *words: str) -> Result:
    kafka = {"image": "apache/kafka", "ports": [f"{KAFKA_PORT}:9092"]}
    document = {"services": {"kafka": kafka, **services}, "volumes": {"state": {}}}
    Path("compose.json").write_text(json.dumps(document).replace("$", "$$"))
    return CliRunner().invoke(main, ["trouble", *OPTIONS, *words])


def search(services: dict, *words: str) -> Result:
    """Like `trouble`, but check that the command line accepts each option in the output."""
    result = trouble(services, *words)
    logs = [path.read_text() for path in Path("runs").glob("search.log")]
    assert not refused_remedies([*OPTIONS, *words], "".join((result.output, *logs)))
    return result


def second_file(output: str, advice: str, **services: dict) -> list[str]:
    """Return the option for a further compose file, with the changes that some advice asks for."""
    path = Path(f"change-{len(list(Path().glob('change-*')))}.json")
    path.write_text(json.dumps({"services": services}))
    return completed_option(output, f"{advice} in a second --compose", str(path))


def python(script: str, **settings) -> dict:
    """Return a container that runs a script, and exits on SIGTERM."""
    prologue = "import os, signal, socket, time; signal.signal(15, lambda *_: os._exit(0))"
    return container(sys.executable, "-c", f"{prologue}\n{script}", **settings)


TIDINGS = sys.executable, "-m", "tidings"

# The broker's address is in parts, so that the compose file does not reveal a client.
WRITE = (
    "from confluent_kafka import Producer; p = Producer({'bootstrap.servers': 'kaf' + 'ka:9092'}); "
    "p.list_topics('orders'); p.produce('orders', b'sample'); p.flush()"
)

LISTEN = "server = socket.create_server(('', 80)); time.sleep(600)"

BILLING = container(*SERVICE, environment={"KAFKA_BROKERS": "kafka:9092", "STORE": ""})

UNJUDGED = "--source=orders", "--input=orders", "--check=true", "--runs=1"


def test_each_option_for_a_refused_file_leads_to_the_next_obstacle(monkeypatch) -> None:
    monkeypatch.setattr(fence, "KERNEL_MIN", (999, 0))
    Path("data").mkdir()
    Path("app").mkdir()
    with Path("data/sparse").open("wb") as file:
        file.truncate(5 * 1024**3)
    Path("app/Dockerfile").write_text("NO INSTRUCTION")
    Path("topics.sh").touch()
    volumes = ["./topics.sh:/topics.sh:ro"]
    listeners = {"KAFKA_CFG_LISTENERS": "SSL://:9092"}
    with socket.create_server(("127.0.0.1", 0)) as own:
        ports = [f"{own.getsockname()[1]}:80"]
        services = {
            "kafka": {"image": "apache/kafka", "profiles": ["unused"]},
            "bus": {"image": "shop/bus", "volumes": volumes, "environment": listeners},
            "topics": {"image": IMAGE, "command": "kafka-topics --zookeeper zk:2181 --create"},
            "registry": {"image": "cp-schema-registry"},
            "agent": {"build": "app", "privileged": True},
            "ghost": {"image": f"localhost:{free_port()}/ghost"},
            "api": python(LISTEN, build="app", volumes=["./data:/data"], ports=ports),
        }
        services["api"]["depends_on"] = ["topics", "agent", "ghost"]
        suite = *TIDINGS, "consume", "orders"
        options = ["--runs=1"]

        def output(*others: str) -> str:
            return trouble(services, *options, *others, *suite).output

        def environment(**variables: str) -> dict:
            return {"environment": variables}

        Path("kafka.json").write_text('{"services": {"broker": {"image": "apache/kafka"}}}')
        last = output()
        assert "ZooKeeper" in output(*printed_option(last, "--compose", FILE="kafka.json"))
        options += printed_option(last, "--role", NAME="bus")
        options += printed_option(output(), "--role")
        plain = environment(KAFKA_CFG_LISTENERS="PLAINTEXT://:8081")
        options += second_file(output(), "a plaintext listener", bus=plain)
        moved = environment(SCHEMA_REGISTRY_LISTENERS="http://:8082")
        options += second_file(output(), "one of them another port", registry=moved)
        unprivileged = second_file(last := output(), "Change that", agent={"privileged": False})
        assert "--no-build" in output(*unprivileged)
        options += printed_option(last, "--role")
        options += printed_option(output(), "--no-build")
        options += printed_option(output(), "--role")
        options += second_file(output(), "with :ro", api={"volumes": ["./data:/data:ro"]})
        last = output()
        options += second_file(last, "publish another port", api={"ports": [f"{free_port()}:80"]})
        options += printed_option(last, "--topic", NAME="orders")
        assert "1 run passed" in output(), options
    roles = [word for word in options if word.endswith("=off")]
    assert roles == ["topics=off", "agent=off", "ghost=off"]


def test_missing_image_is_built_without_the_option_that_the_message_names() -> None:
    Path("Dockerfile").write_text(f"FROM {IMAGE}\nLABEL built=yes")
    api = python(LISTEN, build=".")
    del api["image"]
    words = ["--no-build", "--runs=1", *TIDINGS, "topics", "list"]
    words.remove(*completed_option(trouble({"api": api}, *words).output, "omit --no-build"))
    assert trouble({"api": api}, *words).exit_code == 0


def test_each_role_for_a_failed_start_leads_to_the_next_obstacle(monkeypatch) -> None:
    monkeypatch.setattr(startup, "STARTS_MAX", 1)
    generate = f"while True:\n    {WRITE}; time.sleep(0.1)"
    services = {"samples": python(generate), "broken": container("false"), "api": python(LISTEN)}
    options = [*UNJUDGED, "--role=samples=service", "--time-limit=0.01"]
    for obstacle in ("broken keeps exiting", "samples keeps writing", "no service has connected"):
        output = trouble(services, *options).output
        assert obstacle in output, output
        options += printed_option(output.partition(obstacle)[2], "--role", NAME="api")
    assert "seed 0" in trouble(services, *options).output


def test_supposed_job_and_supposed_dependency_become_services(monkeypatch) -> None:
    Path("runs").mkdir()
    wait = "while not os.path.exists('/runs/run-1.log'): time.sleep(0.1)"
    script = f"server = socket.create_server(('', 80))\n{wait}\n{WRITE}; time.sleep(600)"
    after_api = {"api": {"condition": "service_completed_successfully"}}
    late = python(script, volumes=["./runs:/runs:ro"], depends_on=after_api)
    services = {"late": late, "api": python(LISTEN)}
    options = ["--runs=1", "--role=api=job", "--topic=orders"]
    suite = *TIDINGS, "consume", "orders", "--follow", "--count=1"
    with monkeypatch.context() as short:
        short.setattr(startup, "START_TIMEOUT_S", 0.1)
        output = trouble({"api": services["api"]}, *options, *suite).output
    options += printed_option(output, "--role")
    output = trouble(services, *options, *suite).output
    assert "late seemed to be a dependency" in output, output
    Path("runs/run-1.log").unlink()
    options += printed_option(output.partition("seemed")[2], "--role")
    result = trouble(services, *options, *suite)
    assert result.exit_code == 0, result.output


def test_records_of_a_job_that_writes_too_many_become_the_input(monkeypatch) -> None:
    monkeypatch.setattr(compose_stack, "RECORDS_MAX", 0)
    services = {"seed": python(WRITE), "api": python(LISTEN)}
    options = "--role=api=service", "--time-limit=0.01", "--runs=1"
    output = trouble(services, *options, "--role=seed=job", "true").output
    added = completed_option(output, "pass the records with --input", "orders=orders")
    assert "seed 0" in trouble(services, *options, "--role=seed=off", *added).output


@pytest.mark.sweep
def test_options_register_a_connector() -> None:
    worker = container(*WORKER, environment={"OFFSET_STORAGE_TOPIC": "at"}, ports=["8083"])
    services, options = {"billing": BILLING, "connect": worker}, [*UNJUDGED, "--setup=true"]
    output = search(services, *options, "--time-limit=0.01").output
    assert "register a connector" in output, output
    options += printed_option(output.partition("register a connector")[2], "--role")
    register = shlex.quote("curl --noproxy '*' -X POST $CONNECT_8083/connectors")
    options += completed_option(
        search(services, *options).output, "register it with --setup", register
    )
    output = search(services, *options).output
    assert ("The connector out box" in output, "--setup" in output) == (True, False), output


def test_requests_reach_a_container_with_new_volumes_whose_redis_is_compared() -> None:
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
def test_host_service_gets_a_migration_hint_and_faults(monkeypatch) -> None:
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
    migration = shlex.quote("psql -X $STORE -c 'create table orders (name text primary key)'")
    setup = completed_option(output, "add it with --setup", migration)
    result = search(services, "--input=orders=orders", *setup, "--only=dependency-outage", *SERVICE)
    assert (result.exit_code, "to DB_5432" in result.output) == (1, True), result.output


def test_service_on_the_host_is_stopped_at_a_database_outside_the_file(monkeypatch) -> None:
    with skip_if_missing(), document_stores.redis() as server:
        monkeypatch.setenv("STORE", url := f"redis://{server.address}")
        output = search({}, "--input=orders=orders", "--runs=1", *SERVICE).output
        assert f"Redis at {server.address}" in output, output
        with Redis.from_url(url) as client:
            assert not client.dbsize()
    port = server.address.rpartition(":")[2]
    cache = container(str(redis_program()), "--protected-mode", "no", ports=[f"{port}:6379"])
    added = second_file(output, "Add that database", cache=cache)
    result = search({}, *added, "--input=orders=orders", "--runs=1", *SERVICE)
    assert (result.exit_code, "orders:set" in result.output) == (0, True), result.output


def test_api_outside_the_file_moves_into_a_second_file() -> None:
    with socket.create_server(("127.0.0.1", 0)) as api:
        port = api.getsockname()[1]
        call = f"import socket; socket.create_connection(('127.0.0.1', {port})).close()"
        service = *SERVICE[:2], f"{call}\n{SERVICE[2]}"
        words = *UNJUDGED, "env", "STORE=", *service
        output = search({}, *words).output
    assert f"tried to connect to 127.0.0.1:{port}" in output, output
    added = second_file(output, "Add that server", api=python(LISTEN, ports=[f"{port}:80"]))
    result = search({}, *added, *words)
    assert "behind relays (dependency): api" in result.output
    assert result.exit_code == 0, result.output


def test_set_up_serves_a_service_and_connect_and_a_database_file_is_a_doubt() -> None:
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
    with patch.object(startup, "STARTS_MAX", 1):
        output = search(services, "--input=orders.http", "--runs=1").output
    line = (
        f"{redis.with_name('redis-cli')} -u redis://$CACHE_6379 set schema 1 && "
        "curl --noproxy '*' -X POST $CONNECT_8083/connectors"
    )
    setup = completed_option(output, "run first, add it with --setup", shlex.quote(line))
    output = search(services, "--input=orders.http", "--runs=1", *setup).output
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
