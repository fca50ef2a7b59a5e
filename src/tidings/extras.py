"""The optional dependencies: whether an extra is installed, and how to install it."""

import re
from dataclasses import dataclass
from importlib.util import find_spec

from tidings.errors import InvalidRequest

_REQUIREMENT = re.compile(r"""(?P<package>[^;]+);\s*extra == ['"](?P<extra>\w+)['"]""")


@dataclass(frozen=True, slots=True)
class Extra:
    """An extra of pyproject.toml, and the modules by which a feature detects it."""

    name: str
    modules: tuple[str, ...]

    def is_installed(self) -> bool:
        """Return whether the modules can be found, without importing them."""
        return all(find_spec(module) is not None for module in self.modules)

    def require(self, feature: str) -> None:
        """Raise InvalidRequest, with the command to run, if the extra is not installed."""
        if not self.is_installed():
            raise InvalidRequest(self.missing_message(feature))

    def missing_message(self, feature: str) -> str:
        """Return a message that says that `feature` requires the extra, and how to install it.

        The command names the packages of the extra rather than Tidings, so it is correct however
        Tidings was installed, and never fetches another project of the same name.
        """
        message = f"{feature} requires the '{self.name}' extra."
        packages = " ".join(f"'{package}'" for package in self._packages())
        return f"{message} Install it with: pip install {packages}" if packages else message

    def _packages(self) -> list[str]:
        from importlib import metadata  # noqa: PLC0415 -- slow to import

        try:
            requirements = metadata.requires("tidings") or []
        except metadata.PackageNotFoundError:
            return []
        matches = filter(None, map(_REQUIREMENT.fullmatch, requirements))
        return [match["package"].strip() for match in matches if match["extra"] == self.name]


ARROW = Extra("tables", ("pyarrow",))
"""Arrow tables and Parquet files, which the `sql` extra also provides."""
ETCD = Extra("etcd", ("grpc",))
KEYSTORES = Extra("oauth", ("cryptography",))
OAUTH = Extra("oauth", ("joserfc",))
POSTGRES = Extra("postgres", ("asyncpg",))
REGISTRY = Extra("registry", ("fastavro", "grpc_tools", "jsonschema"))
S3 = Extra("s3", ("obstore",))
SQL = Extra("sql", ("duckdb", "pyarrow"))
TABLES = Extra("tables", ("pyarrow", "pyiceberg"))
TESTING = Extra("testing", ("cryptography", "joserfc"))
