"""Parses `etcd://` URLs.

    etcd://[user:password@]host:port[,host:port …][/prefix]
    etcds://…[?ca=FILE][&cert=FILE&key=FILE]

`etcds` uses TLS: `ca` is the CA certificate for the members, and `cert` and `key` identify this
client. All keys begin with the prefix, which is `tidings` by default.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import parse_qs, unquote

from tidings.errors import InvalidRequest
from tidings.inputs.paths import read_path
from tidings.stores.credential_files import read_credential

SCHEMES = ("etcd", "etcds")
PORT = 2379
PREFIX = "tidings"
FILES = ("ca", "cert", "key")


@dataclass(frozen=True, slots=True)
class EtcdAddress:
    """A parsed URL."""

    members: tuple[str, ...]
    """The HOST:PORT of each member."""
    prefix: str = PREFIX
    user: str = ""
    password: str = field(default="", repr=False)
    is_encrypted: bool = False
    paths: Mapping[str, Path] = field(default_factory=dict)
    """The files of the options `ca`, `cert` and `key`."""

    @classmethod
    def parse(cls, url: str) -> EtcdAddress:
        """Parse a URL, and check that its files can be read.

        Raises:
            InvalidRequest: The URL is invalid, or a file is unreadable.
        """
        # Not urlsplit: newer versions of Python reject a bracketed address in a list of hosts.
        scheme, _, rest = url.partition("://")
        if scheme not in SCHEMES:
            raise InvalidRequest("the URL does not begin with etcd:// or etcds://")
        location, _, query = rest.partition("?")
        authority, _, path = location.partition("/")
        credentials, _, hosts = authority.rpartition("@")
        user, _, password = credentials.partition(":")
        options = parse_qs(query, keep_blank_values=True)
        is_encrypted = scheme == "etcds"
        for name in options:
            if name not in FILES or not is_encrypted:
                raise InvalidRequest(f"{name}= is not an option: use etcds:// with ca, cert or key")
        paths = {name: read_path(values[-1]) for name, values in options.items()}
        for file in paths.values():
            read_credential(file)
        if ("cert" in paths) != ("key" in paths):
            raise InvalidRequest("cert= and key= must be given together")
        return cls(
            members=tuple(_member(host) for host in hosts.split(",")),
            prefix=unquote(path).strip("/") or PREFIX,
            user=unquote(user),
            password=unquote(password),
            is_encrypted=is_encrypted,
            paths=paths,
        )


def _member(host: str) -> str:
    name, colon, port = host.rpartition(":")
    if not colon or host.endswith("]"):
        name, port = host, str(PORT)
    if not name or not port.isdigit():
        raise InvalidRequest(f"{host!r} is not the HOST:PORT of an etcd member")
    return f"{name}:{port}"
