"""Allocates ports for servers that cannot listen on port 0."""

import random
import socket
import sys

_PORTS = range(20_000, 32_000)
"""Below Linux's ephemeral range, so that no outgoing connection can take one first."""


def free_port() -> int:
    """Return a loopback port that no other test process has chosen.

    The port is reserved because a server may report readiness even if its port is in use.
    """
    if sys.platform != "linux":
        with socket.create_server(("127.0.0.1", 0)) as probe:
            return int(probe.getsockname()[1])
    while True:
        port = random.SystemRandom().choice(_PORTS)
        claim = socket.socket(socket.AF_UNIX)
        try:
            # An abstract socket name reserves the port until this process exits.
            claim.bind(f"\0tidings-tests-{port}")
            with socket.socket() as probe:
                probe.bind(("127.0.0.1", port))
        except OSError:
            claim.close()
        else:
            claim.detach()
            return port
