"""`tidings sql`: asks topics."""

import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

import tidings
from tidings import extras
from tidings.cli.asking import Brokers, ask, broker_option, carry_out, json_option
from tidings.cli.output import is_terminal
from tidings.cli.settings.values import FilePath
from tidings.client.cluster import Cluster
from tidings.client.topic_source import ClusterSource
from tidings.data.sql.opening import open_session
from tidings.data.sql.source import Source
from tidings.errors import InvalidRequest, Unavailable

if TYPE_CHECKING:
    from tidings.data.sql.session import Session

FORMATS = ["table", "csv", "jsonl", "parquet"]

_Act = Callable[["Session"], Awaitable[None]]


@click.command()
@click.argument("query", required=False)
@click.option(
    "--data",
    "folder",
    type=FilePath(exists=True, file_okay=False),
    help="Ask the data folder of a broker that does not run, or of a program.",
)
@click.option(
    "--format",
    "form",
    type=click.Choice(FORMATS, case_sensitive=False),
    help="How to write the answer. Default: a table, or what the name of the file says.",
)
@click.option("--to", "file", type=FilePath(dir_okay=False), help="Write the answer to this file.")
@click.option("--overwrite", is_flag=True, help="Replace the file if it exists.")
@click.option(
    "--exact-csv",
    is_flag=True,
    help="In CSV, omit the apostrophe before strings that a spreadsheet would run as formulas.",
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
    """Ask topics a QUERY in DuckDB's SQL. Without one, a prompt takes several.

    Each topic is a table with the columns partition, offset, time, key, headers and value. If most
    values are JSON objects, or written by registered schemas, value has a column for each field,
    such as value.total. The column raw has the bytes of a value that is something else.

    A query reads all records that it needs. With --json, each row is an object on a line.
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
    if query is None and file is not None:
        raise click.UsageError("Name a query whose answer the file gets.")
    if query is None and not sys.stdin.isatty():
        query = sys.stdin.read()

    async def act(session: "Session") -> None:
        from tidings.cli.sql_answers import answer  # noqa: PLC0415 -- pyarrow takes long

        if query is not None:
            await answer(session, query, chosen, file, exact_csv=exact_csv)
            return
        from tidings.cli.sql_prompt import converse  # noqa: PLC0415 -- for people who type

        await converse(
            session, lambda each: answer(session, each, chosen, file, exact_csv=exact_csv)
        )

    if folder is None:
        ask(broker, lambda cluster: _ask_cluster(cluster, act))
    else:
        carry_out(_ask_folder(folder, act))


def _form(form: str | None, file: Path | None) -> str:
    """Return the format of the answer."""
    if file is not None:
        form = form or file.suffix.lower().lstrip(".")
        if form not in FORMATS[1:]:
            raise click.UsageError(f"{file} must end in .csv, .jsonl or .parquet.")
    if form == "parquet" and file is None and is_terminal():
        raise click.UsageError("A terminal does not show Parquet. Name a file with --to.")
    return form or "table"


async def _ask_cluster(cluster: Cluster, act: _Act) -> None:
    await _with_session(ClusterSource(cluster), act)


async def _with_session(source: Source, act: _Act) -> None:
    session = await open_session(source)
    try:
        await act(session)
    finally:
        session.close()


async def _ask_folder(folder: Path, act: _Act) -> None:
    """Ask a data folder that no other process uses."""
    from tidings.stores.folder import IDENTITY_FILE  # noqa: PLC0415 -- a cluster needs no stores

    if not (folder / IDENTITY_FILE).exists():
        raise InvalidRequest(f"{folder} is not a data folder of Tidings")
    try:
        async with tidings.open(folder) as log:
            await _with_session(log.source(), act)
    except Unavailable as error:
        raise Unavailable(f"{error}, or ask its broker with --broker") from error
