"""Installs lock files with pip, and never builds a package from source without saying so.

Usage: install.py all|available LOCK...

A new version of Python lacks wheels for some months. With `all`, such packages are built. With
`available`, only those that the broker needs are built, and the others are left out.
"""

import re
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

PYPROJECT = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text("utf-8"))

_NAME = re.compile(r"[\w.-]+")
_ENTRY = re.compile(r"^\w.*\n(?: .*\n)*", re.MULTILINE)
_VIA = re.compile(r"# +(?:via )?(?!via$)([\w.-]+)$", re.MULTILINE)
_STEP = re.compile(
    r"(?P<action>Collecting|Requirement already satisfied:|Ignoring) (?P<name>[\w.-]+)"
)
_NO_WHEEL = re.compile(r"No matching distribution found for ([\w.-]+)")
_RARELY_IMPORTED = r"site-packages/(.*/tests?|hive_metastore|mypyc?|pygments/lexers|setuptools)/"


class Pin(NamedTuple):
    """An entry of a lock file."""

    name: str
    text: str
    dependents: set[str]
    """The packages that require this one, from the entry's `via` comment."""


def read_pins(lock: str) -> list[Pin]:
    """Parse a lock file that uv wrote."""
    return [
        Pin(text.split("==")[0], text, set(_VIA.findall(text))) for text in _ENTRY.findall(lock)
    ]


def names_of(requirements: Iterable[str]) -> set[str]:
    """Return the normalized package names of requirements."""
    return {_NAME.findall(text)[0].lower().replace("_", "-") for text in requirements}


def with_dependents(name: str, pins: list[Pin]) -> set[str]:
    """Return a package and all that require it, directly or not."""
    names = {name}
    while more := {other for pin in pins if pin.name in names for other in pin.dependents} - names:
        names |= more
    return names


def show_progress(pip_lines: Iterable[str], total: int) -> None:
    """Condense pip's output to a line for each package. A terminal shows only the latest one."""
    start, end = ("\r\x1b[K", "") if sys.stdout.isatty() else ("", "\n")
    count = 0
    for line in pip_lines:
        if step := _STEP.match(line):
            count += 1
            if step["action"] == "Collecting":
                print(f"{start}Downloading {count} of {total}: {step['name']}", end=end, flush=True)
        elif line.startswith("Installing collected packages"):
            print(f"{start}Unpacking and compiling {line.count(',') + 1} packages", flush=True)
    print(start, end="", flush=True)


def pip_install(pins: list[Pin], from_source: list[str]) -> str | None:
    """Run pip. Return the first package that has no wheel, or None after success."""
    with tempfile.TemporaryDirectory() as folder:
        lock = Path(folder) / "requirements.txt"
        lock.write_text("".join(pin.text for pin in pins), "utf-8")
        command = [sys.executable, "-m", "pip", "install", "--disable-pip-version-check"]
        command += ["--require-hashes", "--no-deps", "--no-compile", "--requirement", str(lock)]
        command += ["--only-binary=:all:", *(f"--no-binary={name}" for name in from_source)]
        log = Path(folder) / "errors.txt"
        with (
            log.open("w") as file,
            subprocess.Popen(command, stdout=subprocess.PIPE, stderr=file, text=True) as pip,
        ):
            show_progress(pip.stdout, len(pins))
        errors = log.read_text()
    if pip.returncode == 0:
        return None
    missing = _NO_WHEEL.search(errors)
    # Pip reports an unreachable index in the same words, after its retries.
    if missing is None or missing[1] in from_source or "Retrying" in errors:
        sys.exit(errors)
    return missing[1]


def install(
    pins: list[Pin], *, needs_all: bool, pip: Callable[[list[Pin], list[str]], str | None]
) -> None:
    """Install the pins, and report what is built or left out."""
    project = PYPROJECT["project"]
    required = names_of([*project["dependencies"], *PYPROJECT["dependency-groups"]["build"]])
    platform = f"Python {sys.version_info.major}.{sys.version_info.minor} on this platform"
    from_source: list[str] = []
    reported: set[str] = set()
    while (name := pip(pins, from_source)) is not None:
        affected = with_dependents(name, pins)
        if needs_all or affected & required:
            print(f"{name} has no wheel for {platform}. Building it from source may take minutes.")
            from_source.append(name)
            continue
        pins = [pin for pin in pins if pin.name not in affected]
        extras = project["optional-dependencies"]
        lost = [f"the '{extra}' extra" for extra in extras if names_of(extras[extra]) & affected]
        if not reported.issuperset(lost or affected):
            reported.update(lost or affected)
            print(
                f"{name} has no wheel for {platform}. The broker works without it, but this is "
                f"unavailable: {', '.join(lost or sorted(affected))}. To get it, use an older "
                "Python: make clean run PYTHON=python3.13"
            )


def compile_packages() -> None:
    """Cache the bytecode of the environment. Unlike pip, this uses all cores."""
    options = ["-qq", "--workers=0", "-x", _RARELY_IMPORTED, sysconfig.get_path("purelib")]
    # Like pip, ignore warnings, and files that are meant for another version of Python.
    subprocess.run([sys.executable, "-W", "ignore", "-m", "compileall", *options], check=False)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    mode, *locks = sys.argv[1:]
    all_pins = [pin for lock in locks for pin in read_pins(Path(lock).read_text("utf-8"))]
    install(all_pins, needs_all={"all": True, "available": False}[mode], pip=pip_install)
    compile_packages()
