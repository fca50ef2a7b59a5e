"""An inconclusive search names its doubts early, and says what their options would achieve."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.table_service import expect_no_delayed_outputs, service, shorten_runs
from tidings.cli import main
from tidings.cli.applications.trouble import session
from tidings.trouble.cluster.moments import At
from tidings.trouble.planning.plan import Plan
from tidings.trouble.supervision import feeder, phases
from tidings.trouble.supervision.guards import database_guard
from tidings.trouble.supervision.learning.second_opinion import second_opinion
from tidings.trouble.supervision.scheduling.plan_queue import PlanQueue

KILL_BEFORE_COMMIT = kind_named("killed application", "before", At.COMMIT)

COUNTING = "insert into inbox values (:id, 1) on conflict do update set attempts = attempts + 1"


@pytest.fixture(autouse=True)
def short_runs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)
    expect_no_delayed_outputs(monkeypatch)
    monkeypatch.setattr(phases, "SETTLE_S", 0.5)
    monkeypatch.setattr(feeder, "PACE_S", 0)
    monkeypatch.setattr(database_guard, "CHECK_INTERVAL_S", 0.3)
    monkeypatch.setattr(session, "plans_after", lambda *_, **__: [Plan(1), Plan(2)])
    with closing(sqlite3.connect("shop.db")) as shop:
        shop.executescript(
            "create table inbox (id int primary key, attempts int);"
            "create table stats (retries int); insert into stats values (0)"
        )


def search(statement: str):
    Path("input").write_text("".join(json.dumps({"id": id_}) + "\n" for id_ in (71, 72, 73)))
    step = (
        "import sqlite3; shop = sqlite3.connect(os.environ['SHOP'], isolation_level=None); "
        f"shop.execute('{statement}', json.loads(order.value())); commit(order)"
    )
    words = ["--input=orders=input", "--database=SHOP=shop.db", "--partitions=1", "--runs=3"]
    words += ["--jobs=1", "--output=runs"]
    with forced(KILL_BEFORE_COMMIT):
        return CliRunner().invoke(main, ["trouble", *words, *service(step)])


@pytest.mark.extended
@pytest.mark.real
def test_saved_runs_are_judged_again_with_the_option() -> None:
    result = search(COUNTING)
    assert result.exit_code == 3, result.output
    assert result.output.endswith("\nWith --ignore inbox.attempts, all 3 runs pass.\n")


@pytest.mark.extended
@pytest.mark.real
def test_doubt_is_printed_at_once_and_kept_after_ctrl_c(monkeypatch) -> None:
    def run_all(self, plans):
        yield self.run_alone(plans[0])
        assert "In doubt: table inbox" in Path("runs/search.log").read_text()
        raise KeyboardInterrupt

    monkeypatch.setattr(PlanQueue, "run_all", run_all)
    result = search(COUNTING)
    assert result.exit_code == 130, result.output
    assert "add: --ignore inbox.attempts\nThe search ended early, after 2 runs" in result.output


@pytest.mark.extended
@pytest.mark.real
def test_option_that_leaves_nothing_to_compare_is_not_said_to_pass() -> None:
    with closing(sqlite3.connect("shop.db")) as shop:
        shop.execute("drop table inbox")
    result = search("update stats set retries = retries + 1 where :id")
    assert result.exit_code == 3, result.output
    assert result.output.endswith("\nWith --ignore stats.retries, nothing is left to compare.\n")


@pytest.mark.extended
def test_option_that_changes_the_runs_needs_a_new_search() -> None:
    examiner = Mock(doubts={("--ignore", "a"): "", ("--partitions", "1"): ""})
    assert second_opinion(examiner, [[Mock()]])[1] == (
        "Only new runs can show whether it passes with --partitions 1."
    )


def test_run_that_needs_another_baseline_does_not_count_as_passing() -> None:
    judge = Mock(doubts={}, passes=lambda outcome: outcome)
    examiner = Mock(doubts={("--ignore", "a"): ""}, ignoring=lambda _: judge)
    assert second_opinion(examiner, [[True], [True, None], [True]])[1] == (
        "With --ignore a, 2 of 3 runs pass, and 1 would need a baseline that was not run."
    )
