"""The start of a supervised process."""

import os
import subprocess
import sys

import pytest

INTERRUPTED_START = """
import os, signal
from tidings.system.process import Process

signal.signal(signal.SIGTERM, signal.default_int_handler)
os.register_at_fork(after_in_parent=lambda: signal.raise_signal(signal.SIGTERM))
try:
    Process(["sleep", "600"], {}, None)
except KeyboardInterrupt:
    print("interrupted")
"""


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_interrupt_during_the_fork_is_raised_and_ends_the_command():
    # A surviving command would keep the pipes open.
    result = subprocess.run(
        [sys.executable, "-c", INTERRUPTED_START], capture_output=True, timeout=120, check=True
    )
    assert (result.stdout, result.stderr) == (b"interrupted\n", b"")
