"""Says which options make an unnamed server or file part of the test."""

import os
import re
import shlex
from collections.abc import Collection, Iterable
from pathlib import Path

from tidings.inputs.addresses import read_address
from tidings.system.local_ports import is_same_host
from tidings.trouble.databases.suggestions import (
    database_argument,
    own_value,
    variables_at,
    variables_of_file,
)
from tidings.trouble.server_types import COPYABLE, KAFKA, REDIS
from tidings.trouble.supervision.task import FOLDER_VARIABLE

_PROTOCOLS = {server.name: protocol for protocol, server in COPYABLE.items()}

_PLACEHOLDER = re.compile(r" '?NAME\b")
_LEGEND = "NAME is the variable from which it reads the address."


def server_remedy(address: str, store: str, taken: Collection[str], *, has_stack: bool) -> str:
    """Return the advice for a server or a Unix socket. Other options set the variables `taken`."""
    is_socket, protocol = address.startswith("/"), _PROTOCOLS.get(store)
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
        sentences.append("Add that database in a second --compose file.")
    elif protocol:
        arguments = [text for server in servers if (text := database_argument(server, protocol))]
        options = _options("--database", arguments or unknown)
        sentences.append(f"To give each run a copy, add {options}.")
    if not (has_stack or is_socket):
        options = _options("--relay", _relay_arguments(address, taken) or unknown)
        sentences.append(f"If it may write that server, add {options}.")
    remedy = " ".join(sentences)
    if _PLACEHOLDER.search(remedy):
        remedy += f" {_LEGEND}" + (" Put any login into the address." if protocol else "")
    return remedy


def destination_remedy(addresses: Iterable[str], taken: Collection[str], *, has_stack: bool) -> str:
    """Return the advice for servers that are not stores; see `server_remedy`."""
    purpose = "To add faults and compare the requests"
    if has_stack:
        return f"{purpose}, add such a server in a second --compose file."
    if arguments := [text for address in addresses for text in _relay_arguments(address, taken)]:
        return f"{purpose}, add {_options('--relay', dict.fromkeys(arguments))}."
    return f"{purpose}, add --relay NAME=ADDRESS. {_LEGEND}"


def _relay_arguments(address: str, taken: Collection[str]) -> list[str]:
    host, port = read_address(address)
    servers = variables_at(host, port, taken)
    return [own_value(server.variable) for server in servers if is_same_host(server.host, host)]


def file_remedy(path: Path, *, can_copy: bool) -> str:
    """Return the advice for a database file. `can_copy` says whether `--database` supports it."""
    # A sharded cache has one database in each of its numbered folders.
    is_shard = re.fullmatch(r"\d{3}", path.parent.name)
    allowed = shlex.quote(str(path.parent.parent if is_shard else path))
    allow = (
        f"If every run may change it, as with a cache, add --allow-path {allowed} to the options."
    )
    if can_copy and (names := variables_of_file(path)):
        options = _options("--database", map(own_value, names))
        return f"To give each run a copy, add {options}. {allow}"
    if can_copy:
        option = f"--database NAME={shlex.quote(str(path))}"
        return f"{allow} To give each run a copy, add {option} instead. {_LEGEND}"
    return f"{allow} Otherwise let it keep that file in ${FOLDER_VARIABLE}."


def _options(option: str, arguments: Iterable[str]) -> str:
    return " ".join(f"{option} {argument}" for argument in arguments)
