"""`tidings sql`: runs queries on topics."""

import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from tidings.cli.client_options import (
    Brokers,
    broker_option,
    carry_out,
    json_option,
    run_with_cluster,
)
from tidings.cli.ignored_options import warn_if_given
from tidings.cli.option_list import CommandBySection
from tidings.cli.output import is_terminal
from tidings.cli.security_options import CONNECTION_OPTIONS
from tidings.cli.settings.values import FilePath
from tidings.cli.startup import import_without_gc
from tidings.client.cluster import Cluster
from tidings.client.topic_source import ClusterSource
from tidings.data.sql.async_session import open_session
from tidings.data.sql.source import Source
from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.text import decode_text
from tidings.system import extras

if TYPE_CHECKING:
    from tidings.data.sql.session import QuerySession

FORMATS = ["table", "csv", "jsonl", "parquet"]

type _Action = Callable[[QuerySession], Awaitable[None]]


@click.command(cls=CommandBySection)
@click.argument("query", required=False)
@click.option(
    "--data",
    "folder",
    type=FilePath(exists=True, file_okay=False),
    help="Query a data folder directly, without changing it. Its broker must be stopped.",
)
@click.option(
    "--format",
    "form",
    type=click.Choice(FORMATS, case_sensitive=False),
    help="Output format. Default: a table, or inferred from the extension of the --to file.",
)
@click.option("--to", "file", type=FilePath(dir_okay=False), help="Write the result to this file.")
@click.option("--overwrite", is_flag=True, help="Replace the file if it exists.")
@click.option(
    "--exact-csv",
    is_flag=True,
    help="Write CSV values unchanged. By default, strings that a spreadsheet would run as "
    "formulas are prefixed with an apostrophe.",
)
@broker_option
@json_option
def sql(
    *,
    query: str | None,
    folder: Path | None,
    form: str | None,
    file: Path | None,
    overwrite: bool,
    exact_csv: bool,
    broker: Brokers,
    as_json: bool,
) -> None:
    """Run a DuckDB query on topics. Without QUERY, start an interactive shell.

    Each topic is a table with the columns partition, offset, time, key, headers and value. If most
    values are JSON objects or have a registered schema, value has typed fields, such as
    value.total. The column raw has the original bytes of a value that does not fit its column. A
    query that uses such a value fails, and prints a hint to begin the query with.

    There is no limit on how many records a query reads. With --json, each row is a JSON object on
    one line.
    """
    try:
        extras.SQL.require("SQL")
    except InvalidRequest as error:
        raise click.ClickException(str(error)) from error
    chosen = _form("jsonl" if as_json else form, file)
    if exact_csv and chosen != "csv":
        raise click.UsageError("--exact-csv requires CSV output.")
    if file is not None and file.exists() and not overwrite:
        raise click.ClickException(f"{file} exists. Add --overwrite to replace it.")
    if as_json and form != "jsonl":
        warn_if_given("--format", "with --json")
    if file is None:
        warn_if_given("--overwrite", "without --to")
    if folder is not None:
        warn_if_given(f"--broker {CONNECTION_OPTIONS}", "with --data")
    if query is None and file is not None:
        raise click.UsageError("--to requires a QUERY.")
    if query is None and not sys.stdin.isatty():
        try:
            query = decode_text(sys.stdin.buffer.read()).replace("\r\n", "\n")
        except UnicodeDecodeError as error:
            raise click.ClickException(
                "The query on standard input is not UTF-8. Save it as UTF-8."
            ) from error

    import_without_gc("tidings.cli.records.sql_results")
    from tidings.cli.records.sql_results import run_query  # noqa: PLC0415 -- slow to import

    async def act(session: QuerySession) -> None:
        if query is not None:
            await run_query(session, query, chosen, file, exact_csv=exact_csv)
            return
        from tidings.cli.records.sql_shell import run_shell  # noqa: PLC0415 -- slow to import

        await run_shell(
            session, lambda text: run_query(session, text, chosen, file, exact_csv=exact_csv)
        )

    if folder is None:
        run_with_cluster(broker, lambda cluster: _query_cluster(cluster, act))
    else:
        carry_out(_query_folder(folder, act))


def _form(form: str | None, file: Path | None) -> str:
    """Return the output format."""
    if file is not None:
        form = form or file.suffix.lower().lstrip(".")
        if form not in FORMATS[1:]:
            raise click.UsageError(f"{file} must end in .csv, .jsonl or .parquet.")
    if form == "parquet" and file is None and is_terminal():
        raise click.UsageError("Cannot write Parquet to a terminal. Use --to FILE.")
    return form or "table"


async def _query_cluster(cluster: Cluster, act: _Action) -> None:
    await _with_session(ClusterSource(cluster), act)


async def _with_session(source: Source, act: _Action) -> None:
    session = await open_session(source)
    try:
        await act(session)
    finally:
        session.close()


async def _query_folder(folder: Path, act: _Action) -> None:
    """Query a data folder that no other process uses."""
    from tidings.embedded.opening import open_source  # noqa: PLC0415 -- a cluster needs no engine

    try:
        async with open_source(folder) as source:
            await _with_session(source, act)
    except Unavailable as error:
        raise Unavailable(f"{error}, or query its broker with --broker") from error
