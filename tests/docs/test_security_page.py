"""Run the commands in the first section of docs/guides/security.md, and its clients."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.servers import dependencies
from tests.support.servers.brokers import free_port
from tests.support.servers.skipping import skip_if_missing

pytestmark = pytest.mark.real

PAGE = ROOT / "docs" / "guides" / "security.md"


@pytest.mark.extended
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
            clients = PAGE.read_text().split("\n## Clients")[1].replace("9093", port)
            first, second = re.findall(r"```py\n(.*?)```", clients, re.DOTALL)
            for program in (first, second):
                result = shell(shlex.join([sys.executable, "-c", program]))
                assert result.stdout == "['news']\n", result.stderr
            invalid_login = shell(use.replace("first secret", "third secret"))
            assert "SASL_AUTHENTICATION_FAILED" in invalid_login.stderr
            (properties,) = re.findall(r"```properties\n(.*?)```", clients, re.DOTALL)
            (tmp_path / "client.properties").write_text(properties)
            with skip_if_missing():
                java = dependencies.java("-cp", f"{dependencies.kafka_jars()}/*")
            tool = ["org.apache.kafka.tools.TopicCommand", "--list"]
            tool += ["--command-config=client.properties", f"--bootstrap-server=127.0.0.1:{port}"]
            result = shell(shlex.join([*java, *tool]))
            assert result.stdout == "news\n", result.stderr
        finally:
            broker.kill()
