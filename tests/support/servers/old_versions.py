"""Runs Tidings as it was at an earlier commit, with nearly all libraries of this environment."""

import os
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from zipfile import ZipFile

from tests import ROOT
from tests.support.servers import dependencies


def last_release() -> str:
    """Return the commit or tag of the last release, which is `RELEASED` in checks.mk."""
    (release,) = re.findall(r"^RELEASED := (\S+)$", (ROOT / "checks.mk").read_text(), re.MULTILINE)
    return release


def install(commit: str) -> Path:
    """Build and install a commit into a cached folder, and return the folder."""
    commit_hash = _git("rev-parse", "--verify", f"{commit}^{{commit}}").decode().strip()

    def build(folder: Path) -> None:
        with TemporaryDirectory() as source:
            with ZipFile(BytesIO(_git("archive", "--format=zip", commit_hash))) as archive:
                archive.extractall(source)
            # Releases of kio rename fields, so a commit needs the release that it names.
            project = tomllib.loads(Path(source, "pyproject.toml").read_text())["project"]
            kio = [line for line in project["dependencies"] if line.startswith("kio")]
            options = ["--quiet", "--no-deps", "--target", str(folder)]
            pip = [sys.executable, "-m", "pip", "install"]
            subprocess.run([*pip, *options, source, *kio], check=True)

    return dependencies.cached_build("tidings", [commit_hash], build)


@contextmanager
def importing_from_path(folder: Path | None) -> Iterator[None]:
    """Make processes that start in this block import Tidings from `folder`, if it is given."""
    saved_environment = dict(os.environ)
    if folder is not None:
        os.environ["PYTHONPATH"] = str(folder)
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(saved_environment)


def _git(*arguments: str) -> bytes:
    command = ["git", *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout
