"""Spark, Trino and ClickHouse, configured as in docs/guides/tables.md and bound to loopback."""

import json
import os
import re
import subprocess
import sys
import time
import urllib.request
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.error import URLError

from tests import ROOT
from tests.support.servers.dependencies import (
    cached_build,
    java_home,
    run,
    spark,
    trino,
)
from tests.support.servers.ports import free_port

HERE = Path(__file__).parent

PAGE = ROOT / "docs" / "guides" / "tables.md"

WAIT_TIMEOUT_S = 1200.0

REQUEST_TIMEOUT_S = 30.0
"""Trino responds at least once per second, with the URL of the next result page."""

STARTING = "SERVER_STARTING_UP"
"""Until it reports this state, Trino refuses or drops connections."""

NO_NODES = "NO_NODES_AVAILABLE"
"""Trino can accept a query before its only node is ready to run it."""

TRINO_JAVAS = (24, 25)

SPARK_JAVAS = (17, 21)
"""Spark 4.1 does not start on Java 25, and Iceberg has no runtime for a later Spark."""

CHDB = "chdb-core==26.11.1"
"""ClickHouse as a Python library, from its makers."""

CLICKHOUSE_READER = """
import sys
from chdb import session
connection = session.Session()
for statement in filter(str.strip, sys.argv[1].split(";")):
    connection.query(statement)
print(connection.query(sys.argv[2], "CSV"))
"""

Row = Sequence[object]


def documented_config(language: str, marker: str, catalog: str) -> str:
    """Return the code block of tables.md that contains `marker`, with this catalog's URL."""
    blocks = re.findall(rf"```{language}\n(.*?)```", PAGE.read_text(), re.DOTALL)
    (text,) = [block for block in blocks if marker in block]
    return str(text.replace("http://127.0.0.1:8181", catalog))


def query_spark(catalog: str, query: str) -> Row:
    """Return the first row of a Spark query.

    Raises:
        Missing: Spark cannot be installed.
    """
    packages, jars = spark()
    settings = documented_config("py", "spark.conf.set", catalog)
    result = subprocess.run(
        [sys.executable, HERE / "spark_reader.py", jars, settings, query],
        env=_with_java(SPARK_JAVAS) | {"PYTHONPATH": str(packages), "SPARK_LOCAL_IP": "127.0.0.1"},
        capture_output=True,
        text=True,
        timeout=WAIT_TIMEOUT_S,
        check=False,
    )
    assert result.returncode == 0, result.stderr[-3000:]
    row: Row = json.loads(result.stdout.splitlines()[-1])
    return row


def clickhouse() -> Path:
    """Return a folder with chDB. Raises Missing if the registry is unreachable."""

    def install(folder: Path) -> None:
        options = ["--quiet", "--no-deps", "--target", str(folder), CHDB]
        run([sys.executable, "-m", "pip", "install", *options])

    return cached_build("clickhouse", [CHDB], install)


def query_clickhouse(catalog: str, query: str) -> Row:
    """Return the first row of a ClickHouse query, whose columns must be integers."""
    setup = documented_config("sql", "DataLakeCatalog", catalog)
    query = re.sub(r"tidings\.(topics\.\w+)", r"tidings.`\1`", query)
    result = subprocess.run(
        [sys.executable, "-c", CLICKHOUSE_READER, setup, query],
        env={**os.environ, "PYTHONPATH": str(clickhouse()), "AWS_EC2_METADATA_DISABLED": "true"},
        capture_output=True,
        text=True,
        timeout=WAIT_TIMEOUT_S,
        check=False,
    )
    assert result.returncode == 0, result.stderr[-3000:]
    return [int(cell) for cell in result.stdout.strip().split(",")]


def query_trino(catalog: str, query: str, folder: Path) -> Row:
    """Return the first row of a Trino query. Trino keeps its files in the folder.

    Raises:
        Missing: Trino cannot be installed.
    """
    server, port = trino(), free_port()
    settings: Mapping[str, str] = {
        "node.properties": f"node.environment=test\nnode.id=tidings\nnode.data-dir={folder}/data\n"
        "node.bind-ip=127.0.0.1\nnode.internal-address=127.0.0.1\n",
        "config.properties": "coordinator=true\nnode-scheduler.include-coordinator=true\n"
        f"http-server.http.port={port}\ndiscovery.uri=http://127.0.0.1:{port}\n",
        "jvm.config": "-server\n-Xmx4G\n-XX:+UseSerialGC\n-XX:TieredStopAtLevel=1\n",
        "catalog/tidings.properties": documented_config("properties", "connector.name", catalog),
    }
    for name, text in settings.items():
        file = folder / "etc" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    command = [server / "bin" / "launcher", "run", f"--etc-dir={folder}/etc"]
    with (folder / "trino.log").open("wb") as log:
        # The launcher execs the server, so terminating this process stops Trino.
        process = subprocess.Popen(command, stdout=log, stderr=log, env=_with_java(TRINO_JAVAS))
    with process:
        try:
            return _run_trino_query(f"http://127.0.0.1:{port}", query, process)
        finally:
            process.terminate()


def _with_java(versions: Sequence[int]) -> dict[str, str]:
    """Return the environment of a program that needs one of these Java versions."""
    home = java_home(versions)
    return {**os.environ, "JAVA_HOME": str(home), "PATH": f"{home}/bin:{os.environ['PATH']}"}


def _run_trino_query(address: str, query: str, process: subprocess.Popen[bytes]) -> Row:
    deadline_s = time.perf_counter() + WAIT_TIMEOUT_S
    first_request = urllib.request.Request(
        f"{address}/v1/statement", query.encode(), {"X-Trino-User": "tidings"}
    )
    request, rows = first_request, list[Row]()
    while time.perf_counter() < deadline_s:
        assert process.poll() is None, "Trino exited; see its log"
        try:
            with urllib.request.urlopen(request, timeout=REQUEST_TIMEOUT_S) as response:
                page = json.load(response)
        except URLError, TimeoutError:
            page = {"error": {"errorName": STARTING}}
        rows += page.get("data", [])
        if "error" in page:
            assert page["error"]["errorName"] in (STARTING, NO_NODES), page["error"]["message"]
            time.sleep(1)
            request, rows = first_request, []
        elif "nextUri" in page:
            request = urllib.request.Request(page["nextUri"])
        else:
            return rows[0]
    raise TimeoutError(f"Trino returned no result within {WAIT_TIMEOUT_S:g} s")
