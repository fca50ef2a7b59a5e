"""Tests for `tidings challenge` and `tidings check`, with real processes."""

import json
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

import tidings
from tests import ROOT
from tests.support.challenge.in_process import make_settings
from tidings import cli
from tidings.challenge.workbench.challenge import challenge, check_file
from tidings.challenge.workbench.displays import PlainDisplay
from tidings.cli.challenge import challenge as options
from tidings.cli.challenge.run_folders import make_run_folder

NODES = ROOT / "tests/support/challenge/nodes"
CLI = (sys.executable, "-m", "tidings")


def ignore(_: str) -> None:
    """Discard progress updates."""


def run_memory_log(store: Path, *arguments: str) -> tuple[int, str]:
    """Run the in-memory log briefly; return the exit status and the output."""
    lines: list[str] = []
    settings = make_settings(
        command=(sys.executable, str(NODES / "memory_log.py"), *arguments),
        store=store,
        node_count=1,
        concurrency=4,
        rate=200.0,
        time_limit_s=1.5,
        recovery_s=0.0,
        final_polls_s=1.0,
        seed=1,
    )
    return challenge(settings, PlainDisplay(lines.append, ignore)), "\n".join(lines)


def invoke(*arguments: str) -> Result:
    return CliRunner().invoke(cli.main, arguments)


@pytest.mark.real
def test_correct_node_is_valid(tmp_path: Path) -> None:
    status, text = run_memory_log(tmp_path)
    assert (status, text.splitlines()[-1]) == (0, "VALID")
    results: dict[str, Any] = json.loads((tmp_path / "results.json").read_text())
    assert results["valid"] is True
    assert results["settings"]["seed"] == 1
    assert results["figures"]["kinds"]["send"]["ok"] > 50
    assert (tmp_path / "node-logs" / "n0.log").exists()


@pytest.mark.real
def test_node_losing_writes_is_invalid(tmp_path: Path) -> None:
    status, text = run_memory_log(tmp_path, "10")
    assert status == 1
    assert text.splitlines()[-1].startswith("INVALID: ")
    assert "lost-write" in text
    assert json.loads((tmp_path / "results.json").read_text())["valid"] is False


@pytest.mark.real
def test_check_of_saved_history_gives_same_verdict(tmp_path: Path) -> None:
    status, text = run_memory_log(tmp_path, "10")
    lines: list[str] = []
    assert check_file(tmp_path / "history.jsonl", say=lines.append) == status == 1
    assert lines[-1].splitlines()[-1] == text.splitlines()[-1]


@pytest.mark.extended
@pytest.mark.real
def test_valid_run_exits_0(tmp_path: Path) -> None:
    options = "--node-count 1 --concurrency 2n --time-limit 0.5 --rate 50 --recovery-time 0"
    result = subprocess.run(
        [
            *CLI,
            "challenge",
            "--bin",
            NODES / "memory_log.py",
            *options.split(),
            "--store",
            tmp_path,
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    assert (result.returncode, result.stderr) == (0, "")
    assert "VALID" in result.stdout


@pytest.mark.extended
@pytest.mark.real
def test_crashed_node_exits_2(tmp_path: Path) -> None:
    node = tmp_path / "node"
    node.write_text("#!/bin/sh\necho sorry >&2\nexit 1\n")
    node.chmod(0o755)
    result = subprocess.run(
        [*CLI, "challenge", "--bin", node, "--node-count", "1", "--store", tmp_path / "store"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 2
    assert "could not run: node n0 exited unexpectedly with status 1" in result.stdout
    assert "sorry" in result.stdout


@pytest.mark.extended
@pytest.mark.real
def test_interrupt_saves_partial_history_and_exits_130(tmp_path: Path) -> None:
    command = [*CLI, "challenge", "--bin", str(NODES / "memory_log.py"), "--node-count", "1"]
    with subprocess.Popen(
        [*command, "--store", str(tmp_path)], stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        for line in process.stdout:
            if "operations" in line:
                process.send_signal(signal.SIGINT)
                break
        rest = process.stdout.read()
        assert process.wait() == 130
    assert "interrupted" in rest
    assert (tmp_path / "history.jsonl").exists()


def test_optimized_python_is_rejected() -> None:
    result = subprocess.run(
        [sys.executable, "-O", "-m", "tidings", "maelstrom"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 2
    assert "-O" in result.stderr


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ("--workload echo", "Maelstrom runs the other workloads"),
        ("--bin /no/such/file", "does not exist"),
        ("--design best", "Choose one of journal"),
        ("--concurrency n", "such as 10, or 2n"),
        ("--concurrency 0", "such as 10, or 2n"),
        ("--nemesis partition,quake", "'quake' is not a fault"),
        ("--nemesis partition --partition thirds", "'thirds' is not a kind of partition"),
        ("--node-count 0", "x>=1"),
        ("--time-limit 0", "x>0"),
        ("--latency -1", "x>=0"),
        ("--latency-dist normal", "constant"),
        ("-- --verbose", "Add --bin"),
        ("5a --bin /bin/true", "For challenge 5a, use --node-count 1 "),
        ("5B", "For challenge 5B, use --node-count 2 "),
        ("--bin /bin/true node.py -- --verbose", "'node.py'. Arguments for your node go after --"),
    ],
)
def test_invalid_option_exits_2_with_advice(options: str, advice: str) -> None:
    result = invoke("challenge", *options.split())
    assert result.exit_code == 2
    assert advice in result.output


def test_non_executable_node_exits_2(tmp_path: Path) -> None:
    node = tmp_path / "node"
    node.write_text("#!/bin/sh\n")
    node.chmod(0o644)
    result = invoke("challenge", "--bin", str(node))
    assert result.exit_code == 2
    assert "chmod +x" in result.output


def test_uncreatable_store_directory_exits_2(tmp_path: Path) -> None:
    blocked = tmp_path / "file"
    blocked.write_text("")
    result = invoke("challenge", "--store", str(blocked / "store"))
    assert result.exit_code == 2
    assert "Choose another folder" in result.output


@pytest.mark.parametrize(
    ("text", "node_count", "workers"), [("10", 5, 10), ("2n", 5, 10), ("1n", 3, 3), ("1", 3, 1)]
)
def test_concurrency_is_absolute_or_per_node(text: str, node_count: int, workers: int) -> None:
    assert options._concurrency(None, None, text)(node_count) == workers  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("text", "names"),
    [("none", ()), ("", ()), ("kill", ("kill",)), ("kill, pause,kill", ("kill", "pause"))],
)
def test_nemesis_option_is_comma_separated(text: str, names: tuple[str, ...]) -> None:
    assert options._faults(None, None, text) == names  # type: ignore[arg-type]


def test_check_of_malformed_history_exits_2(tmp_path: Path) -> None:
    file = tmp_path / "history.jsonl"
    file.write_text("no event\n")
    result = invoke("check", str(file))
    assert result.exit_code == 2
    assert "line 1" in result.output


OTHER_WORKLOAD = """\
{:index 0, :time 1, :type :invoke, :process 0, :f :broadcast, :value 5}
{:index 1, :time 2, :type :ok, :process 0, :f :broadcast, :value 5}
{:index 2, :time 3, :type :info, :process :nemesis, :f :start, :value nil}
{:index 3, :time 4, :type :invoke, :process 1, :f :read, :value nil}
"""
LIST_APPEND = """\
{:index 0, :time 1, :type :invoke, :process 0, :f :txn, :value [[:append 1 2] [:r 1 nil]]}
"""


@pytest.mark.parametrize(
    ("events", "reason"),
    [
        ("", "no client operations"),
        (OTHER_WORKLOAD.splitlines()[2], "no client operations"),
        (OTHER_WORKLOAD, "not from the kafka workload: its operations are broadcast, read"),
        (LIST_APPEND, "does not belong in a txn"),
    ],
)
def test_check_of_another_workload_exits_2(tmp_path: Path, events: str, reason: str) -> None:
    (tmp_path / "history.edn").write_text(events)
    for path in (tmp_path, tmp_path / "history.edn"):
        result = invoke("check", str(path))
        assert result.exit_code == 2
        assert reason in " ".join(result.output.split())


def test_latest_symlink_points_to_newest_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for _ in range(2):
        store = make_run_folder(None)
        assert (tmp_path / "store" / "latest").resolve() == store.resolve()


def test_version_option_prints_package_version() -> None:
    assert invoke("--version").output == f"tidings {tidings.__version__}\n"


def test_maelstrom_command_does_not_import_workbench() -> None:
    program = (
        "import sys, tidings.cli.challenge.maelstrom\n"
        "print(sorted(m for m in sys.modules if 'tidings' in m))"
    )
    output = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert "workbench" not in output
    assert "checker" not in output


@pytest.mark.parametrize("option", [("--design", "gossip"), ("--compare", "journal,naive")])
def test_txn_option_requires_transactional_design(option: tuple[str, str]) -> None:
    result = invoke("challenge", "--txn", *option)
    assert result.exit_code == 2
    assert "does not support transactions. Remove --txn." in result.output


def test_check_reports_g0_only_with_ww_deps(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    sends = [(0, "a", 0), (1, "a", 1), (1, "b", 0), (0, "b", 1)]
    events = []
    for kind in ("invoke", "ok"):
        for process in (0, 1):
            steps = [
                ["send", key, [offset, process] if kind == "ok" else process]
                for sender, key, offset in sends
                if sender == process
            ]
            event = {"index": len(events), "time": len(events), "type": kind}
            events.append({**event, "process": process, "f": "txn", "value": steps})
    path.write_text("".join(json.dumps(event) + "\n" for event in events))
    assert "G0" not in invoke("check", str(path)).output
    assert "G0: 1 found, which is allowed" in invoke("check", str(path), "--ww-deps").output
