"""PostgreSQL as production has it: TLS, SCRAM, one address, and optionally PgBouncer."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.servers import databases
from tests.support.servers.databases import POSTGRES_PASSWORD, Server
from tests.support.servers.hosts import Host

ROLE = "broker"

TABLESPACE_BYTES = 4 * 2**30


@dataclass(frozen=True, slots=True)
class ProductionPostgres:
    """A running server, and the means to disturb it."""

    server: Server
    url: str
    """The URL for brokers. It has no password."""
    relay_state: Path
    """The file for `failover_relay.set_state`."""
    tablespace: Path
    pooler: Server | None

    def execute(self, *statements: str) -> None:
        """Run statements as a superuser."""
        _execute(self.server, *statements)

    @contextmanager
    def pooler_paused(self) -> Iterator[None]:
        """Run PgBouncer's PAUSE, and then its RESUME."""
        (process_id,) = self.pooler.process_ids()
        os.kill(process_id, signal.SIGUSR1)
        yield
        os.kill(process_id, signal.SIGUSR2)

    @contextmanager
    def slow_logins(self) -> Iterator[None]:
        """Make the server take a second for each login."""
        self.execute("ALTER SYSTEM SET pre_auth_delay = 1", "SELECT pg_reload_conf()")
        yield
        self.execute("ALTER SYSTEM RESET pre_auth_delay", "SELECT pg_reload_conf()")

    @contextmanager
    def full(self) -> Iterator[None]:
        """Leave no free space in the tablespace. The write-ahead log has its own disk."""
        ballast = self.tablespace / "ballast"
        _mount(
            "-o", f"remount,size={shutil.disk_usage(self.tablespace).used + 2**24}", self.tablespace
        )
        subprocess.run(["cp", "/dev/zero", ballast], capture_output=True, check=False)
        yield
        ballast.unlink()
        _mount("-o", f"remount,size={TABLESPACE_BYTES}", self.tablespace)


def write_password(file: Path, password: str) -> None:
    """Write a file for PGPASSFILE."""
    file.touch(0o600)
    file.write_text(f"*:*:*:{ROLE}:{password}\n")


@contextmanager
def production_postgres(host: Host, *, has_pooler: bool) -> Iterator[ProductionPostgres]:
    """Run the server, which needs root and a private mount namespace."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        certificate, key = databases.make_certificate(folder)
        (access := folder / "pg_hba.conf").write_text(
            f"hostssl all {ROLE} all scram-sha-256\nhost all tidings all trust\n"
        )
        (users := folder / "users").write_text(f'"{ROLE}" "{POSTGRES_PASSWORD}"\n')
        (tablespace := folder / "tablespace").mkdir()
        _mount("-t", "tmpfs", "-o", f"size={TABLESPACE_BYTES}", "none", tablespace)
        stack.callback(subprocess.run, ["umount", tablespace], check=True)
        subprocess.run(["chown", "-R", "postgres:", folder], check=True)
        tls = ["ssl=on", f"ssl_cert_file={certificate}", f"ssl_key_file={key}"]
        entrance = server = stack.enter_context(
            databases.postgres(*tls, f"hba_file={access}", on=host)
        )
        _execute(
            server,
            f"CREATE ROLE {ROLE} LOGIN PASSWORD '{POSTGRES_PASSWORD}'",
            f"CREATE TABLESPACE data OWNER {ROLE} LOCATION '{tablespace}'",
            f"CREATE DATABASE log OWNER {ROLE} TABLESPACE data",
        )
        if has_pooler:
            options = [
                "server_login_retry = 1",  # as the guide advises
                *("auth_type = scram-sha-256", f"auth_file = {users}"),
                *("client_tls_sslmode = require", "server_tls_sslmode = require"),
                *(f"client_tls_cert_file = {certificate}", f"client_tls_key_file = {key}"),
            ]
            pooler = databases.pgbouncer(server.address, *options, size=20, role=ROLE, on=host)
            entrance = stack.enter_context(pooler)
        relay = stack.enter_context(databases.failing_over(entrance, state := folder / "state"))
        url = f"postgres://{ROLE}@{relay.address}/log?sslmode=verify-ca&sslrootcert={certificate}"
        yield ProductionPostgres(server, url, state, tablespace, entrance if has_pooler else None)


def _execute(server: Server, *statements: str) -> None:
    command = [databases.postgres_bin_folder() / "psql", databases.postgres_url(server.address)]
    options = [f"--command={statement}" for statement in statements]
    subprocess.run([*command, "--set=ON_ERROR_STOP=1", *options], check=True, capture_output=True)


def _mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", *arguments], check=True)
