"""Fixtures for the compatibility tests of released behavior.

A change that requires editing these tests breaks users' programs, and needs an upgrade step.
"""

import shlex

import pytest
from click.testing import CliRunner

from tidings.cli import main


@pytest.fixture
def tidings(fresh_kafka, tmp_path, monkeypatch):
    """Run a command line against `fresh_kafka`, in an empty working directory."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TIDINGS_BROKER", fresh_kafka.bootstrap_servers)

    def run(line, *, stdin=None, status=0):
        result = CliRunner().invoke(main, shlex.split(line), input=stdin)
        assert result.exit_code == status, result.output or result.exception
        return result

    return run
