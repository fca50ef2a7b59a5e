"""Valid and invalid SASL request sequences, compared with Apache Kafka."""

import asyncio
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
import scramp
from click.testing import CliRunner

from tests.support.kafka.broker_in_memory import read_response
from tests.support.kafka.secure_broker import Client
from tests.support.servers import brokers, dependencies
from tests.support.servers.skipping import start_or_skip
from tidings.cli import main

pytestmark = [pytest.mark.extended, pytest.mark.real]

WAIT_TIMEOUT_S = 60.0
CLOSE_GRACE_S = 0.3
"""How long to wait for the broker to close a connection. Kafka closes it after 0.1 s."""

CLOSED = "closed"

JAAS = "org.apache.kafka.common.security"


@contextmanager
def kafka() -> Iterator[int]:
    """Run Apache Kafka with the user `alice`; yield its SASL port."""
    port = brokers.free_port()
    plain = f'{JAAS}.plain.PlainLoginModule required user_alice="secret";'
    scram = f"{JAAS}.scram.ScramLoginModule required;"
    protocols = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
    settings = [
        f"listener.security.protocol.map={protocols}",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
        f"listener.name.sasl_plaintext.plain.sasl.jaas.config={plain}",
        f"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config={scram}",
    ]
    user = 'SCRAM-SHA-256=[name="alice",password="secret"]'
    listeners = [f"SASL_PLAINTEXT://127.0.0.1:{port}"]
    format_options = ["--add-scram", user]
    with brokers.kafka(
        settings=settings,
        format_options=format_options,
        more_listeners=listeners,
        is_measured=False,
    ):
        yield port


@contextmanager
def tidings(folder: Path) -> Iterator[int]:
    port = brokers.free_port()
    users = folder / "users"
    users.write_text("alice:secret\n")
    listening = ["--listen", f"SASL_PLAINTEXT://127.0.0.1:{port}", "--users-file", str(users)]
    with brokers.tidings(*listening, "--sasl-enabled-mechanisms", "PLAIN,SCRAM-SHA-256"):
        yield port


@pytest.fixture(scope="module")
def ports(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[int, int]]:
    """The ports of Tidings and of Kafka."""
    with ExitStack() as stack:
        kafka_port = stack.enter_context(start_or_skip(kafka))
        yield stack.enter_context(tidings(tmp_path_factory.mktemp("tidings"))), kafka_port


async def request(client: Client, module: str, version: int, **values: Any) -> Any:
    """Return the response to a request, or `CLOSED`."""
    client.write(module, version, **values)
    try:
        return read_response(module, version, await client.read())
    except asyncio.IncompleteReadError, ConnectionError:
        return CLOSED


async def handshake(client: Client, mechanism: str = "PLAIN") -> Any:
    return await request(client, "sasl_handshake", 1, mechanism=mechanism)


async def authenticate(client: Client, message: bytes) -> Any:
    return await request(client, "sasl_authenticate", 1, auth_bytes=message)


async def metadata_first(client: Client) -> Any:
    return await request(client, "metadata", 12, topics=None)


async def authenticate_first(client: Client) -> Any:
    return await authenticate(client, b"\0alice\0secret")


async def handshake_twice(client: Client) -> Any:
    await handshake(client)
    return await handshake(client)


async def list_groups_after_handshake(client: Client) -> Any:
    await handshake(client)
    return await request(client, "list_groups", 4)


async def api_versions_after_handshake(client: Client) -> Any:
    await handshake(client, "SCRAM-SHA-256")
    return await request(client, "api_versions", 3)


async def metadata_after_handshake(client: Client) -> Any:
    await handshake(client)
    response = await request(client, "metadata", 12, topics=[{"name": "news"}])
    return response if response == CLOSED else response.topics[0]


def plain(message: bytes) -> Callable[[Client], Awaitable[Any]]:
    async def scenario(client: Client) -> Any:
        await handshake(client)
        return await authenticate(client, message)

    return scenario


async def handshake_after_login(client: Client) -> Any:
    await plain(b"\0alice\0secret")(client)
    return await handshake(client)


async def authenticate_after_login(client: Client) -> Any:
    await plain(b"\0alice\0secret")(client)
    return await authenticate(client, b"\0alice\0secret")


def scram(password: str) -> Callable[[Client], Awaitable[Any]]:
    async def scenario(client: Client) -> Any:
        await handshake(client, "SCRAM-SHA-256")
        scram_client = scramp.ScramClient(["SCRAM-SHA-256"], "alice", password)
        first = await authenticate(client, scram_client.get_client_first().encode())
        scram_client.set_server_first(bytes(first.auth_bytes).decode())
        return await authenticate(client, scram_client.get_client_final().encode())

    return scenario


SCENARIOS: dict[str, Callable[[Client], Awaitable[Any]]] = {
    "metadata first": metadata_first,
    "authenticate first": authenticate_first,
    "handshake twice": handshake_twice,
    "ListGroups after handshake": list_groups_after_handshake,
    "ApiVersions after handshake": api_versions_after_handshake,
    "Metadata after handshake": metadata_after_handshake,
    "correct password": plain(b"\0alice\0secret"),
    "wrong password": plain(b"\0alice\0wrong"),
    "unknown user": plain(b"\0eve\0secret"),
    "different authorization id": plain(b"eve\0alice\0secret"),
    "malformed message": plain(b"secret"),
    "correct SCRAM password": scram("secret"),
    "wrong SCRAM password": scram("wrong"),
    "handshake after login": handshake_after_login,
    "authenticate after login": authenticate_after_login,
}


async def outcome(port: int, scenario: Callable[[Client], Awaitable[Any]]) -> tuple[Any, bool]:
    """Return the last response's error code, and whether the broker then closes the connection."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    client = Client(reader, writer)
    try:
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            response = await scenario(client)
            code = response if response == CLOSED else response.error_code
            if code == CLOSED or code.value not in (0, 34):
                return code, await client.is_disconnected()
        try:
            async with asyncio.timeout(CLOSE_GRACE_S):
                return code, await client.is_disconnected()
        except TimeoutError:
            return code, False
    finally:
        writer.transport.abort()
        await asyncio.sleep(0)


@pytest.mark.parametrize("name", SCENARIOS)
def test_sasl_responses_match_kafka(ports: tuple[int, int], name: str) -> None:
    ours, theirs = (asyncio.run(outcome(port, SCENARIOS[name])) for port in ports)
    assert ours == theirs


@pytest.mark.parametrize("mechanism", [None, "PLAIN", "SCRAM-SHA-256"])
def test_cli_authenticates_to_tidings_and_kafka(
    ports: tuple[int, int], mechanism: str | None
) -> None:
    mechanism_options = ["--mechanism", mechanism] if mechanism else []
    for port in ports:
        arguments = [
            "topics",
            "list",
            "--broker",
            f"127.0.0.1:{port}",
            "--user",
            "alice",
            *mechanism_options,
        ]
        result = CliRunner().invoke(main, arguments, env={"TIDINGS_PASSWORD": "secret"})
        assert result.exit_code == 0, result.output


def test_kafka_configs_tool_creates_a_scram_user(ports: tuple[int, int], tmp_path: Path) -> None:
    address = f"127.0.0.1:{ports[0]}"
    config = tmp_path / "admin.properties"
    login = f'{JAAS}.scram.ScramLoginModule required username="alice" password="secret";'
    config.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"
        f"sasl.jaas.config={login}\n"
    )
    java = dependencies.java("-cp", f"{dependencies.kafka_jars()}/*")
    tool = [*java, "org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", address]
    user = ["--command-config", str(config), "--entity-type", "users", "--entity-name", "bob"]
    added = subprocess.run(
        [*tool, *user, "--alter", "--add-config", "SCRAM-SHA-256=[password=hidden]"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert added.returncode == 0, added.stdout + added.stderr
    arguments = [
        "users",
        "list",
        "--broker",
        address,
        "--user",
        "bob",
        "--mechanism",
        "SCRAM-SHA-256",
    ]
    result = CliRunner().invoke(main, arguments, env={"TIDINGS_PASSWORD": "hidden"})
    assert "bob" in result.output
