"""The TLS settings in a database's address, and the certificate that its relay presents."""

import atexit
import os
import re
import shutil
import ssl
import tempfile
import threading
from collections.abc import Mapping
from functools import cache, cached_property
from pathlib import Path
from urllib.parse import unquote

from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.trouble.relays.addresses import HOST

_SETTING = r"(?i)((?:^|[?&;\s])(?:{})\s*=\s*)('[^']*'|[^&;\s]*)"

_MODE = re.compile(_SETTING.format("ssl[-_ ]?mode"))
_SWITCH = re.compile(_SETTING.format("ssl|tls|requireSSL"))
_ROOT = re.compile(_SETTING.format("sslrootcert|ssl[-_ ]?ca|root ?certificate|tlsCAFile"))
_CERTIFICATE = re.compile(_SETTING.format("ssl[-_ ]?cert(?:ificate)?|tlsCertificateKeyFile"))
_KEY = re.compile(_SETTING.format("ssl[-_ ]?key"))
_CHANNEL_BINDING = re.compile(_SETTING.format("channel[_ ]?binding"))

_MODES = {
    **dict.fromkeys(("disable", "disabled", "none", "false"), "disable"),
    **dict.fromkeys(("require", "required", "true", "skipverify", "noverify"), "require"),
    **dict.fromkeys(("verifyfull", "verifyidentity"), "verify-full"),
    "verifyca": "verify-ca",
    "allow": "allow",
}
"""The name in libpq for each driver's mode, without punctuation."""

_LOCK = threading.Lock()


class Tls:
    """The TLS settings of an address."""

    def __init__(self, address: str, defaults: Mapping[str, str] = {}) -> None:
        """`defaults` may have a `mode`, and the files `root`, `certificate` and `key`."""

        def setting(pattern: re.Pattern[str], name: str = "") -> str:
            match = pattern.search(address)
            return unquote(match[2].strip("'")) if match else defaults.get(name, "")

        mode = setting(_MODE) or setting(_SWITCH, "mode")
        self.mode = _MODES.get(re.sub("[-_]", "", mode.lower()), "")
        """The mode as libpq names it; empty if TLS is used wherever the server offers TLS."""
        self.is_required = self.mode.startswith(("require", "verify"))
        self.root, self.key = setting(_ROOT, "root"), setting(_KEY, "key")
        self.certificate = setting(_CERTIFICATE, "certificate")
        self.has_root_file = os.path.isfile(self.root)  # noqa: PTH113 -- it never raises

    @cached_property
    def context(self) -> ssl.SSLContext:
        """The context for connections to the server.

        Raises:
            InvalidRequest: A file cannot be read.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = self.mode == "verify-full"
        try:
            if self.has_root_file:
                context.load_verify_locations(self.root)
            elif self.mode.startswith("verify"):
                context.load_default_certs()
            else:
                context.verify_mode = ssl.CERT_NONE
            if self.certificate:
                context.load_cert_chain(self.certificate, self.key or None, password="")
        except OSError as error:
            raise InvalidRequest(
                f"cannot read the files for TLS: {error}. Check the certificate and key paths in "
                "the database's address."
            ) from error
        return context

    @cached_property
    def relay_root(self) -> str:
        """The path of a CA file with the certificates in `root` and the relay's CA certificate."""
        authority = _identity()[0]
        descriptor, name = tempfile.mkstemp(".pem", dir=authority.parent)
        with os.fdopen(descriptor, "wb") as file:
            file.write(authority.read_bytes() + Path(self.root).read_bytes())
        Path(name).chmod(0o644)
        return name

    def trusting_relay(self, address: str) -> str:
        """Return an address whose client accepts the relay in place of the server."""
        if self.has_root_file:
            address = _ROOT.sub(lambda match: match[1] + self.relay_root, address)
        return _CHANNEL_BINDING.sub(r"\1disable", address)


def relay_context() -> ssl.SSLContext:
    """Return the context for a relay's clients. It needs the package `cryptography`."""
    return _identity()[1]


def _identity() -> tuple[Path, ssl.SSLContext]:
    with _LOCK:  # Parallel runs must get the same one.
        return _new_identity()


@cache
def _new_identity() -> tuple[Path, ssl.SSLContext]:
    from tidings.protocol.security.certificate_authority import CertificateAuthority  # noqa: PLC0415 -- an extra

    folder = Path(tempfile.mkdtemp(prefix="tidings-relay-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    authority = CertificateAuthority(folder, SystemClock())
    file = authority.issue(HOST, [HOST, "::1", "localhost"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    context.set_alpn_protocols(["postgresql"])
    file.unlink()
    folder.chmod(0o755)  # A service may run as another user. No key is left in it.
    return authority.certificate, context
