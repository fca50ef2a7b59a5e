"""Maelstrom options that `tidings challenge` accepts, so that copied commands work.

Maelstrom shares its command line with Jepsen and with other workloads. Most of these options have
no effect on the kafka workload in Maelstrom either.
"""

import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import click

from tidings.challenge.workbench.network import default_services
from tidings.cli.ignored_options import warn_if_given
from tidings.inputs.config_files import read_config_text

_FLAGS: Final = (
    "--no-ssh",
    "--strict-host-key-checking",
    "--leave-db-running",
    "--logging-json",
)
_VALUE_OPTIONS: Final = (
    "--consistency-models",
    "--password",
    "--ssh-private-key",
    "--topology",
    "--username",
)

DEFAULT_NODES: Final = ("n1", "n2", "n3", "n4", "n5")
"""Maelstrom's default node names, used if neither names nor a count are given."""

_NODE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
_CLIENT_NAME: Final = re.compile(r"c[0-9]+")


def without_effect[Command: Callable[..., object]](command: Command) -> Command:
    """Make `command` accept and ignore the options that do not affect the kafka workload."""
    for name in _FLAGS:
        command = click.option(name, is_flag=True, expose_value=False, hidden=True)(command)
    for name in _VALUE_OPTIONS:
        command = click.option(name, expose_value=False, hidden=True)(command)
    return command


def warn_of_maelstrom_options() -> None:
    """Warn of each option on the command line that `without_effect` has added."""
    warn_if_given(" ".join((*_FLAGS, *_VALUE_OPTIONS)), "on the kafka workload")


def name_nodes(
    node_count: int | None, node: Sequence[str], nodes: str | None, nodes_file: Path | None
) -> tuple[str, ...]:
    """Return the names of the nodes, as Maelstrom chooses them.

    Args:
        node_count: `--node-count`, which overrides the others: n0, n1 and so on.
        node: Each `--node`.
        nodes: `--nodes`, comma-separated.
        nodes_file: `--nodes-file`, with one name per line.

    Raises:
        click.UsageError: A name is invalid.
    """
    if node_count is not None:
        return tuple(f"n{index}" for index in range(node_count))
    listed = _read_names(nodes_file) if nodes_file is not None else []
    listed += nodes.split(",") if nodes is not None else []
    names = [name.strip() for name in (*listed, *node)]
    for index, name in enumerate(names):
        if not _NODE_NAME.fullmatch(name):
            raise click.UsageError(f"{name!r} is not a valid node name. Use names such as n1.")
        if _CLIENT_NAME.fullmatch(name) or name in default_services(0):
            raise click.UsageError(f"{name} is reserved for a client or service. Rename the node.")
        if name in names[:index]:
            raise click.UsageError(f"The node name {name} is used twice.")
    return tuple(names) or DEFAULT_NODES


def _read_names(file: Path) -> list[str]:
    try:
        return read_config_text(file).split()
    except (OSError, UnicodeDecodeError) as error:
        raise click.UsageError(f"Cannot read node names from {file}: {error}") from error
