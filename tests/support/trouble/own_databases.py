"""Servers as a developer has them: with TLS, passwords, IPv6 and a Unix socket."""

import os
import re
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.servers.databases import postgres, postgres_bin_folder
from tests.support.servers.mysql import mysql
from tidings.clock import SystemClock
from tidings.protocol.security.certificate_authority import CertificateAuthority

PASSWORD = "secret"

_POSTGRES_STATE = """
select * from pg_authid order by rolname; select * from pg_auth_members order by 1, 2, 3;
select setrole, setconfig from pg_db_role_setting where setdatabase = 0 order by 1;
select name, setting from pg_file_settings order by 1;
select slot_name, restart_lsn, confirmed_flush_lsn from pg_replication_slots order by 1
"""

# MySQL 8 salts a password with random control characters, which would split its line.
_MYSQL_STATE = """
select user, host, hex(authentication_string), super_priv from user order by 1, 2; select * from db;
select * from servers; select @@global.max_connections, @@global.sql_mode, @@global.time_zone
"""


@dataclass
class OwnServer:
    """A running server, and the command lines of its own client."""

    engine: str
    port: int
    socket: str
    authority: Path

    def url(self, database: str = "shop", user: str = "tidings") -> str:
        return f"{self.engine}://{user}:{PASSWORD}@127.0.0.1:{self.port}/{database}"

    def client(self, host: str = "127.0.0.1", *, has_tls: bool = False) -> str:
        """Return a client for a host, for `socket`, or for the server in its `variables`."""
        if self.engine == "postgres":
            place = f"-h {self.socket if host == 'socket' else host} -p {self.port}"
            line = f"PGPASSWORD={PASSWORD} PGSSLMODE={'require' if has_tls else 'disable'} "
            line += f"{postgres_bin_folder()}/psql -XAtq -v ON_ERROR_STOP=1 -U tidings"
        else:
            place = (
                f"-h localhost --protocol=socket -S {self.socket}"
                if host == "socket"
                else f"-h {host} -P {self.port}"
            )
            modes = ("--ssl-mode=disabled --get-server-public-key", "--ssl-mode=required")
            if "maria" in Path(shutil.which("mysql") or "").resolve().name:
                modes = ("--skip-ssl", "--ssl")
            line = f"MYSQL_PWD={PASSWORD} mysql --no-defaults -N -c -u tidings {modes[has_tls]}"
        return line if host == "variables" else f"{line} {place}"

    def execute(self, script: str, database: str = "") -> str:
        return shell(f"echo {shlex.quote(script)} | {self.client()} {database or self.engine}")

    def reset(self, name: str = "shop") -> None:
        """Create a database anew, with one row."""
        self.execute(f"drop database if exists {name}; create database {name};")
        self.execute("create table t (id int primary key); insert into t values (1);", name)

    def whole_dump(self) -> list[str]:
        """Return the lines of both databases, of all logins, and the names of all databases."""
        query = "select datname from pg_database order by 1"
        names = self.execute(query if self.engine == "postgres" else "show databases")
        return "\n".join((self.dump(), self.dump("reports"), names)).splitlines()

    def dump(self, name: str = "shop") -> str:
        """Return a database with its settings and grants, and the server's logins and settings."""
        if self.engine == "postgres":
            dump = shell(f"{postgres_bin_folder()}/pg_dump --create {self.url(name)} || true")
            logins = _POSTGRES_STATE
        else:
            login = f"-h 127.0.0.1 -P {self.port} -u tidings -p{PASSWORD}"
            dump = shell(f"mysqldump --no-defaults {login} --compact -R -B {name} || true")
            logins = _MYSQL_STATE
        return re.sub(r"\\(un)?restrict .*", "", dump) + self.execute(logins)


def shell(line: str) -> str:
    process = subprocess.run(["bash", "-c", line], capture_output=True, text=True, check=False)
    assert not process.returncode, process.stderr
    return process.stdout.strip()


@contextmanager
def own_server(engine: str) -> Iterator[OwnServer]:
    """Run `postgres` or `mysql`, with the administrator `tidings` and the database `reports`."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        authority = CertificateAuthority(folder, SystemClock())
        key = authority.issue("127.0.0.1", ["127.0.0.1", "::1", "localhost"])
        key.chmod(0o600)
        start = _postgres if engine == "postgres" else _mysql
        with start(folder, key) as (address, socket):
            port = int(address.rpartition(":")[2])
            server = OwnServer(engine, port, socket, authority.certificate)
            server.reset("reports")
            yield server


@contextmanager
def _postgres(folder: Path, key: Path) -> Iterator[tuple[str, str]]:
    rules = "local all postgres peer\nlocal all all trust\nhost all all all scram-sha-256\n"
    (folder / "hba").write_text(rules)
    for path in (folder, key) if os.geteuid() == 0 else ():
        shutil.chown(path, "postgres")
    tls = "ssl=on", f"ssl_cert_file={key}", f"ssl_key_file={key}"
    sockets = "listen_addresses=127.0.0.1,::1", f"unix_socket_directories={folder}"
    with postgres(
        "fsync=off", "wal_level=logical", f"hba_file={folder}/hba", *tls, *sockets
    ) as server:
        client = f"psql -X -h {folder} -p {server.address.rpartition(':')[2]} -U tidings postgres"
        shell(f"{client} -c \"alter role tidings password '{PASSWORD}'; create user postgres\"")
        yield server.address, str(folder)


@contextmanager
def _mysql(folder: Path, key: Path) -> Iterator[tuple[str, str]]:
    sockets = "--bind-address=127.0.0.1,::1", f"--socket={folder}/socket"
    with mysql(f"--ssl-cert={key}", f"--ssl-key={key}", *sockets) as server:
        script = f"create user tidings identified by '{PASSWORD}';"
        script += "grant all on *.* to tidings with grant option"
        shell(f'mysql --no-defaults -S {folder}/socket -u root -e "{script}"')
        yield server.address, f"{folder}/socket"
