"""A test run ends with what it skipped, and how to get it."""

import os
import subprocess
import sys

import pytest

from tests import ROOT
from tests.support import skip_summary
from tests.support.servers.dependencies import Missing, run

SUITE = """
import pytest
from tests.support.servers.dependencies import find_program
from tests.support.servers.skipping import skip_if_missing

@pytest.mark.parametrize("program", ["etcd", "go", "etcd", "kcat"])
def test_server(program):
    with skip_if_missing():
        find_program(program)
"""


def run_without_programs(folder, suite=SUITE, ci=""):
    (folder / "test_servers.py").write_text(suite)
    command = [sys.executable, "-m", "pytest", "-p", skip_summary.__name__]
    variables = {
        "PATH": "",
        "CI": ci,
        "PYTHONPATH": str(ROOT),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
    }
    return subprocess.check_output(command, cwd=folder, env=os.environ | variables, text=True)


def test_run_ends_with_each_cause_and_its_remedy(tmp_path):
    assert run_without_programs(tmp_path).splitlines()[-7:-2] == [
        "    2 skipped: etcd is not installed (test_servers.py)",
        "    1 skipped: kcat is not installed (test_servers.py)",
        "      -> Install it. On Debian: sudo tests/support/servers/install_from_debian",
        "    1 skipped: go is not installed (test_servers.py)",
        "      -> Install Go 1.27 or newer.",
    ]
    assert (ROOT / skip_summary.DEBIAN_INSTALLER).exists()


SKIPPING_SUITE = """
import pytest
pytestmark = pytest.mark.extended

@pytest.mark.parametrize("reason", ["needs root", "IPv6 is not available", "needs MariaDB"])
def test_call(reason):
    pytest.skip(reason)

@pytest.mark.skipif(True, reason="curl is not installed")
def test_mark():
    pass
"""


@pytest.mark.skipif(sys.platform != "linux", reason="other systems may skip tests in CI")
def test_skips_with_a_remedy_fail_only_in_ci(tmp_path):
    assert "4 skipped" in run_without_programs(tmp_path, SKIPPING_SUITE)
    with pytest.raises(subprocess.CalledProcessError) as raised:
        run_without_programs(tmp_path, SKIPPING_SUITE, ci="true")
    assert "1 failed, 2 skipped" in raised.value.output
    assert "1 error" in raised.value.output


def test_failed_download_takes_one_line():
    with pytest.raises(Missing) as raised:
        run(["sh", "-c", "seq 50; false"])
    cause, remedy = skip_summary.summarize([(file, str(raised.value)) for file in "aab"])
    assert cause == "    3 skipped: sh -c seq 50; false … failed (a and 1 more)"
    assert "package registry" in remedy
