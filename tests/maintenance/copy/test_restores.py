"""An operator's mistakes around a restore into PostgreSQL."""

import socket
import subprocess
import sys

import asyncpg
import pytest
from click.testing import CliRunner

from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tidings import testing
from tidings.cli.operations.copy import copy
from tidings.deployment.shared import open_shared
from tidings.deployment.stored_retention import RETENTION_CELL, decode_retention

pytestmark = pytest.mark.real


@pytest.mark.extended
def test_restore_after_refused_starts_brings_the_stored_retention(tmp_path):
    with testing.broker(data=tmp_path / "backup") as broker:
        broker.create_topic("ledger")

    async def create_other_cluster():
        connection = await asyncpg.connect(url)
        await connection.execute("CREATE DATABASE other")
        await connection.close()
        async with open_shared(other, other):
            pass

    async def check_retention():
        async with open_shared(url, url) as stores:
            stored = decode_retention(await stores.order.read_cell(RETENTION_CELL))
        assert (stored.values["retention.ms"], stored.brokers) == ("-1", ())

    with (
        start_or_skip(databases.postgres) as server,
        socket.create_server(("127.0.0.1", 0)) as used,
    ):
        url, port = databases.postgres_url(server.address), used.getsockname()[1]
        other = url.replace("/postgres?", "/other?")
        run_real(create_other_cluster())
        serve = [sys.executable, "-m", "tidings", "serve", "--port=0", "--order", url]
        serve += ["--no-console", "--no-schema-registry", "--no-tables"]
        for options, reason in (
            (["--blobs", other], b"belongs to cluster"),
            (["--blobs", url, f"--port={port}"], b"--port"),
            (["--blobs", url, f"--gossip-port={port}"], b"--gossip-port"),
        ):
            assert (
                reason
                in subprocess.run(
                    serve + options, capture_output=True, check=False, timeout=120
                ).stderr
            )
        restore = ["--keep-source", "--from", str(tmp_path / "backup"), "--to"]
        tried = CliRunner().invoke(copy, [*restore, other]).output
        assert "is not empty: it belongs to cluster" in tried
        assert "a new database" in tried
        wrong_blobs = CliRunner().invoke(copy, [*restore, url, "--to-blobs", other]).output
        assert "a blob store of its own" in wrong_blobs
        result = CliRunner().invoke(copy, [*restore, url])
        assert result.exit_code == 0, result.output
        run_real(check_retention())
