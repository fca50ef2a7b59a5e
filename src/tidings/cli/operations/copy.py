"""`tidings copy`: backs up, restores or moves the data of a broker or a cluster."""

import asyncio
import sys
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from random import SystemRandom

import click

from tidings.cli.client_options import INTERRUPTED
from tidings.cli.confirmation import confirm, is_interactive
from tidings.cli.logs import logs
from tidings.cli.operations.copy_from_kafka import (
    SCHEME,
    Confirmation,
    KafkaLocation,
    explained,
    kafka_location,
    open_kafka,
)
from tidings.cli.operations.copy_result import describe_result
from tidings.cli.option_list import CommandBySection
from tidings.cli.output import say, say_json, show_progress
from tidings.cli.security_options import connection_options
from tidings.cli.settings.values import EnvironmentOption
from tidings.client.errors import BrokerRefused
from tidings.clock import SystemClock
from tidings.deployment.identity import Identity
from tidings.deployment.location import ClusterLocation
from tidings.deployment.shared import ETCD, check_urls
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.file_permissions import make_private
from tidings.inputs.paths import read_place, without_quotes
from tidings.inputs.urls import check_password
from tidings.maintenance.copy.copier import Copier
from tidings.maintenance.copy.folders import open_folder_destination, open_folder_source
from tidings.maintenance.copy.shared import open_shared_destination, open_shared_source
from tidings.maintenance.copy.stores import CopySource, Destination
from tidings.maintenance.kafka_copy.account import Account
from tidings.maintenance.kafka_copy.copier import KafkaCopier
from tidings.maintenance.kafka_copy.visibility import find_visibility_gap
from tidings.protocol.batches.fetched import OldFormat
from tidings.system.event_loop import loop_factory

StoreLocation = Path | ClusterLocation

LOG_INTERVAL_S = 10.0
"""How often progress is printed when stderr is not a terminal."""

REFRESH_INTERVAL_S = 0.2
"""How often the progress line on a terminal is updated."""

MEGABYTE = 1_000_000

INCOMPLETE = 3
"""The exit status of an incomplete copy, unless `--no-strict` is given."""


class Incomplete(click.ClickException):
    """A copy has not begun or not ended, because it would be incomplete."""

    exit_code = INCOMPLETE


@click.command(cls=CommandBySection)
@click.option(
    "--from",
    "source",
    cls=EnvironmentOption,
    required=True,
    envvar="TIDINGS_COPY_FROM",
    show_envvar=True,
    metavar="PLACE",
    help="The source: a data folder, the URL of an order store as for `tidings serve` "
    "(postgres://HOST/DATABASE or etcd://HOST:PORT,…), or a Kafka cluster (kafka://HOST:PORT,…).",
)
@click.option(
    "--from-blobs",
    "source_blobs",
    cls=EnvironmentOption,
    envvar="TIDINGS_COPY_FROM_BLOBS",
    show_envvar=True,
    metavar="URL",
    help="The source's blob store: s3://BUCKET/PATH, gs://… or az://…. Omit it if PostgreSQL also "
    "holds the blobs.",
)
@click.option(
    "--to",
    "destination",
    cls=EnvironmentOption,
    required=True,
    envvar="TIDINGS_COPY_TO",
    show_envvar=True,
    metavar="PLACE",
    help="The destination: a data folder or an order store URL. It must be empty, or contain an "
    "interrupted copy of the same source.",
)
@click.option(
    "--to-blobs",
    "destination_blobs",
    cls=EnvironmentOption,
    envvar="TIDINGS_COPY_TO_BLOBS",
    show_envvar=True,
    metavar="URL",
    help="The destination's blob store.",
)
@click.option(
    "--keep-source",
    is_flag=True,
    help="Copy a snapshot and leave the source in service. The result is a backup, from which "
    "nothing is deleted. If the source is a backup, the result is a restored copy.",
)
@click.option("--yes", is_flag=True, help="Move the data without asking for confirmation.")
@click.option(
    "--topic",
    "topics",
    multiple=True,
    metavar="PATTERN",
    help="Copy only these topics from Kafka, such as 'shop.*', and the schemas. Repeatable.",
)
@click.option(
    "--exclude-topic",
    "excluded",
    multiple=True,
    metavar="PATTERN",
    help="Do not copy these topics from Kafka, and drop them from an interrupted copy. Repeatable.",
)
@click.option(
    "--strict/--no-strict",
    default=True,
    help="With --no-strict, finish an incomplete copy, and exit with status 0 instead of 3.",
)
@click.option(
    "--json",
    "as_json",
    is_flag=True,
    help="Print each account of a copy from Kafka as one line of JSON, with all partitions.",
)
@connection_options
def copy(
    *,
    source: str,
    source_blobs: str | None,
    destination: str,
    destination_blobs: str | None,
    keep_source: bool,
    yes: bool,
    topics: tuple[str, ...],
    excluded: tuple[str, ...],
    strict: bool,
    as_json: bool,
) -> None:
    """Back up, restore or move data while clients keep running.

    Without --keep-source this is a move. The source's brokers serve until nearly everything is
    copied. Then they stop permanently, and brokers that were started on the destination take over.
    The command asks for confirmation first. Without a terminal, it needs --yes, or `yes` on its
    input.

    The copy includes topics, records with their offsets, groups, users, schemas and open
    transactions. If it is interrupted, run the same command again to resume.

    A Kafka cluster is only read, with the TLS and login options below. The copy keeps all offsets,
    and follows the source until you have stopped its clients and confirm. With --yes, it ends once
    the source has been quiet for two seconds. Before it asks and at its end, it prints an account
    of what was left out, and of what the first start will delete. A copy is incomplete if it lacks
    acknowledged records or a group's offsets, if ACLs may hide topics, or if the first start would
    delete records that a group has not read.

    Pass URLs with passwords in environment variables, which process listings do not show.
    """
    try:
        if _is_kafka(source):
            if source_blobs:
                raise click.UsageError("--from is a Kafka cluster. Omit --from-blobs.")
            new = _place("--to", destination, destination_blobs)
            kafka = kafka_location(without_quotes(source), topics, excluded)
            show = partial(_show_account, as_json=as_json)
            confirmation = None if keep_source else Confirmation(_report, show, is_given=yes)
            work = _copy_kafka(kafka, new, confirmation, is_strict=strict, as_json=as_json)
        else:
            _refuse_kafka_options()
            old = _place("--from", source, source_blobs)
            new = _place("--to", destination, destination_blobs)
            _check_not_nested(old, new)
            if not keep_source and not yes:
                _confirm_move(old, new)
            work = _copy(old, new, keeps_source=keep_source, is_strict=strict)
        with logs("text", "warning"), asyncio.Runner(loop_factory=loop_factory()) as runner:
            is_complete = runner.run(_without_groups(work))
    except (BrokerRefused, OldFormat) as error:
        raise click.ClickException(explained(error)) from error
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    except TidingsError as error:
        raise click.ClickException(str(error)) from error
    except KeyboardInterrupt:
        say("Interrupted. Run the same command again to resume.", err=True)
        sys.exit(INTERRUPTED)
    if strict and not is_complete:
        sys.exit(INCOMPLETE)


def _is_kafka(place: str) -> bool:
    return without_quotes(place).lower().startswith(SCHEME)


def _refuse_kafka_options() -> None:
    context = click.get_current_context()
    for option in context.command.params:
        # The connection options keep their values in the context.
        is_for_kafka = option.name in ("topics", "excluded", "as_json") or not option.expose_value
        source = context.get_parameter_source(str(option.name))
        if is_for_kafka and source is click.core.ParameterSource.COMMANDLINE:
            raise InvalidRequest(f"{option.opts[0]} requires --from {SCHEME}HOST:PORT.")


def _confirm_move(source: StoreLocation, destination: StoreLocation) -> None:
    confirm(
        f"This moves the data to {destination} and permanently retires {source}: its brokers stop "
        "and cannot start there again. For a backup or a restore, use --keep-source. Continue?"
    )


def _place(option: str, text: str, blobs: str | None) -> StoreLocation:
    """Parse `--from` or `--to` together with the matching `--from-blobs` or `--to-blobs`.

    Raises:
        InvalidRequest: A value is invalid. The message never contains a password.
    """
    if _is_kafka(text):
        raise InvalidRequest(f"{option} cannot be a Kafka cluster. Use MirrorMaker to copy to one.")
    url, blobs_url = without_quotes(text), without_quotes(blobs or "")
    check_password(url, option)
    check_password(blobs_url, f"{option}-blobs")
    scheme, mark, rest = url.partition("://")
    if not mark or scheme.lower() == "file":
        if blobs_url:
            raise InvalidRequest(f"{option} is a folder with its own blobs. Omit {option}-blobs.")
        folder = read_place(url)
        if folder is None:
            raise InvalidRequest(
                f"{option} must be a folder or a URL. In-memory data cannot be copied."
            )
        return folder
    url = f"{scheme.lower()}://{rest}"
    if not blobs_url:
        if scheme.lower() in ETCD:
            raise InvalidRequest(
                f"{option} needs a blob store. Add {option}-blobs, for example "
                f"{option}-blobs s3://BUCKET/PATH."
            )
        blobs_url = url
    check_urls(url, blobs_url)
    return ClusterLocation(order=url, blobs=blobs_url)


def _check_not_nested(source: StoreLocation, destination: StoreLocation) -> None:
    """Reject a destination that would be deleted together with its source.

    Raises:
        InvalidRequest: The destination folder is inside the source folder.
    """
    if not isinstance(source, Path) or not isinstance(destination, Path):
        return
    if source.resolve() in destination.resolve().parents:
        raise InvalidRequest(f"--to must not be inside the source, {source}.")


async def _copy(
    source: StoreLocation, destination: StoreLocation, *, keeps_source: bool, is_strict: bool
) -> bool:
    async with AsyncExitStack() as stack:
        old = await stack.enter_async_context(_open_source(source))
        new = await stack.enter_async_context(_open_destination(destination, old.identity))
        copier = Copier(old, new, SystemClock(), SystemRandom(), _report)
        async with asyncio.TaskGroup() as tasks:
            progress = tasks.create_task(_show_progress(lambda: _progress(copier)))
            result = await (copier.back_up if keeps_source else copier.move)(is_strict=is_strict)
            progress.cancel()
    _report(f"Copied {_progress(copier)}.")
    if result.erasure_failure and is_strict:
        raise Incomplete(
            f"The copy is unfinished, because deleted records may remain in it: "
            f"{result.erasure_failure}. Fix that, and run the same command again. To finish the "
            "copy as it is, add --no-strict."
        )
    for line in describe_result(result, new.place, keeps_source=keeps_source):
        say(line)
    return not result.has_lost_data


async def _copy_kafka(
    source: KafkaLocation,
    destination: StoreLocation,
    confirmation: Confirmation | None,
    *,
    is_strict: bool,
    as_json: bool,
) -> bool:
    """Run a copy from Kafka, and return whether it is complete."""
    async with open_kafka(source) as old, AsyncExitStack() as stack:
        if is_strict and not source.selection.included and (gap := await find_visibility_gap(old)):
            raise Incomplete(
                f"ACLs may hide topics and groups from the copy, because {gap}. Nothing was "
                "copied. Log in as a super user, or name the topics with --topic. To copy whatever "
                "this user can see, add --no-strict."
            )
        new = await stack.enter_async_context(_open_destination(destination, None))
        copier = KafkaCopier(old, new, SystemClock(), SystemRandom(), _report)

        def describe() -> str:
            is_typing = confirmation is not None and confirmation.is_waiting and is_interactive()
            return "" if is_typing else _kafka_progress(copier)

        async with asyncio.TaskGroup() as tasks:
            progress = tasks.create_task(_show_progress(describe))
            account = await copier.run(confirmation, is_strict=is_strict)
            progress.cancel()
        _show_account(account, as_json=as_json)
        _report(f"Copied and compared {_kafka_progress(copier, has_share=account.is_complete)}.")
        if not account.is_released:
            raise Incomplete(
                f"The copy is unfinished, because it lacks {account.describe_losses()}. No broker "
                f"can start on {new.place} yet. Apply the remedies above, and run the same command "
                "again. To finish the copy as it is, add --no-strict."
            )
        result = "a complete copy"
        if account.visibility_gap:
            result += " of the selected topics and groups that this user can see"
        if not account.is_complete:
            result = f"a partial copy, which lacks {account.describe_losses()}"
        say(f"{new.place} holds {result}. Brokers can now start there.", err=as_json)
    return account.is_complete


def _show_account(account: Account, *, as_json: bool) -> None:
    for line in account.lines():
        _report(line)
    if as_json:
        say_json(account)


async def _without_groups(work: Coroutine[None, None, bool]) -> bool:
    """Run a coroutine; unwrap the first error of an exception group."""
    try:
        return await work
    except BaseExceptionGroup as group:
        first: BaseException = group
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise first from None


def _open_source(location: StoreLocation) -> AbstractAsyncContextManager[CopySource]:
    if isinstance(location, Path):
        return open_folder_source(location, SystemRandom(), _report)
    return open_shared_source(location)


@asynccontextmanager
async def _open_destination(
    location: StoreLocation, identity: Identity | None
) -> AsyncIterator[Destination]:
    if isinstance(location, ClusterLocation):
        async with open_shared_destination(location, identity) as shared:
            yield shared
        return
    async with open_folder_destination(location, identity) as folder:
        make_private(location)
        yield folder


def _report(text: str) -> None:
    show_progress("")
    say(text, err=True)


async def _show_progress(describe: Callable[[], str]) -> None:
    """Print the progress of a copy until cancelled."""
    has_terminal = sys.stderr.isatty()
    while True:
        await asyncio.sleep(REFRESH_INTERVAL_S if has_terminal else LOG_INTERVAL_S)
        if not (amount := describe()):
            continue
        text = f"Copied {amount}"
        if has_terminal:
            show_progress(text)
        else:
            say(text, err=True)


def _kafka_progress(copier: KafkaCopier, *, has_share: bool = True) -> str:
    topics, groups, size_bytes, copied, total = copier.progress
    share = f", {100 * copied // total} %" if total and has_share else ""
    return f"{size_bytes / MEGABYTE:,.0f} MB of {topics:,} topics with {groups:,} groups{share}"


def _progress(copier: Copier) -> str:
    blobs = copier.blobs
    share = f", {100 * blobs.done_bytes // blobs.total_bytes} %" if blobs.total_bytes else ""
    return (
        f"{copier.slots.next_slot:,} slots and {blobs.count:,} blobs"
        f" with {blobs.size_bytes / MEGABYTE:,.0f} MB{share}"
    )
