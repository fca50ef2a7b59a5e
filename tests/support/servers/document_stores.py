"""Runs Redis and MongoDB on loopback. They come from conda-forge if they are not installed."""

import contextlib
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.support.servers.databases import Server
from tests.support.servers.dependencies import conda_programs
from tests.support.servers.ports import free_port


def redis_program() -> Path:
    return Path(shutil.which("redis-server") or conda_programs("redis-server") / "redis-server")


def redis(*options: str) -> contextlib.AbstractContextManager[Server]:
    command = [str(redis_program()), "--bind", "127.0.0.1", *options, "--dir"]
    return _running(command, "Ready to accept")


def mongodb(*options: str) -> contextlib.AbstractContextManager[Server]:
    program = shutil.which("mongod") or str(conda_programs("mongodb") / "mongod")
    return _running([program, "--nounixsocket", *options, "--dbpath"], "Waiting for connections")


@contextlib.contextmanager
def _running(command: list[str], ready: str) -> Iterator[Server]:
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile() as output:
        port = free_port()
        server = Server(
            [*command, folder, "--port", str(port)], f"127.0.0.1:{port}", ready=ready, output=output
        )
        try:
            server.start()
            yield server
        finally:
            server.kill()
