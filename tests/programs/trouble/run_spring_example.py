"""Runs the @EmbeddedKafka example of docs/guides/testing-your-app.md; part of `make trouble`."""

import argparse
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests import ROOT
from tests.programs.trouble.selection import selected_runs
from tests.programs.trouble.verdicts import Result, Verdict

PROJECT = ROOT / "examples" / "recipes" / "spring"
PAGE = ROOT / "docs" / "guides" / "testing-your-app.md"


def run(options: argparse.Namespace) -> list[Result]:
    name = "embedded-kafka sound"
    if not (runs := selected_runs(options, name, is_faulty=False)):
        return []
    (line,) = re.findall(r"^tidings trouble (.* mvn .*)", PAGE.read_text(), re.MULTILINE)
    limits = ["--runs", str(runs), "--time-limit", "15m"]  # The first run downloads Spring.
    with tempfile.TemporaryDirectory() as folder:
        project = shutil.copytree(PROJECT, Path(folder) / "billing")
        command = [sys.executable, "-m", "tidings", "trouble", *limits, *shlex.split(line)]
        status = subprocess.call(command, cwd=project)
    return [Result(name, False, Verdict.FAILED if status else Verdict.PASSED)]
