"""A new kind of input is one class and one line in `READERS`, as CONTRIBUTING.md says."""

import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.table_service import shorten_runs
from tidings.cli import main
from tidings.embedded import NewRecord
from tidings.trouble.cluster.moments import At
from tidings.trouble.supervision.inputs import READERS
from tidings.trouble.supervision.inputs.direct import DirectDelivery, DirectInput

pytestmark = pytest.mark.real

INBOX = Path("inbox")

SERVICE = """
import os, sys, time, pathlib
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
producer.list_topics("mails")
inbox = pathlib.Path("inbox")
while True:
    time.sleep(0.02)
    if inbox.exists():
        mail = inbox.read_bytes()
        if sys.argv[1] == "deletes first":
            inbox.unlink()
        producer.produce("mails", mail)
        producer.flush()
        if sys.argv[1] == "deletes last":
            inbox.unlink()
"""


@dataclass(frozen=True, kw_only=True)
class MailInput(DirectInput):
    """Each line is put into a file, which the application deletes when it has taken the line."""

    lines: list[bytes]

    noun = "mail"

    @property
    def records(self):
        return [NewRecord(line, b"mail %d" % number) for number, line in enumerate(self.lines, 1)]

    def delivery(self, recipient):
        return MailDelivery(self, recipient)


class MailDelivery(DirectDelivery):
    def __init__(self, source, recipient):
        super().__init__(source, recipient)
        self._lines, self._left = source.lines, list(self.indexes)

    @property
    def is_pending(self):
        return bool(self._left)

    def steps(self, course):
        while self._left:
            if end := (yield from course.await_turn()):
                yield end
            self.history.note_sent(self._left[0])
            Path("draft").write_bytes(self._lines[self._left[0]])
            Path("draft").rename(INBOX)
            yield from course.await_condition(lambda: not INBOX.exists())
            self.history.note_finished(self._left.pop(0))


def read(paths, _say):
    return MailInput(lines=[line for path in paths for line in path.read_bytes().splitlines()])


@pytest.mark.extended
@pytest.mark.parametrize(("design", "status"), [("deletes last", 0), ("deletes first", 1)])
def test_search_judges_a_fourth_kind_of_input(monkeypatch, tmp_path, design, status) -> None:
    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setitem(READERS, ".mail", read)
    Path("a.mail").write_text('{"to": "ann"}\n{"to": "bob"}\n{"to": "eve"}\n')
    options = ["--input=a.mail", "--seed=1", "--no-shrink", "--idle-timeout=2"]
    options.append(f"--allow-path={INBOX}")
    with forced(kind_named("killed application", "before", At.PRODUCE), position=2):
        result = CliRunner().invoke(
            main, ["trouble", *options, "--output=runs", sys.executable, "-c", SERVICE, design]
        )
    assert result.exit_code == status, result.output
    assert ("lost: mails lacks {to: bob}" in result.output) == bool(status), result.output
    assert ("the mails: mail 2 was sent" in result.output) == bool(status), result.output
    assert "request" not in result.output
