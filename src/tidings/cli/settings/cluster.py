"""Settings of `tidings serve` for a broker that shares its stores with others."""

import os
import re
from pathlib import Path
from typing import TYPE_CHECKING

import click

from tidings.cli.settings.resolution import Setting, is_given, origin, settings_of
from tidings.cli.settings.values import ADDRESS, FilePath, Integer
from tidings.errors import InvalidRequest
from tidings.inputs.config_files import read_config_bytes
from tidings.inputs.paths import without_quotes

if TYPE_CHECKING:
    from tidings.deployment.location import ClusterLocation

SECRET_VARIABLE = "TIDINGS_CLUSTER_SECRET"  # noqa: S105 -- its name
"""The environment variable for the secret. An option would be visible in the process list.

Quotes around the value are part of the secret, for compatibility across versions.
"""

_POSTGRES = ("postgres://", "postgresql://")
_POSTGRES_ELSEWHERE = re.compile(r"jdbc:\w+:|postgres(?:ql)?\+\w+:", re.IGNORECASE)
"""Matches JDBC and SQLAlchemy-style PostgreSQL URL prefixes."""

CLUSTER_SETTINGS = [
    Setting(
        ["--order"],
        metavar="URL",
        default=None,
        help="Join a cluster: the URL of its order store, etcd://HOST:PORT,HOST:PORT,… or "
        "postgres://HOST/DATABASE. Requires --blobs.",
    ),
    Setting(
        ["--blobs"],
        metavar="URL",
        default=None,
        help="The URL of the cluster's blob store: s3://BUCKET/PATH, gs://…, az://… or "
        "postgres://HOST/DATABASE. Requires --order.",
    ),
    Setting(
        ["--store"],
        metavar="URL",
        default=None,
        help="Join a cluster that keeps everything in PostgreSQL: postgres://HOST/DATABASE. "
        "Replaces --order and --blobs.",
    ),
    Setting(
        ["--gossip-port"],
        type=Integer(0, 2**16 - 1),
        default=0,
        help="The port for connections from other brokers; 0 picks a free one.",
    ),
    Setting(
        ["--gossip-advertise"],
        metavar="HOST:PORT",
        type=ADDRESS,
        default=None,
        help="The address that other brokers connect to. Default: the advertised host and "
        "--gossip-port.",
    ),
    Setting(
        ["--cluster-secret-file"],
        type=FilePath(exists=True, dir_okay=False),
        default=None,
        help="A file with the secret that the brokers of a cluster share. The variable "
        f"{SECRET_VARIABLE} can hold the secret instead. Default: the first broker generates one "
        "and saves it in the order store.",
    ),
]

_PLACES = ("order", "blobs", "store")


def cluster_location(context: click.Context, values: dict[str, object]) -> ClusterLocation | None:
    """Return the cluster to join, or None for a single broker.

    Raises:
        UsageError: Two settings conflict, or a store URL is invalid.
    """
    if not any(values[key] for key in _PLACES):
        _refuse_others(context)
        return None
    for other in ("data", "memory"):
        if is_given(context, other) and values[other]:
            first_key = next(key for key in _PLACES if values[key])
            raise _contradiction(context, first_key, other)
    # Imported late, so that a single broker starts faster.
    from tidings.deployment.location import ClusterLocation  # noqa: PLC0415
    from tidings.deployment.shared import check_urls  # noqa: PLC0415

    order, blobs = _urls(context, values)
    try:
        check_urls(order, blobs)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    return ClusterLocation(
        order=order,
        blobs=blobs,
        node_id=_given(context, values, "node_id"),
        rack=values["rack"],  # type: ignore[arg-type] # click has made them what they are
        gossip_port=values["gossip_port"],  # type: ignore[arg-type]
        gossip_advertised=values["gossip_advertise"],  # type: ignore[arg-type]
        secret=_secret(values),
        secret_file=values["cluster_secret_file"],  # type: ignore[arg-type]
    )


def _refuse_others(context: click.Context) -> None:
    for setting in CLUSTER_SETTINGS:
        if is_given(context, setting.key) and context.params[setting.key] is not None:
            raise click.UsageError(
                f"{_called(context, setting.key)} applies only to brokers in a cluster. Add the "
                "cluster's stores with --order and --blobs, or with --store."
            )


def _urls(context: click.Context, values: dict[str, object]) -> tuple[str, str]:
    order, blobs, store = (_url(context, key, values[key]) for key in _PLACES)
    if store:
        for other in ("order", "blobs"):
            if values[other]:
                raise _contradiction(context, "store", other)
        if not store.startswith(_POSTGRES):
            raise click.UsageError(
                f"{_called(context, 'store')} accepts only PostgreSQL: postgres://HOST/DATABASE. "
                "For other stores use --order and --blobs."
            )
        return store, store
    if not order:
        raise click.UsageError(
            f"{_called(context, 'blobs')} also requires an order store. Add --order, for example "
            "--order etcd://HOST:PORT."
        )
    if not blobs:
        raise click.UsageError(
            f"{_called(context, 'order')} also requires a blob store. Add --blobs, for example "
            "--blobs s3://BUCKET/PATH."
        )
    return order, blobs


def _url(context: click.Context, key: str, value: object) -> str:
    """Return a store URL with its scheme in lowercase, or an empty string if it is not set."""
    url = without_quotes(str(value or ""))
    if _POSTGRES_ELSEWHERE.match(url):
        raise click.UsageError(
            f"{_called(context, key)} begins with {url.partition('://')[0]}://, which is not "
            "supported. Start the URL with postgres://, as in "
            "postgres://USER:PASSWORD@HOST/DATABASE."
        )
    scheme, mark, rest = url.partition("://")
    return f"{scheme.lower()}{mark}{rest}" if mark else url


def _given(context: click.Context, values: dict[str, object], key: str) -> int | None:
    value = values[key]
    assert isinstance(value, int), "guaranteed by the option's type"
    return value if is_given(context, key) else None


def _secret(values: dict[str, object]) -> bytes | None:
    """Return the secret, which must not appear in any message."""
    file = values["cluster_secret_file"]
    if isinstance(file, Path):
        try:
            secret = read_config_bytes(file).strip()
        except OSError as error:
            raise click.UsageError(f"Cannot read {file}: {error.strerror}.") from error
    else:
        secret = os.environ.get(SECRET_VARIABLE, "").strip().encode()
        if not secret:
            return None
    # Imported late: see above.
    from tidings.kafka.cluster.peers import SECRET_BYTES_MIN  # noqa: PLC0415

    if len(secret) < SECRET_BYTES_MIN:
        raise click.UsageError(
            f"The cluster secret has {len(secret)} bytes, but needs at least {SECRET_BYTES_MIN}. "
            "Generate one with: openssl rand -hex 32."
        )
    return secret


def _contradiction(context: click.Context, first: str, other: str) -> click.UsageError:
    return click.UsageError(
        f"{_called(context, first)} and {_called(context, other)} conflict. Remove one of them."
    )


def _called(context: click.Context, key: str) -> str:
    by_key = {setting.key: setting for setting in settings_of(context.command)}
    return origin(context, by_key[key])
