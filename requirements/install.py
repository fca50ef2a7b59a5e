"""Installs the checkout and its locked dependencies into a virtual environment.

Usage: install.py ENVIRONMENT all|available LOCK...

Pip's configuration decides where the packages come from. uv installs them in a third of the time,
so it is used if every setting of pip is one that is listed here. Pip is used otherwise, and
whenever uv fails. With either installer, every download must match a hash of its lock file.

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
import textwrap
import tomllib
import venv
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from importlib import metadata
from pathlib import Path
from platform import machine
from typing import NamedTuple

ROOT = Path(__file__).parents[1]
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))

_NAME = re.compile(r"[\w.-]+")
_ENTRY = re.compile(r"^\w.*\n(?: .*\n)*", re.MULTILINE)
_VIA = re.compile(r"# +(?:via )?(?!via$)([\w.-]+)$", re.MULTILINE)
_NO_WHEEL_FOR_UV = re.compile(r"([\w.-]+)(?:\{[^}]*\})?==\S+\s+has\s+no\s+(?:usable\s+)?wheels")
_NO_WHEEL_FOR_PIP = re.compile(r"No matching distribution found for ([\w.-]+)")
_SETTING = re.compile(r"^(global|install|:env:)\.([\w-]+)=(.*)$", re.MULTILINE)
_RARELY_IMPORTED = r"site-packages/(.*/tests?|hive_metastore|mypyc?|pygments/lexers|setuptools)/"

_UV_VARIABLES = {
    "index-url": "UV_INDEX_URL",
    "trusted-host": "UV_INSECURE_HOST",
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "proxy": "ALL_PROXY",
}
"""The environment variables that give uv the settings of pip."""

_UNDERSTOOD_SETTINGS = {
    *_UV_VARIABLES,
    *("config-file", "find-links", "no-index", "timeout", "default-timeout"),
    # These change neither what is downloaded, nor from where.
    *("break-system-packages", "cache-dir", "disable-pip-version-check", "no-cache-dir"),
    *("no-color", "no-input", "no-warn-script-location", "progress-bar", "quiet"),
    *("require-virtualenv", "retries", "root-user-action"),
}

_CERTIFICATE_VARIABLES = ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
"""The environment variables that name trusted certificates for pip, but not for uv."""

_PLATFORMS_WITH_WHEELS = {("linux", "x86_64"), ("linux", "aarch64"), ("darwin", "arm64")}

_LOCKED = ("--require-hashes", "--no-deps", "--only-binary=:all:")
_CHECKOUT = ("--no-deps", "--no-build-isolation", "--editable", str(ROOT))
_PIP_INSTALL = ("install", "--disable-pip-version-check", "--no-compile")


class UvUnusable(Exception):
    """Pip must install the packages. The message gives the reason."""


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
    """Return the settings that `pip install` takes from its config files and variables.

    Raises:
        UvUnusable: Pip does not list its settings.
    """
    # A quiet pip lists nothing. The list must contain this override, which shows that it is real.
    environment = os.environ | {"PIP_QUIET": "0"}
    listing = subprocess.run(
        [*pip, "config", "list"], env=environment, capture_output=True, text=True, check=False
    )
    rows = _SETTING.findall(listing.stdout)
    if (":env:", "quiet", "'0'") not in rows:
        raise UvUnusable("pip does not list its settings")
    rows.sort(key=lambda row: ("global", "install", ":env:").index(row[0]))
    return {name: text for _, name, value in rows if (text := ast.literal_eval(value))}


def uv_settings(pip_settings: Mapping[str, str]) -> tuple[list[str], dict[str, str]]:
    """Return the options and the environment that make uv download as pip does.

    Raises:
        UvUnusable: Pip has a setting that uv would not get.
    """
    if unknown := sorted(pip_settings.keys() - _UNDERSTOOD_SETTINGS):
        raise UvUnusable(f"pip's configuration has {', '.join(unknown)}")
    # uv's own configuration could name another index.
    options = ["--no-config", "--index-strategy=unsafe-best-match", "--system-certs"]
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("UV_") or name in ("UV_CACHE_DIR", "UV_LINK_MODE")
    }
    options += [f"--find-links={place}" for place in pip_settings.get("find-links", "").split()]
    if pip_settings.get("no-index", "").lower() in ("1", "on", "t", "true", "y", "yes"):
        options.append("--no-index")
    for name, variable in _UV_VARIABLES.items():
        if name in pip_settings:
            environment[variable] = pip_settings[name].strip().replace("\n", " ")
    if timeout := pip_settings.get("timeout") or pip_settings.get("default-timeout"):
        environment["UV_HTTP_TIMEOUT"] = str(max(30, round(float(timeout))))
    for name in _CERTIFICATE_VARIABLES:
        if environment.get(name) not in (None, "", environment.get("SSL_CERT_FILE")):
            raise UvUnusable(f"uv does not read {name}")
    return options, environment


def run_uv(command: list[str], environment: Mapping[str, str], lock: str = "") -> str | None:
    """Run `uv pip install`. Return the first package that has no wheel, or None after success.

    Raises:
        UvUnusable: uv failed for another reason.
    """
    try:
        result = subprocess.run(
            command, env=environment, input=lock, capture_output=True, text=True, check=False
        )
    except OSError as error:
        raise UvUnusable(f"uv does not start: {error}") from error
    if result.returncode == 0:
        return None
    missing = _NO_WHEEL_FOR_UV.search(result.stderr)
    if missing is None or f"--no-binary={missing[1]}" in command:
        reason = textwrap.shorten(result.stderr, 200) or f"exit status {result.returncode}"
        raise UvUnusable(f"uv failed: {reason}")
    return missing[1]


def uv_install(
    uv: list[str], environment: Mapping[str, str], pins: list[Pin], from_source: list[str]
) -> str | None:
    """Install the pins with uv. The result and the errors are those of `run_uv`."""
    command = [*uv, *_LOCKED, *(f"--no-binary={name}" for name in from_source), "-r", "-"]
    return run_uv(command, environment, "".join(pin.text for pin in pins))


def pip_install(pip: list[str], pins: list[Pin], from_source: list[str]) -> str | None:
    """Run `pip install`. Return the first package that has no wheel, or None after success."""
    with tempfile.TemporaryDirectory() as folder:
        lock, log = Path(folder, "requirements.txt"), Path(folder, "errors.txt")
        lock.write_text("".join(pin.text for pin in pins), "utf-8")
        command = [*pip, *_LOCKED, *(f"--no-binary={name}" for name in from_source), "-r", lock]
        with (
            log.open("wb") as file,
            subprocess.Popen(command, stdout=subprocess.PIPE, stderr=file, text=True) as process,
        ):
            for line in process.stdout:
                if line.startswith("Collecting "):
                    print(*line.split()[:2])
        errors = log.read_text("utf-8", "replace")
    if process.returncode == 0:
        return None
    missing = _NO_WHEEL_FOR_PIP.search(errors)
    # Pip reports an unreachable index in the same words, after its retries.
    if missing is None or missing[1] in from_source or "Retrying" in errors:
        sys.exit(errors or process.returncode)
    return missing[1]


def missing_wheel_remedy(python: tuple[int, int], system: str, processor: str) -> str:
    """Suggest an older Python only on the platforms where it has all wheels."""
    if python > (3, 14) and (system, processor) in _PLATFORMS_WITH_WHEELS:
        return "use an older Python: make clean run PYTHON=python3.14"
    return "install compilers for C and Rust, and build it from source: make setup"


def install(
    pins: list[Pin], *, needs_all: bool, attempt: Callable[[list[Pin], list[str]], str | None]
) -> None:
    """Install the pins with `attempt`, such as `uv_install`. Report what is built or left out."""
    project = PYPROJECT["project"]
    required = names_of([*project["dependencies"], *PYPROJECT["dependency-groups"]["build"]])
    platform = f"Python {sys.version_info.major}.{sys.version_info.minor} on this platform"
    remedy = missing_wheel_remedy(sys.version_info[:2], sys.platform, machine())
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
                f"unavailable: {', '.join(lost or sorted(affected))}. To get it, {remedy}"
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


def install_with_uv(folder: Path, pip: list[str], pins: list[Pin], *, needs_all: bool) -> None:
    """Install uv, and with it the pins and the checkout. Raises UvUnusable."""
    bootstrap = [*pip, *_PIP_INSTALL, *_LOCKED, "-r", str(ROOT / "requirements/installer.lock")]
    if subprocess.run(bootstrap, capture_output=True, check=False).returncode:
        raise UvUnusable("pip could not install uv")
    options, environment = uv_settings(read_pip_settings(pip))
    print("Installing with uv, which is faster than pip and can follow its configuration")
    uv = [str(folder / "bin" / "uv"), "pip", "install", "--quiet", *options]
    uv += ["--python", str(folder / "bin" / "python")]
    # uv unpacks into its cache and links from there. By default it would keep both in the home.
    with tempfile.TemporaryDirectory(dir=folder) as cache:
        environment.setdefault("UV_CACHE_DIR", cache)
        install(pins, needs_all=needs_all, attempt=partial(uv_install, uv, environment))
        print("Building Tidings")
        run_uv([*uv, *_CHECKOUT], environment)


def main(folder: Path, mode: str, *locks: str) -> None:
    """Install the locked packages and the checkout."""
    pip = create_environment(folder)
    pins = [pin for lock in locks for pin in read_pins(Path(lock).read_text("utf-8"))]
    needs_all = {"all": True, "available": False}[mode]
    try:
        install_with_uv(folder, pip, pins, needs_all=needs_all)
    except UvUnusable as reason:
        print(f"Installing with pip, because {reason}")
        install(pins, needs_all=needs_all, attempt=partial(pip_install, [*pip, *_PIP_INSTALL]))
        print("Building Tidings")
        run([*pip, *_PIP_INSTALL, "--quiet", *_CHECKOUT])
    start_compiling(folder)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    main(Path(sys.argv[1]), *sys.argv[2:])
