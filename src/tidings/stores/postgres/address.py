"""Parses `postgres://` URLs with several servers.

    postgres://user:password@host:port[,host:port …]/database[?trust_storage=true][&…]

All other options are libpq's, and apply to each server.
"""

from dataclasses import dataclass, field
from urllib.parse import parse_qsl

TRUST_STORAGE = "trust_storage"
"""The option that allows a server with `fsync` or `full_page_writes` turned off."""

_OWN_OPTIONS = (TRUST_STORAGE, "target_session_attrs")
"""Options that are not passed to the driver.

`target_session_attrs` has no effect, because only a primary can be used.
"""


@dataclass(frozen=True, slots=True)
class PostgresAddress:
    """A parsed URL."""

    urls: tuple[str, ...] = field(repr=False)
    """One URL per server."""
    hosts: tuple[str, ...]
    """Each server's HOST:PORT from the URL; empty if an option or the environment sets it."""
    trusts_storage: bool
    """Whether written data is safe although the server does not sync."""

    @classmethod
    def parse(cls, url: str) -> "PostgresAddress":
        """Parse a URL; validation is deferred until it is used."""
        base_url, _, query = url.partition("?")
        scheme, _, rest = base_url.partition("://")
        authority, slash, database = rest.partition("/")
        credentials, at, hosts = authority.rpartition("@")
        options = [
            option for option in query.split("&") if option.partition("=")[0] not in _OWN_OPTIONS
        ]
        end = slash + database + ("?" if any(options) else "") + "&".join(options)
        names = tuple(hosts.split(","))
        return cls(
            urls=tuple(f"{scheme}://{credentials}{at}{name}{end}" for name in names),
            hosts=names,
            trusts_storage=dict(parse_qsl(query)).get(TRUST_STORAGE) == "true",
        )
