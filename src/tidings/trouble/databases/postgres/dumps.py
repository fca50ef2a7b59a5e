"""Copies a PostgreSQL database that cannot be a template, with the client programs."""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from glob import glob
from pathlib import Path

from tidings.errors import InvalidRequest

_FOLDERS = (
    "/usr/lib/postgresql/*/bin",
    "/usr/pgsql-*/bin",
    "/opt/homebrew/opt/postgresql@*/bin",
    "/usr/local/opt/postgresql@*/bin",
)
"""Where packages install the versions that are not in PATH."""

_HEADER_BYTES = 4096

_NEWER_SETTING = b"\nSET transaction_timeout"
"""Every dump of pg_dump 17 or newer has this setting, whichever version the server has."""


def copy_by_dump(original: Mapping[str, str], target: str, server_version: int) -> None:
    """Copy a database into the empty database `target`, with pg_dump and psql.

    `original` has the libpq environment variables that identify the source database.

    Raises:
        InvalidRequest: No suitable programs are installed, or they have failed.
    """
    programs = _find_programs(server_version)
    with tempfile.TemporaryDirectory() as folder:
        dump = Path(folder, "dump.sql")
        omitted = "--no-subscriptions", "--no-owner", "--no-privileges"
        _run(programs / "pg_dump", original, "--no-password", *omitted, f"--file={dump}")
        with dump.open("r+b") as file:
            if (position := file.read(_HEADER_BYTES).find(_NEWER_SETTING)) >= 0:
                file.seek(position)
                file.write(b"\n--")
        options = "--no-password", "--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=1"
        _run(programs / "psql", {**original, "PGDATABASE": target}, *options, f"--file={dump}")


def _find_programs(server_version: int) -> Path:
    """Return the folder of the oldest pg_dump that can read the server."""
    versions: dict[int, Path] = {}
    for folder in (*os.get_exec_path(), *(path for pattern in _FOLDERS for path in glob(pattern))):  # noqa: PTH207
        if shutil.which("pg_dump", path=folder) and shutil.which("psql", path=folder):
            with suppress(InvalidRequest):
                if version := re.search(r"\d+", _run(Path(folder, "pg_dump"), {}, "--version")):
                    versions.setdefault(int(version[0]), Path(folder))
    if suitable := [version for version in versions if version >= server_version]:
        return versions[min(suitable)]
    problem = f"pg_dump has version {max(versions)}" if versions else "pg_dump is not in PATH"
    raise InvalidRequest(
        f"{problem}. Install version {server_version} or later of PostgreSQL's client programs"
    )


def _run(program: Path, variables: Mapping[str, str], *arguments: str) -> str:
    inherited = {k: v for k, v in os.environ.items() if k not in ("PGSERVICE", "PGHOSTADDR")}
    process = subprocess.run(  # noqa: S603 -- no shell, and no argument from the user
        [program, *arguments],
        env={**inherited, **variables},
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        check=False,
    )
    if process.returncode:
        raise InvalidRequest(f"{program.name} failed: {process.stderr.strip()}")
    return process.stdout
