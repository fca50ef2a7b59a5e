"""Checks `--compose` on a real engine, with the services in `shop`: Python, Go and JavaScript."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.programs.image.docker import COMPOSE, IMAGE, run
from tests.support.servers import dependencies
from tidings.trouble.compose import sandbox

TIDINGS = [sys.executable, "-m", "tidings"]

GUIDE = (ROOT / "docs" / "guides" / "compose.md").read_text()

SEARCH = [*TIDINGS, "trouble", "--compose=compose.yaml", "--input=orders.jsonl", "--output=runs"]

TIME_LIMIT_S = 1800

pytestmark = pytest.mark.timeout(2 * TIME_LIMIT_S)


def python_packages() -> Path:
    return dependencies.python_packages("3.14", ["confluent-kafka", "asyncpg"])


def programs() -> tuple[Path, Path, Path]:
    """Return the Python packages, the Go program and the scripts. This needs the network."""
    scripts = dependencies.javascript_applications().parent
    return python_packages(), dependencies.go_applications(), scripts


def free_port() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return str(server.getsockname()[1])


def resources() -> list[list[str]]:
    listings = (["ps", "--all"], ["network", "ls"], ["volume", "ls"], ["images"])
    return [sorted(run("docker", *words, "--quiet").split()) for words in listings]


def tidings(*command: str) -> tuple[int, str]:
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    process = subprocess.run(command, **output, text=True, timeout=TIME_LIMIT_S, check=False)
    return process.returncode, process.stdout


@pytest.fixture(autouse=True)
def shop(tmp_path, monkeypatch):
    """Work in a copy of the shop, and check that nothing stays behind."""
    monkeypatch.chdir(shutil.copytree(Path(__file__).with_name("shop"), tmp_path / "shop"))
    Path("password").write_text("pa$word\n")
    Path("state").mkdir()
    Path("state/starts").write_text("user")
    Path("orders.jsonl").write_text("".join(json.dumps({"order_id": n}) + "\n" for n in range(8)))
    # Tidings' own folder is then among the files that it copies.
    temporary = Path("state/tmp").absolute()
    temporary.mkdir()
    packages, program, scripts = programs()
    variables = {
        "SHOP": f"shop{os.getpid()}",
        "BASE": IMAGE,
        "TMPDIR": temporary,
        "DB_PORT": free_port(),
        "KAFKA_PORT": free_port(),
        "PACKAGES": packages,
        "PROGRAM": program,
        "SCRIPTS": scripts,
        "BILLING": "commitsAfterProcessing",
    }
    for name, value in variables.items():
        monkeypatch.setenv(name, str(value))
    before = resources()
    yield
    assert resources() == before
    assert Path("state/starts").read_text() == "user"
    assert not list(temporary.glob("tidings-??????????"))


@pytest.fixture
def own_stack():
    """Run the user's database, with a row, and yield a function that describes it."""
    compose = [*COMPOSE, f"--project-name={os.environ['SHOP']}"]
    psql = [*compose, "exec", "-T", "db", "psql", "postgres://shop:pa%24word@127.0.0.1/shop", "-tA"]
    try:
        run(*compose, "run", "--rm", "migration")
        run(*psql, "-c", "insert into entries values (1, 999)")
        yield lambda: (
            run(*psql, "-c", "select *, pg_postmaster_start_time() from entries"),
            run(*compose, "ps", "--all", "--quiet"),
        )
    finally:
        run(*compose, "down", "--volumes", "--timeout=0")


def test_correct_chain_passes_beside_the_running_stack(own_stack, monkeypatch):
    monkeypatch.setenv("COMPOSE_PROFILES", "samples")
    before = own_stack()
    kinds = ["killed-application", "stopped-application", "paused-instance"]
    status, output = tidings(*SEARCH, "--runs=5", *(f"--only={kind}" for kind in kinds))
    assert status == 0, output
    roles = re.search(r"^Roles of the services.*?(?=^```)", GUIDE, re.MULTILINE | re.DOTALL)[0]
    assert roles in output
    logs = [path.read_text() for path in Path("runs").glob("run-*[0-9].log")]
    # Every run begins with the user's file, and a restart sees what its run has written.
    assert {re.search(r"starts: (\w+)", log)[1] for log in logs} == {"userx"}
    assert any("starts: userxx" in log for log in logs)
    assert any("billing was shut down; restarting it" in log for log in logs)
    assert own_stack() == before


def test_wrong_balance_after_a_kill_is_found(monkeypatch):
    monkeypatch.setenv("BUG", "yes")
    monkeypatch.setenv("PROGRAM", os.path.realpath(dependencies.find_program("node")))
    monkeypatch.setenv("BILLING", "/scripts/client.js commitsAfterProcessing")
    status, output = tidings(*SEARCH, "--only=killed-application", "--no-shrink")
    assert status == 1, output
    assert "It fails without trouble" not in output
    assert "balance" in output.partition("Repeat it with")[0].rpartition("\nseed ")[2]


SUITE = """
echo '{"order_id": 4}' | "$@" produce orders --broker "localhost:$KAFKA_PORT"
until psql "postgres://shop:pa%24word@$DB_5432/shop" -tAc 'table balance' | grep 1.40; do
  sleep 0.2
done
psql "postgres://shop:pa%24word@localhost:$DB_PORT/shop" -tAc 'table entries'
"""


@pytest.mark.parametrize("word", ["run", "trouble --runs=1"])
def test_suite_reaches_the_stack_at_its_published_ports(word):
    line = ["--compose=compose.yaml", "--", "sh", "-ec", SUITE + "touch passed", "sh", *TIDINGS]
    status, output = tidings(*TIDINGS, *word.split(), *line)
    assert status == (0 if word == "run" else 3), output  # One run has no trouble.
    assert Path("passed").exists()


def test_command_with_a_port_of_the_running_stack_is_refused():
    port = os.environ["DB_PORT"]
    with socket.create_server(("127.0.0.1", int(port))):
        status, output = tidings(*SEARCH, f"--setup=touch ran localhost:{port}")
    assert (status, "$DB_5432" in output, Path("ran").exists()) == (2, True, False), output


@pytest.mark.parametrize("word", ["run", "trouble --runs=1"])
def test_suite_with_a_port_of_the_running_stack_is_denied_it(word, own_stack):
    before = own_stack()
    suite = 'psql "postgres://shop:pa%24word@localhost:$DB_PORT/shop" -c "delete from entries"'
    off = [f"--role={name}=off" for name in ("billing", "ledger", "topics", "migration")]
    status, output = tidings(
        *TIDINGS, *word.split(), "--compose=compose.yaml", *off, "sh", "-c", suite
    )
    assert (bool(status), "was denied port" in output) == (True, True), output
    assert own_stack() == before


def test_service_that_keeps_writing_the_input_is_named(monkeypatch):
    monkeypatch.setenv("COMPOSE_PROFILES", "samples")
    off = [f"--role={name}=off" for name in ("ledger", "migration", "db")]
    status, output = tidings(*SEARCH, "--role=generator=service", *off)
    assert status == 2, output
    assert "generator keeps writing records to orders" in output


LATE_CLIENT = """
import os, socket, time
server = socket.create_server(("", 8000))
while not os.path.exists("/runs/run-1.log"):
    time.sleep(0.1)
connection = socket.create_connection(("broker", 29092))
time.sleep(600)
"""


def test_dependency_that_connects_to_kafka_only_in_a_run_is_named():
    Path("runs").mkdir()
    Path("late.py").write_text(LATE_CLIENT)
    late = {
        "image": IMAGE,
        "entrypoint": ["python3", "/late.py"],
        "healthcheck": {"disable": True},
        "volumes": ["./late.py:/late.py:ro", "./runs:/runs:ro"],
    }
    Path("late.yaml").write_text(json.dumps({"services": {"late": late}}))
    off = [f"--role={name}=off" for name in ("ledger", "migration", "db")]
    status, output = tidings(*SEARCH, "--compose=late.yaml", "--runs=1", *off)
    assert (status, "--role late=service" in output) == (2, True), output


def test_next_command_removes_what_a_killed_one_left():
    before = resources()
    command = [*TIDINGS, "run", "--compose=compose.yaml"]
    assert tidings(*command, "sh", "-c", "kill -KILL $PPID")[0] < 0
    assert resources() != before
    others = [f"--role={name}=off" for name in ("billing", "ledger", "topics", "migration", "db")]
    status, output = tidings(*command, *others, "true")
    assert status == 0, output
    assert "Removed what an earlier command had left" in output


def test_failing_job_is_named_with_its_output():
    Path("schema.sql").write_text("create tabel entries;")
    status, output = tidings(*SEARCH)
    assert status == 2
    assert "the service migration keeps exiting with status 3" in output
    assert re.search(r'^migration \| .*syntax error at or near "tabel"$', output, re.MULTILINE)


def test_helpers_run_in_an_image_if_our_python_cannot_and_live_projects_are_spared(monkeypatch):
    monkeypatch.setattr(sandbox, "_PYTHON_PATHS", ())
    monkeypatch.setattr(sandbox, "PYTHON_IMAGE", IMAGE)
    first, second = sandbox.Sandbox(), sandbox.Sandbox()
    try:
        assert (first.open(), second.open()) == ([], [])
        assert run("docker", "inspect", "-f{{.Config.Image}}", first.project).strip() == IMAGE
    finally:
        first.close()
        second.close()
