"""The entry point and the health check of the container image."""

import json
import os
import shlex
import socket
import sys
from pathlib import Path
from typing import NoReturn

import click

from tidings.cli import main as tidings_command
from tidings.inputs.addresses import read_address

HEALTH_TIMEOUT_S = 4.0

_TOOLS = (
    "kafka-topics",
    "kafka-console-producer",
    "kafka-broker-api-versions",
    "kafka-cluster",
)
_TOOL_FOLDERS = ("usr/bin", "opt/kafka/bin", "opt/bitnami/kafka/bin")

SCRIPTS = {
    "usr/bin/tidings-entrypoint": "entrypoint",
    "usr/bin/tidings-healthcheck": "healthcheck",
    # Compose files with a custom setup command finish by calling a script from Kafka's image.
    "entrypoint.sh": "entrypoint",
    "run.sh": "entrypoint",
    "etc/kafka/docker/run": "entrypoint",
    "etc/confluent/docker/run": "entrypoint",
    "usr/bin/cub": "cub",
    "usr/bin/ub": "cub",
    **{f"usr/bin/{tool}": tool for tool in _TOOLS},
    **{f"{folder}/{tool}.sh": tool for folder in _TOOL_FOLDERS for tool in _TOOLS},
}
"""Maps each wrapper script's path to the program that it runs."""

_API_VERSIONS_REQUEST = bytes.fromhex("0000000a 0012 0000 00000001 ffff")
"""ApiVersions v0 with correlation id 1. Brokers answer it before a client has logged in."""

_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 -- not bound here


def main() -> None:
    """Run the program that the first argument names."""
    match sys.argv[1:]:
        case ["install", root]:
            install_scripts(Path(root))
        case ["entrypoint", *arguments]:
            _start(arguments or ["serve"])
        case ["healthcheck"]:
            _check_health(Path(os.environ["TIDINGS_SERVE_READY_FILE"]))
        case [name, *arguments] if name in SCRIPTS.values():
            from tidings.cli.image.kafka_tools import TOOLS  # noqa: PLC0415 -- slow to import

            TOOLS[name].main(arguments, prog_name=name)
        case _:
            sys.exit(
                f"Specify one of these programs: install, {', '.join(sorted({*SCRIPTS.values()}))}"
            )


def install_scripts(root: Path) -> None:
    """Write the wrapper scripts below `root`."""
    for path, program in SCRIPTS.items():
        script = root / path
        script.parent.mkdir(parents=True, exist_ok=True)
        command = shlex.join([sys.executable, "-P", "-m", "tidings.cli.image", program])
        script.write_text(f'#!/bin/sh\nexec {command} "$@"\n', encoding="utf-8")
        script.chmod(0o755)


def _start(arguments: list[str]) -> NoReturn:
    """Run a `tidings` subcommand or an external program, such as an init container's shell."""
    commands = tidings_command.list_commands(click.Context(tidings_command))
    if arguments[0] in commands or arguments[0].startswith("-"):
        tidings_command.main(arguments, prog_name="tidings")
    try:
        os.execvp(arguments[0], arguments)  # noqa: S606 -- running it is the purpose
    except OSError as error:
        sys.exit(f"Cannot run {arguments[0]}: {error.strerror}")


def _check_health(ready_file: Path) -> None:
    """Exit with a message unless the broker responds. This needs no credentials."""
    try:
        listeners = json.loads(ready_file.read_bytes())["listeners"]
        listener = min(listeners, key=lambda listener: listener["protocol"].endswith("SSL"))
        host, port = read_address(listener["address"])
        address = (_LOOPBACK.get(host, host), port)
        with socket.create_connection(address, HEALTH_TIMEOUT_S) as connection:
            # A TLS listener may require a client certificate, so a successful connection counts as
            # healthy.
            if not listener["protocol"].endswith("SSL"):
                connection.sendall(_API_VERSIONS_REQUEST)
                if not connection.recv(1):
                    sys.exit("The broker closed the connection.")
    except OSError as error:
        sys.exit(f"The broker is not ready: {error}")
