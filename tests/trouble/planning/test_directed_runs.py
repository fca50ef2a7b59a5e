"""Bugs that need a particular state of the service are found by a run that is planned for them."""

import json
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support.trouble import holding_service
from tests.support.trouble.table_service import shorten_runs
from tidings.cli import main
from tidings.cli.applications.trouble import session
from tidings.trouble.planning.directed_runs import directed_runs
from tidings.trouble.planning.pairs import pairs_of
from tidings.trouble.planning.plan import Plan

pytestmark = [pytest.mark.extended, pytest.mark.real]

DATABASE = "--database=DATABASE_FILE=shop.db"


@pytest.mark.parametrize(
    ("design", "options", "seeds"),
    [
        ("stale-revocation", (), [1]),
        ("failed-commit", (), [3]),
        ("duplicate-key", (DATABASE,), [4]),
        ("sound", (), [1, 2, 3, 4]),
        ("sound", (DATABASE,), [1, 2, 3, 4]),
    ],
)
def test_directed_run_finds_only_its_bug(monkeypatch, tmp_path, design, options, seeds) -> None:
    def plans_after(baseline, *_, **__) -> list[Plan]:
        runs = list(directed_runs(pairs_of(baseline.classes, baseline.opportunities)))
        return [Plan(seed, runs[seed - 1].targets) for seed in seeds]

    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setattr(session, "plans_after", plans_after)
    Path("orders").write_text("".join(json.dumps({"order_id": f"o-{n}"}) + "\n" for n in range(20)))
    words = [
        "--input=orders=orders",
        "--output=runs",
        "--no-shrink",
        "--idle-timeout=3",
    ]
    command = [sys.executable, holding_service.__file__, design]
    result = CliRunner().invoke(main, ["trouble", *words, *options, *command])
    assert result.exit_code == (design != "sound"), result.output
    assert ("5 runs passed" if design == "sound" else "It failed with seed") in result.output
