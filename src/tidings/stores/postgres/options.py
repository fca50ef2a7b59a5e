"""The options of a libpq URL, each of which is honored or refused by name.

asyncpg implements some of them, and sends all others to the server as settings. The server then
refuses every connection. So this module takes out the options that asyncpg lacks.
"""

import errno
import os
import socket
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import parse_qsl

from tidings.errors import InvalidRequest
from tidings.inputs.config_files import COLLECTION_BYTES_MAX, read_config_bytes

TRUST_STORAGE = "trust_storage"
"""The option that allows a server with `fsync` or `full_page_writes` turned off."""

APPLICATION_NAME = "tidings"

CONNECT_TIMEOUT_S = 60
"""The longest time for the handshake with one server, unless the URL sets another."""

_HARMLESS: Mapping[str, tuple[str, ...]] = {
    "channel_binding": ("disable", "prefer"),
    "gssdelegation": ("0",),
    "gssencmode": ("disable", "prefer"),
    "hostaddr": (),
    "load_balance_hosts": ("disable", "random"),
    "max_protocol_version": ("3.0", "3.2", "latest"),
    "min_protocol_version": ("3.0",),
    "oauth_client_id": (),
    "oauth_client_secret": (),
    "oauth_issuer": (),
    "oauth_scope": (),
    "replication": ("0", "false", "no", "off"),
    "require_auth": (),
    "requirepeer": (),
    "scram_client_key": (),
    "scram_server_key": (),
    "sslcertmode": ("allow",),
    "sslcompression": ("0",),
    "sslcrldir": (),
    "sslkeylogfile": (),
    "sslsni": ("1",),
    "target_session_attrs": ("any", "read-write", "primary", "prefer-standby"),
}
"""Options that asyncpg lacks, each with the values that a connection to the primary satisfies."""

_REMEDIES = {
    "channel_binding": " To authenticate the server, use sslmode=verify-full.",
    "hostaddr": " Put the address in place of the host.",
    "target_session_attrs": " Brokers always use the primary.",
}

_TCP_OPTIONS = {
    "keepalives_idle": ("TCP_KEEPIDLE", "TCP_KEEPALIVE"),
    "keepalives_interval": ("TCP_KEEPINTVL",),
    "keepalives_count": ("TCP_KEEPCNT",),
    "tcp_user_timeout": ("TCP_USER_TIMEOUT",),
}
"""The names of each socket option. As in libpq, it has no effect on a system that lacks it."""

_VARIABLES = {
    "channel_binding": "PGCHANNELBINDING",
    "connect_timeout": "PGCONNECT_TIMEOUT",
    "gssencmode": "PGGSSENCMODE",
    "require_auth": "PGREQUIREAUTH",
    "sslrootcert": "PGSSLROOTCERT",
}
"""The environment variables that provide defaults for options of this module."""

_FILES = ("sslcert", "sslcrl", "sslkey", "sslrootcert")


@dataclass(frozen=True, slots=True)
class Options:
    """The parsed options of a URL."""

    for_driver: Mapping[str, str] = field(repr=False)
    """The options that asyncpg implements, and server settings."""
    connect_timeout_s: int
    socket_options: tuple[tuple[int, int, int], ...]
    """The arguments of `setsockopt` for a TCP connection."""
    trusts_storage: bool
    """Whether written data is safe although the server does not sync."""

    def sets(self, setting: str) -> bool:
        """Whether the URL has this server setting, by itself or within `options`."""
        command_line = self.for_driver.get("options", "").replace("-", "_")
        return setting in self.for_driver or f"{setting}=" in command_line

    @classmethod
    def parse(cls, query: str) -> Options:
        """Parse the query string of a URL.

        Raises:
            InvalidRequest: An option is invalid or unsupported.
        """
        options = {
            name: os.environ[variable]
            for name, variable in _VARIABLES.items()
            if os.environ.get(variable)
        }
        options |= parse_qsl(query, keep_blank_values=True)
        options = {name: value for name, value in options.items() if value}
        for name, values in _HARMLESS.items():
            if name in options and options.pop(name) not in values:
                allowed = f", or use {' or '.join(values)}" if values else ""
                raise _invalid(
                    name, f"is not supported. Remove it{allowed}.{_REMEDIES.get(name, '')}"
                )
        _resolve_tls(options)
        fallback_name = options.pop("fallback_application_name", APPLICATION_NAME)
        options.setdefault("application_name", fallback_name)
        if options.get("client_encoding", "auto") == "auto":
            # For asyncpg's spelling, PgBouncer would send a SET before almost every call.
            options["client_encoding"] = "UTF8"
        connect_timeout_s = _pop_integer(options, "connect_timeout", 0) or CONNECT_TIMEOUT_S
        socket_options = _pop_socket_options(options)
        trusts_storage = options.pop(TRUST_STORAGE, None) == "true"
        return cls(options, connect_timeout_s, socket_options, trusts_storage)


def _resolve_tls(options: dict[str, str]) -> None:
    """Replace the spellings of TLS options that asyncpg lacks, and check that the files exist."""
    for name, on, off in (("ssl", "true", None), ("requiressl", "1", "0")):
        value = options.pop(name, off)
        if value == on:
            options.setdefault("sslmode", "require")
        elif value != off:
            raise _invalid(name, "is invalid. Use sslmode instead.")
    if options.get("sslrootcert") == "system":
        if options.setdefault("sslmode", "verify-full") != "verify-full":
            raise _invalid("sslrootcert", "is 'system', which requires sslmode=verify-full.")
        options["sslrootcert"] = ssl.get_default_verify_paths().cafile or ""
        if not options["sslrootcert"]:
            raise _invalid("sslrootcert", "is 'system', but there is no such file. Name one.")
    needs_files = options.get("sslmode", "").startswith(("require", "verify"))
    for name in filter(options.__contains__, _FILES):
        try:
            read_config_bytes(Path(options[name]), COLLECTION_BYTES_MAX)
        except OSError as error:
            # The driver would read an endless file forever.
            if needs_files or error.errno == errno.EFBIG:
                problem = f"names {options[name]}, which cannot be read: {error.strerror}."
                raise _invalid(name, problem) from error


def _pop_socket_options(options: dict[str, str]) -> tuple[tuple[int, int, int], ...]:
    keeps_alive = bool(_pop_integer(options, "keepalives", 1))
    calls = [(socket.SOL_SOCKET, socket.SO_KEEPALIVE, int(keeps_alive))]
    for name, constants in _TCP_OPTIONS.items():
        known = [getattr(socket, constant) for constant in constants if hasattr(socket, constant)]
        if (value := _pop_integer(options, name, 0)) and known:
            calls.append((socket.IPPROTO_TCP, known[0], value))
            with socket.socket() as probe:
                try:
                    probe.setsockopt(*calls[-1])
                except (OSError, OverflowError, TypeError) as error:
                    raise _invalid(name, "is larger than this system allows.") from error
    return tuple(calls)


def _pop_integer(options: dict[str, str], name: str, default: int) -> int:
    """Remove an integer option. As in libpq, a negative value means the same as 0."""
    try:
        return max(int(options.pop(name, default)), 0)
    except ValueError as error:
        raise _invalid(name, "must be an integer.") from error


def _invalid(name: str, problem: str) -> InvalidRequest:
    # The value is omitted, because it may be a secret.
    variable = _VARIABLES.get(name, "")
    origin = f" (or {variable})" if variable in os.environ else ""
    return InvalidRequest(f"The PostgreSQL option {name}{origin} {problem}")
