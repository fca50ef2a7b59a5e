"""Options that select a data folder or a cluster's stores, for commands that work on them."""

import os
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import cast

import click

from tidings.cli.settings.values import EnvironmentOption, FilePath
from tidings.deployment.location import ClusterLocation
from tidings.deployment.shared import check_urls
from tidings.errors import InvalidRequest
from tidings.inputs.paths import without_quotes
from tidings.inputs.urls import check_password

_OPTIONS = {
    "order": "The URL of a cluster's order store, as for `tidings serve`. Requires --blobs.",
    "blobs": "The URL of the cluster's blob store. Requires --order.",
    "store": "The URL of a cluster that keeps everything in PostgreSQL.",
}


class _Folder(FilePath):
    def convert(
        self,
        value: str | os.PathLike[str],
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> str | bytes | os.PathLike[str]:
        if "://" in str(value) and not str(value).startswith("file:"):
            # The default message would quote the URL with its password.
            self.fail("this is a URL. Use --store, or --order and --blobs.", param, ctx)
        return super().convert(value, param, ctx)


def with_stores(command: Callable[..., None]) -> Callable[..., None]:
    """Give a command a FOLDER argument and store options, and pass it the selected location."""

    @wraps(command)
    def run(folder: Path | None, **values: object) -> None:
        urls = {name: cast("str | None", values.pop(name)) for name in _OPTIONS}
        source_of = click.get_current_context().get_parameter_source
        typed = [name for name in urls if source_of(name) is click.core.ParameterSource.COMMANDLINE]
        if folder is not None and typed:
            raise click.UsageError(f"Specify either FOLDER or --{typed[0]}.")
        if "store" in typed and len(typed) == 1:
            urls = {"store": urls["store"]}
        elif typed and "store" not in typed:
            del urls["store"]
        try:
            location = folder or _cluster({name: url for name, url in urls.items() if url})
        except InvalidRequest as error:
            raise click.UsageError(str(error)) from error
        command(location, **values)

    for name, text in reversed(_OPTIONS.items()):
        click.option(
            f"--{name}",
            cls=EnvironmentOption,
            metavar="URL",
            envvar=f"TIDINGS_SERVE_{name.upper()}",
            show_envvar=True,
            help=text,
        )(run)
    return click.argument("folder", required=False, type=_Folder(exists=True, file_okay=False))(run)


def _cluster(urls: dict[str, str]) -> ClusterLocation:
    if sorted(urls) not in (["store"], ["blobs", "order"]):
        raise InvalidRequest("Specify a FOLDER, or --store, or both --order and --blobs.")
    urls = {name: without_quotes(url) for name, url in urls.items()}
    for name, url in urls.items():
        check_password(url, f"--{name}")
    order, blobs = (urls.get("store") or urls[name] for name in ("order", "blobs"))
    check_urls(order, blobs)
    return ClusterLocation(order=order, blobs=blobs)
