"""Parses `postgres://` URLs with several servers.

    postgres://user:password@host:port[,host:port …]/database[?trust_storage=true][&…]

All other options are libpq's, and apply to each server; see `options`.
"""

from dataclasses import dataclass, field
from urllib.parse import urlencode

from tidings.inputs.urls import with_quoted_credentials
from tidings.stores.postgres.options import Options


@dataclass(frozen=True, slots=True)
class PostgresAddress:
    """A parsed URL."""

    urls: tuple[str, ...] = field(repr=False)
    """One URL per server, for the driver."""
    hosts: tuple[str, ...]
    """Each server's HOST:PORT from the URL; empty if an option or the environment sets it."""
    options: Options

    @classmethod
    def parse(cls, url: str) -> "PostgresAddress":
        """Parse a URL. The driver and the server validate the rest of it when it is used.

        Raises:
            InvalidRequest: An option is invalid or unsupported.
        """
        base_url, _, query = with_quoted_credentials(url).partition("?")
        scheme, _, rest = base_url.partition("://")
        authority, slash, database = rest.partition("/")
        credentials, at, hosts = authority.rpartition("@")
        options = Options.parse(query)
        end = f"{slash}{database}?{urlencode(options.for_driver)}"
        names = tuple(hosts.split(","))
        return cls(
            urls=tuple(f"{scheme}://{credentials}{at}{name}{end}" for name in names),
            hosts=names,
            options=options,
        )
