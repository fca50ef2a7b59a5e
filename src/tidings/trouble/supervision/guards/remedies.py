"""Says which options make an unnamed server or file part of the test."""

import os
import re
import shlex
from collections.abc import Collection, Iterable
from pathlib import Path

from tidings.inputs.addresses import read_address, write_address
from tidings.system.local_ports import is_local, is_same_host
from tidings.trouble.databases.suggestions import (
    database_argument,
    own_value,
    variables_at,
    variables_of_file,
)
from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.server_types import COPYABLE, KAFKA, REDIS
from tidings.trouble.supervision.task import FOLDER_VARIABLE

_PROTOCOLS = {server.name: protocol for protocol, server in COPYABLE.items()}

_PLACEHOLDER = re.compile(r" '?NAME\b")
_LEGEND = "NAME is the variable from which it reads the address."


def server_remedy(address: str, store: str, taken: Collection[str], *, has_stack: bool) -> str:
    """Return the advice for a server or a Unix socket. Other options set the variables `taken`."""
    is_socket, protocol = address.startswith(("/", "@")), _PROTOCOLS.get(store)
    host, port = ("", 0) if is_socket else read_address(address)
    servers = [] if is_socket else variables_at(host, port, taken)
    url, sentences = address, []
    if protocol:
        url = f"{COPYABLE[protocol].schemes[0]}://{'localhost' if is_socket else address}"
        url += "" if protocol == REDIS else "/DATABASE"
    unknown = [shlex.quote(f"NAME={url}")]
    if store == KAFKA.name:  # Its variable may list several brokers.
        names = [name for name, value in os.environ.items() if re.search(rf":{port}\b", value)]
        names = [shlex.quote(name) for name in names if name not in taken]
        options = _options("--variable", names or ["NAME"])
        sentences.append(f"To give it the test's broker instead, add {options}.")
    elif has_stack:
        sentences.append(
            f"Add that {'database' if store else 'server'} in a second --compose file."
        )
    elif protocol:
        arguments = [text for server in servers if (text := database_argument(server, protocol))]
        options = _options("--database", arguments or unknown)
        sentences.append(f"To give each run a copy, add {options}.")
    if not (has_stack or is_socket):
        options = _options("--relay", _relay_arguments(address, taken) or unknown)
        condition = "it may write that server" if store else "that is a stub or a test server"
        sentences.append(f"If {condition}, add {options}.")
    if not (store or has_stack or is_socket or any(server.protocol for server in servers)):
        sentences.append("If it is a database, name it with --database.")
    if _PLACEHOLDER.search(" ".join(sentences)):
        sentences.append(_LEGEND + (" Put any login into the address." if protocol else ""))
    if is_socket or not store:
        sentences.append(_allowing(address, servers))
    return " ".join(sentences)


def _allowing(address: str, servers: Iterable[Dependency]) -> str:
    """Return the advice to allow a server, by its name if a variable has the name."""
    advice = "If every run may send it real requests, as with an OAuth issuer, add --allow-server"
    if address.startswith(("/", "@")) or is_local(host := read_address(address).host):
        return f"{advice} {shlex.quote(address)} to the options."
    names = (write_address(s.host, s.port) for s in servers if is_same_host(s.host, host))
    if (name := next(names, address)) != address:
        return f"{advice} {name} to the options."
    return f"{advice} {shlex.quote(address)} to the options, or better the server's host name."


def _relay_arguments(address: str, taken: Collection[str]) -> list[str]:
    host, port = read_address(address)
    servers = variables_at(host, port, taken)
    return [own_value(server.variable) for server in servers if is_same_host(server.host, host)]


def file_remedy(path: Path) -> str:
    """Return the advice for an existing file that `--database` cannot copy."""
    return f"{_allowing_path(path)} Otherwise let it keep that file in ${FOLDER_VARIABLE}."


def database_file_remedy(path: Path, *, can_copy: bool) -> str:
    """Return the advice for a database file. `can_copy` says whether `--database` supports it."""
    if not can_copy:
        return file_remedy(path)
    if names := variables_of_file(path):
        options = _options("--database", map(own_value, names))
        return f"To give each run a copy, add {options}. {_allowing_path(path)}"
    option = f"--database NAME={shlex.quote(str(path))}"
    return f"{_allowing_path(path)} To give each run a copy, add {option} instead. {_LEGEND}"


def _allowing_path(path: Path) -> str:
    # A store stops at the first of its many files, so a single one would not help.
    if re.fullmatch(r"\d{3}", path.parent.name):  # a shard of a cache
        path = path.parent.parent
    elif os.path.lexists(path.with_name("CURRENT")):  # RocksDB or LevelDB
        path = path.parent
    option = f"--allow-path {shlex.quote(str(path))}"
    return f"If every run may change it, as with a cache, add {option} to the options."


def _options(option: str, arguments: Iterable[str]) -> str:
    return " ".join(f"{option} {argument}" for argument in arguments)
