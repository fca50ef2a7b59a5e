"""Rerun the SQL tests with DuckDB 1, which an application may still have."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.servers.dependencies import duckdb_1
from tests.support.servers.skipping import skip_if_missing
from tests.support.sweeps import sample

FURTHER_FILES = [
    "test_topics_as_tables.py",
    "test_printed_values.py",
    "test_side_effects.py",
    "test_latest.py",
    "test_wide_values.py",
    "test_floats.py",
]
SUITE = [
    *sample([], sweep=FURTHER_FILES),
    "test_against_duckdb.py",
    "test_query_process.py::test_query_cannot_access_files_network_or_environment",
    "test_query_process.py::test_large_result_is_truncated",
]

RUNNER = """
import gc, sys, duckdb, pytest
assert duckdb.__version__.startswith("1.")
status = pytest.main(sys.argv[1:])
gc.unfreeze()  # conftest.py has frozen all objects. DuckDB 1 aborts unless Python frees its module.
sys.exit(status)
"""


@pytest.mark.extended
@pytest.mark.real
def test_queries_work_with_duckdb_1() -> None:
    with skip_if_missing():
        folder = duckdb_1()
    process = subprocess.run(
        [sys.executable, "-c", RUNNER, "-q", "-p", "no:cacheprovider", *SUITE],
        env={**os.environ, "TIDINGS_SQL_QUERIES": "30", "PYTHONPATH": str(folder)},
        cwd=Path(__file__).parent,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert process.returncode == 0, process.stdout
