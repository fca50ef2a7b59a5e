"""Installs the checkout and its locked dependencies into a virtual environment, with uv.

Usage: install.py ENVIRONMENT all|available LOCK...

Pip installs uv, and uv gets pip's settings, such as the address of a mirror. Every download must
match a hash of its lock file.

A new version of Python lacks wheels for some months. With `all`, such packages are built from
source, after a notice. With `available`, only those that the broker needs are built, and the others
are left out.
"""

import ast
import os
import re
import subprocess
import sys
import tempfile
import tomllib
import venv
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from importlib import metadata
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[1]
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))

_NAME = re.compile(r"[\w.-]+")
_ENTRY = re.compile(r"^\w.*\n(?: .*\n)*", re.MULTILINE)
_VIA = re.compile(r"# +(?:via )?(?!via$)([\w.-]+)$", re.MULTILINE)
_NO_WHEEL = re.compile(r"([\w.-]+)(?:\{[^}]*\})?==\S+\s+has\s+no\s+(?:usable\s+)?wheels")
_RARELY_IMPORTED = r"site-packages/(.*/tests?|hive_metastore|mypyc?|pygments/lexers|setuptools)/"

_UV_VARIABLES = {
    "index-url": "UV_INDEX_URL",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "trusted-host": "UV_INSECURE_HOST",
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "proxy": "ALL_PROXY",
}
"""The environment variables that give uv the settings of pip."""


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


def create_environment(folder: Path) -> list[str]:
    """Create a virtual environment, and return a pip command that installs into it.

    A broker may be running from the environment, so it is emptied only if the Python has changed.
    """
    python = str(folder / "bin" / "python")
    version = (
        f"version = {sys.version_info.major}.{sys.version_info.minor}.{sys.version_info.micro}"
    )
    config = folder / "pyvenv.cfg"
    is_current = Path(python).exists() and version in config.read_text("utf-8").splitlines()
    # Copying pip into the environment takes longer than uv needs for all packages.
    if _has_pip_for_other_environments():
        venv.create(folder, clear=not is_current, symlinks=True)
        return [sys.executable, "-m", "pip", "--python", python]
    # On failure, this command names the package that Debian's Python needs.
    run([sys.executable, "-m", "venv", *([] if is_current else ["--clear"]), str(folder)])
    return [python, "-m", "pip"]


def _has_pip_for_other_environments() -> bool:
    try:
        return int(metadata.version("pip").partition(".")[0]) >= 23  # the first with --python
    except metadata.PackageNotFoundError:
        return False


def read_pip_settings(pip: list[str]) -> dict[str, str]:
    """Return the settings that `pip install` takes from its config files and variables."""
    lines = subprocess.check_output([*pip, "config", "list"], text=True).splitlines()
    settings = {}
    for section in ("global.", "install.", ":env:."):
        for name, _, value in (line.partition("=") for line in lines):
            if name.startswith(section) and (text := ast.literal_eval(value)):
                settings[name.removeprefix(section)] = text
    return settings


def uv_settings(pip_settings: Mapping[str, str]) -> tuple[list[str], dict[str, str]]:
    """Return the options and the environment variables that make uv download as pip does."""
    # Like pip, search all indexes. The hashes keep out another package of the same name.
    options = ["--index-strategy=unsafe-best-match", "--system-certs"]
    options += [f"--find-links={place}" for place in pip_settings.get("find-links", "").split()]
    if pip_settings.get("no-index", "").lower() in ("1", "on", "true", "yes"):
        options.append("--no-index")
    variables = {
        variable: pip_settings[name].strip().replace("\n", " ")
        for name, variable in _UV_VARIABLES.items()
        if name in pip_settings
    }
    if timeout := pip_settings.get("timeout") or pip_settings.get("default-timeout"):
        variables["UV_HTTP_TIMEOUT"] = str(max(30, round(float(timeout))))
    return options, variables


def uv_install(uv: list[str], pins: list[Pin], from_source: list[str]) -> str | None:
    """Run `uv pip install`. Return the first package that has no wheel, or None after success."""
    command = [*uv, "--require-hashes", "--requirement", "-", "--only-binary=:all:"]
    command += [f"--no-binary={name}" for name in from_source]
    lock = "".join(pin.text for pin in pins)
    result = subprocess.run(command, input=lock, capture_output=True, text=True, check=False)
    if result.returncode == 0:
        return None
    missing = _NO_WHEEL.search(result.stderr)
    if missing is None or missing[1] in from_source:
        sys.exit(result.stderr)
    return missing[1]


def install(
    pins: list[Pin], *, needs_all: bool, attempt: Callable[[list[Pin], list[str]], str | None]
) -> None:
    """Install the pins with `attempt`, such as `uv_install`. Report what is built or left out."""
    project = PYPROJECT["project"]
    required = names_of([*project["dependencies"], *PYPROJECT["dependency-groups"]["build"]])
    platform = f"Python {sys.version_info.major}.{sys.version_info.minor} on this platform"
    from_source: list[str] = []
    reported: set[str] = set()
    while (name := attempt(pins, from_source)) is not None:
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


def start_compiling(folder: Path) -> None:
    """Cache the bytecode of the packages, in the background and at the lowest priority.

    Otherwise every command would compile its imports again under PYTHONDONTWRITEBYTECODE.
    """
    # Like pip, ignore warnings, and files that are meant for another version of Python.
    compiler = [str(folder / "bin" / "python"), "-W", "ignore", "-m", "compileall", "-qq"]
    process = subprocess.Popen(
        [*compiler, "-x", _RARELY_IMPORTED, str(folder / "lib")],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    os.setpriority(os.PRIO_PROCESS, process.pid, 19)


def run(command: list[str]) -> None:
    """Run a command that reports its own errors, and exit if it fails."""
    if status := subprocess.call(command):
        sys.exit(status)


def main(folder: Path, mode: str, *locks: str) -> None:
    """Install uv, the locked packages and the checkout."""
    pip = create_environment(folder)
    only_locked = ["--require-hashes", "--only-binary=:all:", "--no-deps", "--no-compile"]
    quiet = ["--quiet", "--disable-pip-version-check"]
    run([*pip, "install", *quiet, *only_locked, "-r", str(ROOT / "requirements/installer.lock")])
    options, variables = uv_settings(read_pip_settings(pip))
    os.environ.update(variables)
    pins = [pin for lock in locks for pin in read_pins(Path(lock).read_text("utf-8"))]
    print(f"Downloading {len({pin.name for pin in pins})} packages")
    # uv unpacks into its cache and links from there. By default it would keep both in the home.
    with tempfile.TemporaryDirectory(dir=folder) as cache:
        os.environ.setdefault("UV_CACHE_DIR", cache)
        uv = [str(folder / "bin" / "uv"), "pip", "install", "--quiet", "--no-deps", *options]
        uv += ["--python", str(folder / "bin" / "python")]
        needs_all = {"all": True, "available": False}[mode]
        install(pins, needs_all=needs_all, attempt=partial(uv_install, uv))
        print("Building Tidings")
        run([*uv, "--no-build-isolation", "--editable", str(ROOT)])
    start_compiling(folder)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    main(Path(sys.argv[1]), *sys.argv[2:])
