"""Misbehaving node processes are reported and cleaned up."""

import asyncio
import sys
import time
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests import ROOT
from tests.support.challenge.in_process import make_network, make_settings
from tidings.challenge.workbench import cluster as cluster_module
from tidings.challenge.workbench import processes, runner
from tidings.challenge.workbench.cluster import NodeCluster
from tidings.challenge.workbench.displays import PlainDisplay
from tidings.challenge.workbench.runner import RunOutcome, run
from tidings.challenge.workbench.settings import Fault
from tidings.challenge.workbench.summary import muted_lines

pytestmark = pytest.mark.real

NODES = ROOT / "tests/support/challenge/nodes"
MEMORY_LOG = (sys.executable, str(NODES / "memory_log.py"))
INIT_OK = """echo '{"src":"n0","dest":"c0","body":{"type":"init_ok","in_reply_to":1}}'"""


def write_node(directory: Path, text: str, mode: int = 0o755) -> tuple[str]:
    file = directory / "node"
    file.write_text(text)
    file.chmod(mode)
    return (str(file),)


def shell_node(directory: Path, *lines: str) -> tuple[str]:
    return write_node(directory, "\n".join(["#!/bin/sh", *lines, ""]))


def run_command(store: Path, command: tuple[str, ...], **changes: object) -> RunOutcome:
    values: dict[str, object] = {
        "node_count": 1,
        "concurrency": 1,
        "rate": 50.0,
        "time_limit_s": 20.0,
        "recovery_s": 0.0,
        **changes,
    }
    settings = make_settings(command=command, store=store, **values)

    async def main() -> RunOutcome:
        return await run(settings, display=SILENT_DISPLAY, interrupt=asyncio.Event())

    return asyncio.run(main())


def _ignore(_: str) -> None:
    """Discard progress updates."""


SILENT_DISPLAY = PlainDisplay(_ignore, _ignore)


def failure_of(store: Path, command: tuple[str, ...]) -> str:
    outcome = run_command(store, command)
    assert outcome.failure is not None
    return outcome.failure


def exits_soon(pid: int) -> bool:
    """Return whether the process exits within ten seconds."""
    with suppress(psutil.NoSuchProcess):
        for _ in range(1000):
            # An orphan stays a zombie in a container whose first process reaps nothing.
            if psutil.Process(pid).status() == psutil.STATUS_ZOMBIE:
                return True
            time.sleep(0.01)
        return False
    return True


def test_immediate_exit_is_reported_with_stderr(tmp_path: Path) -> None:
    command = shell_node(tmp_path, "echo no config found >&2", "exit 3")
    failure = failure_of(tmp_path, command)
    assert "node n0 exited unexpectedly with status 3" in failure
    assert "no config found" in failure
    assert "no config found" in (tmp_path / "node-logs" / "n0.log").read_text()


def test_fatal_signal_is_reported_by_name(tmp_path: Path) -> None:
    failure = failure_of(tmp_path, shell_node(tmp_path, "kill -SEGV $$"))
    assert "exited unexpectedly with signal SIGSEGV" in failure
    assert "It printed nothing to stderr." in failure


def test_exit_after_init_is_reported(tmp_path: Path) -> None:
    command = shell_node(tmp_path, "read init", INIT_OK, "read request", "exit 0")
    assert "exited unexpectedly with status 0" in failure_of(tmp_path, command)


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("starting up...", "Logs belong on stderr"),
        ("", "exactly one newline"),
        ("{", "without pretty-printing"),
        ('{"src":"n0","body":{}}', 'without a string in "dest"'),
        ('{"src":"n0","dest":"c0","type":"init_ok"}', '"type" outside its body'),
        ('{"src":"n0","dest":"n9","body":{}}', 'whose "dest" does not exist'),
        ('{"src":"n0","dest":"n0","body":"{}"}', "whose body is not an object"),
        ('{"src":"n1","dest":"n0","body":{}}', 'whose "src" does not exist'),
    ],
)
def test_malformed_output_is_reported_with_the_line(tmp_path: Path, line: str, reason: str) -> None:
    failure = failure_of(tmp_path, shell_node(tmp_path, f"echo '{line}'", "exec cat >/dev/null"))
    assert reason in failure
    assert line in failure
    assert "stderr" in failure


def test_overlong_output_line_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(processes, "LINE_BYTES_MAX", 1000)
    command = shell_node(tmp_path, "head -c 2000 /dev/zero", "exec cat >/dev/null")
    assert "a line of more than 1000 bytes" in failure_of(tmp_path, command)


def test_init_timeout_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster_module, "INIT_TIMEOUT_S", 0.2)
    failure = failure_of(tmp_path, shell_node(tmp_path, "echo waiting >&2", "exec cat >/dev/null"))
    assert "n0 did not answer its init with init_ok: no reply in time" in failure
    assert "waiting" in failure


def test_init_error_is_reported(tmp_path: Path) -> None:
    reply = INIT_OK.replace('"init_ok"', '"error","code":11,"text":"not today"')
    failure = failure_of(tmp_path, shell_node(tmp_path, "read init", reply, "exec cat >/dev/null"))
    assert "did not answer its init with init_ok: error 11: not today" in failure


@pytest.mark.parametrize(
    ("text", "mode"), [("#!/bin/sh\n", 0o644), ("#!/no/such/interpreter\n", 0o755)]
)
def test_exec_failure_is_reported(tmp_path: Path, text: str, mode: int) -> None:
    failure = failure_of(tmp_path, write_node(tmp_path, text, mode))
    assert "node n0 did not start" in failure
    assert "--bin must name an executable file" in failure


@pytest.mark.skipif(sys.platform != "linux", reason="relies on the signals of Linux")
def test_node_ignoring_sigterm_is_killed_with_its_children(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(processes, "TERMINATION_S", 0.1)
    command = shell_node(
        tmp_path,
        "trap '' TERM",
        "sleep 1000 &",
        f"echo $! $$ > {tmp_path}/pids",
        "read init",
        INIT_OK,
        "while :; do read line || sleep 0.05; done",
    )
    outcome = run_command(tmp_path, command, rate=0.0, time_limit_s=0.1)
    assert outcome.failure is None
    pids = [int(pid) for pid in (tmp_path / "pids").read_text().split()]
    assert pids
    assert all(exits_soon(pid) for pid in pids)


@pytest.mark.skipif(sys.platform != "linux", reason="relies on the signals of Linux")
def test_children_are_killed_when_their_node_exits(tmp_path: Path) -> None:
    command = shell_node(tmp_path, "sleep 1000 &", f"echo $! > {tmp_path}/pids", "exit 1")
    assert "exited unexpectedly with status 1" in failure_of(tmp_path, command)
    assert exits_soon(int((tmp_path / "pids").read_text()))


def test_interrupted_run_stops_early_and_keeps_history(tmp_path: Path) -> None:
    settings = make_settings(
        command=MEMORY_LOG, store=tmp_path, node_count=2, concurrency=2, rate=200.0
    )

    async def main() -> RunOutcome:
        interrupt = asyncio.Event()
        lines: list[str] = []

        def say(line: str) -> None:
            lines.append(line)
            if "operations" in line:
                asyncio.get_running_loop().call_later(0.3, interrupt.set)

        return await run(settings, display=PlainDisplay(say, _ignore), interrupt=interrupt)

    outcome = asyncio.run(main())
    assert outcome.is_interrupted
    assert outcome.failure is None
    assert outcome.history
    assert 0 < outcome.main_phase_s < settings.time_limit_s


def test_node_is_muted_after_replying_to_closed_client(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runner, "CLIENT_TIMEOUT_S", 0.2)
    outcome = run_command(
        tmp_path,
        (sys.executable, str(NODES / "late.py")),
        node_count=1,
        concurrency=1,
        time_limit_s=1.0,
        recovery_s=0.0,
        final_polls_s=0.5,
    )
    assert outcome.failure is None
    [muted] = [event for event in outcome.history if event.process == "nemesis"]
    assert (muted.f, muted.value) == ("start-mute", ["n0"])
    assert [event.f for event in outcome.history if event.type == "ok"] == []
    [description] = muted_lines(outcome.history)
    assert "n0 replied to c" in description
    [error] = outcome.protocol_errors
    assert "closed client" in error.problem
    assert '"in_reply_to": 1' in error.line


def test_muted_node_is_unmuted_after_a_restart(tmp_path: Path) -> None:
    async def main() -> None:
        settings = make_settings(command=MEMORY_LOG, store=tmp_path, node_count=1)
        cluster = NodeCluster(settings, make_network(), None)
        muted_snapshots: list[list[str]] = []
        cluster.on_muted = lambda: muted_snapshots.append(list(cluster.muted))
        try:
            await cluster.start()
            cluster.mute("n0", "c7")
            await cluster.kill("n0")
            await cluster.start()
        finally:
            await cluster.stop()
        assert muted_snapshots == [["n0"], []]

    asyncio.run(main())


@pytest.mark.parametrize("fault", [Fault.KILL, Fault.PAUSE])
def test_nodes_respond_again_after_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: Fault
) -> None:
    """The nodes keep no durable state, so the history itself is not checked."""
    if fault is Fault.KILL:  # a paused node would miss this timeout and be muted
        monkeypatch.setattr(runner, "CLIENT_TIMEOUT_S", 1.0)
    outcome = run_command(
        tmp_path,
        MEMORY_LOG,
        node_count=2,
        concurrency=2,
        time_limit_s=2.0,
        faults=(fault,),
        nemesis_interval_s=0.3,
        final_polls_s=1.0,
    )
    assert outcome.failure is None
    nemesis_events = [event for event in outcome.history if event.process == "nemesis"]
    assert len(nemesis_events) >= 2
    responding_nodes = {
        int(event.process) % 2
        for event in outcome.history[nemesis_events[-1].index + 1 :]
        if event.f == "poll" and event.type == "ok"
    }
    assert responding_nodes == {0, 1}


def test_stderr_is_echoed_with_node_name_prefix(tmp_path: Path) -> None:
    echoed: list[str] = []
    command = shell_node(tmp_path, "echo hello >&2", "read init", INIT_OK, "exec cat >/dev/null")
    settings = make_settings(
        command=command,
        store=tmp_path,
        node_count=1,
        concurrency=1,
        rate=0.0,
        time_limit_s=0.1,
        recovery_s=0.0,
        log_stderr=True,
    )

    async def main() -> RunOutcome:
        return await run(
            settings,
            display=PlainDisplay(_ignore, echoed.append),
            interrupt=asyncio.Event(),
        )

    assert asyncio.run(main()).failure is None
    assert echoed == ["n0: hello"]
