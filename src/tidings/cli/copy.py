"""`tidings copy`: moves the data of a broker or a cluster to other stores."""

import asyncio
import sys
from collections.abc import AsyncIterator, Coroutine
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from pathlib import Path
from random import SystemRandom

import click

from tidings.cli.asking import INTERRUPTED
from tidings.cli.logs import logs
from tidings.cli.output import say, show_progress
from tidings.cli.settings.values import EnvironmentOption
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.paths import read_place, without_quotes
from tidings.inputs.private import make_private
from tidings.inputs.urls import check_password
from tidings.kafka.serve import loop_factory
from tidings.maintenance.copy.copier import Copier
from tidings.maintenance.copy.folders import open_folder_destination, open_folder_source
from tidings.maintenance.copy.shared import open_shared_destination, open_shared_source
from tidings.maintenance.copy.stores import Destination, Source
from tidings.storage.location import ClusterPlace
from tidings.storage.shared import ETCD, check_urls

Place = Path | ClusterPlace

LINE_S = 10.0
"""How often a line says how far the copy is, if there is no terminal."""

STEP_S = 0.2
"""How often the line on a terminal changes."""

MEGABYTE = 1_000_000


@click.command()
@click.option(
    "--from",
    "source",
    cls=EnvironmentOption,
    required=True,
    envvar="TIDINGS_COPY_FROM",
    show_envvar=True,
    metavar="PLACE",
    help="Where the data is: a data folder, or the URL of an order store as `tidings serve` takes "
    "it, postgres://HOST/DATABASE or etcd://HOST:PORT,….",
)
@click.option(
    "--from-blobs",
    "source_blobs",
    cls=EnvironmentOption,
    envvar="TIDINGS_COPY_FROM_BLOBS",
    show_envvar=True,
    metavar="URL",
    help="The blob store that belongs to it, s3://BUCKET/PATH, gs://… or az://…. PostgreSQL can "
    "have both.",
)
@click.option(
    "--to",
    "destination",
    cls=EnvironmentOption,
    required=True,
    envvar="TIDINGS_COPY_TO",
    show_envvar=True,
    metavar="PLACE",
    help="Where to put it, in the same form. The place must be empty, or have the beginning of "
    "this copy.",
)
@click.option(
    "--to-blobs",
    "destination_blobs",
    cls=EnvironmentOption,
    envvar="TIDINGS_COPY_TO_BLOBS",
    show_envvar=True,
    metavar="URL",
    help="The blob store that belongs to it.",
)
@click.option(
    "--keep-source",
    is_flag=True,
    help="Copy what is there now, and let the brokers of the source go on: for a backup, or to "
    "restore one.",
)
def copy(
    *,
    source: str,
    source_blobs: str | None,
    destination: str,
    destination_blobs: str | None,
    keep_source: bool,
) -> None:
    """Move all data to other stores, while clients go on.

    The brokers of the source serve until nearly everything is copied. Then they stop for good, and
    brokers that were started on the destination meanwhile take over. Topics, records with their
    offsets, groups, users, schemas and open transactions are the same there.

    The command can be stopped at any time. Start it again, and it goes on.

    URLs with passwords are safer in the environment, where no list of processes shows them.
    """
    try:
        places = (
            _place("--from", source, source_blobs),
            _place("--to", destination, destination_blobs),
        )
        _check_apart(*places)
        with logs("text", "warning"), asyncio.Runner(loop_factory=loop_factory()) as runner:
            runner.run(_alone(_copy(*places, keeps_source=keep_source)))
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    except TidingsError as error:
        raise click.ClickException(str(error)) from error
    except KeyboardInterrupt:
        say("Stopped. Start the same command again, and it goes on.", err=True)
        sys.exit(INTERRUPTED)


def _place(option: str, text: str, blobs: str | None) -> Place:
    """Return a place that an option names.

    Raises:
        InvalidRequest: It names none. The message has no password.
    """
    url, blobs_url = without_quotes(text), without_quotes(blobs or "")
    check_password(url, option)
    check_password(blobs_url, f"{option}-blobs")
    scheme, mark, rest = url.partition("://")
    if not mark or scheme.lower() == "file":
        if blobs_url:
            raise InvalidRequest(f"{option} is a folder, which has its blobs. Omit {option}-blobs.")
        folder = read_place(url)
        if folder is None:
            raise InvalidRequest(f"{option} must be a folder or a URL: memory cannot be copied.")
        return folder
    url = f"{scheme.lower()}://{rest}"
    if not blobs_url:
        if scheme.lower() in ETCD:
            raise InvalidRequest(
                f"{option} needs a blob store beside it. Add {option}-blobs, for example "
                f"{option}-blobs s3://BUCKET/PATH."
            )
        blobs_url = url
    check_urls(url, blobs_url)
    return ClusterPlace(order=url, blobs=blobs_url)


def _check_apart(source: Place, destination: Place) -> None:
    """Check that nobody deletes a copy together with its source.

    Raises:
        InvalidRequest: The new folder would be inside the old one.
    """
    if not isinstance(source, Path) or not isinstance(destination, Path):
        return
    if source.resolve() in destination.resolve().parents:
        raise InvalidRequest(f"--to must not be inside {source}, which it is a copy of.")


async def _copy(source: Place, destination: Place, *, keeps_source: bool) -> None:
    async with AsyncExitStack() as stack:
        found = await stack.enter_async_context(_open_source(source))
        new = await stack.enter_async_context(_open_destination(destination, found))
        copier = Copier(found, new, SystemRandom(), _report)
        async with asyncio.TaskGroup() as tasks:
            showing = tasks.create_task(_show(copier))
            await (copier.back_up() if keeps_source else copier.move())
            showing.cancel()
        _report(f"Copied {_progress(copier)}.")
        if keeps_source:
            say(f"{new.place} has all data up to now.")
        else:
            say(f"All data is in {new.place} now. Brokers that are started there go on.")


async def _alone(work: Coroutine[None, None, None]) -> None:
    """Do some work; raise its first error by itself, not in a group."""
    try:
        await work
    except BaseExceptionGroup as group:
        first: BaseException = group
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise first from None


def _open_source(place: Place) -> AbstractAsyncContextManager[Source]:
    if isinstance(place, Path):
        return open_folder_source(place, SystemRandom(), _report)
    return open_shared_source(place)


@asynccontextmanager
async def _open_destination(place: Place, source: Source) -> AsyncIterator[Destination]:
    if isinstance(place, ClusterPlace):
        async with open_shared_destination(place) as shared:
            yield shared
        return
    async with open_folder_destination(place, source.identity) as folder:
        make_private(place)
        yield folder


def _report(text: str) -> None:
    show_progress("")
    say(text, err=True)


async def _show(copier: Copier) -> None:
    """Say how far a copy is, until cancelled."""
    has_terminal = sys.stderr.isatty()
    while True:
        await asyncio.sleep(STEP_S if has_terminal else LINE_S)
        text = f"Copied {_progress(copier)}"
        if has_terminal:
            show_progress(text)
        else:
            say(text, err=True)


def _progress(copier: Copier) -> str:
    blobs = copier.blobs
    share = f", {100 * blobs.done_bytes // blobs.total_bytes} %" if blobs.total_bytes else ""
    return (
        f"{copier.slots.next_slot:,} slots and {blobs.count:,} blobs"
        f" with {blobs.size_bytes / MEGABYTE:,.0f} MB{share}"
    )
