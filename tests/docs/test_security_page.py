"""Run the commands in the first section of docs/security.md."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.servers.brokers import free_port

pytestmark = pytest.mark.real

PAGE = ROOT / "docs" / "security.md"


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl is not installed")
def test_documented_commands_set_up_tls_and_sasl(tmp_path: Path) -> None:
    section = PAGE.read_text().split("\n## ")[1]
    port = str(free_port())
    prepare, serve, use = (
        block.replace("9093", port) for block in re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    )
    folders = [str(Path(sys.executable).parent), os.environ["PATH"]]
    environment = {**os.environ, "PATH": os.pathsep.join(folders)}

    def shell(commands: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["sh", "-e", "-c", commands],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )

    prepared = shell(prepare)
    assert prepared.returncode == 0, prepared.stderr
    with subprocess.Popen(
        ["sh", "-c", f"exec {serve}"],
        cwd=tmp_path,
        env=environment,
        stdout=subprocess.PIPE,
        text=True,
    ) as broker:
        try:
            assert broker.stdout
            assert f"SASL_SSL on 127.0.0.1:{port}" in broker.stdout.readline()
            valid_login = shell(use)
            assert valid_login.returncode == 0, valid_login.stderr
            assert valid_login.stdout.endswith("hello\n")
            invalid_login = shell(use.replace("first secret", "third secret"))
            assert "SASL_AUTHENTICATION_FAILED" in invalid_login.stderr
        finally:
            broker.kill()
