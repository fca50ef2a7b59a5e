"""Runs CPython for Windows under Wine, with the checkout installed as a user would install it."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests import ROOT
from tests.support.platforms.packages import LOCK, install_packages
from tests.support.servers.dependencies import cached_build, find_program, run
from tests.support.servers.private_network import private_network

HERE = Path(__file__).parent

PROGRAMS = ("python", "pytest", "tidings")

PRELOADER = "/usr/lib/wine/wine64-preloader"
"""Reserves the addresses that Wine needs. Without it, Linux puts the heap of about one process in
7,000 there, and that process exits with status 1."""


def windows_python() -> Path:
    """Return a folder with CPython for Windows, and with the packages that the tests need.

    Raises:
        Missing: micromamba or MinGW is not installed, or a registry is unreachable.
    """
    source = HERE / "process_prng.c"

    def build(folder: Path) -> None:
        home = folder / "python"
        options = ["--yes", "--quiet", "--channel=conda-forge", "--platform=win-64"]
        run([find_program("micromamba"), "create", *options, f"--prefix={home}", "python=3.14"])
        shutil.rmtree(home / "lib", ignore_errors=True)  # Wine would confuse it with Lib.
        (home / "DLLs" / "_wmi.pyd").unlink()  # Wine 8 lacks WMI, which Python can do without.
        packages = home / "Lib" / "site-packages"
        # Wine 8 also lacks CopyFile2, without which Python copies files itself.
        copying = home / "Lib" / "shutil.py"
        copying.write_bytes(copying.read_bytes().replace(b'"CopyFile2"', b'"NoCopyFile2"'))
        install_packages("x86_64-pc-windows-msvc", packages, ["hatchling", "pip"])
        library = ["-shared", str(source), "-o", str(home / "bcryptprimitives.dll"), "-ladvapi32"]
        run([find_program("x86_64-w64-mingw32-gcc"), *library])
        # Only pip on Windows creates pytest.exe, so the wheel is installed again there.
        pin = re.search(r"^pytest==\S+", LOCK.read_text(), re.MULTILINE)[0]
        run([sys.executable, "-m", "pip", "download", "--no-deps", f"--dest={folder}", pin])

    return cached_build(
        "windows-python", [LOCK, source, Path(__file__), HERE / "packages.py"], build
    )


class Windows:
    """A checkout on Windows. Shell scripts in `.venv/bin` run its `PROGRAMS` under Wine."""

    def __init__(self, folder: Path, python: Path) -> None:
        self.checkout = folder / "checkout"
        self._scripts = folder / "venv" / "Scripts"
        home = python / "python"
        path = (self._scripts, home, home / "Library" / "bin")
        self.environment = {
            "PATH": f"{self.checkout / '.venv/bin'}:{os.defpath}",
            "HOME": str(folder),
            "LANG": "C.UTF-8",
            "WINEDEBUG": "-all,err+all",
            "WINEDLLOVERRIDES": "mscoree,mshtml,winemenubuilder.exe=",
            "WINEPATH": ";".join(map(windows_path, path)),
            "WINEPREFIX": str(folder / "prefix"),
        }

    def run(self, *command: str | Path, folder: Path | None = None, text: bytes = b"") -> bytes:
        """Run a command that must succeed, with `text` as its input. Return its output."""
        result = self.attempt(*command, folder=folder, text=text)
        output = (result.stdout + result.stderr).decode(errors="replace")
        assert result.returncode == 0, f"exit status {result.returncode}: {output}"
        return result.stdout

    def attempt(
        self, *command: str | Path, folder: Path | None = None, text: bytes = b""
    ) -> subprocess.CompletedProcess[bytes]:
        """Run a command. Its streams are pipes, because Wine gives Python no valid file."""
        return subprocess.run(
            command,
            cwd=folder or self.checkout,
            env=self.environment,
            input=text,
            capture_output=True,
            check=False,
        )

    def install(self, python: Path) -> None:
        """Create a virtual environment, and install the checkout into it with pip."""
        interpreter, venv = python / "python" / "python.exe", self._scripts.parent
        options = ["--system-site-packages", "--without-pip"]
        self.run("wine", interpreter, "-m", "venv", *options, windows_path(venv))
        wrappers = self.checkout / ".venv" / "bin"
        wrappers.mkdir(parents=True)
        (wrappers / "activate").touch()
        for name in PROGRAMS:
            (wrappers / name).write_text(
                f'#!/bin/sh\nexec wine "{self._scripts / name}.exe" "$@"\n'
            )
            (wrappers / name).chmod(0o755)
        options = [
            "--no-index",
            "--no-deps",
            "--no-build-isolation",
            "--no-compile",
            "--ignore-installed",
        ]
        pytest = windows_path(next(python.glob("pytest-*.whl")))
        self.run("python", "-m", "pip", "install", *options, ".", pytest)


def windows_path(path: Path) -> str:
    """Return the name that a file of this machine has under Wine."""
    return "Z:" + str(path).replace("/", "\\")


@contextmanager
def start_windows(folder: Path) -> Iterator[Windows]:
    """Install the checkout on a new Windows, in a network of its own. Its processes end with it.

    Raises:
        Missing: Wine or its preloader is not installed, or as for `windows_python`.
    """
    find_program(PRELOADER)
    server, python = find_program("wineserver"), windows_python()
    system = Windows(folder, python)
    for name in ("src", "tests", "examples"):
        ignored = shutil.ignore_patterns("built", "__pycache__")
        shutil.copytree(ROOT / name, system.checkout / name, ignore=ignored)
    for name in ("pyproject.toml", "hatch_build.py", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, system.checkout)
    (folder / "prefix").mkdir()
    with private_network():
        # Wine's own services would otherwise start with the first command, and keep its pipes open.
        silent = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
        subprocess.run([server, "--persistent"], env=system.environment, check=True, **silent)
        try:
            subprocess.run(["winecfg", "-v", "win10"], env=system.environment, check=True, **silent)
            system.install(python)
            yield system
        finally:
            subprocess.run([server, "--kill"], env=system.environment, check=False, **silent)
