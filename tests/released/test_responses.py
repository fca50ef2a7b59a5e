"""`--json` output and HTTP responses keep the fields and values recorded from c6c2f1be."""

import json
import re
from pathlib import Path

import click
import pytest
from click.testing import CliRunner
from pyiceberg.catalog import load_catalog

from tests.support.cli.commands import all_commands
from tests.support.released.responses import REGISTRY, collect, differences, request, serving
from tidings.cli import main
from tidings.services.registry.routes import ROUTES

pytestmark = pytest.mark.real

RECORDED = json.loads(Path(__file__).with_name("responses.json").read_text())

METRIC_LABELS = {
    **dict.fromkeys(
        """tidings_connections tidings_connection_bytes tidings_appended_records_total
        tidings_appended_bytes_total tidings_publish_batches tidings_publish_bytes
        tidings_journal_next_slot tidings_journal_durable_slot tidings_checkpoint_slot
        tidings_index_entries tidings_entry_cache_bytes tidings_topics tidings_partitions
        tidings_groups process_cpu_seconds_total process_resident_memory_bytes
        process_open_fds""".split(),  # noqa: SIM905
        "",
    ),
    "tidings_build_info": "version",
    "tidings_request_hold_seconds": "api",
    "tidings_request_duration_seconds": "api",
    "tidings_request_bytes_total": "api",
    "tidings_response_bytes_total": "api",
    "tidings_publishes_total": "outcome",
    "tidings_store_call_duration_seconds": "store call",
    "tidings_store_call_bytes_total": "store call",
    "tidings_partition_end_offset": "topic partition",
    "tidings_partition_log_start_offset": "topic partition",
    "tidings_group_lag_records": "group topic partition",
    "tidings_table_records": "topic",
    "tidings_table_bytes": "topic",
    "tidings_table_files": "topic",
    "tidings_table_lag_records": "topic",
    "tidings_table_lag_seconds": "topic",
}


@pytest.mark.extended
def test_broker_responses_match_recorded_release(tmp_path):
    """The checks share one test so that parallel workers do not each start a broker."""
    with serving(tmp_path) as endpoints:
        assert list(differences(RECORDED, collect(endpoints, tmp_path))) == []
        check_metrics(endpoints)
        check_console_pages(endpoints)
        check_table(endpoints)
        check_backup_and_move(tmp_path / "tidings-data", tmp_path)


def run(*arguments, **variables):
    result = CliRunner().invoke(main, [str(argument) for argument in arguments], env=variables)
    assert result.exit_code == 0, result.output
    return result.stdout


def check_metrics(endpoints):
    page = request(endpoints["metrics"])["body"]
    for metric, labels in METRIC_LABELS.items():
        sample = re.search(rf"^{metric}(?:_bucket|_count)?(?:\{{(.*)\}})? \S+$", page, re.MULTILINE)
        assert sample, metric
        assert set(labels.split()) <= set(re.findall(r'(\w+)="', sample[1] or "")), metric
    address = endpoints["metrics"].removeprefix("http://").removesuffix("/metrics")
    assert run("top", address, "--interval", 0.1, "--count", 1)


def check_console_pages(endpoints):
    pages = "/ /topics /topics/news?find=a /topics/news/table /sql /groups/readers /schemas"
    for page in (*pages.split(), "/transactions", "/access", "/brokers"):
        response = request(endpoints["console"] + page)
        assert (response["status"], "<html" in response["body"]) == (200, True), page


def check_table(endpoints):
    table = load_catalog("tidings", uri=endpoints["iceberg_catalog"]).load_table("topics.sales")
    rows = table.scan(row_filter="offset >= 1").to_arrow()
    assert rows["value"].to_pylist() == [{"n": 2.5}]
    columns = {"partition", "offset", "time", "key", "headers", "value", "raw"}
    assert columns <= set(rows.column_names)


def check_backup_and_move(source, folder):
    backup, moved = folder / "backup" / "monday", folder / "moved"
    run("copy", "--keep-source", "--from", source, TIDINGS_COPY_TO=str(backup))
    run("verify", backup)
    count = run("sql", "--data", backup, "select count(*) as n from sales", "--format", "jsonl")
    assert json.loads(count) == {"n": 2}
    run("copy", "--yes", "--from", backup, "--to", moved)
    run("verify", moved)


def test_recording_covers_every_json_command_and_registry_route():
    json_commands = {
        path
        for path, command in all_commands().items()
        if any("--json" in option.opts for option in command.params)
        and not isinstance(command, click.Group)
    }
    covered = {
        p for p in json_commands if any(name.startswith(f"tidings {p} ") for name in RECORDED)
    }
    # `produce --json` is an input format, and test_cluster_command.py covers `cluster --json`.
    # The recording is older than `copy --json`, and than the commands for configs and queues.
    unreleased = {"copy", "brokers configs", "groups configs", "schemas compatibility"}
    unreleased |= {"queues list", "queues describe"}
    assert json_commands - covered == {"produce", "cluster", *unreleased}
    for route, methods in ROUTES.items():
        pattern = re.compile("/" + re.sub(r"\{\w+\}", "[^/]+", route) + r"(\?.*)?")
        requested = {method for method, path, *_ in REGISTRY if pattern.fullmatch(path)}
        assert requested == set(methods), route


@pytest.mark.parametrize(
    ("actual", "difference"),
    [
        ({"total": 1, "rows": [{"id": 1}]}, ".time is missing"),
        ({"time": "5", "rows": [{"id": 1}]}, ".time is '5', not '<number>'"),
        ({"time": 5, "rows": [{"id": True}]}, ".rows[0].id is True, not 1"),
        ({"time": 5, "rows": []}, ".rows has 0 items, not 1"),
    ],
)
def test_response_comparison_reports_difference(actual, difference):
    assert list(differences({"time": "<number>", "rows": [{"id": 1}]}, actual)) == [difference]
