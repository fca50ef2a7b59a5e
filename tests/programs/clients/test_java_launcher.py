"""The tests read the stdout of Java programs, so the JVM itself must not write there."""

import subprocess

import pytest

from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing


@pytest.mark.extended
def test_jvm_warnings_go_to_stderr() -> None:
    with skip_if_missing():
        # This tag set matches no log messages, so the JVM prints a warning.
        command = dependencies.java("-Xlog:gc+jni+os+cds:stderr", "-version")
    process = subprocess.run(command, capture_output=True, text=True, check=True)
    assert process.stdout == ""
    assert "[warning]" in process.stderr
