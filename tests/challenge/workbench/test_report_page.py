import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec
import pytest
from click.testing import CliRunner

from tests.challenge.workbench.test_summary import history, polled, sent
from tests.support.challenge.sample_run import HTML_INJECTION, SKIPPING_HISTORY, record, store_run
from tidings import cli
from tidings.challenge.checker.history import Event, save_history
from tidings.challenge.workbench.message_log import MESSAGES, MessageLog
from tidings.challenge.workbench.network import Envelope
from tidings.challenge.workbench.report.load import RESULTS, load_record
from tidings.challenge.workbench.report.page import duration, render_report
from tidings.errors import InvalidRequest

VOID_ELEMENTS = ("meta", "link", "img", "input", "br", "hr")


def test_report_starts_with_the_verdict(tmp_path: Path) -> None:
    page = render_report(load_record(store_run(tmp_path)))
    text = re.sub(r"<style>.*?</style>|<[^>]*>", " ", page, flags=re.DOTALL)
    assert "forgetful" in text[:300]
    assert "Invalid" in text[:300]
    assert text.index("1 int-poll-skip") < text.index("Anomalies")


def test_report_of_a_valid_run_has_no_anomalies() -> None:
    page = render_report(record(history(*sent(0, "k", 0, 1), *polled(1, {"k": [[0, 1]]}))))
    assert ">Valid<" in page
    assert "<h2>Anomalies" not in page


def test_report_shows_when_and_why_a_node_was_muted() -> None:
    reason = "n0 replied to c3 after that client was closed"
    muted = Event(
        index=4, time=7 * 10**9, type="info", process="nemesis", f="start-mute", value=["n0"]
    )
    events = history(*sent(0, "k", 0, 1), *polled(1, {"k": [[0, 1]]}))
    page = render_report(record([*events, msgspec.structs.replace(muted, error=reason)]))
    assert f"From 7.0 s on: {reason}." in page
    assert page.index(reason) < page.index("Operations")
    assert "f-mute" in page


def test_report_is_self_contained(tmp_path: Path) -> None:
    page = render_report(load_record(store_run(tmp_path)))
    assert "http://" not in page.replace("http://www.w3.org/2000/svg", "")
    assert "https://" not in page
    assert not re.search(r'(?:src|href)="(?!#|data:)', page)


def test_report_tags_are_closed_in_order(tmp_path: Path) -> None:
    page = render_report(load_record(store_run(tmp_path)))
    page = re.sub(r"<(script|style)[^>]*>.*?</\1>", "", page, flags=re.DOTALL)
    open_tags: list[str] = []
    for closes, name in re.findall(r"<(/?)([a-z][a-z0-9]*)\b[^>]*>", page):
        if closes:
            assert open_tags.pop() == name
        elif name not in VOID_ELEMENTS:
            open_tags.append(name)
    assert open_tags == []


def test_report_escapes_keys_and_values(tmp_path: Path) -> None:
    operations: list[Any] = [
        (0, "invoke", "send", [["send", HTML_INJECTION, HTML_INJECTION]]),
        (0, "fail", "send", [["send", HTML_INJECTION, HTML_INJECTION]]),
        *polled(1, {HTML_INJECTION: [[0, HTML_INJECTION]]}),
    ]
    page = render_report(load_record(store_run(tmp_path, history(*operations))))
    assert "G1a" in page
    assert "<img" not in page


def test_report_escapes_node_names_in_embedded_script(tmp_path: Path) -> None:
    path = store_run(tmp_path)
    log = MessageLog(tmp_path / MESSAGES, lambda: 0.0)
    log.begin()
    log.sent(Envelope(HTML_INJECTION, "n0", msgspec.Raw(b"{}")))
    log.close()
    assert "<img" not in render_report(load_record(path))


def test_report_shows_settings_in_words() -> None:
    run = record()
    settings = {"time_limit_s": 20.0, "availability": None, "txn": False, "faults": []}
    page = render_report(replace(run, settings=settings | {"concurrency": 2, "node_count": 2}))
    text = " ".join(re.sub(r"<.*?>", " ", page.partition('id="settings"')[2]).split())
    assert "time limit 20 s required availability none transactions no faults none" in text


def test_report_omits_missing_settings_and_messages() -> None:
    page = render_report(record())
    assert 'id="messages"' not in page
    assert 'id="settings"' not in page
    assert "process 1 " in page.lower()


def test_empty_run_has_a_report() -> None:
    assert "</html>" in render_report(record([]))


def test_report_marks_interrupted_run(tmp_path: Path) -> None:
    path = store_run(tmp_path)
    results = (tmp_path / RESULTS).read_text().replace("{", '{"interrupted":true,', 1)
    (tmp_path / RESULTS).write_text(results)
    assert "Interrupted: the verdict covers only" in render_report(load_record(path))


def test_invalid_results_file_is_rejected(tmp_path: Path) -> None:
    path = store_run(tmp_path)
    (tmp_path / RESULTS).write_text("[]")
    with pytest.raises(InvalidRequest, match="invalid results file"):
        load_record(path)


@pytest.mark.parametrize(
    ("time_ms", "expected"), [(0.44, "0.4 ms"), (999, "999.0 ms"), (1250, "1.25 s")]
)
def test_duration_uses_a_suitable_unit(time_ms: float, expected: str) -> None:
    assert duration(time_ms) == expected


def test_check_command_writes_report(tmp_path: Path) -> None:
    save_history(tmp_path / "mine.jsonl", SKIPPING_HISTORY)
    report = tmp_path / "out.html"
    arguments = ["check", str(tmp_path / "mine.jsonl"), "--report", str(report)]
    result = CliRunner().invoke(cli.main, arguments)
    assert result.exit_code == 1
    assert str(report) in result.output
    assert "mine.jsonl" in report.read_text()


def test_check_command_writes_report_for_jepsen_history(tmp_path: Path) -> None:
    edn = tmp_path / "history.edn"
    edn.write_text(
        '{:index 0, :time 0, :type :invoke, :process 0, :f :send, :value [[:send "k" 1]]}\n'
        '{:index 1, :time 9, :type :ok, :process 0, :f :send, :value [[:send "k" [0 1]]]}\n'
    )
    arguments = ["check", str(edn), "--report", str(tmp_path / "out.html")]
    assert CliRunner().invoke(cli.main, arguments).exit_code == 1
    assert "unseen" in (tmp_path / "out.html").read_text()
