"""Parses `postgres://` URLs with several servers.

    postgres://user:password@host:port[,host:port …]/database[?trust_storage=true][&…]

All other options are libpq's, and apply to each server; see `options`.
"""

import getpass
import os
from dataclasses import dataclass, field
from urllib.parse import urlencode

from tidings.errors import InvalidRequest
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
    has_user: bool
    """Whether the URL names a user, or a service whose definition may name one."""

    @classmethod
    def parse(cls, url: str) -> PostgresAddress:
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
            has_user=bool(credentials.partition(":")[0])
            or not options.for_driver.keys().isdisjoint(("user", "service")),
        )


def check_default_user() -> None:
    """Raise InvalidRequest unless the driver can find a user for an address that names none."""
    if os.environ.get("PGUSER") or os.environ.get("PGSERVICE"):
        return
    try:
        getpass.getuser()
    except OSError as error:
        raise InvalidRequest(
            "The PostgreSQL URL has no user, and this process's user id has no name to use "
            "instead. Write postgres://USER@HOST/DATABASE, or set PGUSER."
        ) from error
