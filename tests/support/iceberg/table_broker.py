"""A broker process with Iceberg tables, and DuckDB as an external reader."""

import json
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple
from urllib.error import HTTPError
from urllib.parse import urlsplit

import duckdb
import pytest
from click.testing import CliRunner

from tests.support.cli.defaults import with_defaults
from tidings.cli import main

TIMEOUT_S = 180.0

_OPTIONS = ("--port=0", "--tables-port=0", "--schema-registry-port=0", "--no-console")


def eventually(condition: Callable[[], object]) -> None:
    """Poll until a condition holds, or fail after a timeout."""
    deadline_s = time.perf_counter() + TIMEOUT_S
    while not condition():
        assert time.perf_counter() < deadline_s, "timed out waiting for a condition"
        time.sleep(0.1)


class TableBroker(NamedTuple):
    process: subprocess.Popen
    address: str
    catalog: str
    registry: str

    def run(self, *arguments: str) -> str:
        result = CliRunner().invoke(main, [*arguments, "--broker", self.address])
        assert result.exit_code == 0, result.output
        return result.output

    def alter(self, topic: str, *configs: str) -> None:
        self.run("topics", "alter", "--yes", topic, *(f"--config={config}" for config in configs))

    def row_count(self, topic: str) -> int:
        try:
            with urllib.request.urlopen(
                f"{self.catalog}/v1/namespaces/topics/tables/{topic}"
            ) as table:
                return int(
                    json.load(table)["metadata"]["snapshots"][-1]["summary"]["total-records"]
                )
        except HTTPError as error:
            error.close()
            return 0

    def wait_for_rows(self, topic: str, count: int) -> None:
        eventually(lambda: self.row_count(topic) >= count)


@contextmanager
def running_broker(folder: Path, *options: str) -> Iterator[TableBroker]:
    # Users start brokers in project folders whose modules may shadow the standard library.
    (folder / "queue.py").write_text("raise SystemExit")
    has_store = any(option.startswith("--store") for option in options)
    data = [] if has_store else [f"--data={folder / 'data'}"]
    serve = ["serve", *data, "--log-format=json", *with_defaults(_OPTIONS, options)]
    command = [sys.executable, "-P", "-m", "tidings", *serve]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as process:
        try:
            ready = json.loads(process.stdout.readline())
            yield TableBroker(
                process, ready["address"], ready["iceberg_catalog"], ready["schema_registry"]
            )
        finally:
            process.terminate()
            process.wait(TIMEOUT_S)


@contextmanager
def duckdb_reader(catalog: str, attach: str = "") -> Iterator[duckdb.DuckDBPyConnection]:
    """Yield a connection with the catalog attached as `tidings`."""
    # By default DuckDB downloads missing extensions and their dependencies.
    no_download = {"autoinstall_known_extensions": "false", "autoload_known_extensions": "false"}
    with duckdb.connect(config=no_download) as connection:
        for name in ("avro", "httpfs", "iceberg"):
            package = Path(pytest.importorskip(f"duckdb_extension_{name}").__file__).parent
            (extension,) = package.rglob(f"{name}.duckdb_extension")
            connection.load_extension(str(extension))
        # Without the catalog's credentials DuckDB would contact AWS, so default to the broker.
        connection.execute(f"SET s3_endpoint = '{urlsplit(catalog).netloc}'")
        connection.execute("SET s3_url_style = 'path'; SET s3_use_ssl = false")
        options = f"TYPE iceberg, ENDPOINT '{catalog}', AUTHORIZATION_TYPE 'none'"
        connection.execute(attach or f"ATTACH '' AS tidings ({options})")
        yield connection
