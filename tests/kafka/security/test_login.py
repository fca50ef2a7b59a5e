"""SASL authentication on real sockets: mechanisms, request order and session lifetime."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

import pytest
import scramp
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import batch_of
from tests.support.kafka.secure_broker import (
    LOOPS,
    Authority,
    Client,
    RunningSecureBroker,
    secure_broker,
    with_timeout,
)
from tests.support.servers.private_network import private_network
from tidings.deployment.standalone import new_memory
from tidings.errors import Unavailable
from tidings.kafka.security import authenticator, login
from tidings.kafka.security.users import Users
from tidings.kafka.server import authentication
from tidings.kafka.server.listeners import open_listeners
from tidings.kafka.server.secure_listeners import warn_of_weakness
from tidings.kafka.settings import BrokerSettings, ListenerSettings
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import LoginSettings
from tidings.types import TopicPartition

SASL = SecurityProtocol.SASL_PLAINTEXT
SETTINGS = LoginSettings(first_users=(("alice", "secret"), ("bob", "hidden")))
SCRAM = "SCRAM-SHA-256"

Run = Callable[[Coroutine[Any, Any, None]], None]


@pytest.fixture(params=LOOPS, ids=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Run:
    def run_coroutine(coroutine: Coroutine[Any, Any, None]) -> None:
        with asyncio.Runner(loop_factory=request.param) as runner:
            runner.run(with_timeout(coroutine))

    return run_coroutine


async def handshake(client: Client, mechanism: str, version: int = 1) -> ErrorCode:
    return (await client.request("sasl_handshake", version, mechanism=mechanism)).error_code


async def authenticate(client: Client, message: bytes, version: int = 2) -> Any:
    return await client.request("sasl_authenticate", version, auth_bytes=message)


async def log_in(client: Client, password: str = "secret", user: str = "alice") -> Any:
    """Authenticate with PLAIN; return the response."""
    assert await handshake(client, "PLAIN") is ErrorCode.none
    return await authenticate(client, f"\0{user}\0{password}".encode())


async def log_in_with_scram(client: Client, password: str, user: str = "alice") -> Any:
    assert await handshake(client, SCRAM) is ErrorCode.none
    scram_client = scramp.ScramClient([SCRAM], user, password)
    first = await authenticate(client, scram_client.get_client_first().encode())
    assert first.error_code is ErrorCode.none
    scram_client.set_server_first(first.auth_bytes.decode())
    last = await authenticate(client, scram_client.get_client_final().encode())
    if last.error_code is ErrorCode.none:
        scram_client.set_server_final(last.auth_bytes.decode())
    return last


def login_counts(broker: RunningSecureBroker) -> Any:
    assert broker.serving.connections.guests is not None
    return broker.serving.connections.guests.logins


def with_sasl_broker(
    scenario: Callable[[RunningSecureBroker], Coroutine[Any, Any, None]], **options: Any
) -> Any:
    async def main() -> None:
        settings = LoginSettings(first_users=SETTINGS.first_users, **options)
        async with secure_broker(SASL, login=settings) as broker:
            await scenario(broker)

    return main()


def test_plain_and_scram_logins_set_the_principal(run: Run) -> None:
    async def scenario(broker: RunningSecureBroker) -> None:
        for method in (log_in, log_in_with_scram):
            client = await broker.connect(SASL)
            assert (
                await client.request("api_versions", 4, **SOFTWARE)
            ).error_code is ErrorCode.none
            response = await method(client, "secret")
            assert (response.error_code, response.session_lifetime.total_seconds()) == (0, 0)
            await client.request("metadata", 12, topics=None)
            assert broker.request_peers[-1].client.principal == "User:alice"

    run(with_sasl_broker(scenario))


SOFTWARE = {"client_software_name": "tests", "client_software_version": "1"}


def test_login_works_over_sasl_ssl(run: Run, tmp_path: Any) -> None:
    authority = Authority(tmp_path)

    async def main() -> None:
        protocol = SecurityProtocol.SASL_SSL
        tls = authority.settings()
        async with secure_broker(protocol, login=SETTINGS, tls=tls) as broker:
            client = await broker.connect(protocol, authority.client_context())
            assert (await log_in(client)).error_code is ErrorCode.none
            await client.request("metadata", 12, topics=None)
            assert broker.request_peers[-1].client.principal == "User:alice"

    run(main())


def test_wrong_passwords_and_unknown_users_get_the_same_error(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario(broker: RunningSecureBroker) -> None:
        for method in (log_in, log_in_with_scram):
            messages = []
            for user, password in (("alice", "Secret"), ("carol", "secret"), ("bob", "secret")):
                client = await broker.connect(SASL)
                response = await method(client, password, user)
                assert response.error_code is ErrorCode.sasl_authentication_failed
                messages.append(response.error_message)
                assert await client.is_disconnected()
            assert len(set(messages)) == 1
        assert not broker.request_peers

    run(with_sasl_broker(scenario))
    rejections = [message for message in caplog.messages if message.startswith("rejected ")]
    assert rejections == ["rejected 127.0.0.1: invalid user name or password for 'alice'"]


def test_unsupported_mechanism_allows_a_limited_number_of_retries(run: Run) -> None:
    async def scenario(broker: RunningSecureBroker) -> None:
        client = await broker.connect(SASL)
        response = await client.request("sasl_handshake", 1, mechanism="GSSAPI")
        assert response.error_code is ErrorCode.unsupported_sasl_mechanism
        assert list(response.mechanisms) == ["SCRAM-SHA-256"]
        assert (await log_in_with_scram(client, "secret")).error_code is ErrorCode.none
        client = await broker.connect(SASL)
        for _ in range(authentication.HANDSHAKES_MAX):
            assert await handshake(client, "PLAIN") is ErrorCode.unsupported_sasl_mechanism
        assert await client.is_disconnected()

    run(with_sasl_broker(scenario, mechanisms=(SCRAM,)))


def test_handshake_v0_uses_raw_sasl_frames(run: Run) -> None:
    async def scenario(broker: RunningSecureBroker) -> None:
        client = await broker.connect(SASL)
        assert await handshake(client, "PLAIN", version=0) is ErrorCode.none
        client.write_frame(b"\0alice\0secret")
        assert await client.read() == bytes(4)
        await client.request("metadata", 12, topics=None)
        client = await broker.connect(SASL)
        assert await handshake(client, "PLAIN", version=0) is ErrorCode.none
        client.write_frame(b"\0alice\0wrong")
        assert await client.is_disconnected()

    run(with_sasl_broker(scenario))


def test_invalid_input_before_login_closes_the_connection(run: Run) -> None:
    async def scenario(broker: RunningSecureBroker) -> None:
        async def metadata(client: Client) -> None:
            client.write("metadata", 12, topics=None)

        async def authenticate_first(client: Client) -> None:
            client.write("sasl_authenticate", 2, auth_bytes=b"\0alice\0secret")

        async def metadata_after_handshake(client: Client) -> None:
            await handshake(client, "PLAIN")
            response = await client.request("metadata", 12, topics=[{"name": "news"}])
            assert [topic.error_code for topic in response.topics] == [ErrorCode.illegal_sasl_state]

        async def api_versions_after_handshake(client: Client) -> None:
            await handshake(client, "PLAIN")
            response = await client.request("api_versions", 2)
            assert response.error_code is ErrorCode.illegal_sasl_state
            assert not response.api_keys

        async def large_frame(client: Client) -> None:
            client.writer.write((1024 * 1024).to_bytes(4, "big"))

        async def flood(client: Client) -> None:
            client.writer.write(bytes(200_000))

        async def negative_size(client: Client) -> None:
            client.writer.write(b"\xff" * 20)

        async def garbage(client: Client) -> None:
            client.write_frame(b"GET / HTTP/1.1")

        for send_invalid in (
            metadata,
            authenticate_first,
            metadata_after_handshake,
            api_versions_after_handshake,
            large_frame,
            flood,
            negative_size,
            garbage,
        ):
            client = await broker.connect(SASL)
            await send_invalid(client)
            assert await client.is_disconnected(), send_invalid.__name__
        assert not broker.request_peers

    run(with_sasl_broker(scenario))


def test_request_pipelined_after_the_login_is_answered(run: Run) -> None:
    async def scenario(broker: RunningSecureBroker) -> None:
        client = await broker.connect(SASL)
        await handshake(client, "PLAIN")
        client.write("sasl_authenticate", 2, auth_bytes=b"\0alice\0secret")
        client.write("metadata", 12, topics=None)
        await client.read()
        await client.read()
        assert broker.request_peers[-1].client.principal == "User:alice"

    run(with_sasl_broker(scenario))


def test_unexpected_sasl_request_returns_illegal_sasl_state(run: Run) -> None:
    async def scenario(broker: RunningSecureBroker) -> None:
        authenticated = await broker.connect(SASL)
        await log_in(authenticated)
        for client in (authenticated, await broker.connect("")):
            assert await handshake(client, "PLAIN") is ErrorCode.illegal_sasl_state
            response = await authenticate(client, b"\0alice\0secret")
            assert response.error_code is ErrorCode.illegal_sasl_state
            await client.request("metadata", 12, topics=None)

    run(with_sasl_broker(scenario))


def test_active_session_can_reauthenticate(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(broker: RunningSecureBroker) -> None:
        client = await broker.connect(SASL)
        assert (await log_in(client)).session_lifetime.total_seconds() == 3600
        # An immediate second reauthentication is rejected.
        assert await handshake(client, "PLAIN") is ErrorCode.illegal_sasl_state
        monkeypatch.setattr(login, "RENEWAL_INTERVAL_S", 0.0)
        assert (await log_in(client)).session_lifetime.total_seconds() == 3600
        await client.request("metadata", 12, topics=None)
        response = await log_in(client, "hidden", "bob")
        assert response.error_code is ErrorCode.sasl_authentication_failed
        assert await client.is_disconnected()
        assert {peer.client.principal for peer in broker.request_peers} == {"User:alice"}
        await log_in(await broker.connect(SASL), "wrong")
        assert login_counts(broker) == {"succeeded": 2, "failed": 2, "expired": 0}

    run(with_sasl_broker(scenario, reauth_ms_max=3_600_000))


async def request_forever(client: Client) -> None:
    while True:
        await client.request("metadata", 12, topics=None)


def test_expired_session_allows_only_reauthentication(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(login, "RENEWAL_INTERVAL_S", 0.0)

    async def scenario(broker: RunningSecureBroker) -> None:
        client = await broker.connect(SASL)
        for _ in range(2):
            assert (await log_in(client)).error_code is ErrorCode.none
        with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
            await request_forever(client)
        assert login_counts(broker) == {"succeeded": 2, "failed": 0, "expired": 1}

    run(with_sasl_broker(scenario, reauth_ms_max=1))


@pytest.mark.parametrize("reauth_ms_max", [1, 3_600_000], ids=["expired", "valid"])
def test_expired_session_cannot_produce_on_the_fast_path(run: Run, reauth_ms_max: int) -> None:
    async def main() -> None:
        settings = LoginSettings(first_users=SETTINGS.first_users, reauth_ms_max=reauth_ms_max)
        async with secure_broker(SASL, login=settings, allows_rounds=True) as broker:
            log = broker.serving.broker.log
            await log.create_topic("t")
            client = await broker.connect(SASL)
            await log_in(client)
            await asyncio.sleep(0.01)
            topics = [{"name": "t", "partition_data": [{"index": 0, "records": batch_of()}]}]
            with suppress(asyncio.IncompleteReadError, ConnectionError):
                await client.request("produce", 9, acks=-1, timeout=5000, topic_data=topics)
            assert bool(log.state.end_offset(TopicPartition("t", 0))) is (reauth_ms_max > 1)
            assert broker.request_peers == [], "the request did not take the fast path"

    run(main())


@pytest.mark.extended
@pytest.mark.parametrize(
    ("host", "mechanism", "is_logged"),
    [("0.0.0.0", "PLAIN", True), ("0.0.0.0", SCRAM, False), ("127.0.0.1", "PLAIN", False)],
)
@private_network()
def test_plain_without_tls_on_a_public_listener_logs_a_warning(
    host: str, mechanism: str, is_logged: bool, caplog: pytest.LogCaptureFixture
) -> None:
    settings = BrokerSettings(
        has_unnamed_listener=False,
        listeners=(ListenerSettings("wide", host, 0, protocol=SASL),),
        login=LoginSettings((mechanism,)),
    )
    (listening,) = open_listeners(settings)
    with listening.socket:
        warn_of_weakness(settings, listening)
    assert ("listener wide exposes the passwords" in caplog.text) is is_logged


def test_deleted_initial_user_is_not_recreated_on_restart(run: Run) -> None:
    storage = new_memory()

    async def main() -> None:
        async with secure_broker(SASL, storage=storage, login=SETTINGS) as broker:
            client = await broker.connect(SASL)
            assert (await log_in(client, "hidden", "bob")).error_code is ErrorCode.none
            users = broker.serving.broker.users
            await users.change("bob", dict.fromkeys(users.credentials("bob")))
        async with secure_broker(SASL, storage=storage, login=SETTINGS) as broker:
            bob, alice = await broker.connect(SASL), await broker.connect(SASL)
            response = await log_in(bob, "hidden", "bob")
            assert response.error_code is ErrorCode.sasl_authentication_failed
            assert (await log_in(alice)).error_code is ErrorCode.none

    run(main())


def test_existing_users_can_log_in_while_a_new_user_cannot_be_stored(
    run: Run, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    storage = new_memory()
    monkeypatch.setattr(authenticator, "RETRY_PAUSE_S", 0.0)
    attempts = asyncio.Semaphore(0)
    with_carol = LoginSettings(first_users=(("carol", "x"), *SETTINGS.first_users))

    async def fail(*_: object, **__: object) -> None:
        attempts.release()
        raise Unavailable("no space")

    async def main() -> None:
        async with secure_broker(SASL, storage=storage, login=SETTINGS) as broker:
            await log_in(await broker.connect(SASL))
        monkeypatch.setattr(Users, "change", fail)
        async with secure_broker(SASL, storage=storage, login=with_carol) as broker:
            client = await broker.connect(SASL)
            assert (await log_in(client)).error_code is ErrorCode.none
            for _ in range(3):
                await attempts.acquire()

    run(main())
    # The failure is logged only once, despite the retries.
    assert caplog.text.count("the user 'carol' could not be stored yet: no space") == 1


@pytest.mark.parametrize(
    ("prefix", "reason"),
    [(b"\x16\x03\x01\x02", "it sent TLS data"), (b"GET / HTTP/1.1", "it sent an HTTP request")],
)
def test_tls_or_http_on_a_sasl_plaintext_listener_is_logged(
    run: Run, caplog: pytest.LogCaptureFixture, prefix: bytes, reason: str
) -> None:
    async def scenario(broker: RunningSecureBroker) -> None:
        client = await broker.connect(SASL)
        client.writer.write(prefix)
        assert await client.is_disconnected()

    run(with_sasl_broker(scenario))
    assert f"rejected 127.0.0.1: {reason}" in caplog.text
