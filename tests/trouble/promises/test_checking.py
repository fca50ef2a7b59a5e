"""Tests for `tidings check` and its report on an application's history."""

import gzip
import json

import pytest
from click.testing import CliRunner

from tests.support.trouble.histories import SINK, SOURCE, History
from tidings.cli import main
from tidings.trouble.history import What, save_events
from tidings.trouble.promises import judge, promise
from tidings.trouble.report import render_report

LOST_RECORD_HISTORY = History().write_input(1, 2).write_output(1).commit(2)
PROMISE = ("--source", SOURCE, "--sink", SINK, "--key", "order_id")


@pytest.fixture
def path(tmp_path):
    save_events(str(tmp_path / "history.jsonl"), LOST_RECORD_HISTORY.events)
    return tmp_path / "history.jsonl"


def _check(*arguments):
    result = CliRunner().invoke(main, ["check", *map(str, arguments)])
    return result.exit_code, result.output


def test_check_reports_lost_record_and_writes_report(path, tmp_path):
    status, output = _check(path, *PROMISE, "--report", tmp_path / "report.html")
    assert (status, "order_id 2 (orders/0 offset 1) has no output" in output) == (1, True)
    assert "order_id 2" in (tmp_path / "report.html").read_text()


def test_check_reads_the_promise_from_the_history(path):
    assert "add --source and --sink" in _check(path)[1]
    fields = {"source": SOURCE, "sink": SINK, "key": ["order_id"]}
    history = History().add(What.EXPECTED, promise=fields).write_input(1).write_output(1)
    save_events(path, history.events)
    path.write_bytes(gzip.compress(path.read_bytes()))
    assert _check(path)[0] == 0


def test_check_detects_the_history_format_from_its_content(path):
    assert "--ww-deps is for histories of the kafka workload" in _check(path, "--ww-deps")[1]
    poll = '{{"index":{},"time":0,"type":"{}","process":0,"f":"poll","value":[["poll"{}]]}}\n'
    path.write_text(poll.format(0, "invoke", "") + poll.format(1, "ok", ",{}"))
    assert "--source is for histories of applications" in _check(path, *PROMISE)[1]
    assert _check(path)[0] == 0


def test_check_lists_topics_when_source_is_empty(path):
    output = _check(path, "--source", "ordres", "--sink", SINK)[1]
    assert "has no records of ordres; topics with records: invoices, orders" in " ".join(
        output.split()
    )


def test_check_reports_line_of_invalid_event(path):
    path.write_text(path.read_text() + '{"what": "produced"}\n')
    status, output = _check(path, *PROMISE)
    assert (status, "line 5: not an event" in output) == (2, True)


@pytest.mark.parametrize(
    "encode",
    [
        lambda text: b"\xef\xbb\xbf" + text.replace("\n", "\r\n").encode(),
        lambda text: text.replace("\n", "\n\n \n").encode("utf-16"),
        lambda text: gzip.compress(text.strip().encode("utf-8-sig")),
    ],
    ids=["BOM and CRLF", "UTF-16 and blank lines", "gzip without final newline"],
)
def test_check_accepts_bom_crlf_utf16_and_gzip(path, encode):
    path.write_bytes(encode(path.read_text()))
    assert _check(path, *PROMISE)[0] == 1


def test_check_accepts_non_string_keys_and_values(path):
    order, invoice = ({"what": "produced", "at": 0, "first": 0, "last": 0} for _ in range(2))
    order |= {"topic": SOURCE, "records": [{"key": 7, "value": {"order_id": 1}}]}
    invoice |= {"topic": SINK, "records": [{"key": "7"}]}
    path.write_text(f"{json.dumps(order)}\n{json.dumps(invoice)}")
    assert _check(path, *PROMISE[:4])[0] == 0


def test_report_escapes_user_text():
    script = "</script><script>alert(1)</script>"
    history = History().write_input({"order_id": script}, 2, key=script).write_output(2)
    verdict = judge(promise(SOURCE, SINK, "order_id"), history.events)
    page = render_report(history.events, [verdict])
    assert "alert(1)" in page
    assert script not in page
