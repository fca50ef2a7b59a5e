"""The store URLs of a cluster, and the addresses of one of its brokers."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple
from urllib.parse import parse_qsl

JOINT = "(the database of the order store)"
"""The address of a blob store that is part of the order store, wherever that is."""

_ENDPOINT_VARIABLES = (
    "AWS_ENDPOINT_URL_S3",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT",
    "AZURE_STORAGE_ENDPOINT",
)


class Listener(NamedTuple):
    """The advertised address of one of a broker's listeners."""

    host: str
    port: int
    name: str = ""
    """The listener name, which is the same on all brokers; empty for the unnamed listener."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterLocation:
    """The options for a broker that shares its stores with other brokers."""

    order: str = field(repr=False)
    """The URL of the order store."""
    blobs: str = field(repr=False)
    """The URL of the blob store. It may be the same as the order store's URL."""
    node_id: int | None = None
    """The node id, or None to choose an unused id."""
    rack: str | None = None
    gossip_port: int = 0
    """The port that other brokers connect to, on the listener's host. 0 selects a free port."""
    gossip_advertised: tuple[str, int] | None = None
    """The address that other brokers connect to. Defaults to the advertised host and
    `gossip_port`."""
    secret: bytes | None = field(default=None, repr=False)
    """The cluster secret, or None to use the one in the order store."""
    secret_file: Path | None = None
    """The file from which `secret` was read."""

    @property
    def blob_address(self) -> str:
        """The address of the blob store, with the options that select a server."""
        if self.order == self.blobs:
            return JOINT
        return without_credentials(self.blobs) + _server_options(self.blobs)

    @property
    def order_addresses(self) -> tuple[str, ...]:
        """HOST/PATH for each host of the order store, with the options that select a server."""
        hosts, _, path = without_credentials(self.order).partition("://")[2].partition("/")
        options = _server_options(self.order)
        return tuple(f"{host}/{path}".rstrip("/") + options for host in hosts.split(","))

    def __str__(self) -> str:
        """Return the URLs of the stores without passwords."""
        if self.order == self.blobs:
            return without_credentials(self.order)
        return f"{without_credentials(self.order)} and {without_credentials(self.blobs)}"


def without_credentials(url: str) -> str:
    """Strip the user info and query string from a URL, since either may contain a password."""
    scheme, _, rest = url.partition("?")[0].partition("://")
    authority, slash, path = rest.partition("/")
    return f"{scheme}://{authority.rpartition('@')[2]}{slash}{path}"


def _server_options(url: str) -> str:
    """Return a query string of the options and variables that say which server a URL names."""
    options = dict(parse_qsl(url.partition("?")[2]))
    scheme, _, rest = without_credentials(url).partition("://")
    if scheme.startswith("postgres"):
        hosts, _, database = rest.partition("/")
        variables = {
            "host": "" if hosts else "PGHOST",
            "port": "" if hosts.rpartition(":")[2].isdigit() else "PGPORT",
            "dbname": "" if database else "PGDATABASE",
            "database": "",
            "service": "PGSERVICE",
        }
        values = {
            name: options.get(name) or (variable and os.environ.get(variable))
            for name, variable in variables.items()
        }
        if not (database or values["dbname"] or values["database"]):
            # The database has the name of the role.
            user = url.partition("://")[2].partition("/")[0].rpartition("@")[0].partition(":")[0]
            values["user"] = user or options.get("user") or os.environ.get("PGUSER")
    elif scheme.startswith("etcd"):
        values = {}
    else:
        endpoints = [value for name, value in options.items() if "endpoint" in name.lower()]
        endpoints += filter(None, map(os.environ.get, _ENDPOINT_VARIABLES))
        values = {"endpoint": without_credentials(endpoints[0]) if endpoints else None}
    query = "&".join(f"{name}={value}" for name, value in values.items() if value)
    return query and f"?{query}"
