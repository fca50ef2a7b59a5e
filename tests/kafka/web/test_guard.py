"""HTTP services require the same security as the Kafka listeners on the same address."""

import asyncio
from types import SimpleNamespace

import pytest

from tests.support.kafka.secure_broker import Authority
from tidings.kafka.server.listeners import Listening
from tidings.kafka.settings import BrokerSettings, ListenerSettings
from tidings.kafka.web.guard import AnonymousAccess, protection_like
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import ClientAuth, TlsSettings
from tidings.web.users import User

OUTSIDE = "10.0.0.1"


class StubPasswords:
    async def verify(self, name: str, password: str) -> bool:
        return (name, password) == ("ann", "secret")


def page_protection(
    page_host: str,
    *listeners: str,
    certificate: TlsSettings | None = None,
    anonymous: AnonymousAccess = AnonymousAccess.ON_LOOPBACK,
):
    """Return the protection of a page on `page_host`, given listeners as `PROTOCOL://HOST`."""
    configured = []
    for number, listener in enumerate(listeners):
        protocol, _, host = listener.partition("://")
        configured.append(
            ListenerSettings(f"l{number}", host, 9092, protocol=SecurityProtocol(protocol))
        )
    settings = BrokerSettings(
        listeners=tuple(configured), has_unnamed_listener=False, tls=certificate
    )
    opened = [
        Listening(
            listener, SimpleNamespace(getsockname=lambda listener=listener: (listener.host, 9092))
        )
        for listener in configured
    ]
    broker = SimpleNamespace(settings=settings, passwords=StubPasswords())
    return protection_like(broker, opened, page_host, "console", anonymous)


def allows(protection, *login: str) -> bool:
    if protection.is_user is None:
        return True
    return bool(login) and asyncio.run(protection.is_user(User(*login), "10.0.0.7"))


@pytest.mark.parametrize(
    ("page_host", "listeners", "allows_anonymous", "allows_ann"),
    [
        ("127.0.0.1", ["PLAINTEXT://127.0.0.1", "SASL_PLAINTEXT://0.0.0.0"], True, True),
        ("127.0.0.1", ["PLAINTEXT://10.0.0.1", "SASL_PLAINTEXT://0.0.0.0"], True, True),
        ("127.0.0.1", ["SASL_PLAINTEXT://127.0.0.1"], False, True),
        (OUTSIDE, ["PLAINTEXT://127.0.0.1", "SASL_PLAINTEXT://0.0.0.0"], False, True),
        (OUTSIDE, ["PLAINTEXT://10.0.0.2", "SASL_PLAINTEXT://0.0.0.0"], False, True),
        (OUTSIDE, ["PLAINTEXT://10.0.0.1", "SASL_PLAINTEXT://0.0.0.0"], False, True),
        (OUTSIDE, ["PLAINTEXT://0.0.0.0", "SASL_PLAINTEXT://127.0.0.1"], False, True),
        ("0.0.0.0", ["PLAINTEXT://10.0.0.1", "SASL_PLAINTEXT://0.0.0.0"], False, True),
        ("::", ["PLAINTEXT://0.0.0.0"], True, True),
        # No listener is reachable on that address, so nobody gets access.
        (OUTSIDE, ["PLAINTEXT://127.0.0.1", "SASL_PLAINTEXT://127.0.0.1"], False, False),
    ],
)
def test_http_service_requires_the_same_login_as_the_listeners(
    page_host: str, listeners: list[str], allows_anonymous: bool, allows_ann: bool
) -> None:
    protection = page_protection(page_host, *listeners)
    assert allows(protection) == allows_anonymous
    assert allows(protection, "ann", "secret") == allows_ann
    assert protection.is_user is None or not allows(protection, "ann", "wrong")


def test_remote_http_service_without_security_logs_a_warning(
    caplog: pytest.LogCaptureFixture,
) -> None:
    assert allows(page_protection(OUTSIDE, "PLAINTEXT://127.0.0.1"))
    assert "anyone who can open the console on 10.0.0.1 has full access" in caplog.text


def test_failed_http_login_is_logged_with_the_client_address(
    caplog: pytest.LogCaptureFixture,
) -> None:
    assert not allows(page_protection("127.0.0.1", "SASL_PLAINTEXT://127.0.0.1"), "ann", "guess")
    assert "rejected 10.0.0.7: invalid user name or password for 'ann'" in caplog.text


@pytest.mark.parametrize(
    ("page_host", "listeners", "is_encrypted"),
    [
        (OUTSIDE, ["SSL://0.0.0.0"], True),
        (OUTSIDE, ["SASL_SSL://0.0.0.0", "PLAINTEXT://127.0.0.1"], True),
        (OUTSIDE, ["SASL_SSL://0.0.0.0", "PLAINTEXT://0.0.0.0"], True),
        (OUTSIDE, ["SSL://0.0.0.0", "PLAINTEXT://0.0.0.0"], False),
        ("127.0.0.1", ["SSL://0.0.0.0"], False),
    ],
)
def test_remote_http_service_uses_tls_unless_it_is_as_open_as_a_plaintext_listener(
    tmp_path, page_host: str, listeners: list[str], is_encrypted: bool
) -> None:
    certificate = TlsSettings(Authority(tmp_path).issue("broker"), client_auth=ClientAuth.NONE)
    protection = page_protection(page_host, *listeners, certificate=certificate)
    assert (protection.tls is not None) == is_encrypted


def test_http_service_is_closed_if_listeners_require_certificates(tmp_path) -> None:
    certificate = TlsSettings(Authority(tmp_path).issue("broker"), client_auth=ClientAuth.REQUIRED)
    protection = page_protection(
        OUTSIDE, "SSL://0.0.0.0", "SASL_SSL://127.0.0.1", certificate=certificate
    )
    assert not allows(protection, "ann", "secret")


@pytest.mark.parametrize(
    ("anonymous", "open_hosts"),
    [
        (AnonymousAccess.NOWHERE, []),
        (AnonymousAccess.ON_LOOPBACK, ["127.0.0.1"]),
        (AnonymousAccess.EVERYWHERE, ["127.0.0.1", "0.0.0.0"]),
    ],
)
@pytest.mark.parametrize("outside", ["SASL_PLAINTEXT", "SSL"])
def test_open_listener_beside_a_closed_one_opens_only_what_is_allowed(
    tmp_path, caplog, anonymous: AnonymousAccess, open_hosts: list[str], outside: str
) -> None:
    caplog.set_level("INFO")
    certificate = TlsSettings(Authority(tmp_path).issue("broker"), client_auth=ClientAuth.REQUIRED)
    listeners = "PLAINTEXT://0.0.0.0", f"{outside}://0.0.0.0"
    for host in ("127.0.0.1", "0.0.0.0"):
        protection = page_protection(host, *listeners, certificate=certificate, anonymous=anonymous)
        assert allows(protection) is (host in open_hosts)
        assert allows(protection, "ann", "secret") is (host in open_hosts or outside != "SSL")
        assert allows(page_protection(host, "PLAINTEXT://0.0.0.0", anonymous=anonymous))
    assert ("TIDINGS_SERVE_HTTP_ANONYMOUS=true" in caplog.text) is (len(open_hosts) < 2)


def test_anonymous_access_opens_nothing_without_an_open_listener() -> None:
    listener, anonymous = "SASL_PLAINTEXT://0.0.0.0", AnonymousAccess.EVERYWHERE
    assert not allows(page_protection(OUTSIDE, listener, anonymous=anonymous))
