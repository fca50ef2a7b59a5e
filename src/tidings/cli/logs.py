"""Log formatting: one line per event, as text or JSON."""

import logging
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import msgspec

from tidings.cli.output import say
from tidings.inputs.escaping import visible, visible_json
from tidings.types import Json


class TextFormatter(logging.Formatter):
    """Formats the UTC time, level, logger and message. A traceback follows on indented lines.

    Messages are escaped, so that a client cannot forge log lines.
    """

    converter = staticmethod(time.gmtime)
    default_time_format = "%Y-%m-%dT%H:%M:%S"
    default_msec_format = "%s.%03dZ"

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(name)s: %(message)s")

    def format(self, record: logging.LogRecord) -> str:
        """Return one line, followed by the traceback if there is one."""
        record.message, record.asctime = record.getMessage(), self.formatTime(record)
        lines = [self.formatMessage(record)]
        if record.exc_info:
            # Not `record.exc_text`: other formatters may have written that.
            lines += [f"  {line}" for line in self.formatException(record.exc_info).split("\n")]
        return "\n".join(map(visible, lines))


class JsonFormatter(TextFormatter):
    """Formats a log record as a JSON object, including any `extra={"fields": {…}}`."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as one line of JSON."""
        line: dict[str, object] = {
            "time": self.formatTime(record),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
            **getattr(record, "fields", {}),
        }
        if record.exc_info:
            line["trace"] = self.formatException(record.exc_info)
        return visible_json(msgspec.json.encode(line).decode())


FORMATS: dict[str, type[logging.Formatter]] = {"text": TextFormatter, "json": JsonFormatter}
LEVELS = ("debug", "info", "warning", "error")
OTHER_LEVELS = {"trace": "debug", "warn": "warning", "critical": "error", "fatal": "error"}
"""Common aliases of the log levels."""


def say_line(message: str, fields: Mapping[str, Json]) -> None:
    """Write one line to stdout in the JSON log format."""
    record = logging.LogRecord("tidings", logging.INFO, "", 0, message, None, None)
    record.fields = fields
    say(JsonFormatter().format(record))


@contextmanager
def logs(form: str, level: str) -> Iterator[None]:
    """Log to stderr within the block: from `level` for Tidings, from WARNING for other packages.

    The text format shows lines with `extra={"is_detail": True}` only at the level `debug`.
    """
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(FORMATS[form]())
    if form == "text" and level != "debug":
        handler.addFilter(lambda record: not getattr(record, "is_detail", False))
    root, tidings_logger = logging.getLogger(), logging.getLogger("tidings")
    before = tidings_logger.level
    root.addHandler(handler)
    tidings_logger.setLevel(level.upper())
    try:
        yield
    finally:
        tidings_logger.setLevel(before)
        root.removeHandler(handler)
