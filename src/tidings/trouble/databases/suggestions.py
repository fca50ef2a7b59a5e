"""Builds the `--database` and `--relay` options that a message suggests for a store.

An option refers to the user's own variables wherever it can. It then keeps the syntax that the
service expects, and has the login without showing it. All results are quoted for a shell.
"""

import os
import re
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from tidings.errors import InvalidRequest
from tidings.system.local_ports import is_same_host
from tidings.trouble.databases.sqlite import Sqlite, is_sqlite
from tidings.trouble.databases.variables import login_variables, part_of
from tidings.trouble.relays.addresses import Dependency, read_dependency
from tidings.trouble.server_types import COPYABLE, REDIS


def own_value(variable: str) -> str:
    """Return the argument that passes a variable's own value."""
    return f'{variable}="${variable}"'


def variables_at(host: str, port: int, taken: Collection[str] = ()) -> list[Dependency]:
    """Return the variables with a server's address; without any, those with only its port."""
    addresses, ports = [], []
    for name, value in sorted(os.environ.items()):
        with suppress(InvalidRequest, ValueError):
            if name in taken or (server := read_dependency(name, value)).port != port:
                continue
            if value.isdecimal():
                ports += [server] if part_of(name) == "port" else []
            elif is_same_host(server.host, host):
                addresses.append(server)
    return addresses or ports


def variables_of_file(path: Path) -> list[str]:
    """Return the variables with the address of an SQLite file."""
    names = []
    for name, value in sorted(os.environ.items()):
        with suppress(InvalidRequest, OSError):
            is_address = name.isidentifier() and path.name in value and is_sqlite(value)
            if is_address and Path(Sqlite(value).original.name).resolve() == path:
                names.append(name)
    return names


def database_argument(server: Dependency, protocol: str) -> str:
    """Return the argument of `--database` for a variable; empty if no argument would work."""
    variable = server.variable
    if server.protocol:
        return own_value(variable) if server.database or protocol == REDIS else ""
    own_part = "port" if os.environ[variable].isdecimal() else "both"
    if part_of(variable) != own_part:
        return ""
    prefix = re.sub(r"(?i)(PORT|ADDR(ESS)?)$", "", variable)
    related = [name for name in os.environ if name.startswith(prefix) and name.isidentifier()]
    related.sort(key=len, reverse=True)  # DB_NAME has the last word, rather than DB_POOL_NAME.
    parts = {part_of(name): name for name in related if prefix and os.environ[name]}
    names = [parts["host"], variable] if own_part == "port" and "host" in parts else [variable]
    address = ":".join(f"${name}" for name in names)
    if own_part == "port" and "host" not in parts:
        address = f"localhost:{address}"
    if "database" in parts:
        names.append(parts["database"])
        address += f"/${parts['database']}"
    elif protocol != REDIS:
        return ""
    if len(names) == 1:  # A single variable would get the whole URL.
        names.append(f"{prefix}URL")
    login = f"${parts['user']}" if "user" in parts else ""
    # A password that Tidings finds by itself needs no percent-encoding.
    if parts.get("password") not in (None, login_variables(names[0])[1], "PGPASSWORD"):
        login += f":${parts['password']}"
    return f'{",".join(names)}="{COPYABLE[protocol].schemes[0]}://{login and login + "@"}{address}"'
