"""TLS listeners, on real sockets."""

import asyncio
import logging
import ssl
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest

from tests.support.kafka.secure_broker import LOOPS, Authority, Client, secure_broker, with_timeout
from tests.support.sweeps import sample
from tidings.kafka.server import entrance, guest
from tidings.protocol.security import certificates
from tidings.protocol.security.principal import ANONYMOUS
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import ClientAuth, LoginSettings

SSL, SASL_SSL = SecurityProtocol.SSL, SecurityProtocol.SASL_SSL

Run = Callable[[Coroutine[Any, Any, None]], None]


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


@pytest.fixture(params=LOOPS, ids=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Run:
    def run_coroutine(coroutine: Coroutine[Any, Any, None]) -> None:
        with asyncio.Runner(loop_factory=request.param) as runner:
            runner.run(with_timeout(coroutine))

    return run_coroutine


async def broker_addresses(client: Client) -> list[tuple[str, int]]:
    metadata = await client.request("metadata", 12, topics=None)
    return [(broker.host, broker.port) for broker in metadata.brokers]


def test_each_listener_advertises_its_own_address(run: Run, authority: Authority) -> None:
    async def main() -> None:
        async with secure_broker(SSL, tls=authority.settings()) as broker:
            for name, context in (("SSL", authority.client_context()), ("", None)):
                client = await broker.connect(name, context)
                assert await broker_addresses(client) == [tuple(broker.address_of(name)[:2])]
            assert [peer.client.principal for peer in broker.request_peers] == [
                ANONYMOUS,
                ANONYMOUS,
            ]

    run(main())


def test_failed_broker_closes_its_listeners(run: Run, authority: Authority) -> None:
    addresses = []

    async def run_and_fail() -> None:
        async with secure_broker(SSL, tls=authority.settings()) as broker:
            addresses.extend(broker.address_of(name)[:2] for name in ("SSL", ""))
            raise ValueError

    async def main() -> None:
        with pytest.raises(ExceptionGroup):
            await run_and_fail()
        assert len(addresses) == 2
        for host, port in addresses:
            with pytest.raises(ConnectionRefusedError):
                await asyncio.open_connection(host, port)

    run(main())


def test_large_requests_and_responses_work_over_tls(run: Run, authority: Authority) -> None:
    async def main() -> None:
        async with secure_broker(SSL, tls=authority.settings()) as broker:
            client = await broker.connect("SSL", authority.client_context())
            topics = [
                {
                    "name": f"{number:0200}",
                    "num_partitions": 1,
                    "replication_factor": 1,
                    "assignments": [],
                    "configs": [],
                }
                for number in range(3000)
            ]
            # Version 5 also returns every config of every topic.
            await client.request(
                "create_topics",
                sample(4, sweep=5),
                topics=topics,
                timeout=30_000,
                validate_only=False,
            )
            assert len((await client.request("metadata", 12, topics=None)).topics) == 3000

    run(main())


@pytest.mark.parametrize("client_auth", [ClientAuth.REQUESTED, ClientAuth.REQUIRED])
def test_client_certificate_determines_the_principal(
    run: Run, authority: Authority, client_auth: ClientAuth
) -> None:
    async def main() -> None:
        rules = "RULE:CN=(.*?),OU=it.*/$1/L,DEFAULT"
        async with secure_broker(SSL, tls=authority.settings(client_auth, rules)) as broker:
            names = {"organization_name": "Example, Inc", "common_name": "Alice"}
            for unit in ("it", "sales"):
                file = authority.issue(unit, organization_unit_name=unit, **names)
                client = await broker.connect("SSL", authority.client_context(file))
                await broker_addresses(client)
        principals = [peer.client.principal for peer in broker.request_peers]
        assert principals == ["User:alice", r"User:CN=Alice,OU=sales,O=Example\, Inc"]

    run(main())


def test_listeners_have_independent_tls_and_sasl_settings(run: Run, tmp_path: Path) -> None:
    authorities = {name: Authority(tmp_path / name) for name in ("inside", "outside")}
    inside, outside = authorities.values()
    login = LoginSettings(("PLAIN",), first_users=(("alice", "secret"),))
    sasl = {"tls": outside.settings(ClientAuth.REQUIRED), "login": login}

    async def main() -> None:
        async with secure_broker(
            SSL, SASL_SSL, listener_settings={SASL_SSL: sasl}, tls=inside.settings()
        ) as broker:
            await broker_addresses(await broker.connect("SSL", inside.client_context()))
            context = outside.client_context(outside.issue("client", common_name="x"))
            client = await broker.connect("SASL_SSL", context)
            response = await client.request("sasl_handshake", 1, mechanism="SCRAM-SHA-256")
            assert response.mechanisms == ("PLAIN",)
            await client.request("sasl_handshake", 1, mechanism="PLAIN")
            await client.request("sasl_authenticate", 1, auth_bytes=b"\0alice\0secret")
            await broker_addresses(client)
            # SASL determines the principal, but the certificate is still required.
            assert broker.request_peers[-1].client.principal == "User:alice"
            client = await broker.connect("SASL_SSL", outside.client_context())
            assert await client.is_disconnected()

    run(main())


def test_missing_client_certificate_is_anonymous_unless_required(
    run: Run, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with secure_broker(SSL, tls=authority.settings(ClientAuth.REQUESTED)) as broker:
            client = await broker.connect("SSL", authority.client_context())
            await broker_addresses(client)
            assert broker.request_peers[0].client.principal == ANONYMOUS
        async with secure_broker(SSL, tls=authority.settings(ClientAuth.REQUIRED)) as broker:
            client = await broker.connect("SSL", authority.client_context())
            with pytest.raises((ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)):
                await broker_addresses(client)
            assert not broker.request_peers

    run(main())
    assert "rejected 127.0.0.1: it sent no certificate" in caplog.text


def test_certificate_without_a_matching_mapping_rule_is_rejected(
    run: Run, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        settings = authority.settings(ClientAuth.REQUIRED, "RULE:CN=a/a/")
        async with secure_broker(SSL, tls=settings) as broker:
            file = authority.issue("client", common_name="b")
            client = await broker.connect("SSL", authority.client_context(file))
            assert await client.is_disconnected()

    run(main())
    assert "no rule matches the name in its certificate" in caplog.text


def test_stalled_handshakes_do_not_affect_other_clients(
    run: Run, authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(entrance, "GUESTS_MAX", 20)

    async def main() -> None:
        async with secure_broker(SSL, tls=authority.settings()) as broker:
            established = await broker.connect("SSL", authority.client_context())
            await broker_addresses(established)
            idle = [await broker.connect("SSL") for _ in range(50)]
            for client in idle[::2]:
                # Send only the start of a handshake.
                client.writer.write(b"\x16\x03\x01\x02\x00\x01")
            # The oldest pending connections are closed to make room for new ones.
            for client in idle[:30]:
                assert await client.is_disconnected()
            newcomer = await broker.connect("SSL", authority.client_context())
            assert await broker_addresses(newcomer) == await broker_addresses(established)

    run(main())


def test_connection_is_closed_after_the_handshake_timeout(
    run: Run,
    authority: Authority,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(entrance, "GUEST_TIMEOUT_S", 0.05)
    assert guest.GUEST_TIMEOUT_S > 1, "the default must allow for slow clients"

    async def main() -> None:
        async with secure_broker(SSL, tls=authority.settings()) as broker:
            assert await (await broker.connect("SSL")).is_disconnected()

    run(main())
    assert "it did not authenticate within" in caplog.text


def test_each_distinct_client_error_is_logged_once(
    run: Run, authority: Authority, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        settings = authority.settings(ClientAuth.REQUIRED)
        async with secure_broker(SSL, tls=settings) as broker:
            for _ in range(3):
                client = await broker.connect("SSL")
                client.writer.write(b"\0\0\0\x0a\0\x12\0\0\0\0\0\1\xff\xff")
                assert await client.is_disconnected()
            # Another client at the same address has a different error.
            untrusted = Authority(tmp_path / "other").issue("eve", common_name="eve")
            client = await broker.connect("SSL", authority.client_context(untrusted))
            assert await client.is_disconnected()

    run(main())
    rejections = [message for message in caplog.messages if message.startswith("rejected ")]
    assert rejections == [
        "rejected 127.0.0.1: it sent plaintext to a TLS listener",
        (
            "rejected 127.0.0.1: its certificate failed verification: "
            "unable to get local issuer certificate"
        ),
    ]


def test_new_connections_get_the_reloaded_certificate(
    run: Run,
    authority: Authority,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(certificates, "CHECK_INTERVAL_S", 0.01)
    caplog.set_level(logging.INFO)

    async def serial_number(broker: Any) -> int:
        client = await broker.connect("SSL", authority.client_context())
        return client.writer.get_extra_info("peercert")["serialNumber"]

    async def main() -> None:
        async with secure_broker(SSL, tls=authority.settings()) as broker:
            previous = await serial_number(broker)
            authority.issue("broker")
            while await serial_number(broker) == previous:
                pass

    run(main())
    assert "reloaded the certificate" in caplog.text


def test_certificate_for_the_wrong_host_is_logged_at_startup(
    run: Run, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    settings = authority.settings()
    authority.issue("broker", "log.example")

    async def main() -> None:
        async with secure_broker(SSL, tls=settings):
            pass

    run(main())
    assert "clients that connect to 127.0.0.1 will refuse the certificate" in caplog.text


def test_certificate_for_the_wrong_host_is_logged_on_reload(
    run: Run,
    authority: Authority,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(certificates, "CHECK_INTERVAL_S", 0.01)

    async def main() -> None:
        async with secure_broker(SSL, tls=authority.settings()):
            assert not caplog.messages
            authority.issue("broker", "log.example")
            while not caplog.messages:  # noqa: ASYNC110 -- caplog has no event to await
                await asyncio.sleep(0.01)

    run(main())
    assert "clients that connect to 127.0.0.1 will refuse the certificate" in caplog.text


class CountingClock:
    """A manually advanced clock that counts how often it is read."""

    def __init__(self) -> None:
        self.now = 0
        self.reads = 0

    def now_ms(self) -> int:
        self.reads += 1
        return self.now


def test_expiring_certificate_is_logged_once(
    run: Run, authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(certificates, "CHECK_INTERVAL_S", 0.001)
    clock, warning_times = CountingClock(), []
    certificate = certificates.Certificates(authority.settings())
    assert certificate.expires_s is not None

    async def main() -> None:
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(
                certificate.keep_fresh(clock, lambda: warning_times.append(clock.now))
            )
            for now_ms in (0, 10**14):
                clock.now = now_ms
                target = clock.reads + 5
                while clock.reads < target:  # noqa: ASYNC110 -- the clock has no event to await
                    await asyncio.sleep(0.001)
            task.cancel()

    run(main())
    assert warning_times == [10**14]
