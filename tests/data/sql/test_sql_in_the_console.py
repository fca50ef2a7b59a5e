"""The console's SQL endpoint."""

import json
from collections.abc import Iterator

import pytest

from tests.support.servers.consoles import CSRF_HEADER, Console, running_console
from tidings.testing import broker

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def console() -> Iterator[Console]:
    with broker() as kafka:
        kafka.create_topic("orders")
        fruits = ["pears", "plums", "plums", "<img src=x onerror=alert(1)>"]
        kafka.append("orders", [json.dumps({"fruit": fruit}).encode() for fruit in fruits])
        with running_console("--broker", kafka.bootstrap_servers) as running:
            yield running


def test_sql_endpoint_returns_results_errors_and_table_schemas(console: Console) -> None:
    def run_query(query: str) -> dict[str, object]:
        status, body = console.request("/api/sql", {"q": query}, headers=CSRF_HEADER)
        assert status == 200
        return json.loads(body.splitlines()[-1])

    assert run_query("from orders")["read"] == {"orders": 4}
    assert run_query("from ordres") == {
        "error": "topic ordres does not exist. Did you mean orders?"
    }
    assert console.request("/api/sql", {"q": "from orders"})[0] == 403, (
        "cross-site request accepted"
    )
    assert console.get("sql/topics")["topics"] == ["orders"]
    assert console.get("sql/topics/orders")["value.fruit"] == "text"


@pytest.mark.extended
def test_download_returns_all_rows_or_error(console: Console) -> None:
    def download(query: str, format_: str = "csv") -> dict[str, str]:
        _, body = console.request(
            "/api/sql", {"q": query, "download": format_}, headers=CSRF_HEADER
        )
        return json.loads(body.splitlines()[-1])

    assert download("select '=1' as n from range(1500)")["file"] == "n\n" + "'=1\n" * 1500
    assert "larger than 16 MiB" in download("select repeat('x', 99999) from range(999)")["error"]
    assert "must be csv or jsonl" in download("select 1", "xlsx")["error"]
