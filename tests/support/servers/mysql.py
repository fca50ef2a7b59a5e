"""Runs MySQL or MariaDB, whichever comes first on the path. Its user `root` has no password."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.support.servers.databases import Server
from tests.support.servers.dependencies import Missing, find_program
from tests.support.servers.ports import free_port


@contextlib.contextmanager
def mysql(*settings: str) -> Iterator[Server]:
    """Run a server on loopback. `settings` are further options.

    Raises:
        Missing: None is installed.
    """
    program = shutil.which("mysqld", path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    if program is None:
        raise Missing("neither MySQL nor MariaDB is installed")
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile() as output:
        port = free_port()
        common = ["--no-defaults", f"--datadir={folder}/data", "--innodb-flush-log-at-trx-commit=0"]
        # A server that starts deletes the temporary tables that it finds, even those of another.
        common += [f"--tmpdir={folder}"]
        common += ["--user=root"] * (os.geteuid() == 0)
        options = [f"--port={port}", "--bind-address=127.0.0.1", f"--socket={folder}/socket"]
        if "maria" in Path(program).resolve().name:
            find_program("my_print_defaults")  # The script needs it, from another package.
            login = "--auth-root-authentication-method=normal"
            install = [find_program("mariadb-install-db"), *common, login, "--skip-test-db"]
        else:
            install = [program, *common, "--initialize-insecure"]
            options += ["--mysqlx=off"]
        subprocess.run(install, check=True, stdout=output, stderr=output)
        command, address = [program, *common, *options, *settings], f"127.0.0.1:{port}"
        server = Server(command, address, ready="ready for connections", output=output)
        try:
            server.start()
            yield server
        finally:
            server.kill()
