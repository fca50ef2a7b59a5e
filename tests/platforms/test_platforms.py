"""Runs the portable tests without the system calls that macOS or Windows lack."""

import os
import subprocess
import sys

import pytest

from tests import ROOT
from tests.support.platforms.portable_suites import SUITES

pytestmark = pytest.mark.extended

TESTS = ROOT / "tests"

# Rewriting assertions would compile all of Tidings again, because it is a pytest plugin.
PYTEST = ("-m", "pytest", "-q", "-p", "no:cacheprovider", "--assert=plain")


def run_emulated(platform: str, *command: str) -> subprocess.CompletedProcess[str]:
    environment = {
        **os.environ,
        "IMITATED": platform,
        "PYTHONPATH": str(TESTS / "support/platforms"),
    }
    return subprocess.run(
        [sys.executable, *command],
        env=environment,
        cwd=TESTS,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )


@pytest.mark.real
@pytest.mark.parametrize(
    ("platform", "suite"),
    [
        ("macos", "stores"),
        pytest.param("macos", "library", marks=pytest.mark.sweep),
        *(("windows", suite) for suite in SUITES),
    ],
)
def test_portable_suite_passes_on_emulated_platform(platform: str, suite: str) -> None:
    result = run_emulated(platform, *PYTEST, *SUITES[suite])
    assert result.returncode == 0, result.stdout


@pytest.mark.parametrize("command", [["challenge"], ["maelstrom"]])
def test_posix_only_commands_suggest_wsl_on_windows(command: list[str]) -> None:
    result = run_emulated("windows", "-m", "tidings", *command)
    assert result.returncode == 2
    assert "WSL" in result.stdout


def test_every_command_can_be_imported_on_windows() -> None:
    result = run_emulated("windows", "-c", IMPORT_ALL_COMMANDS)
    assert result.returncode == 0, result.stdout


IMPORT_ALL_COMMANDS = """
import click
from tidings.cli import main
with click.Context(main) as context:
    for name in main.list_commands(context):
        main.get_command(context, name)
"""
