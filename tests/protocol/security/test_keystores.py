"""Java keystores created with `keytool`; see the README in their folder."""

import os
import ssl
from pathlib import Path

import pytest

from tidings.client.security import security_of_file
from tidings.errors import InvalidRequest
from tidings.protocol.security.certificates import Certificates, client_rejection
from tidings.protocol.security.settings import ClientAuth, TlsSettings

KEYSTORES = Path(__file__).parent / "keystores"


@pytest.mark.parametrize("kind", ["p12", "jks"])
def test_broker_can_use_a_java_keystore(kind: str) -> None:
    settings = TlsSettings(
        KEYSTORES / f"broker.{kind}",
        key_password="keystore",
        client_authorities=KEYSTORES / f"trusted.{kind}",
        client_auth=ClientAuth.REQUIRED,
        client_authorities_password="truststore",
    )
    assert client_rejection(settings, "log.example") is None
    trusted = Certificates(settings).context.cert_store_stats()
    assert trusted["x509"] == 1


@pytest.mark.parametrize(
    ("name", "password", "reason"),
    [
        ("broker.p12", "wrong", "broker.p12 cannot be opened: the password is wrong"),
        ("broker.jks", "wrong", "broker.jks cannot be opened: the password is wrong"),
        ("broker.p12", None, "broker.p12 cannot be opened: a password is required"),
        ("broker.jks", None, "broker.jks has no private key, or its password is missing"),
        ("trusted.p12", "truststore", "trusted.p12 has no private key"),
        ("trusted.jks", "truststore", "trusted.jks has no private key"),
    ],
)
def test_keystore_error_names_the_file_and_cause(
    name: str, password: str | None, reason: str
) -> None:
    with pytest.raises(InvalidRequest, match=reason):
        Certificates(TlsSettings(KEYSTORES / name, key_password=password))


@pytest.mark.parametrize("name", ["broker.p12", "broker.jks"])
def test_truncated_keystore_is_rejected(name: str, tmp_path: Path) -> None:
    whole = (KEYSTORES / name).read_bytes()
    file = tmp_path / name
    for size in range(0, len(whole) - 30, 7):
        file.write_bytes(whole[:size])
        with pytest.raises(InvalidRequest):
            Certificates(TlsSettings(file, key_password="keystore"))


@pytest.mark.parametrize("kind", ["p12", "jks"])
def test_client_properties_accept_java_keystores(kind: str, tmp_path: Path) -> None:
    file = tmp_path / "client.properties"
    file.write_text(
        "security.protocol=SSL\nssl.truststore.type=JKS\n"
        f"ssl.truststore.location={KEYSTORES}/trusted.{kind}\nssl.truststore.password=truststore\n"
        f"ssl.keystore.location={KEYSTORES}/broker.{kind}\nssl.keystore.password=keystore\n"
    )
    tls = security_of_file(file).tls
    assert tls is not None
    assert tls.cert_store_stats()["x509"] == 1


def test_der_encoded_ca_certificate_is_trusted(tmp_path: Path) -> None:
    settings = TlsSettings(KEYSTORES / "broker.jks", key_password="keystore")
    authority = tmp_path / "authority.cer"
    authority.write_bytes(Certificates(settings).own)
    file = tmp_path / "client.properties"
    file.write_text(f"security.protocol=SSL\nssl.ca.location={authority}\n")
    tls = security_of_file(file).tls
    assert tls is not None
    assert tls.verify_mode is ssl.CERT_REQUIRED
    assert tls.cert_store_stats()["x509"] == 1


def test_keystore_loads_without_memfd_create(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(os, "memfd_create", raising=False)
    settings = TlsSettings(KEYSTORES / "broker.p12", key_password="keystore")
    assert client_rejection(settings, "log.example") is None
