"""Lists the existing files that a service may change without an option.

Ordinary services write logs, pid files and the caches of their tools, and find those files again
in the next search. None of them holds the user's data.
"""

import os
import re
import tempfile
from contextlib import suppress
from pathlib import Path

from tidings.trouble.databases.existing_files import read_part

LOCK_BYTES_MAX = 64
"""A larger file named `*.lock` has content, as the lock files of package managers do."""

SCHEMA_BYTES_MAX = 64 * 1024
"""How much of a file is searched for the tables of coverage.py."""

_LOG = re.compile(
    r"""(?!0\d*\.log$) .*\.log (?:[._-].*|\d+)?  # The data of RocksDB and Kafka is in 000003.log.
    | (?:logs?|(?:access|error|debug)[_-]?log|stdout|stderr|(?:nohup|catalina)\.out)
        (?:\.old|[\d._-])* (?:\.?(?:txt|gz|zip))*
    | \.[0-9a-f]{40}-audit\.json  # winston's list of rotated logs
    """,
    re.VERBOSE | re.IGNORECASE,
)
_LOG_FOLDERS = ("log", "logs")
_LOG_IN_FOLDER = re.compile(
    r"""(?: (?:.*[._-])? (?:out|err|errors?|exceptions|warn|info|debug|trace|access|combined)
        | .*[_-]logs? | app | application | server | service | current
    ) [\d._-]* (?:\.(?:txt|json|jsonl|gz|zip|\d+))*
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""Such a name is a log only in one of `_LOG_FOLDERS`, where users keep other files too."""

_PROJECT_TEMPORARY_FOLDERS = ("tmp", ".tmp", "temp")
_PROJECT_TEMPORARY_ENTRY = re.compile(r"cache|pids|sockets|restart\.txt|main|.*\.tmp")
"""What Rails, Go's `air` and others keep in such a folder. Anything else may be the user's data."""

_GENERATED_NAME = re.compile(r"\d{4}|[0-9a-f]{8}|^\w{8}$|^tmp\w{6}|^etilqs_")

_PID_FILE = re.compile(r"(?:.*\.)?pid|RUNNING_PID")
_LOCK_FILE = re.compile(r".*\.(?:lock|lck)")

_TOOL_FILE = re.compile(r".*\.(?:tsbuildinfo|jsa)|\.coverage(?:\..*)?")
_TOOL_FOLDER = re.compile(
    r"""__pycache__ | .*\.egg-info | node_modules | node-compile-cache | go-build\d*
    | \.(?:venv|gradle|kotlin|m2|ivy2|sbt|cargo|rustup|nuget|dotnet|npm|yarn|pnpm-store|bun
        |next|nuxt|turbo|parcel-cache|nyc_output)""",
    re.VERBOSE,
)
_TOOL_VARIABLES = (
    *("GOCACHE", "GOMODCACHE", "GRADLE_USER_HOME", "CARGO_HOME", "CARGO_TARGET_DIR", "DENO_DIR"),
    *("npm_config_cache", "NPM_CONFIG_CACHE", "NODE_COMPILE_CACHE", "NUGET_PACKAGES"),
)
_GO_FOLDERS = (("go", "telemetry"), ("pkg", "mod"))

_BUILD_FILES = {
    "target": ("pom.xml", "build.sbt", "project.clj", "Cargo.toml"),
    "build": ("build.gradle*", "settings.gradle*", "tsconfig.json"),
    "dist": ("package.json",),
    "_build": ("mix.exs", "rebar.config"),
    "bin": ("*.[cf]sproj",),
    "obj": ("*.[cf]sproj",),
}
"""A folder with such a common name is a build's output only beside one of these files."""


def temporary_folders() -> set[Path]:
    """Return the system's folders for temporary files."""
    names = tempfile.gettempdir(), "/tmp", "/var/tmp", "/dev/shm"  # noqa: S108 -- the JVM ignores TMPDIR
    return {Path(name).resolve() for name in names}


def generated_entry(path: Path, folders: set[Path]) -> Path | None:
    """Return the entry of one of `folders` that has a path, if that entry's name seems random."""
    entry = next((entry for entry in (path, *path.parents) if entry.parent in folders), None)
    return entry if entry and _GENERATED_NAME.search(entry.name) else None


class DisposableFiles:
    """Classifies resolved paths for a service that runs in the current directory.

    A folder never counts if the project is inside it: `/srv/logs/shop/balances.json` is no log.
    """

    def __init__(self) -> None:
        self._project, self._home = Path.cwd(), Path(os.path.realpath(os.path.expanduser("~")))  # noqa: PTH111 -- it does not fail without a home
        cache = os.environ.get("XDG_CACHE_HOME") or self._home / ".cache"
        self._temporary_folders = {*temporary_folders(), Path(os.path.realpath(cache))}
        values = filter(None, map(os.environ.get, _TOOL_VARIABLES))
        self._tool_folders = {Path(os.path.realpath(value)) for value in values}

    def belongs_to_tool(self, path: Path) -> bool:
        """Whether a build tool or coverage.py keeps the file, which may then be a database."""
        if _TOOL_FILE.fullmatch(path.name) or any(map(self._is_tool_folder, self._folders(path))):
            return True
        head = read_part(path, 0, SCHEMA_BYTES_MAX)  # The data of coverage.py can have any name.
        return head.startswith(b"SQLite") and b"CREATE TABLE coverage_schema" in head

    def is_byproduct(self, path: Path) -> bool:
        """Whether a file is a log, a pid file or a lock."""
        if os.path.isdir(path):  # noqa: PTH112 -- it never raises
            return False  # A folder named `logs` may have other files.
        if _LOG.fullmatch(path.name) or _PID_FILE.fullmatch(path.name):
            return True
        with suppress(OSError):
            if _LOCK_FILE.fullmatch(path.name) and path.stat().st_size <= LOCK_BYTES_MAX:
                return True
        is_in_folder = any(folder.name.lower() in _LOG_FOLDERS for folder in self._folders(path))
        return is_in_folder and bool(_LOG_IN_FOLDER.fullmatch(path.name))

    def is_temporary(self, path: Path) -> bool:
        """Whether a file is in a temporary folder, and not in a project or a home within it."""
        for entry in self._folders(path):
            if self._home.is_relative_to(entry) or path.parent == self._project:
                return False
            if entry.parent in self._temporary_folders:
                return True
            is_known = _PROJECT_TEMPORARY_ENTRY.fullmatch(entry.name)
            if is_known and entry.parent.name in _PROJECT_TEMPORARY_FOLDERS:
                return not self._project.is_relative_to(entry.parent)
        return False

    def _folders(self, path: Path) -> list[Path]:
        return [entry for entry in (path, *path.parents) if not self._project.is_relative_to(entry)]

    def _is_tool_folder(self, folder: Path) -> bool:
        return bool(
            _TOOL_FOLDER.fullmatch(folder.name)
            or folder in self._tool_folders
            or folder.parts[-2:] in _GO_FOLDERS
            or read_part(folder / "CACHEDIR.TAG", 0, 1)
            or any(any(folder.parent.glob(name)) for name in _BUILD_FILES.get(folder.name, ()))
        )
