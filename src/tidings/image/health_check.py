"""The health check of the container image.

Kafka's images have none, so `compose up --wait` accepts a container that only offers their tools.
Testcontainers for Node needs one, which must fail while its start script is still on the way. So a
container is healthy if its broker responds, or if nothing suggests that it will have a broker.

The check runs every few seconds, so it is run as a file, and imports only the standard library.
"""

import json
import os
import re
import socket
import sys
from collections.abc import Mapping
from typing import Any

TIMEOUT_S = 4.0

_API_VERSIONS_REQUEST = bytes.fromhex("0000000a 0012 0000 00000001 ffff")
"""ApiVersions v0 with correlation id 1. Brokers answer it before a client has logged in."""

_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 -- not bound here


_BROKER_COMMAND = (
    r"\bserve\b|entrypoint(\.sh)?$|/docker/(run|launch)\b|(^|\s|kafka)/run\.sh|start-kafka\.sh"
)
"""Matches a command line that starts a broker, now or later."""

_IDLE_COMMAND = (
    r"\bsleep +(inf|\d{3}|\d+[mhd])|\btail +-\w*[fF]|\bwhile +(true|:)"
    r"|(^|[\s/])(ba)?sh( -[il])?$|\bcat$"
)
"""Matches a command line that only keeps a container running."""

_LISTENER_VARIABLE = r"KAFKA_(CFG_)?(ADVERTISED_)?LISTENERS"


def expect_broker() -> None:
    """Record that a broker is starting, so that the container is unhealthy if it fails."""
    try:  # noqa: SIM105 -- contextlib is slow to import
        os.close(os.open(_start_marker(), os.O_CREAT | os.O_RDONLY, 0o644))
    except OSError:
        pass  # The broker warns that it cannot write its ready file there.


def _start_marker() -> str:
    ready_file = os.environ.get("TIDINGS_SERVE_READY_FILE")
    return f"{ready_file}.starting" if ready_file else ""


def is_for_broker(command: str, environment: Mapping[str, str]) -> bool:
    """Whether a container with this main process and environment is meant to run a broker."""
    if re.search(_BROKER_COMMAND, command):
        return True
    # A container for tools may share the broker's variables through a YAML anchor.
    has_listeners = any(re.fullmatch(_LISTENER_VARIABLE, name) for name in environment)
    return has_listeners and not re.search(_IDLE_COMMAND, command)


def has_broker_started() -> bool:
    """Whether a broker has begun to start in this container."""
    return os.path.exists(_start_marker())  # noqa: PTH110 -- pathlib is slow to import


def is_broker_expected() -> bool:
    """Whether this container has started a broker, or is meant to."""
    if has_broker_started():
        return True
    with open("/proc/1/cmdline", "rb") as file:  # noqa: PTH123
        command = os.fsdecode(file.read()).replace("\0", " ").strip()
    return is_for_broker(command, os.environ)


def local_listener() -> tuple[str, int, str]:
    """Return the host, port and protocol of the listener that is easiest to use in the container.

    Raises:
        OSError: No broker has started in this container.
    """
    with open(os.environ.get("TIDINGS_SERVE_READY_FILE", ""), "rb") as file:  # noqa: PTH123 -- pathlib is slow to import
        listener = min(json.load(file)["listeners"], key=_obstacles)
    host, _, port = listener["address"].rpartition(":")
    host = host.strip("[]")
    return _LOOPBACK.get(host, host), int(port), listener["protocol"]


def _obstacles(listener: dict[str, Any]) -> tuple[bool, ...]:
    protocol, port = listener["protocol"], listener["address"].rpartition(":")[2]
    is_port_mapped = not listener["advertised"].endswith(f":{port}")
    return protocol.endswith("SSL"), protocol.startswith("SASL"), is_port_mapped


def main() -> None:
    """Exit with a message if the broker does not respond. This needs no credentials."""
    try:
        host, port, protocol = local_listener()
        with socket.create_connection((host, port), TIMEOUT_S) as connection:
            # A TLS listener may require a client certificate, so a successful connection counts as
            # healthy.
            if not protocol.endswith("SSL"):
                connection.sendall(_API_VERSIONS_REQUEST)
                if not connection.recv(1):
                    sys.exit("The broker closed the connection.")
    except OSError as error:
        if not isinstance(error, FileNotFoundError) or is_broker_expected():
            sys.exit(f"The broker is not ready: {error}")


if __name__ == "__main__":
    main()
