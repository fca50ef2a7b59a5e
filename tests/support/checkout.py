"""A checkout as a new user has it after the installation that `make run` begins with."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import venv
from importlib import metadata
from pathlib import Path

from packaging.utils import canonicalize_name

from tests import ROOT

FRESH_CLONE_PYTHON = os.environ.get("FRESH_CLONE_PYTHON")
"""If set, as by `make first-use`, a clone gets a real installation with this Python."""

PREREQUISITES = ("make", "sh", "date", "find", "sed", "uname")
"""What the README asks for besides Python, and the POSIX utilities that the Makefile calls."""


def create_checkout(home: Path) -> tuple[Path, dict[str, str]]:
    """Return a new checkout in an empty home, and the whole environment of its user."""
    folder, programs = home / "checkout", home / "bin"
    programs.mkdir()
    for name in PREREQUISITES:
        (programs / name).symlink_to(shutil.which(name))
    if FRESH_CLONE_PYTHON:
        subprocess.run(["git", "clone", "--quiet", ROOT, folder], check=True)
        subprocess.run(["make", "install", f"PYTHON={FRESH_CLONE_PYTHON}"], cwd=folder, check=True)
    else:
        shutil.copytree(ROOT / "examples", folder / "examples")
        for name in ("Makefile", "checks.mk", "hatch_build.py", "pyproject.toml"):
            shutil.copy(ROOT / name, folder)
        for name in ("requirements", "src"):
            (folder / name).symlink_to(ROOT / name)
        _link_packages(folder / ".venv")
    return folder, {"HOME": str(home), "TMPDIR": str(home), "PATH": str(programs)}


def _link_packages(environment: Path) -> None:
    """Create a virtual environment with links to those of our packages that `make run` installs."""
    locks = re.search(r"^RUN_LOCKS := (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)[1]
    pins = "".join((ROOT / lock).read_text() for lock in locks.split())
    names = {"tidings", *re.findall(r"^(\S+)==", pins, re.MULTILINE)}
    own_packages = Path(sysconfig.get_path("purelib"))
    venv.create(environment, symlinks=True)
    packages = environment / own_packages.relative_to(sys.prefix)
    for distribution in metadata.distributions(path=[str(own_packages)]):
        if canonicalize_name(distribution.name) not in names:
            continue
        for entry in {file.parts[0] for file in distribution.files}:
            if not (packages / entry).exists():
                (packages / entry).symlink_to(own_packages / entry)
        for script in distribution.entry_points.select(group="console_scripts"):
            text = Path(sys.prefix, "bin", script.name).read_text()
            copy = environment / "bin" / script.name
            copy.write_text(text.replace(sys.prefix, str(environment)))
            copy.chmod(0o755)
    (environment / ".installed").touch()
