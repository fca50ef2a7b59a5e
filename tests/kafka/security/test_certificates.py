"""Loading, reloading and validation of certificate and key files."""

import logging
import ssl
import subprocess
import tracemalloc
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import trustme
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.support.kafka.secure_broker import Authority
from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tidings.errors import InvalidRequest
from tidings.protocol.security.certificates import Certificates, client_rejection
from tidings.protocol.security.settings import ClientAuth, PemText, TlsSettings


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


def split_pem(combined: Path, password: bytes | None = None) -> tuple[Path, Path]:
    """Split a PEM file into a certificate file and an optionally encrypted key file."""
    text = combined.read_bytes()
    encryption: Any = serialization.NoEncryption()
    if password is not None:
        encryption = serialization.BestAvailableEncryption(password)
    key = serialization.load_pem_private_key(text, None).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption
    )
    certificate, key_file = combined.with_suffix(".crt"), combined.with_suffix(".key")
    certificate.write_bytes(text[text.index(b"-----BEGIN CERTIFICATE") :])
    key_file.write_bytes(key)
    return certificate, key_file


def test_renewed_key_can_have_a_new_password(authority: Authority, tmp_path: Path) -> None:
    password_file = tmp_path / "password"
    files = split_pem(authority.issue("broker"), b"first")
    certificates = Certificates(TlsSettings(*files, "first", key_password_file=password_file))
    split_pem(authority.issue("broker"), b"second")
    assert not certificates.renew()
    password_file.write_text("second\n")
    assert certificates.renew()


def test_key_file_can_be_separate_and_encrypted(authority: Authority) -> None:
    combined = authority.issue("broker")
    Certificates(TlsSettings(combined))
    Certificates(TlsSettings(*split_pem(combined)))
    certificate, key = split_pem(combined, b"open")
    Certificates(TlsSettings(certificate, key, "open"))
    for password, reason in ((None, "is encrypted. Add --ssl-key-password"), ("shut", "cannot be")):
        with pytest.raises(InvalidRequest, match=reason):
            Certificates(TlsSettings(certificate, key, password))


PEM_VARIANTS: dict[str, Callable[[str], bytes]] = {
    "UTF-8 BOM": lambda text: b"\xef\xbb\xbf" + text.encode(),
    "UTF-16": lambda text: text.encode("utf-16"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "CR": lambda text: text.replace("\n", "\r").encode(),
    "indented": lambda text: text.replace("\n", "\n    ").encode(),
    "single line": lambda text: text.replace("\n", " ").encode(),
    "escaped newlines": lambda text: text.replace("\n", "\\n").encode(),
    "Latin-1 preamble": lambda text: f"Zertifikat für\n{text}".encode("latin-1"),
    "EC parameters": lambda text: f"{EC_PARAMETERS}{text}".encode(),
}
EC_PARAMETERS = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"


@pytest.mark.parametrize("variant", PEM_VARIANTS)
def test_pem_encoding_and_whitespace_variants_are_accepted(
    authority: Authority, variant: str
) -> None:
    combined = authority.issue("broker")
    expected = Certificates(TlsSettings(combined)).own
    combined.write_bytes(PEM_VARIANTS[variant](combined.read_text()))
    settings = TlsSettings(combined, client_authorities=combined, client_auth=ClientAuth.REQUIRED)
    assert Certificates(settings).own == expected


def test_openssl_trust_attributes_are_ignored(authority: Authority) -> None:
    combined = authority.issue("broker")
    text = combined.read_text()
    der = Certificates(TlsSettings(combined)).own
    with_attributes = ssl.DER_cert_to_PEM_cert(der + bytes.fromhex("300a300806062b0601050507"))
    trusted = with_attributes.replace("CERTIFICATE", "TRUSTED CERTIFICATE")
    combined.write_text(text[: text.index("-----BEGIN CERTIFICATE")] + trusted)
    assert Certificates(TlsSettings(combined)).own == der


@pytest.mark.parametrize("separator", ["\n", " "])
def test_legacy_encrypted_key_is_read(authority: Authority, separator: str) -> None:
    certificate, key = split_pem(authority.issue("broker"))
    encrypted = serialization.load_pem_private_key(key.read_bytes(), None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.BestAvailableEncryption(b"open"),
    )
    assert b"DEK-Info" in encrypted
    key.write_text(encrypted.decode().replace("\n", separator))
    Certificates(TlsSettings(certificate, key, "open"))


def test_load_error_names_the_file_and_the_cause(authority: Authority, tmp_path: Path) -> None:
    combined = authority.issue("broker")
    certificate, key = split_pem(combined)
    _, other = split_pem(authority.issue("other"))
    keystore = tmp_path / "keystore.jks"
    keystore.write_bytes(b"\xfe\xed\xfe\xed\0\0\0\2")
    broken = tmp_path / "broken.pem"
    broken.write_text(combined.read_text().replace("M", "N"))
    missing = tmp_path / "missing.pem"
    for settings, reason in (
        (TlsSettings(missing), "Cannot read .*missing.pem: No such file"),
        (TlsSettings(keystore), "keystore.jks is neither a PEM file.*openssl pkcs12"),
        (TlsSettings(certificate), "broker.crt has no private key"),
        (TlsSettings(key), "broker.key has no certificate"),
        (TlsSettings(certificate, other), "other.key is not the private key of the first cert"),
        (TlsSettings(broken), "broken.pem cannot be used"),
        (
            TlsSettings(PemText("x", "--ssl-keystore-key")),
            "ssl-keystore-key does not contain PEM",
        ),
        (TlsSettings(combined, client_auth=ClientAuth.REQUIRED), "--ssl-truststore-location"),
        (
            TlsSettings(combined, None, None, key, ClientAuth.REQUIRED),
            "broker.key has no certificate",
        ),
    ):
        with pytest.raises(InvalidRequest, match=reason):
            Certificates(settings)


def test_certificate_and_key_are_reloaded_once_they_match(
    authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    certificate, key = split_pem(authority.issue("broker"))
    certificates = Certificates(TlsSettings(certificate, key))
    previous = certificates.context
    assert not certificates.renew()
    new_certificate, new_key = split_pem(authority.issue("next"))
    certificate.write_bytes(new_certificate.read_bytes())
    for _ in range(3):
        assert not certificates.renew()
    assert certificates.context is previous
    assert [
        message for message in caplog.messages if "keeping the previous certificate" in message
    ] != []
    assert len(caplog.messages) == 1
    new_key.replace(key)
    assert certificates.renew()
    assert certificates.context is not previous
    key.unlink()
    assert not certificates.renew()


def test_self_check_detects_wrong_host_and_expired_certificate(authority: Authority) -> None:
    past = datetime(2020, 1, 1, tzinfo=UTC)
    valid = TlsSettings(authority.issue("good", "log.example", "127.0.0.1"))
    expired = TlsSettings(authority.issue("expired", "log.example", not_after=past))
    assert client_rejection(valid, "log.example") is None
    assert client_rejection(valid, "127.0.0.1") is None
    assert "log.test" in str(client_rejection(valid, "log.test"))
    assert "127.0.0.2" in str(client_rejection(valid, "127.0.0.2"))
    assert client_rejection(expired, "log.example") == "certificate has expired"
    assert Certificates(expired).expires_s is None
    expiring = TlsSettings(authority.issue("soon", not_after=datetime(2099, 1, 1, tzinfo=UTC)))
    assert Certificates(expiring).expires_s == datetime(2099, 1, 1, tzinfo=UTC).timestamp()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("bits", "digest", "reason"), [("2048", "-sha1", "SHA-1"), ("1024", "-sha256", "too short")]
)
def test_weak_certificate_is_not_reported_as_a_wrong_password(
    bits: str, digest: str, reason: str, authority: Authority, tmp_path: Path
) -> None:
    issuer, key, request, certificate = (
        str(path)
        for path in (authority.issue("x"), *(tmp_path / name for name in ("key", "csr", "pem")))
    )
    with skip_if_missing():
        openssl = dependencies.find_program("openssl")
    create_request = [
        "req",
        "-newkey",
        f"rsa:{bits}",
        "-passout",
        "pass:right",
        "-subj",
        "/CN=broker",
    ]
    sign = ["x509", "-req", "-in", request, "-CA", issuer, "-set_serial", "7", digest]
    for command in (
        [*create_request, "-keyout", key, "-out", request],
        [*sign, "-out", certificate],
    ):
        subprocess.run([openssl, *command], check=True, capture_output=True)
    settings = TlsSettings(Path(certificate), Path(key), "right")
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, key, "right")
    except ssl.SSLError:
        with pytest.raises(InvalidRequest, match=reason) as raised:
            Certificates(settings)
        assert "password" not in str(raised.value)
    else:
        # OpenSSL 3.6.5 leaves the signature of a server's own certificate to its clients.
        assert digest == "-sha1"
        Certificates(settings)


def test_key_of_a_different_algorithm_is_reported_as_a_mismatch(
    authority: Authority, tmp_path: Path
) -> None:
    certificate, _ = split_pem(authority.issue("broker"))
    key = rsa.generate_private_key(65537, 2048).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    other = tmp_path / "other.key"
    other.write_bytes(key)
    with pytest.raises(InvalidRequest, match="not the private key"):
        Certificates(TlsSettings(certificate, other))


def test_read_does_not_allocate_all_that_it_asks_for(authority: Authority) -> None:
    context = Certificates(authority.settings()).context
    server = context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_side=True)
    tracemalloc.start()
    try:
        with pytest.raises(ssl.SSLWantReadError):
            server.read(64 * 1024 * 1024)
        assert tracemalloc.get_traced_memory()[1] < 32 * 1024 * 1024
    finally:
        tracemalloc.stop()


def accepts(settings: TlsSettings, certificate: Path) -> bool:
    """Return whether the broker completes a TLS handshake with this client certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(certificate)
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = Certificates(settings).context.wrap_bio(to_server, to_client, server_side=True)
    for side in (context.wrap_bio(to_client, to_server), server) * 2:
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
        except ssl.SSLCertVerificationError:
            return False
    return bool(server.getpeercert())


def test_each_truststore_certificate_is_a_trust_anchor(
    authority: Authority, tmp_path: Path
) -> None:
    root = trustme.CA()
    trusted, sibling = root.create_child_ca(), root.create_child_ca()
    pinned = sibling.issue_cert("pinned")
    truststore, file = tmp_path / "truststore.pem", tmp_path / "client.pem"
    truststore.write_bytes(trusted.cert_pem.bytes() + pinned.cert_chain_pems[0].bytes())
    settings = replace(authority.settings(ClientAuth.REQUIRED), client_authorities=truststore)
    for client, is_trusted in (
        (trusted.issue_cert("a"), True),
        (pinned, True),
        (sibling.issue_cert("b"), False),
        (root.issue_cert("c"), False),
    ):
        client.private_key_and_cert_chain_pem.write_to_path(str(file))
        assert accepts(settings, file) is is_trusted
