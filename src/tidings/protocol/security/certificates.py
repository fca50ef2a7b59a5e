"""The broker's certificate and key, which are reloaded when their files change.

New connections then get the new certificate, and open ones are unaffected. If certificate and key
do not match because only one has been replaced so far, the broker keeps the previous pair.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from tidings.errors import InvalidRequest
from tidings.inputs.config_files import read_config_text
from tidings.ports import Clock
from tidings.protocol.security.pem import as_file, read_pem
from tidings.protocol.security.protocols import TLS_RECORD_BYTES
from tidings.protocol.security.settings import ClientAuth, PemSource, TlsSettings

logger = logging.getLogger(__name__)

CHECK_INTERVAL_S = 10.0
"""How often the files are checked for changes."""

_MODES = {
    ClientAuth.NONE: ssl.CERT_NONE,
    ClientAuth.REQUESTED: ssl.CERT_OPTIONAL,
    ClientAuth.REQUIRED: ssl.CERT_REQUIRED,
}

_FileState = tuple[tuple[int, int, int], ...]


class Certificates:
    """The certificate of one or more listeners, and the trusted CAs for client certificates."""

    def __init__(self, settings: TlsSettings) -> None:
        """Load the certificate, key and CA files.

        Raises:
            InvalidRequest: A file cannot be used; the message says why.
        """
        self.settings = settings
        self._loaded_state: _FileState | None = None
        self._warned_state: _FileState | None = None
        self.context: ssl.SSLContext
        """The SSL context for new connections."""
        self.own: bytes
        """The broker's own certificate, in DER."""
        self.expires_s: float | None
        """The certificate's expiry as a Unix timestamp, or None if it is not currently valid."""
        self._read(settings)

    async def keep_fresh(self, clock: Clock, notify: Callable[[], None]) -> None:
        """Poll the files and reload them when they change, until cancelled.

        `notify` is called when the certificate has changed, and when it has expired.
        """
        loop = asyncio.get_running_loop()
        was_valid = self.expires_s is not None
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            is_new = await loop.run_in_executor(None, self.renew)
            is_valid = self.expires_s is not None and clock.now_ms() / 1000 < self.expires_s
            if is_new or (was_valid and not is_valid):
                notify()
            was_valid = is_valid

    def following_context(self) -> ssl.SSLContext:
        """Return a long-lived SSL context that always presents the latest certificate."""

        def follow(connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
            self.renew()
            connection.context = self.context

        context = server_context(self.settings)
        context.sni_callback = follow
        return context

    def renew(self) -> bool:
        """Reload the files if they have changed; return whether the certificate changed."""
        try:
            state = self._state()
            if state == self._loaded_state:
                return False
            self._read(_with_current_password(self.settings))
        except InvalidRequest as error:
            failed_state = self._state_or_none()
            if self._warned_state != failed_state:
                self._warned_state = failed_state
                logger.warning("keeping the previous certificate: %s", error)
            return False
        logger.info("reloaded the certificate in %s", self.settings.certificate)
        return True

    def _read(self, settings: TlsSettings) -> None:
        # If a file changes while it is being read, it is read again.
        state = self._state()
        context = server_context(settings)
        first = read_pem(settings.certificate, settings.key_password).certificates[0]
        self.context, self._loaded_state = context, state
        self.own = ssl.PEM_cert_to_DER_cert(first)
        self.expires_s = expiry_s(settings)

    def _state_or_none(self) -> _FileState | None:
        try:
            return self._state()
        except InvalidRequest:
            return None

    def _state(self) -> _FileState:
        """Return a value that changes when a file is written or replaced."""
        settings = self.settings
        states = []
        for path in (settings.certificate, settings.key, settings.client_authorities):
            if isinstance(path, Path):
                try:
                    status = path.stat()
                except OSError as error:
                    raise InvalidRequest(f"Cannot read {path}: {error.strerror}.") from error
                states.append((status.st_mtime_ns, status.st_size, status.st_ino))
        return tuple(states)


def _with_current_password(settings: TlsSettings) -> TlsSettings:
    """Read the key's password again, unless its file was a pipe or has been removed."""
    if (file := settings.key_password_file) is not None and file.is_file():
        with suppress(OSError, UnicodeError):
            return replace(settings, key_password=read_config_text(file).rstrip("\r\n"))
    return settings


class _RecordReader(ssl.SSLObject):
    """Allocates no more for a read than the one record that it can return.

    Event loops ask for 256 KiB each time. Under a memory limit, each such buffer is mapped and
    unmapped, which nearly halves the rate of small requests.
    """

    def read(self, len: int = 1024, buffer: Any = None) -> bytes:  # noqa: A002, ANN401 -- as in `ssl`
        return super().read(min(len, TLS_RECORD_BYTES), buffer)


def server_context(settings: TlsSettings) -> ssl.SSLContext:
    """Return a server SSL context for TLS 1.2 and 1.3, with Python's defaults.

    Raises:
        InvalidRequest: A file cannot be used; the message says why.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.sslobject_class = _RecordReader
    load_certificate(context, settings.certificate, settings.key, settings.key_password)
    context.verify_mode = _MODES[settings.client_auth]
    if settings.client_auth is not ClientAuth.NONE:
        if settings.client_authorities is None:
            raise InvalidRequest(
                f"Client certificates are {settings.client_auth}, but no certificate authority is "
                "trusted. Pass a PEM file with --ssl-truststore-location."
            )
        # As in Java, each certificate in the truststore is a trust anchor. Otherwise OpenSSL needs
        # the root of an intermediate CA, and tries only one of several with the same subject.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        load_authorities(context, settings.client_authorities, settings.client_authorities_password)
    return context


def load_certificate(
    context: ssl.SSLContext, certificate: PemSource, key: PemSource | None, password: str | None
) -> None:
    """Load a certificate chain and its private key into an SSL context.

    Raises:
        InvalidRequest: A source cannot be used; the message says why.
    """
    chain = _certificates(certificate, password)
    keys = read_pem(key or certificate, password).keys
    if not keys:
        hint = "" if password else ", or its password is missing (--ssl-key-password-file)"
        raise InvalidRequest(f"{key or certificate} has no private key{hint}.")
    with as_file("".join([keys[0], *chain])) as file:
        try:
            # Pass a function, because OpenSSL would otherwise prompt for a password.
            context.load_cert_chain(file, password=lambda: password or "")
        except ssl.SSLError as error:
            raise InvalidRequest(_reason(error, certificate, key, password, keys[0])) from error
        except (OSError, ValueError) as error:
            raise InvalidRequest(f"{key or certificate} cannot be used: {error}.") from error


def load_authorities(
    context: ssl.SSLContext, source: PemSource, password: str | None = None
) -> None:
    """Load trusted CA certificates from a PEM source into an SSL context.

    Raises:
        InvalidRequest: The source cannot be used; the message says why.
    """
    try:
        context.load_verify_locations(cadata="".join(_certificates(source, password)))
    except ssl.SSLError as error:
        raise InvalidRequest(f"{source} cannot be used: {error.reason or error}.") from error


def _certificates(source: PemSource, password: str | None) -> tuple[str, ...]:
    certificates = read_pem(source, password).certificates
    if not certificates:
        raise InvalidRequest(f"{source} has no certificate.")
    return certificates


_WEAKNESSES = {
    "CA_MD_TOO_WEAK": "it is signed with SHA-1 or MD5. Reissue it with SHA-256",
    "CA_KEY_TOO_SMALL": "the key of an issuer is too short. RSA needs 2048 bits",
    "EE_KEY_TOO_SMALL": "its key is too short. RSA needs 2048 bits",
}
"""Explanations of why a certificate is too weak, keyed by OpenSSL reason code."""

_MISMATCHES = ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED")
"""OpenSSL reason codes for a key that does not match the certificate or its key type."""

_UNREADABLE = (None, "BAD_DECRYPT", "BAD_PASSWORD_READ")
"""OpenSSL reason codes for an unreadable key."""


def _reason(
    error: ssl.SSLError,
    certificate: PemSource,
    key: PemSource | None,
    password: str | None,
    text: str,
) -> str:
    if error.reason in _MISMATCHES:
        subject = f"{key} is" if key else f"The key in {certificate} is"
        return (
            f"{subject} not the private key of the first certificate in {certificate}. The "
            "broker's own certificate must come first, followed by its issuers."
        )
    if error.reason not in _UNREADABLE:
        reason = _WEAKNESSES.get(error.reason, error.reason)
        return f"{certificate} cannot be used: {reason}."
    if password is None and "ENCRYPTED" in text:
        return f"The key in {key or certificate} is encrypted. Add --ssl-key-password-file."
    if password is not None:
        return f"The key in {key or certificate} cannot be decrypted with the given password."
    return f"{certificate} cannot be used: {error.reason or error}."


def client_rejection(settings: TlsSettings, host: str) -> str | None:
    """Return why clients that connect to `host` would reject the certificate, or None."""
    try:
        _self_handshake(settings, host)
    except ssl.SSLCertVerificationError as error:
        return error.verify_message
    return None


def expiry_s(settings: TlsSettings) -> float | None:
    """Return the certificate's expiry as a Unix timestamp, or None if it is not currently valid."""
    try:
        peer_certificate = _self_handshake(settings, None)
    except ssl.SSLCertVerificationError:
        return None
    return ssl.cert_time_to_seconds(str(peer_certificate["notAfter"]))


def _self_handshake(settings: TlsSettings, host: str | None) -> Mapping[str, object]:
    """Run an in-memory TLS handshake with a client that trusts the broker's certificate.

    Return the certificate as the client decoded it.

    Raises:
        SSLCertVerificationError: The client rejects the certificate.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = host is not None
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    load_authorities(context, settings.certificate, settings.key_password)
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(to_client, to_server, server_hostname=host)
    own = server_context(replace(settings, client_auth=ClientAuth.NONE))
    server = own.wrap_bio(to_server, to_client, server_side=True)
    while not _advance(client.do_handshake):
        _advance(server.do_handshake)
    peer_certificate = client.getpeercert()
    assert peer_certificate, "the client has verified a certificate"
    return peer_certificate


def _advance(step: Callable[[], None]) -> bool:
    """Continue a handshake; return whether it is done."""
    try:
        step()
    except ssl.SSLWantReadError:
        return False
    return True
