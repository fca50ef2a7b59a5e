"""Runs the @EmbeddedKafka example of docs/guides/testing-your-app.md; part of `make trouble`."""

import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests import ROOT

PROJECT = ROOT / "examples" / "recipes" / "spring"
PAGE = ROOT / "docs" / "guides" / "testing-your-app.md"


def main() -> int:
    (line,) = re.findall(r"^tidings trouble (.* mvn .*)", PAGE.read_text(), re.MULTILINE)
    options = ["--runs", "3", "--time-limit", "15m"]  # The first run downloads Spring.
    with tempfile.TemporaryDirectory() as folder:
        project = shutil.copytree(PROJECT, Path(folder) / "billing")
        command = [sys.executable, "-m", "tidings", "trouble", *options, *shlex.split(line)]
        return subprocess.run(command, cwd=project, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
