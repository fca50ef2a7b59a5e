"""Options in libpq URLs either take effect or are rejected with an error that names them."""

import os
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random
from urllib.parse import parse_qs, unquote, urlsplit

import pytest

from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tidings.errors import InvalidRequest, Unavailable
from tidings.stores.postgres import open_postgres
from tidings.stores.postgres.address import PostgresAddress
from tidings.stores.postgres.servers import Servers

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def server() -> Iterator[databases.Server]:
    with start_or_skip(databases.postgres) as running:
        yield running


def open_with(address: str, options: str) -> None:
    async def main() -> None:
        async with open_postgres(f"{databases.postgres_url(address)}&{options}", Random(1)):
            pass

    run_real(main())


@pytest.mark.extended
@pytest.mark.parametrize(
    "options",
    [
        "connect_timeout=10&keepalives=1&channel_binding=prefer",
        "connect_timeout=0&keepalives=0&gssencmode=disable&sslcompression=0&sslsni=1",
        "load_balance_hosts=random&target_session_attrs=read-write&client_encoding=auto",
        "hostaddr=&requiressl=0&sslcertmode=allow&sslrootcert=/unused/without/tls",
    ],
)
def test_supported_options_are_accepted(server: databases.Server, options: str) -> None:
    open_with(server.address, options)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "setting", "value"),
    [
        ("", "application_name", "tidings"),
        (
            "application_name=billing%20log&fallback_application_name=x",
            "application_name",
            "billing log",
        ),
        ("fallback_application_name=fallback", "application_name", "fallback"),
        ("options=-c%20lock_timeout%3D7s", "lock_timeout", "7s"),
        ("lock_timeout=8s", "lock_timeout", "8s"),
    ],
)
def test_settings_reach_the_server(
    server: databases.Server, options: str, setting: str, value: str
) -> None:
    async def main() -> None:
        address = PostgresAddress.parse(f"{databases.postgres_url(server.address)}&{options}")
        connection = (await Servers(address).connect(60)).connection
        assert await connection.fetchval(f"SHOW {setting}") == value
        await connection.close()

    run_real(main())


@pytest.mark.extended
@pytest.mark.skipif(sys.platform != "linux", reason="other systems lack some of these options")
def test_keepalive_options_are_set_on_the_socket(server: databases.Server) -> None:
    options = "keepalives_idle=31&keepalives_interval=7&keepalives_count=4&tcp_user_timeout=9000"

    async def main() -> None:
        address = PostgresAddress.parse(f"{databases.postgres_url(server.address)}&{options}")
        connection = (await Servers(address).connect(60)).connection
        handle = connection._transport.get_extra_info("socket")
        names = "TCP_KEEPIDLE", "TCP_KEEPINTVL", "TCP_KEEPCNT", "TCP_USER_TIMEOUT"
        values = [handle.getsockopt(socket.IPPROTO_TCP, getattr(socket, name)) for name in names]
        assert values == [31, 7, 4, 9000]
        assert handle.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        await connection.close()

    run_real(main())


def test_connect_timeout_applies_to_unresponsive_server() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        pytest.raises(Unavailable, match="no response within 1 s"),
    ):
        open_with(f"127.0.0.1:{silent.getsockname()[1]}", "connect_timeout=1")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("channel_binding=require", "channel_binding is not supported.*sslmode=verify-full"),
        ("require_auth=scram-sha-256", "require_auth is not supported"),
        ("gssencmode=require", "gssencmode is not supported"),
        ("hostaddr=127.0.0.1", "hostaddr is not supported"),
        ("target_session_attrs=standby", "target_session_attrs is not supported"),
        ("connect_timeout=10s", "connect_timeout must be an integer"),
        ("keepalives_count=99999999999", "keepalives_count is larger"),
        ("sslmode=verify-full&sslrootcert=/missing.pem", "sslrootcert names /missing.pem"),
        ("sslmode=require&sslrootcert=system", "requires sslmode=verify-full"),
        ("sslmode=requre", "sslmode"),
        ("sslmode=require", "rejected SSL upgrade"),
        ("pgbouncer=true", 'unrecognized configuration parameter "pgbouncer"'),
        ("lock_timeout=soon", "lock_timeout"),
        ("shared_buffers=1GB", "shared_buffers"),
        ("options=nonsense", "nonsense"),
    ],
)
def test_unsupported_option_error_names_the_option(
    server: databases.Server, options: str, message: str
) -> None:
    with pytest.raises(InvalidRequest, match=message):
        open_with(server.address, options)


@pytest.mark.extended
def test_option_rejected_by_pgbouncer_is_named_in_error(server: databases.Server) -> None:
    with (
        start_or_skip(lambda: databases.pgbouncer(server.address)) as pooler,
        pytest.raises(InvalidRequest, match="lock_timeout"),
    ):
        open_with(pooler.address, "lock_timeout=8s")


def test_pgchannelbinding_environment_variable_is_not_ignored(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PGCHANNELBINDING", "require")
    with pytest.raises(InvalidRequest, match="PGCHANNELBINDING"):
        PostgresAddress.parse("postgres://db/log")
    assert PostgresAddress.parse("postgres://db/log?channel_binding=disable").hosts == ("db",)


def test_ssl_options_are_translated_for_asyncpg(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def translated(options: str) -> dict[str, list[str]]:
        (url,) = PostgresAddress.parse(f"postgres://db/log?{options}").urls
        return parse_qs(urlsplit(url).query)

    roots = tmp_path / "roots.pem"
    roots.touch()
    monkeypatch.setenv(ssl.get_default_verify_paths().openssl_cafile_env, str(roots))
    assert translated("ssl=true")["sslmode"] == ["require"]
    assert translated("sslrootcert=system")["sslmode"] == ["verify-full"]
    assert translated("sslrootcert=system")["sslrootcert"] == [str(roots)]


@pytest.mark.extended
@pytest.mark.parametrize("mode", ["prefer", "require"])
def test_unreadable_home_is_an_error_instead_of_a_wait(server, mode, tmp_path) -> None:
    home = tmp_path / "home"
    home.mkdir(mode=0)
    # Without its capabilities, root cannot read the folder either.
    user = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []
    url = f"{databases.postgres_url(server.address)}&sslmode={mode}"
    command = [*user, sys.executable, "-m", "tidings", "serve", "--port=0", "--store", url]
    variables = {**os.environ, "HOME": str(home)}
    result = subprocess.run(command, env=variables, capture_output=True, check=False, timeout=120)
    home.chmod(0o700)
    assert result.returncode
    assert b"Set HOME" in result.stderr


@pytest.mark.parametrize("password", ["a[b]c", "a@b", "a b'\"", "a%2Fb", "a:b,c"])
def test_driver_gets_an_awkward_password_whole(password: str) -> None:
    (url,) = PostgresAddress.parse(f"postgres://ann:{password}@db/log").urls
    assert url.count("@") == 1
    assert unquote(urlsplit(url).password) == unquote(password)
