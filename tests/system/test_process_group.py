"""Tests for signals to a command and its children. Those of `tidings run` cover the watchdog."""

import signal
import subprocess

from tidings.system.process_group import ProcessGroup


def test_signal_reaches_children_but_not_a_group_that_has_ended() -> None:
    group = ProcessGroup()
    with subprocess.Popen(
        ["sh", "-c", "sleep 1000 & echo ready; wait"],
        stdout=subprocess.PIPE,
        start_new_session=True,
    ) as process:
        group.id = process.pid
        assert process.stdout.readline() == b"ready\n"
        assert group.send(signal.SIGTERM)
        # The pipe ends only when the child has exited too.
        assert process.communicate(timeout=120)[0] == b""
    group.release()
    assert not group.send(signal.SIGKILL)
