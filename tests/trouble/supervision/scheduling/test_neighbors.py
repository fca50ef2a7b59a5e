"""Runs overlap by default only if they cannot meet, and a neighbor never decides a verdict."""

import json
import shlex
import socket
import sys
import threading
import time
from concurrent.futures import Future
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from tests.support.servers import databases
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tests.support.trouble import http_service
from tests.support.trouble.remedies import printed_option, with_last_values
from tests.support.trouble.table_service import expect_no_delayed_outputs, service, shorten_runs
from tidings.cli import main
from tidings.cli.applications.trouble.transcript import Forecast
from tidings.errors import InvalidRequest
from tidings.system.fence import Binding, OtherPort, Server, why_unavailable
from tidings.system.headroom import Headroom
from tidings.trouble.databases import Database
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.plan import Plan
from tidings.trouble.runs.search import Run
from tidings.trouble.supervision import commands, feeder, phases
from tidings.trouble.supervision.inputs import requests
from tidings.trouble.supervision.scheduling import plan_queue
from tidings.trouble.supervision.scheduling.footprint import Footprints
from tidings.trouble.supervision.scheduling.neighbors import Cancelled, Neighbors, Priority, Ticket
from tidings.trouble.supervision.scheduling.ports import PortPool
from tidings.trouble.supervision.scheduling.scheduler import Scheduler
from tidings.trouble.supervision.services import SetUpFailed

needs_fence = pytest.mark.skipif(bool(why_unavailable()), reason="there is no fence")

SOUND = "send(order); commit(order)"


@pytest.fixture(autouse=True)
def roomy_machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)
    expect_no_delayed_outputs(monkeypatch)
    monkeypatch.setattr(phases, "SETTLE_S", 0.5)
    monkeypatch.setattr(feeder, "PACE_S", 0)
    monkeypatch.setattr(Headroom, "has_room", lambda *_: True)


@pytest.fixture
def turns(monkeypatch: pytest.MonkeyPatch) -> dict:
    """The turn of each attempt at a run, by the name of its log."""
    turns, run = {}, commands.CommandRunner._run

    def recorded(self, turn, *arguments):
        result = run(self, turn, *arguments)
        turns[result.details.output.stem] = turn
        return result

    monkeypatch.setattr(commands.CommandRunner, "_run", recorded)
    return turns


def search(step: str, *options: str):
    Path("input").write_text("".join(json.dumps({"id": id_}) + "\n" for id_ in range(1, 5)))
    words = ["--input=orders=input", "--output=runs", "--no-shrink", "--runs=3"]
    words += ["--only=slow-answer", "--only=lost-acknowledgement", *options]
    return CliRunner().invoke(main, ["trouble", *with_last_values(words), "--", *service(step)])


def only_beside_others(statement: str) -> str:
    """Return a step that has a statement only while the run's port is not the one it asked for."""
    port = free_port()
    server = f"__import__('socket').create_server(('127.0.0.1', {port}))"
    listen = f"server = globals().get('server') or {server}"
    is_moved = f"server.getsockname()[1] != {port}"
    return f"{listen}; ({statement}) if {is_moved} else send(order); commit(order)"


@pytest.mark.extended
@pytest.mark.real
@needs_fence
def test_runs_of_a_service_with_a_fixed_port_overlap(monkeypatch, turns) -> None:
    monkeypatch.setattr(requests, "WARM_UP_S", 0)
    monkeypatch.setattr(requests, "FIRST_WARM_UP_S", 0.5)
    port = free_port()
    lines = (f'curl localhost:{port}/orders -d \'{{"item": "{item}"}}\'\n' for item in ("ab", "cd"))
    Path("a.http").write_text("".join(lines))
    words = ["--input=a.http", "--database=DATABASE_FILE=shop.db", "--runs=3"]
    words += ["--only=killed-application", "--output=runs"]
    command = [sys.executable, http_service.__file__, str(port), "outbox"]
    result = CliRunner().invoke(main, ["trouble", *words, *command])
    assert (result.exit_code, "wait for each other" in result.output) == (0, False), result.output
    assert (turns["baseline-2"].has_overlapped, turns["run-1"].has_overlapped) == (False, True)
    assert sum(turn.has_overlapped for turn in turns.values() if "seed" in turn.ticket.name) >= 2


@pytest.mark.extended
@pytest.mark.real
@needs_fence
@pytest.mark.parametrize(
    ("step", "options", "reason"),
    [
        ("open('state', 'a').close(); ", (), "the application writes to {folder}/state"),
        (
            "__import__('fcntl').flock(open('input'), 2); ",
            (),
            "the application writes to {folder}/input",
        ),
        ("os.mkdir('lock'); os.rmdir('lock'); ", (), "the application writes to {folder}/lock"),
        ("", ("--setup=true",), "your shell commands may share state"),
        ("", ("--relay=API=1",), "they would share the server of --relay"),
    ],
)
def test_runs_that_could_interfere_are_serial_and_say_why(
    turns, tmp_path, step, options, reason
) -> None:
    result = search(step + SOUND, "--runs=2", *options)
    assert result.exit_code == 0, result.output
    assert f"wait for each other, because {reason.format(folder=tmp_path)}" in result.output
    assert not any(turn.has_overlapped for turn in turns.values())


@pytest.mark.extended
@pytest.mark.real
@needs_fence
def test_runs_that_share_something_only_later_are_repeated_alone(turns) -> None:
    result = search(only_beside_others("open('state', 'a').close()"))
    assert (result.exit_code, "writes to" in result.output) == (0, True), result.output
    assert all(turn.is_void for turn in turns.values() if turn.may_overlap)
    assert any(turn.is_void for turn in turns.values())


@pytest.mark.extended
@pytest.mark.real
@needs_fence
def test_baseline_that_differs_only_in_parallel_is_inconclusive() -> None:
    result = search(only_beside_others("order.offset() == 2 or send(order)"), "--runs=2")
    assert result.exit_code == 3, result.output
    assert "only beside other runs, a baseline" in result.output


@pytest.mark.extended
@pytest.mark.real
@needs_fence
@pytest.mark.parametrize(("alone", "status"), [("send(order)", 3), ("None", 1)])
def test_failure_in_parallel_counts_only_if_it_recurs_alone(monkeypatch, alone, status) -> None:
    monkeypatch.setattr(plan_queue, "ALONE_RUNS_MAX", 2)
    run = commands.CommandRunner._run

    def marked(self, turn, task, learned, plan, *rest):
        state = "" if not plan.seed else "beside" if turn.may_overlap else "alone"
        return run(
            self, turn, task.with_application(environment={"STATE": state}), learned, plan, *rest
        )

    monkeypatch.setattr(commands.CommandRunner, "_run", marked)
    state = "os.environ['STATE']"
    step = f"None if {state} == 'beside' else {alone} if {state} else send(order); commit(order)"
    result = search(step)
    assert (result.exit_code, "repeated alone" in result.output) == (status, True), result.output
    assert ("did not recur in 2 runs alone" in result.output) == (status == 3)
    if status == 3:
        assert search(step, *printed_option(result.output, "--jobs")).exit_code == 0


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(("failures", "status"), [({3, 4}, 0), (range(4, 99), 2)])
def test_failed_set_up_is_retried_and_keeps_the_results(monkeypatch, failures, status) -> None:
    copy, numbers = Database.copy, iter(range(1, 99))

    def failing(self, *arguments):
        if next(numbers) in failures:
            raise InvalidRequest("too many connections")
        return copy(self, *arguments)

    monkeypatch.setattr(Database, "copy", failing)
    step = "__import__('sqlite3').connect(os.environ['SHOP']).close(); " + SOUND
    result = search(step, "--jobs=1", "--database=SHOP=shop.db", "--junit=ci.xml")
    assert result.exit_code == status, result.output
    assert "tried again: too many connections" in result.output
    assert "Usage:" not in result.output
    assert ("ended early, after 2 runs without a failure" in result.output) == bool(status)


@pytest.mark.extended
@pytest.mark.real
@needs_fence
def test_search_goes_on_alone_if_its_runs_use_up_the_connections() -> None:
    connect = "__import__('asyncpg').connect(os.environ['SHOP'], ssl=False)"
    connect = f"__import__('asyncio').new_event_loop().run_until_complete({connect})"
    step = f"globals().setdefault('pool', []).extend({connect} for _ in range(15 - len(pool)))"
    with start_or_skip(lambda: databases.postgres("fsync=off", "max_connections=25")) as server:
        database = f"--database=SHOP=postgres://tidings@{server.address}/postgres"
        result = search(f"{step}; {SOUND}", database, "--runs=4")
    assert result.exit_code == 0, result.output
    assert "because together they use up the connections" in result.output


@pytest.mark.extended
@pytest.mark.real
@needs_fence
def test_runs_of_a_procfile_overlap(turns) -> None:
    Path("input").write_text("".join(json.dumps({"id": id_}) + "\n" for id_ in range(1, 5)))
    Path("Procfile").write_text(f"billing: {shlex.join(service(SOUND))}\n")
    words = ["--input=orders=input", "--procfile=Procfile", "--runs=3", "--only=killed-application"]
    result = CliRunner().invoke(main, ["trouble", "--output=runs", *words])
    assert (result.exit_code, "wait for each other" in result.output) == (0, False), result.output
    assert sum(turn.has_overlapped for turn in turns.values() if "seed" in turn.ticket.name) >= 2


def test_first_failure_in_the_order_of_the_plans_comes_first() -> None:
    later_has_failed, started = threading.Event(), []

    def run(plan: Plan, ticket: Ticket) -> Run:
        started.append(plan.seed)
        ticket.has_begun = plan.seed != 2  # The queue then starts no further plan.
        if plan.seed == 1:
            later_has_failed.wait()
        return Run(plan, True, [], Mock(has_hung=False, has_overlapped=False))

    neighbors = Neighbors(["a", "b", "c"], 1, is_automatic=True)
    queue = plan_queue.PlanQueue(Mock(run=run), Mock(), neighbors)
    advance = queue._advance

    def advance_until_a_failure(jobs, *arguments) -> None:
        advance(jobs, *arguments)
        if any(job.has_failed for job in jobs.values()):
            later_has_failed.set()

    queue._advance = advance_until_a_failure
    with closing(queue.run_all([Plan(1), Plan(2), Plan(3)])) as runs:
        assert (next(runs).plan.seed, started) == (1, [1, 2])


@pytest.mark.parametrize(("is_likely_to_fail", "job_count"), [(True, 1), (False, 2)])
def test_no_run_starts_while_a_likely_failure_is_examined(is_likely_to_fail, job_count) -> None:
    queue = plan_queue.PlanQueue(Mock(), Mock(), Neighbors(["a", "b"], 1, is_automatic=True))
    ticket = Ticket(Priority.ORDINARY, has_begun=True, is_likely_to_fail=is_likely_to_fail)
    jobs = {0: plan_queue._Job(ticket, Future())}
    queue._advance(jobs, Mock(submit=lambda *_: Future()), [Plan(1), Plan(2)], 0)
    assert len(jobs) == job_count


@pytest.mark.parametrize(("suspects", "has_short_waits"), [(["a"], True), (["a", "b"], False)])
def test_one_run_both_confirms_and_shrinks_a_failure(monkeypatch, suspects, has_short_waits):
    monkeypatch.setattr(plan_queue, "_suspects", lambda _: suspects)
    runs = []

    def run(plan: Plan, ticket: Ticket) -> Run:
        runs.append((plan.only, ticket.has_short_waits))
        return Run(
            plan,
            True,
            [],
            Mock(has_hung=False, has_overlapped=ticket.priority is Priority.ORDINARY),
        )

    neighbors = Neighbors(["a", "b"], 1, is_automatic=True)
    queue = plan_queue.PlanQueue(Mock(run=run), Scheduler(neighbors, Mock()), neighbors)
    (failure,) = queue.run_all([Plan(1).with_only("abc")])
    assert next(queue.run_suspects(failure)).has_failed
    assert runs == [({"a", "b", "c"}, False), ({"a"}, has_short_waits)]


def test_shrinking_tries_the_latest_fault_first() -> None:
    kinds = "killed application", "deadlock", "slow answer"
    events = [TroubleEvent(kind, kind, "", step="a step") for kind in kinds]
    examiner = Mock(run=lambda plan, _: Run(plan, False, [], None))
    runs = plan_queue.PlanQueue(examiner, Mock(), Mock()).run_suspects(
        Run(Plan(1), True, events, None)
    )
    assert [run.plan.only for run in runs] == [{"deadlock"}, {"killed application"}]


class Details(NamedTuple):
    error: str = ""
    has_overlapped: bool = False
    failure: str = ""
    symptoms: frozenset[str] = frozenset()


@pytest.mark.parametrize(
    ("first_outcome", "overlaps_later"),
    [
        (SetUpFailed("no port"), True),
        (Details("unexpected"), True),
        (InvalidRequest("too many clients"), False),
        (Details("too many clients"), False),
    ],
)
def test_attempt_spoiled_by_neighbors_is_repeated_alone(first_outcome, overlaps_later) -> None:
    overlaps = []

    def attempt(turn, _) -> Run:
        outcome = Details() if overlaps else first_outcome
        turn.has_overlapped = turn.may_overlap
        overlaps.append(turn.may_overlap)
        if isinstance(outcome, Exception):
            raise outcome
        return Run(Plan(0), False, [], outcome)

    neighbors = Neighbors(["a", "b"], 1, is_automatic=True)
    neighbors.open()
    scheduler = Scheduler(neighbors, attempt)
    experiment = Mock(description="", is_expected=lambda run: run.details.error != "unexpected")
    scheduler.run_baselines([experiment])
    scheduler.repeat_alone(lambda: scheduler.run_baselines([experiment] * 2))
    scheduler.run_baselines([experiment])
    assert overlaps == [True, False, False, False, overlaps_later]


def test_footprint_allows_only_private_resources(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    (tmp_path / "old-1234").mkdir()
    obstacles = []
    footprints = Footprints(obstacles.append, PortPool())
    with ExitStack() as stack:
        first, second = (
            stack.enter_context(footprints.watching(Path(f"/runs/{name}"), moves_ports=True))
            for name in "ab"
        )
        open_port = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]

        def is_shared(target, footprint=first, own_ports=()) -> bool:
            obstacles.clear()
            assert footprint.decide(target, own_ports.__contains__) is True
            return bool(obstacles)

        private = ["/runs/a/state", "/dev/null", "/tmp/hsperfdata_ada/12", tmp_path / "new-1234/a"]
        shared = ["/runs/b/state", "/var/app.log", tmp_path / "app.lock", tmp_path / "old-1234/a"]
        assert [path for path in (*private, *shared) if is_shared(Path(path))] == shared
        assert is_shared(tmp_path / "new-1234/b", second)
        assert is_shared(Binding(8125, is_tcp=False))
        assert is_shared(Server("127.0.0.1", open_port))
        assert not is_shared(Server("127.0.0.1", open_port), own_ports=[open_port])
        assert not is_shared(Server("127.0.0.1", free_port()))
        ports = [entry.decide(Binding(8080, is_tcp=True), bool) for entry in (first, second)]
        assert len({OtherPort(8080), *ports}) == 3
        assert first.decide(Server("127.0.0.1", 8080), bool) == ports[0]


def test_run_waits_for_capacity_and_exclusive_run_preempts_others(monkeypatch) -> None:
    asked = threading.Event()
    monkeypatch.setattr(Headroom, "has_room", lambda *_: asked.set())
    neighbors = Neighbors(["a", "b", "c"], 1, is_automatic=True)
    neighbors.open()
    second, lone, order = Ticket(Priority.BASELINE), Ticket(Priority.ALONE), []

    def take(ticket: Ticket) -> None:
        with neighbors.turn(ticket) as turn:
            order.append((ticket, turn.has_overlapped))

    threads = [threading.Thread(target=take, args=[ticket]) for ticket in (second, lone)]
    with neighbors.turn(Ticket(Priority.BASELINE)) as first:
        threads[0].start()
        asked.wait()
        threads[1].start()
        while not first.is_void:
            time.sleep(0.01)
        assert not order
    for thread in threads:
        thread.join()
    assert order == [(lone, False), (second, False)]
    neighbors.stop()
    with pytest.raises(Cancelled):
        take(second)


def test_progress_names_the_runs_and_estimates_the_rest(monkeypatch) -> None:
    monkeypatch.setattr(time, "perf_counter", iter([0, 60]).__next__)
    forecast = Forecast()
    assert forecast.describe(["a baseline"], 0) == "Running a baseline."
    forecast.begin(10, baseline_s=5)
    assert forecast.describe(["seed 1"], 0) == "10 runs left, about 50 s. Running seed 1."
    forecast.retry_count = 2
    line = forecast.describe(["seed 3", "seed 4"], 2)
    monkeypatch.undo()
    assert line == "10 runs left, about 3 min. Running seed 3, seed 4."
