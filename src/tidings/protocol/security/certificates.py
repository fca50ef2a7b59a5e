"""The broker's certificate and key, which are read again when their files change.

New connections then get the new certificate, and open ones stay. While certificate and key do not
match, because only one was replaced so far, the broker keeps the former ones.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from tidings.errors import InvalidRequest
from tidings.ports import Clock
from tidings.protocol.security.pem import as_file, read_pem
from tidings.protocol.security.settings import ClientAuth, PemSource, TlsSettings

logger = logging.getLogger(__name__)

CHECK_INTERVAL_S = 10.0
"""The time between two checks whether the files have changed."""

_MODES = {
    ClientAuth.NONE: ssl.CERT_NONE,
    ClientAuth.REQUESTED: ssl.CERT_OPTIONAL,
    ClientAuth.REQUIRED: ssl.CERT_REQUIRED,
}

_State = tuple[tuple[int, int, int], ...]


class Certificates:
    """The certificate of some listeners, and the authorities for their clients."""

    def __init__(self, settings: TlsSettings) -> None:
        """Read the files.

        Raises:
            InvalidRequest: One of them cannot be used; the text says why.
        """
        self.settings = settings
        self._seen: _State | None = None
        self._complained: _State | None = None
        self.context: ssl.SSLContext
        """The context for new connections."""
        self.own: bytes
        """The broker's own certificate, in DER."""
        self.expires_s: float | None
        """When it expires, in seconds since 1970; None if it is not valid now."""
        self._read()

    async def keep_fresh(self, clock: Clock, tell: Callable[[], None]) -> None:
        """Check the files until cancelled.

        `tell` is called when the certificate has changed, and when it has expired.
        """
        loop = asyncio.get_running_loop()
        was_valid = self.expires_s is not None
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            is_new = await loop.run_in_executor(None, self.renew)
            is_valid = self.expires_s is not None and clock.now_ms() / 1000 < self.expires_s
            if is_new or (was_valid and not is_valid):
                tell()
            was_valid = is_valid

    def following_context(self) -> ssl.SSLContext:
        """Return a context for servers that keep one; it always shows the newest certificate."""

        def follow(connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
            self.renew()
            connection.context = self.context

        context = server_context(self.settings)
        context.sni_callback = follow
        return context

    def renew(self) -> bool:
        """Read the files again if they have changed; return whether the certificate changed."""
        try:
            state = self._state()
            if state == self._seen:
                return False
            self._read()
        except InvalidRequest as error:
            found = self._state_or_none()
            if self._complained != found:
                self._complained = found
                logger.warning("keeps the former certificate: %s", error)
            return False
        logger.info("reloaded the certificate in %s", self.settings.certificate)
        return True

    def _read(self) -> None:
        # A file that changes while it is read is read again.
        state = self._state()
        context = server_context(self.settings)
        first = read_pem(self.settings.certificate, self.settings.key_password).certificates[0]
        self.context, self._seen = context, state
        self.own = ssl.PEM_cert_to_DER_cert(first)
        self.expires_s = expiry_s(self.settings)

    def _state_or_none(self) -> _State | None:
        try:
            return self._state()
        except InvalidRequest:
            return None

    def _state(self) -> _State:
        """Return a value that changes when a file is written or replaced."""
        settings = self.settings
        found = []
        for path in (settings.certificate, settings.key, settings.client_authorities):
            if isinstance(path, Path):
                try:
                    status = path.stat()
                except OSError as error:
                    raise InvalidRequest(f"{path} cannot be read: {error.strerror}.") from error
                found.append((status.st_mtime_ns, status.st_size, status.st_ino))
        return tuple(found)


def server_context(settings: TlsSettings) -> ssl.SSLContext:
    """Return a context for TLS 1.2 and 1.3 with Python's defaults.

    Raises:
        InvalidRequest: A file cannot be used; the text says why.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    load_certificate(context, settings.certificate, settings.key, settings.key_password)
    context.verify_mode = _MODES[settings.client_auth]
    if settings.client_auth is not ClientAuth.NONE:
        if settings.client_authorities is None:
            raise InvalidRequest(
                f"Certificates of clients are {settings.client_auth}, and nothing says which "
                "authorities they may come from. Name a PEM file with --ssl-truststore-location."
            )
        load_authorities(context, settings.client_authorities, settings.client_authorities_password)
    return context


def load_certificate(
    context: ssl.SSLContext, certificate: PemSource, key: PemSource | None, password: str | None
) -> None:
    """Let a context show a certificate.

    Raises:
        InvalidRequest: A source cannot be used; the text says why.
    """
    chain = _certificates(certificate, password)
    keys = read_pem(key or certificate, password).keys
    if not keys:
        needed = "" if password else ", or needs its password: --ssl-key-password-file"
        raise InvalidRequest(f"{key or certificate} has no private key{needed}.")
    with as_file("".join([keys[0], *chain])) as file:
        try:
            # A function, because OpenSSL would ask at the terminal without a password.
            context.load_cert_chain(file, password=lambda: password or "")
        except ssl.SSLError as error:
            raise InvalidRequest(_reason(error, certificate, key, password, keys[0])) from error
        except (OSError, ValueError) as error:
            raise InvalidRequest(f"{key or certificate} cannot be used: {error}.") from error


def load_authorities(
    context: ssl.SSLContext, source: PemSource, password: str | None = None
) -> None:
    """Let a context trust the authorities in a source.

    Raises:
        InvalidRequest: The source cannot be used; the text says why.
    """
    try:
        context.load_verify_locations(cadata="".join(_certificates(source, password)))
    except ssl.SSLError as error:
        raise InvalidRequest(f"{source} cannot be used: {error.reason or error}.") from error


def _certificates(source: PemSource, password: str | None) -> tuple[str, ...]:
    found = read_pem(source, password).certificates
    if not found:
        raise InvalidRequest(f"{source} has no certificate.")
    return found


_WEAKNESSES = {
    "CA_MD_TOO_WEAK": "it is signed with SHA-1 or MD5. Have it signed with SHA-256",
    "CA_KEY_TOO_SMALL": "the key of an issuer is too short. RSA needs 2048 bits",
    "EE_KEY_TOO_SMALL": "its key is too short. RSA needs 2048 bits",
}
"""What clients would refuse, by OpenSSL's reasons."""

_MISMATCHES = ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED")
"""OpenSSL's reasons if a key belongs to another certificate, perhaps one of another type."""

_UNREADABLE = (None, "BAD_DECRYPT", "BAD_PASSWORD_READ")
"""OpenSSL's reasons if it cannot read a key."""


def _reason(
    error: ssl.SSLError,
    certificate: PemSource,
    key: PemSource | None,
    password: str | None,
    text: str,
) -> str:
    if error.reason in _MISMATCHES:
        where = f"{key} is" if key else f"The one in {certificate} is"
        return (
            f"{where} not the private key of the first certificate in {certificate}. The broker's "
            "own certificate comes first, then those of its issuers."
        )
    if error.reason not in _UNREADABLE:
        reason = _WEAKNESSES.get(error.reason, error.reason)
        return f"{certificate} cannot be used: {reason}."
    if password is None and "ENCRYPTED" in text:
        return f"The key in {key or certificate} is encrypted. Add --ssl-key-password-file."
    if password is not None:
        return f"The key in {key or certificate} cannot be read with the password that was given."
    return f"{certificate} cannot be used: {error.reason or error}."


def refusal_of_clients(settings: TlsSettings, host: str) -> str | None:
    """Return why clients that connect to `host` would refuse the certificate; None if not."""
    try:
        _greet_itself(settings, host)
    except ssl.SSLCertVerificationError as error:
        return error.verify_message
    return None


def expiry_s(settings: TlsSettings) -> float | None:
    """Return when the certificate expires, in seconds since 1970; None if it is not valid now."""
    try:
        shown = _greet_itself(settings, None)
    except ssl.SSLCertVerificationError:
        return None
    return ssl.cert_time_to_seconds(str(shown["notAfter"]))


def _greet_itself(settings: TlsSettings, host: str | None) -> Mapping[str, object]:
    """Do a TLS handshake in memory, as a client that trusts this certificate; return it.

    Raises:
        SSLCertVerificationError: Such a client refuses it.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = host is not None
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    load_authorities(context, settings.certificate, settings.key_password)
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(to_client, to_server, server_hostname=host)
    own = server_context(replace(settings, client_auth=ClientAuth.NONE))
    server = own.wrap_bio(to_server, to_client, server_side=True)
    while not _shakes(client.do_handshake):
        _shakes(server.do_handshake)
    shown = client.getpeercert()
    assert shown, "a client verifies what it is shown"
    return shown


def _shakes(step: Callable[[], None]) -> bool:
    """Continue a handshake; return whether it is done."""
    try:
        step()
    except ssl.SSLWantReadError:
        return False
    return True
