"""Runs Tidings as it was at an earlier commit, with the libraries of this environment."""

import os
import re
import subprocess
import sys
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
    folder = dependencies.cache_folder() / f"tidings-{commit_hash}"
    if not folder.exists():
        folder.parent.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=folder.parent) as source:
            with ZipFile(BytesIO(_git("archive", "--format=zip", commit_hash))) as archive:
                archive.extractall(source)
            target = Path(source) / "installed"
            pip_arguments = [
                "-m",
                "pip",
                "install",
                "--quiet",
                "--no-deps",
                "--target",
                str(target),
            ]
            subprocess.run([sys.executable, *pip_arguments, source], check=True)
            target.rename(folder)
    return folder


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
