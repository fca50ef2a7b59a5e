"""Metrics of a broker that requires authentication."""

import asyncio
import re
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from click.testing import CliRunner

from tests.support.kafka.secure_broker import Authority
from tests.support.servers.private_network import private_network
from tidings.cli import main
from tidings.client.metrics_client import read_page

pytestmark = pytest.mark.real

GUEST_METRICS = ("tidings_guests", "tidings_guests_turned_away_total")

registry_urls: list[str] = []
"""`running_broker` appends the URL of its schema registry here."""


@contextmanager
def running_broker(tmp_path: Path, *options: str) -> Iterator[str]:
    """Run a broker; yield its metrics address."""
    authority = Authority(tmp_path)
    users = tmp_path / "users"
    users.write_text("admin:secret\nalice:hidden\n")
    command = [sys.executable, "-m", "tidings", "serve", "--memory", "--metrics-port", "0"]
    command += ["--listen", "SASL_SSL://127.0.0.1:0", "--users-file", str(users)]
    command += ["--ssl-keystore-location", str(authority.issue("broker"))]
    command += ["--super-users", "User:admin", "--no-console", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            assert "listens as SASL_SSL on 127.0.0.1" in process.stdout.readline()
            match = re.fullmatch(r"Metrics are at (\S+)\n", process.stdout.readline())
            assert match
            if "--schema-registry-port" in options:
                registry_match = re.search(
                    r"schema registry is at (\S+)", process.stdout.readline()
                )
                assert registry_match
                registry_urls.append(registry_match[1])
            yield match[1]
        finally:
            process.kill()


def test_http_services_require_login_if_all_listeners_do(
    tmp_path: Path,
) -> None:
    with running_broker(tmp_path, "--schema-registry-port", "0") as url:
        del url
        subjects = f"{registry_urls.pop()}/subjects"
        with pytest.raises(HTTPError, match="401") as raised:
            urlopen(subjects)
        raised.value.close()
        credentials = b64encode(b"admin:secret").decode()
        with urlopen(
            Request(subjects, headers={"Authorization": f"Basic {credentials}"})
        ) as response:
            assert response.read() == b"[]"
    keystore = Authority(tmp_path).issue("broker")
    options = ["--console", "--listen", "SSL://127.0.0.1:0", "--memory"]
    options += ["--ssl-client-auth", "required", "--ssl-keystore-location", str(keystore)]
    options += ["--ssl-truststore-location", str(keystore)]
    result = CliRunner().invoke(main, ["serve", *options])
    assert result.exit_code == 2
    assert "accepts clients without certificates" in result.output


def top(url: str, *options: str, password: str = "") -> tuple[int, str]:
    arguments = ["top", url, "--count", "1", "--interval", "0.01", *options]
    result = CliRunner().invoke(main, arguments, env={"TIDINGS_PASSWORD": password})
    return result.exit_code, result.output


def test_secure_broker_serves_metrics_on_loopback_by_default(tmp_path: Path) -> None:
    with running_broker(tmp_path) as url:
        assert url.startswith("http://127.0.0.1:")
        status, output = top(url)
        assert status == 0, output
        page = read_page(url)
        (expiry,) = page["tidings_certificate_expiry_timestamp_seconds"]
        assert expiry.value > 1_700_000_000
        assert [page[name][0].value for name in GUEST_METRICS] == [0, 0]


@pytest.mark.extended
@private_network()
def test_remote_metrics_require_tls_and_an_authorized_user(tmp_path: Path) -> None:
    with running_broker(tmp_path, "--metrics-host", "0.0.0.0") as url:
        assert url.startswith("https://0.0.0.0:")
        loopback_url = url.replace("0.0.0.0", "127.0.0.1")
        ca_options = ["--ca-file", str(tmp_path / "authority.pem")]
        status, output = top(loopback_url, *ca_options, "--user", "admin", password="secret")
        assert status == 0, output
        for user, password in (("admin", "wrong"), ("alice", "hidden"), ("bob", "x")):
            status, output = top(loopback_url, *ca_options, "--user", user, password=password)
            assert status == 1
            assert "Log in with the name and password" in output
        assert "CERTIFICATE_VERIFY_FAILED" in top(loopback_url, "--tls")[1]
        assert top(loopback_url.replace("https", "http"))[0] == 1


@pytest.mark.extended
@private_network()
def test_unfinished_handshakes_do_not_block_the_metrics(tmp_path: Path) -> None:
    async def scrape_with_idle_connections(port: int) -> None:
        idle = [await asyncio.open_connection("127.0.0.1", port) for _ in range(200)]
        options = ["--ca-file", str(tmp_path / "authority.pem"), "--user", "admin"]
        url = f"https://127.0.0.1:{port}/metrics"
        status, output = top(url, *options, password="secret")
        assert status == 0, output
        for _, writer in idle:
            writer.close()

    with running_broker(tmp_path, "--metrics-host", "0.0.0.0") as url:
        asyncio.run(scrape_with_idle_connections(int(url.split(":")[2].split("/")[0])))
