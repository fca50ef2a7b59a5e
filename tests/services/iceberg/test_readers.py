"""What readers find in the table of a topic, through the broker's catalog."""

import json
import re
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlsplit

import duckdb
import polars
import pytest
from confluent_kafka import Producer
from pyiceberg.table import Table

pytestmark = pytest.mark.real

PATIENCE_S = 60.0

ORDERS = 1000

OPTIONS = (
    "--port=0",
    "--tables-port=0",
    "--no-console",
    "--no-schema-registry",
    "--log-format=json",
)


PAGE = Path(__file__).parents[3] / "docs" / "tables.md"


def example(language: str, catalog: str) -> str:
    """Return the first lines in a language that the page about tables has, for this catalog."""
    found = re.search(rf"```{language}\n(.*?)```", PAGE.read_text(), re.DOTALL)
    assert found is not None
    return found[1].replace("http://127.0.0.1:8181", catalog)


def tidings(*arguments: str) -> None:
    subprocess.run([sys.executable, "-m", "tidings", *arguments], check=True, capture_output=True)


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The addresses of a broker with the table `orders`. Not all of its records are committed."""
    data = f"--data={tmp_path_factory.mktemp('tables')}"
    # People start a broker in their project, whose modules may have the names of Python's.
    project = tmp_path_factory.mktemp("project")
    (project / "queue.py").write_text("raise SystemExit")
    command = [sys.executable, "-P", "-m", "tidings", "serve", data, *OPTIONS]
    with subprocess.Popen(command, cwd=project, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            ready = json.loads(process.stdout.readline())
            produce(ready["address"])
            configs = ("--config=table.enable=true", "--config=table.interval=1s")
            tidings("topics", "alter", "orders", *configs, "--broker", ready["address"])
            wait_for_table(ready["iceberg_catalog"])
            yield ready
        finally:
            process.terminate()
            process.wait(PATIENCE_S)


@pytest.fixture(scope="module")
def catalog(broker: dict[str, str]) -> str:
    return broker["iceberg_catalog"]


def produce(address: str) -> None:
    producer = Producer({"bootstrap.servers": address, "transactional.id": "shop"})
    producer.init_transactions()
    for is_commit in (False, True):
        producer.begin_transaction()
        for number in range(ORDERS):
            order = {"id": number, "total": number / 2, "city": {"name": "Ulm"}}
            producer.produce("orders", json.dumps(order), f"k{number}", headers={"h": b"1"})
        producer.produce("orders", b"no order")
        producer.flush()
        (producer.commit_transaction if is_commit else producer.abort_transaction)()


def wait_for_table(catalog: str) -> None:
    """Wait until the table is there; a broker that never writes it ends the test."""
    for _ in range(int(10 * PATIENCE_S)):
        with urllib.request.urlopen(f"{catalog}/v1/namespaces/topics/tables") as answer:
            if json.load(answer)["identifiers"]:
                return
        time.sleep(0.1)
    raise AssertionError("there is no table")


@pytest.fixture(scope="module")
def table(catalog: str) -> Table:
    names: dict[str, Any] = {}
    exec(example("py", catalog), names)
    found: Table = names["table"]
    return found


def test_pyiceberg_finds_the_committed_records(table: Table) -> None:
    rows = table.scan().to_arrow().sort_by("offset").to_pylist()
    assert len(rows) == ORDERS + 1
    assert [row["key"] for row in rows[:2]] == ["k0", "k1"]
    assert rows[1]["value"] == {"id": 1.0, "total": 0.5, "city": {"name": "Ulm"}}
    assert rows[1]["headers"] == [{"key": "h", "value": "1", "raw": None}]
    assert (rows[-1]["value"], rows[-1]["raw"]) == (None, b"no order")


def test_polars_finds_the_committed_records(table: Table, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("POLARS_ICEBERG_PLANNER", "pyiceberg")
    rows = polars.scan_iceberg(table).filter(polars.col("value").struct.field("total") >= 10)
    assert rows.select(polars.len()).collect().item() == ORDERS - 20


def test_duckdb_finds_the_committed_records_and_cannot_write(catalog: str) -> None:
    # It would download extensions, also those that an extension needs.
    no_download = {"autoinstall_known_extensions": "false", "autoload_known_extensions": "false"}
    with duckdb.connect(config=no_download) as connection:
        for name in ("avro", "httpfs", "iceberg"):
            package = find_spec(f"duckdb_extension_{name}")
            assert package is not None
            assert package.origin is not None
            (extension,) = Path(package.origin).parent.rglob(f"{name}.duckdb_extension")
            connection.load_extension(str(extension))
        # Without the catalog's keys it would look for files at Amazon; here the broker refuses it.
        connection.execute(f"SET s3_endpoint = '{urlsplit(catalog).netloc}'")
        connection.execute("SET s3_url_style = 'path'; SET s3_use_ssl = false")
        attach, example_query = example("sql", catalog).split(";")[2:4]
        connection.execute(attach)
        assert connection.execute(example_query).fetchall()
        question = 'SELECT count(*), count(DISTINCT "offset"), sum(value.total) FROM {}'
        (answer,) = connection.execute(question.format("tidings.topics.orders")).fetchall()
        assert answer == (ORDERS + 1, ORDERS + 1, sum(range(ORDERS)) / 2)
        with pytest.raises(duckdb.Error, match=re.escape("403")):
            connection.execute("INSERT INTO tidings.topics.orders (partition) VALUES (1)")


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("POST", "v1/namespaces/topics/tables"),
        ("POST", "v1/namespaces/topics/tables/orders"),
        ("DELETE", "v1/namespaces/topics/tables/orders"),
        ("PUT", "tidings/table/0/1"),
        ("GET", "tidings/table/0/1"),
    ],
)
def test_writer_from_outside_and_reader_without_a_key_are_refused(
    catalog: str, method: str, path: str
) -> None:
    with pytest.raises(HTTPError) as refused:
        urllib.request.urlopen(urllib.request.Request(f"{catalog}/{path}", b"", method=method))
    assert refused.value.code == 403
    assert re.search("Only the brokers write tables|Sign requests", refused.value.read().decode())
