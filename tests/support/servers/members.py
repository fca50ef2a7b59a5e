"""Creates cluster brokers as processes that can be killed, paused and restarted."""

import contextlib
import sys
import tempfile
from collections.abc import Sequence

from tests.support.servers import databases
from tests.support.servers.databases import Server
from tests.support.servers.ports import free_port


def cluster_member(stack: contextlib.ExitStack, options: Sequence[str], port: int = 0) -> Server:
    """Return a broker that has not been started.

    Args:
        stack: Kills the broker when it exits.
        options: The options of `tidings serve`, except for the port.
        port: A free one by default.
    """
    port = port or free_port()
    output = stack.enter_context(tempfile.TemporaryFile())  # noqa: SIM115 -- the stack closes it
    broker = Server(
        [sys.executable, "-m", "tidings", "serve", "--port", str(port), *options],
        f"127.0.0.1:{port}",
        ready="listens on",
        output=output,
        environment=databases.S3_ENVIRONMENT,
    )
    stack.callback(broker.kill)
    return broker
