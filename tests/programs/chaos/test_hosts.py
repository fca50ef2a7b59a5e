"""Hosts in network namespaces: partitions and cleanup."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.servers.hosts import Network, in_namespaces, namespaces_unavailable_reason

pytestmark = pytest.mark.extended

PROGRAM = ROOT / "tests/support/servers/hosts_program.py"

WAIT_TIMEOUT_S = 120.0

needs_namespaces = pytest.mark.skipif(
    bool(namespaces_unavailable_reason()), reason=str(namespaces_unavailable_reason())
)


def run(*arguments: str) -> list[list[str]]:
    """Run the program in a new network namespace; return its output as words per line."""
    result = subprocess.run(
        in_namespaces([sys.executable, str(PROGRAM), *arguments]),
        env={"PYTHONPATH": str(ROOT), "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
        capture_output=True,
        text=True,
        timeout=WAIT_TIMEOUT_S,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    return [line.split() for line in result.stdout.splitlines()]


@pytest.mark.real
@needs_namespaces
def test_one_way_cut_blocks_round_trips_only_between_its_two_hosts() -> None:
    before, cut, after = run("ways")
    all_links = ["here-one", "here-two", "one-here", "one-two", "two-here", "two-one"]
    assert before == ["whole", *all_links]
    # A request and its response need both directions, so neither side can reach the other.
    assert cut == ["cut", "here-one", "here-two", "one-here", "two-here"]
    assert after == ["mended", *all_links]


@pytest.mark.real
@needs_namespaces
def test_cut_drops_packets_silently_and_tcp_retransmits_after_healing() -> None:
    assert run("silence") == [["silence"], ["x"]]


@pytest.mark.real
@needs_namespaces
def test_network_is_removed_when_its_program_exits(tmp_path: Path) -> None:
    lock_file = tmp_path / "lock"
    run("left", str(lock_file))
    assert Path(f"{lock_file}.hosts").read_text() == "far"
    # The lock is free only if the sleeping process has died.
    locking = subprocess.run(["flock", "--timeout", "60", lock_file, "true"], check=False)
    assert locking.returncode == 0
    assert not Path("/run/netns/far").exists()


def test_network_is_refused_outside_an_isolated_namespace() -> None:
    if all(name == "lo" for _, name in socket.if_nameindex()):
        pytest.skip("this machine has no network")
    with pytest.raises(AssertionError, match="start the program with `in_namespaces`"):
        Network()
