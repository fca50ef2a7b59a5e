"""Tests for node processes: launchers, stdin types, closed stdout and signals."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

import msgspec
import pytest

import tidings
from tests import ROOT
from tidings.challenge.node.designs import MODULES
from tidings.challenge.node.node import REQUEST_TIMEOUT_S

BIN = ROOT / "bin"
TIMEOUT_S = 20

pytestmark = pytest.mark.real

INIT = (
    b'{"src":"c0","dest":"n0","body":{"type":"init","msg_id":1,"node_id":"n0","node_ids":["n0"]}}\n'
)
SEND = b'{"src":"c0","dest":"n0","body":{"type":"send","msg_id":2,"key":"k","msg":"m"}}\n'


def command(design: str = "naive") -> list[str]:
    return [sys.executable, "-m", "tidings.challenge.node", design]


def output_of(text: bytes, *, arguments: list[str] | None = None) -> list[dict[str, Any]]:
    result = subprocess.run(
        arguments or command(), input=text, capture_output=True, timeout=TIMEOUT_S, check=True
    )
    return [msgspec.json.decode(line) for line in result.stdout.splitlines()]


@contextmanager
def node_process(stdin: int | IO[bytes] = subprocess.PIPE) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(
        command(), stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as node:
        try:
            yield node
        finally:
            node.kill()


def first_reply(node: subprocess.Popen[bytes]) -> Any:
    assert node.stdout is not None
    return msgspec.json.decode(node.stdout.readline())["body"]


@pytest.mark.extended
@pytest.mark.parametrize("design", MODULES)
def test_launcher_works_through_symlink_in_any_directory(
    design: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not (BIN.parent / ".venv").exists():
        pytest.skip("launchers need `make setup`")
    (tmp_path / "link").symlink_to(BIN / f"tidings-maelstrom-{design}")
    (tmp_path / "random.py").write_text("raise SystemExit('shadowed')")
    monkeypatch.chdir(tmp_path)
    [reply, *_] = output_of(INIT, arguments=["./link"])
    assert reply["body"] == {"type": "init_ok", "in_reply_to": 1}


LAUNCHERS = [[BIN / "tidings-maelstrom"], [BIN / "tidings-maelstrom-gossip"]] + [
    [sys.executable, "-c", f"from tidings.challenge.node.launch import {name}; {name}()"]
    for name in ("journal", "naive")
]


@pytest.mark.extended
@pytest.mark.parametrize("launcher", LAUNCHERS, ids=lambda words: str(words[-1])[-20:])
def test_launcher_prints_help_and_rejects_unknown_arguments(launcher: list[str]) -> None:
    if not (BIN.parent / ".venv").exists():
        pytest.skip("launchers need `make setup`")

    def run(argument: str) -> tuple[int, str, str]:
        result = subprocess.run(
            [*launcher, argument], capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )
        return result.returncode, result.stdout, result.stderr

    status, help_text, _ = run("--help")
    assert status == 0
    assert "usage: tidings-maelstrom" in help_text
    assert run("--version") == (0, f"tidings {tidings.__version__}\n", "")
    assert run("--verbose") == (
        2,
        "",
        "tidings-maelstrom: unknown argument '--verbose'; see --help\n",
    )


def test_launcher_without_virtualenv_suggests_make(tmp_path: Path) -> None:
    launcher = tmp_path / "bin" / "tidings-maelstrom"
    launcher.parent.mkdir()
    launcher.write_bytes((BIN / "tidings-maelstrom").read_bytes())
    launcher.chmod(0o755)
    result = subprocess.run([launcher], capture_output=True, timeout=TIMEOUT_S, check=False)
    assert result.returncode == 2
    assert b"make -C" in result.stderr


def test_process_exits_cleanly_when_stdin_is_a_file_or_empty(tmp_path: Path) -> None:
    (tmp_path / "in").write_bytes(INIT + SEND.strip())
    with (tmp_path / "in").open("rb") as file, node_process(file) as node:
        output, _ = node.communicate(timeout=TIMEOUT_S)
        assert node.returncode == 0
        assert msgspec.json.decode(output.splitlines()[0])["dest"] == "c0"
    with node_process(subprocess.DEVNULL) as node:
        assert node.communicate(timeout=TIMEOUT_S) == (b"", b"")
        assert node.returncode == 0


@pytest.mark.extended
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells the age of a process")
def test_request_that_waited_for_a_slow_interpreter_is_not_served() -> None:
    slowly = ["sh", "-c", f'sleep {REQUEST_TIMEOUT_S + 0.1}; exec "$@"', "sh", *command()]
    result = subprocess.run(slowly, input=INIT + SEND, capture_output=True, check=True)
    assert b"not replying to c0: its request may have waited" in result.stderr
    assert b"lin-kv" not in result.stdout


def test_process_accepts_socket_as_stdin() -> None:
    parent_end, child_end = socket.socketpair()
    with parent_end, child_end, node_process(child_end.fileno()) as node:
        parent_end.sendall(INIT)
        assert first_reply(node)["type"] == "init_ok"
        parent_end.shutdown(socket.SHUT_WR)
        assert node.wait(TIMEOUT_S) == 0


@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGINT])
def test_process_exits_quietly_on_signal(signum: signal.Signals) -> None:
    with node_process() as node:
        assert node.stdin is not None
        node.stdin.write(INIT)
        node.stdin.flush()
        assert first_reply(node)["type"] == "init_ok"
        node.send_signal(signum)
        assert node.wait(TIMEOUT_S) == 0
        assert node.stderr is not None
        assert node.stderr.read() == b""


def test_process_exits_quietly_when_stdout_is_closed() -> None:
    with node_process() as node:
        assert node.stdin is not None
        assert node.stdout is not None
        node.stdout.close()
        node.stdin.write(INIT)
        node.stdin.flush()
        assert node.wait(TIMEOUT_S) == 0
        assert node.stderr is not None
        assert node.stderr.read() == b""


def test_slow_reader_receives_every_line() -> None:
    count = 20_000
    unknown = b'{"src":"c0","dest":"n0","body":{"type":"?","msg_id":%d}}\n'
    read_end, write_end = os.pipe()
    # A node drops the replies for which its clients no longer wait, so these clients wait longer.
    program = (
        "from tidings.challenge.node import launch, node\n"
        "node.REPLY_TIMEOUT_S = node.INIT_TIMEOUT_S = 3600\n"
        "launch.naive()\n"
    )
    patient = [sys.executable, "-c", program]
    with subprocess.Popen(patient, stdin=subprocess.PIPE, stdout=write_end) as node:
        os.close(write_end)
        assert node.stdin is not None
        # Send far more than a pipe holds before reading anything.
        node.stdin.write(INIT + b"".join(unknown % number for number in range(count)))
        node.stdin.flush()
        with os.fdopen(read_end, "rb") as output:
            lines = [output.readline() for _ in range(count + 1)]
        assert [msgspec.json.decode(line)["body"]["in_reply_to"] for line in lines[1:]] == list(
            range(count)
        )
        node.stdin.close()
        assert node.wait(TIMEOUT_S) == 0


def test_background_failure_exits_1_with_error_message() -> None:
    program = (
        "from tidings.challenge.node.designs.naive import Naive\n"
        "async def run(self): raise OSError('the disk is on fire')\n"
        "Naive.run = run\n"
        "from tidings.challenge.node.launch import naive; naive()\n"
    )
    result = subprocess.run(
        [sys.executable, "-c", program],
        input=INIT,
        capture_output=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    assert result.returncode == 1
    assert b"the disk is on fire" in result.stderr
