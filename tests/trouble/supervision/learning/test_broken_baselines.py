"""A baseline that breaks by chance never turns a correct run into a failure."""

import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support.servers.ports import free_port
from tests.support.trouble import http_service
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.table_service import shorten_runs
from tidings.cli import main
from tidings.system.fence import why_unavailable
from tidings.trouble.cluster.moments import At
from tidings.trouble.supervision import commands, phases
from tidings.trouble.supervision.inputs import requests

pytestmark = [
    pytest.mark.extended,
    pytest.mark.real,
    pytest.mark.skipif(bool(why_unavailable()), reason="only the fence sees SQLite's transactions"),
]

ITEMS = "apple", "banana", "cherry", "damson", "elder", "fig"


@pytest.mark.parametrize(("broken_count", "status"), [(1, 0), (99, 3)])
def test_baseline_without_a_failed_request_is_repeated(monkeypatch, tmp_path, broken_count, status):
    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setattr(phases, "SETTLE_S", 0.5)
    monkeypatch.setattr(requests, "WARM_UP_S", 0)
    monkeypatch.setattr(requests, "FIRST_WARM_UP_S", 0.5)
    run, broken = commands.CommandRunner._run, []

    def break_baseline(self, turn, task, *rest):
        role = rest[-1]
        lacks_one_request = role.variation and len(role.variation.order) == len(ITEMS) - 1
        if lacks_one_request and len(broken) < broken_count:
            broken.append(role)
            task = task.with_application(command=["false"])
        return run(self, turn, task, *rest)

    monkeypatch.setattr(commands.CommandRunner, "_run", break_baseline)
    port = free_port()
    lines = (f"""curl localhost:{port}/orders -d '{{"item": "{item}"}}'\n""" for item in ITEMS)
    Path("a.http").write_text("".join(lines))
    words = ["--input=a.http", "--database=DATABASE_FILE=shop.db", "--seed=1"]
    words += ["--no-shrink", "--idle-timeout=2", "--output=runs"]
    command = [sys.executable, http_service.__file__, str(port), "outbox", "serial"]
    with forced(kind_named("killed application", at=At.SQLITE), position=1):
        result = CliRunner().invoke(main, ["trouble", *words, *command])
    assert broken, result.output
    assert result.exit_code == status, result.output
    assert ("has failed repeatedly" in result.output) == bool(status)
