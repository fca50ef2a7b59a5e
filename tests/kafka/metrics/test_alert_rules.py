"""Check the example alert rules with promtool, on healthy and on faulty time series."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from tests import ROOT
from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing

pytestmark = pytest.mark.real

RULES = ROOT / "examples" / "prometheus-alerts.yaml"

SERIES = {
    "TidingsDown": ('up{job="tidings"}', "1x20", "0x20"),
    "TidingsRefusesRecords": (
        'tidings_produce_errors_total{error="KAFKA_STORAGE_ERROR"}',
        "3x20",
        "0+1x20",
    ),
    "TidingsAppendStalled": ("tidings_append_wait_seconds", "0.5x20", "40x20"),
    "TidingsRecordsLost": ('tidings_read_failures_total{reason="lost"}', "2x20", "0x9 1x10"),
    "TidingsReadsFail": ('tidings_read_failures_total{reason="unavailable"}', "0x9 1x10", "0+1x20"),
    "TidingsStoreCallsFail": ('tidings_store_call_failures_total{call="put"}', "0+5x20", "0+50x20"),
    "TidingsHeartbeatStalled": ("tidings_beat_age_seconds", "1x20", "0+60x20"),
    "TidingsDiskNearlyFull": ("tidings_disk_free_bytes", "5e11x20", "5e10x20"),
    "TidingsStoreFull": ("tidings_store_full_errors_total", "4x20", "0+1x20"),
    "TidingsRefusesConnections": ("tidings_connections_refused_total", "7x20", "0x9 1x10"),
    "TidingsCertificateExpires": (
        "tidings_certificate_expiry_timestamp_seconds",
        "3e6x20",
        "1e6x20",
    ),
    "TidingsJournalGrows": ("tidings_unwritten_pages", "1x20", "5+1x20"),
    "TidingsTransactionOpen": ("tidings_transaction_age_seconds", "30x20", "700x20"),
    "TidingsGroupBeyondEnd": ("tidings_group_beyond_end_records", "5 stale", "5x20"),
    "TidingsGroupBehind": ("tidings_group_lag_records", "500000x3 100x17", "500000x20"),
    "TidingsJobsWait": ("tidings_share_oldest_unfinished_seconds", "60x20", "1000x20"),
    "TidingsJobsRepeat": ("tidings_share_expired_records_total", "2x20", "0x9 1x10"),
    "TidingsJobsFail": ("tidings_share_rejected_records_total", "2x20", "0x9 1x10"),
    "TidingsJobsDeleted": ("tidings_share_deleted_records_total", "2x20", "0x9 1x10"),
    "TidingsLettersWait": ("tidings_share_failed_records", "0x9 1x1 0x9", "1x20"),
    "TidingsDeadLetters": ("tidings_share_dead_letters", "3x5 0x14", "3x20"),
    "TidingsTableBehind": ("tidings_table_lag_seconds", "60x20", "4000x20"),
    "TidingsTableValuesDoNotFit": ("tidings_table_raw_rows", "0x20", "3x20"),
    "TidingsTableWritesFail": ("tidings_table_failures_total", "0x2 1x17", "0+1x20"),
}
"""For each alert: the series name, its healthy values and its faulty values, one per minute."""


def promtool(*arguments: object) -> None:
    with skip_if_missing():
        program = dependencies.find_program("promtool")
    command = [program, *map(str, arguments)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.extended
def test_rules_are_valid() -> None:
    promtool("check", "rules", "--lint-fatal", RULES)


@pytest.mark.extended
def test_each_alert_fires_only_for_its_fault(tmp_path: Path) -> None:
    (group,) = yaml.safe_load(RULES.read_text())["groups"]
    assert [rule["alert"] for rule in group["rules"]] == list(SERIES)

    def case(faulty: str | None) -> dict[str, object]:
        series = [
            {"series": name, "values": faulty_values if alert == faulty else healthy_values}
            for alert, (name, healthy_values, faulty_values) in SERIES.items()
        ]
        series.append({"series": "tidings_disk_size_bytes", "values": "1e12x20"})
        calls = 'tidings_store_call_duration_seconds_count{call="put"}'
        series.append({"series": calls, "values": "0+100x20"})
        expected = [{"labels": f'{{alertname="{faulty}"}}', "value": 1}] if faulty else []
        query = 'count by (alertname) (ALERTS{alertstate="firing"})'
        check = {"expr": query, "eval_time": "11m", "exp_samples": expected}
        return {"interval": "1m", "input_series": series, "promql_expr_test": [check]}

    file = tmp_path / "cases.json"
    cases = [case(alert) for alert in (None, *SERIES)]
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": cases}))
    promtool("test", "rules", file)


def test_rules_use_documented_metrics() -> None:
    # test_broker_metrics.py checks this docs page against a running broker.
    documented = re.findall(
        r"^\| `(\w+)` \|", (ROOT / "docs" / "reference" / "metrics.md").read_text(), re.MULTILINE
    )
    assert set(re.findall(r"(tidings_\w+?)(?:_count)?\b", RULES.read_text())) <= set(documented)
