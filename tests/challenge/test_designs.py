"""Run the designs as real processes. All but `local-index` are valid, even under faults."""

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from tests import ROOT
from tests.support.cli.defaults import with_defaults
from tests.support.sweeps import sample
from tidings.challenge.node.designs import MODULES
from tidings.types import Json

pytestmark = pytest.mark.real

CLI = (sys.executable, "-m", "tidings")

SHORT = ("--time-limit=6", "--nemesis-interval=2", "--recovery-time=3")


def run_challenge(store: Path, *options: str) -> Json:
    """Run `tidings challenge` and return the contents of results.json."""
    command = [*CLI, "challenge", "--store", str(store), *with_defaults(SHORT, options)]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert result.returncode in (0, 1), result.stdout + result.stderr
    return msgspec.json.decode((store / "results.json").read_bytes())


def assert_valid(results: Json) -> None:
    """Assert that the run is valid and not empty. Operation counts depend on the machine."""
    assert results["verdict"]["bad"] == [], results["verdict"]["anomalies"]
    assert results["commits"]["anomalies"] == {}
    # Timeouts are protocol errors too, but they depend on the machine.
    assert [error for error in results["protocol_errors"] if "sent" in error["problem"]] == []
    for kind in ("send", "poll"):
        assert results["verdict"]["tallies"][kind]["ok"] > 0, results["verdict"]["tallies"]


# The test of the README runs `journal` in the same way.
@pytest.mark.guarantee(name="other-designs")
@pytest.mark.extended
@pytest.mark.parametrize(
    "design", sample(["gossip"], sweep=["naive", "offset-list", "gossip", "journal"])
)
def test_design_with_latency_and_partitions_is_valid(design: str, tmp_path: Path) -> None:
    # This seed isolates one node, then creates a ring. Other seeds may only separate nodes that
    # never communicate.
    options = "--node-count 5 --concurrency 2n --rate 60 --latency 10 --nemesis partition --seed 9"
    results = run_challenge(tmp_path, "--design", design, *options.split())
    assert_valid(results)
    if design in ("gossip", "journal"):  # the nodes of other designs do not communicate
        assert results["messages"]["lost"] > 0, "the partitions dropped no messages"


@pytest.mark.guarantee(name="other-designs")
@pytest.mark.extended
@pytest.mark.parametrize("design", sample(["journal"], sweep=["gossip", "journal"]))
def test_design_with_kills_and_pauses_is_valid(design: str, tmp_path: Path) -> None:
    # This seed always leaves a node alive. Clients of dead nodes wait until they time out.
    options = "--node-count 3 --concurrency 2n --rate 60 --latency 2 --nemesis kill,pause --seed 5"
    assert_valid(run_challenge(tmp_path, "--design", design, *options.split()))
    history = (tmp_path / "history.jsonl").read_text()
    for fault in ("kill", "pause"):
        assert f'"f":"{fault}","value":["n' in history


@pytest.mark.extended
def test_journal_without_gossip_is_valid(tmp_path: Path) -> None:
    options = "--node-count 3 --concurrency 2n --rate 60 --latency 5"
    node = ("--bin", sys.executable, "--", "-m", "tidings", "maelstrom", "--no-gossip")
    results = run_challenge(tmp_path, *options.split(), *node)
    assert_valid(results)
    assert results["messages"]["by_peer"]["nodes"] == 0


def test_local_index_skips_records_sent_to_other_nodes(tmp_path: Path) -> None:
    options = "--node-count 2 --concurrency 2n --rate 100"
    results = run_challenge(tmp_path, "--design", "local-index", *options.split())
    anomalies = set(results["verdict"]["bad"])
    assert anomalies & {"poll-skip", "int-poll-skip", "unseen"}, results["verdict"]


@pytest.mark.parametrize("design", MODULES)
def test_design_is_valid_on_two_nodes_and_imports_nothing_after_init(
    design: str, tmp_path: Path
) -> None:
    node = ROOT / "tests/support/challenge/nodes/complete.py"
    options = "--node-count 2 --rate 60 --time-limit 2"
    results = run_challenge(
        tmp_path, *options.split(), "--bin", sys.executable, "--", str(node), design
    )
    assert results["verdict"]["tallies"]["send"]["ok"] > 0
    if design != "local-index":
        assert_valid(results)
