"""`tidings challenge` accepts the options in Maelstrom's documentation."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import click
import pytest

from tests import ROOT
from tidings.challenge.checker.history import Event
from tidings.challenge.checker.kafka import check
from tidings.challenge.workbench.summary import reasons
from tidings.cli.challenge.maelstrom_options import name_nodes

MEMORY_LOG = ROOT / "tests/support/challenge/nodes/memory_log.py"
CLI = (sys.executable, "-m", "tidings")


MAELSTROM_OPTIONS = (
    "--nodes n1 --no-ssh --username root --password secret --strict-host-key-checking "
    "--ssh-private-key key --leave-db-running --logging-json --topology tree4 "
    "--consistency-models serializable --availability 0.5 --test-count 1 --log-net-send "
    "--log-net-recv --max-txn-length 3 --key-count 4"
)


@pytest.mark.extended
@pytest.mark.real
def test_maelstrom_options_are_accepted(tmp_path: Path) -> None:
    short_run = "--concurrency 2n --time-limit 0.5 --rate 50 --recovery-time 0"
    command = [*CLI, "challenge", "--bin", MEMORY_LOG, "--store", tmp_path]
    result = subprocess.run(
        [*command, *short_run.split(), *MAELSTROM_OPTIONS.split()],
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert (tmp_path / "node-logs" / "n1.log").exists()
    lines = result.stderr.splitlines()
    assert "Warning: --no-ssh has no effect on the kafka workload." in lines
    log_lines = [line.split(" ", 1) for line in lines if not line.startswith("Warning: ")]
    assert {direction for direction, _ in log_lines} == {"send", "recv"}
    assert json.loads(log_lines[0][1])["body"]["type"] == "init"


@pytest.mark.extended
@pytest.mark.real
def test_repeated_runs_stop_at_first_invalid_run(tmp_path: Path) -> None:
    options = "--node-count 1 --time-limit 0.3 --rate 50 --recovery-time 0 --test-count 3 --seed 7"
    command = [*CLI, "challenge", *options.split(), "--bin", str(MEMORY_LOG)]

    def run(store: Path, *arguments: str) -> int:
        process = subprocess.run(
            [*command, "--store", store, *arguments], capture_output=True, check=False
        )
        return process.returncode

    assert run(tmp_path / "good") == 0
    results = [
        json.loads((tmp_path / "good" / number / "results.json").read_text()) for number in "123"
    ]
    assert [result["settings"]["seed"] for result in results] == [7, 8, 9]
    assert run(tmp_path / "bad", "--availability", "total") == 1
    assert [path.name for path in (tmp_path / "bad").iterdir()] == ["1"]


@pytest.mark.parametrize(
    ("arguments", "names"),
    [
        ((None, (), None, None), ("n1", "n2", "n3", "n4", "n5")),
        ((2, ("a",), "b", None), ("n0", "n1")),
        ((None, ("a", "b"), "x, y", None), ("x", "y", "a", "b")),
    ],
)
def test_nodes_are_named_as_in_maelstrom(arguments: Any, names: tuple[str, ...]) -> None:
    assert name_nodes(*arguments) == names


def test_node_names_are_read_from_file(tmp_path: Path) -> None:
    file = tmp_path / "nodes"
    file.write_text("a\n  b \n\n")
    assert name_nodes(None, (), None, file) == ("a", "b")


@pytest.mark.parametrize("names", ["", "a,,b", "a,a", "../a", "c1", "lin-kv", "a b", "a" * 64])
def test_invalid_node_name_is_rejected(names: str) -> None:
    with pytest.raises(click.UsageError):
        name_nodes(None, (), names, None)


def test_availability_below_the_minimum_invalidates_the_run() -> None:
    send = {"process": 0, "f": "send", "value": [["send", "k", 1]]}
    acknowledgement = {"process": 0, "f": "send", "value": [["send", "k", [0, 1]]]}
    crash: dict[str, Any] = {"process": 0, "f": "crash"}
    events = [
        Event(index=index, time=index, type=kind, **fields)
        for index, (kind, fields) in enumerate(
            [("invoke", send), ("ok", acknowledgement), ("invoke", crash), ("info", crash)]
        )
    ]
    verdict = check(events)
    base_reasons = reasons(verdict)
    assert reasons(verdict, 0.5) == base_reasons
    assert reasons(verdict, 0.51) == [
        *base_reasons,
        "50.00% of all operations succeeded, below 51.00%",
    ]
