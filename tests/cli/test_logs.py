"""Tests for the text and JSON log formats."""

import json
import logging
from collections.abc import Iterator

import pytest

from tidings.cli.logs import JsonFormatter, TextFormatter, logs

LOGGER = logging.getLogger("tidings.tests")


def record(message: str, *arguments: object, **attributes: object) -> logging.LogRecord:
    log_record = logging.makeLogRecord(
        {"name": "tidings.tests", "levelno": 30, "levelname": "WARNING"}
    )
    log_record.msg, log_record.args, log_record.created, log_record.msecs = (
        message,
        arguments,
        1.5,
        500.0,
    )
    log_record.__dict__.update(attributes)
    return log_record


@pytest.fixture(autouse=True)
def _check_handlers_removed() -> Iterator[None]:
    """Assert that the test leaves no stream handler on the root logger."""
    yield
    assert not any(type(handler) is logging.StreamHandler for handler in logging.root.handlers)


def test_text_line_has_time_level_logger_and_message() -> None:
    line = TextFormatter().format(record("%d of %s", 3, "them"))
    assert line == "1970-01-01T00:00:01.500Z WARNING tidings.tests: 3 of them"


def test_json_line_includes_extra_fields() -> None:
    line = JsonFormatter().format(record("a\n%s", "b", fields={"count": 3}))
    assert "\n" not in line
    assert json.loads(line) == {
        "time": "1970-01-01T00:00:01.500Z",
        "level": "warning",
        "logger": "tidings.tests",
        "message": "a\nb",
        "count": 3,
    }


def test_json_error_line_includes_traceback(capsys: pytest.CaptureFixture[str]) -> None:
    with logs("json", "info"):
        try:
            int("where")
        except ValueError:
            LOGGER.exception("it broke")
    line = json.loads(capsys.readouterr().err)
    assert line["message"] == "it broke"
    assert line["trace"].endswith(": 'where'")


def test_client_text_cannot_forge_a_log_line(capsys: pytest.CaptureFixture[str]) -> None:
    forged = "x\n1970-01-01T00:00:01.500Z ERROR tidings: \x1b[2Jforged"
    for log_format in ("text", "json"):
        with logs(log_format, "info"):
            LOGGER.warning("no producer %s", forged)
            LOGGER.error("it broke", exc_info=ValueError(forged))
    lines = capsys.readouterr().err.splitlines()
    assert [line for line in lines if line.startswith("1970")] == []
    assert not any("\x1b" in line for line in lines)
    assert json.loads(lines[-2])["message"] == f"no producer {forged}"
    assert forged in json.loads(lines[-1])["trace"]


def test_events_below_the_log_level_are_dropped(capsys: pytest.CaptureFixture[str]) -> None:
    with logs("text", "warning"):
        LOGGER.info("left out")
        LOGGER.warning("kept")
        logging.getLogger("somebody.else").info("left out")
        logging.getLogger("somebody.else").warning("kept")
    LOGGER.warning("afterwards")
    stderr = capsys.readouterr().err
    assert stderr.count("kept") == 2
    assert "left out" not in stderr
    assert "afterwards" not in stderr
