"""Detects optional dependencies (extras), and explains how to install missing ones."""

import re
import sys
from contextlib import suppress
from functools import cache
from importlib.util import find_spec
from pathlib import Path

import msgspec

from tidings.errors import InvalidRequest
from tidings.system.shell import shell_line

_REQUIREMENT = re.compile(r"""(?P<package>[^;]+);\s*extra == ['"](?P<extra>\w+)['"]""")
_FLOOR = re.compile(r"(?P<name>[\w.-]+).*>=(?P<version>[\d.]+).*")

_WRONG_IF_OUTDATED = frozenset({"duckdb", "pyarrow"})
"""Packages whose older versions run without an error, but can give wrong values.

An application may have its own version, which pip keeps unless Tidings is installed with the extra.
"""


class Extra(msgspec.Struct, frozen=True):
    """An extra defined in pyproject.toml, and the modules that show whether it is installed."""

    name: str
    modules: tuple[str, ...]

    def is_installed(self) -> bool:
        """Return whether the modules can be found, without importing them."""
        return all(find_spec(module) is not None for module in self.modules)

    def require(self, feature: str) -> None:
        """Raise InvalidRequest with an installation command unless the extra can be used.

        It cannot be used if one of its packages is so old that results can be wrong.
        """
        if not self.is_installed():
            raise InvalidRequest(self.missing_message(feature))
        if _WRONG_IF_OUTDATED.intersection(self.modules):
            _check_versions(self, feature)

    def missing_message(self, feature: str) -> str:
        """Return an error message saying that `feature` requires the extra, and how to install it.

        The command names the packages of the extra rather than Tidings, so it is correct however
        Tidings was installed, and never fetches another project of the same name.
        """
        message = f"{feature} requires the '{self.name}' extra."
        packages = _packages_of(self)
        return f"{message} Install it with: {_install_command(packages)}" if packages else message


def _packages_of(extra: Extra) -> list[str]:
    from importlib import metadata  # noqa: PLC0415 -- slow to import

    try:
        requirements = metadata.requires("tidings") or []
    except metadata.PackageNotFoundError:
        return []
    matches = filter(None, map(_REQUIREMENT.fullmatch, requirements))
    return [match["package"].strip() for match in matches if match["extra"] == extra.name]


@cache  # It has at most one entry for each feature.
def _check_versions(extra: Extra, feature: str) -> None:
    from importlib import metadata  # noqa: PLC0415 -- slow to import

    for floor in filter(None, map(_FLOOR.fullmatch, _packages_of(extra))):
        if floor["name"] not in _WRONG_IF_OUTDATED:
            continue
        with suppress(metadata.PackageNotFoundError):
            installed = metadata.version(floor["name"])
            if _numbers(installed) < _numbers(floor["version"]):
                raise InvalidRequest(
                    f"{feature} requires {floor['name']} {floor['version']} or newer, because the "
                    f"installed {installed} can give wrong values. Upgrade it with: "
                    f"{_install_command([floor[0]])}"
                )


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


def _install_command(packages: list[str]) -> str:
    """Return a shell command that adds packages to this environment with the tool that made it."""
    environment = Path(sys.prefix)
    if (environment / "pipx_metadata.json").exists():
        words = ["pipx", "inject", environment.name, *packages]
    elif find_spec("pip") is None:  # as in the environments of uv
        words = ["uv", "pip", "install", "--python", sys.executable, *packages]
    else:
        words = [sys.executable, "-m", "pip", "install", *packages]
    return shell_line(words)


ARROW = Extra("tables", ("pyarrow",))
"""The extra for Arrow tables and Parquet files. The `sql` extra also provides them."""
AWS = Extra("aws", ("botocore",))
DATABASE_TLS = Extra("databases", ("cryptography",))
ETCD = Extra("etcd", ("grpc",))
KEYSTORES = Extra("oauth", ("cryptography",))
MONGODB = Extra("databases", ("pymongo", "cryptography"))
MYSQL = Extra("databases", ("pymysql", "cryptography"))
OAUTH = Extra("oauth", ("joserfc",))
POSTGRES = Extra("postgres", ("asyncpg",))
REDIS = Extra("databases", ("redis",))
REGISTRY = Extra("registry", ("grpc_tools", "jsonschema"))
S3 = Extra("s3", ("obstore",))
SQL = Extra("sql", ("duckdb", "pyarrow"))
TABLES = Extra("tables", ("pyarrow", "pyiceberg"))
TESTING = Extra("testing", ("cryptography", "joserfc"))
